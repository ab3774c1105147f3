package schema

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"errors"

	"minikafka/admin"
)

// This file names the wire formats of other registries. Without that, their values would only seem to lack all fields.

// ErrOtherFraming is wrapped by the error for a value in the wire format of a registry that the tools cannot read.
var ErrOtherFraming = errors.New("unsupported wire format")

// isApicurioHeader reports whether Apicurio's serializers use a header to name the schema of a value.
func isApicurioHeader(name []byte) bool {
	switch string(name) {
	case "apicurio.value.globalId", "apicurio.value.contentId", "apicurio.value.contentHash":
		return true
	}
	return false
}

// checkOtherFraming returns an error that names the format of a value without Confluent's framing, or nil. Its text
// does not depend on the value, so that a command warns once.
func checkOtherFraming(value []byte, hasApicurioHeader bool) error {
	var format string
	switch {
	case hasGlueFraming(value):
		format = "AWS Glue Schema Registry"
	case hasApicurioHeader && len(value) > 0 && !jsontext.Value(value).IsValid(), hasApicurioFraming(value):
		format = "Apicurio Registry"
	default:
		return nil
	}
	return admin.Errorf(ErrOtherFraming,
		"the value seems to have the wire format of %s, and only that of Confluent can be decoded", format)
}

// hasGlueFraming looks for the version 3, no compression (0) or zlib (5), and the UUID of a schema version.
func hasGlueFraming(value []byte) bool {
	const version, uncompressed, zlib = 3, 0, 5
	return len(value) >= 2+uuidBytes && value[0] == version && (value[1] == uncompressed || value[1] == zlib)
}

// hasApicurioFraming looks for a zero byte and an ID of 8 bytes. An ID of 4 bytes is the same as Confluent's framing.
func hasApicurioFraming(value []byte) bool {
	const prefixBytes, longAndIntBytes = 9, 12
	isPairOfNumbers := len(value) == longAndIntBytes || len(value) == uuidBytes
	if len(value) <= prefixBytes || value[0] != 0 || isPairOfNumbers {
		return false
	}
	id := binary.BigEndian.Uint64(value[1:])
	return id > 0 && id < maxPlausibleID
}
