package metadata

import (
	"encoding/binary"
	"fmt"

	"minikafka/protocol"
)

// Record is one record of the metadata log (`__cluster_metadata`), of a type in record_gen.go.
type Record interface {
	// Key returns Kafka's API key for the record type.
	Key() int16

	encode(dst []byte, version int16) []byte
	decode(r *protocol.FieldReader, version int16)
}

// frameVersion is the first varint of every metadata record. Kafka supports only version 1.
const frameVersion = 1

// ErrMalformedRecord is an alias of protocol.ErrMalformedRecord, returned for undecodable records.
var ErrMalformedRecord = protocol.ErrMalformedRecord

// UnknownRecordError reports a record type or version newer than Kafka 4.4. Replay must stop,
// because skipping the record would produce an incorrect image.
type UnknownRecordError struct {
	// Frame is the unsupported frame version, or 0 if the record's type or version is unknown. Key
	// and Version are unset if Frame is not 0.
	Frame   uint64
	Key     uint64
	Version uint64
}

// Error describes the unknown frame version, record type or record version.
func (e *UnknownRecordError) Error() string {
	if e.Frame != 0 {
		return fmt.Sprintf("metadata record of unknown frame version %d", e.Frame)
	}
	if rec, max := newRecord(e.Key); rec != nil {
		return fmt.Sprintf("metadata record %T (key %d) of unknown version %d, the highest known is %d",
			rec, e.Key, e.Version, max)
	}
	return fmt.Sprintf("metadata record of unknown key %d, version %d", e.Key, e.Version)
}

// recordType holds the constructor and the highest supported version of a record type.
type recordType struct {
	create     func() Record
	maxVersion int16
}

func emptyRecord[R any]() Record { return any(new(R)).(Record) }

// newRecord returns an empty record of the given type and its highest supported version, or nil if
// the type is unknown.
func newRecord[K int16 | uint64](key K) (rec Record, maxVersion int16) {
	if uint64(key) >= uint64(len(recordTypes)) || recordTypes[key].create == nil {
		return nil, 0
	}
	return recordTypes[key].create(), recordTypes[key].maxVersion
}

// AppendRecord appends the metadata log encoding of rec: frame version, type and version as
// varints, then the fields present in that version. It is stored as a record value with a null key.
func AppendRecord(dst []byte, rec Record, version int16) []byte {
	dst = append(dst, frameVersion)
	dst = binary.AppendUvarint(dst, uint64(rec.Key()))
	dst = binary.AppendUvarint(dst, uint64(version))
	return rec.encode(dst, version)
}

// DecodeRecord reads a record's value. Nothing in the result aliases b. The error is an
// *UnknownRecordError or wraps ErrMalformedRecord.
func DecodeRecord(b []byte) (rec Record, version int16, err error) {
	r := protocol.NewFieldReader(b)
	frame := r.Uvarint()
	key := r.Uvarint()
	v := r.Uvarint()
	if r.Err() != nil {
		return nil, 0, fmt.Errorf("decoding the metadata record frame: %w", r.Err())
	}
	if frame != frameVersion {
		return nil, 0, &UnknownRecordError{Frame: frame}
	}
	rec, maxVersion := newRecord(key)
	if rec == nil || v > uint64(maxVersion) {
		return nil, 0, &UnknownRecordError{Key: key, Version: v}
	}
	rec.decode(r, int16(v))
	if err := r.CheckFullyRead(); err != nil {
		return nil, 0, fmt.Errorf("decoding %T version %d: %w", rec, v, err)
	}
	return rec, int16(v), nil
}

// WriteVersion returns the highest version of a record type, as of metadata.version 33 (4.4-IV2),
// or -1 for an unknown key.
func WriteVersion(key int16) int16 {
	rec, maxVersion := newRecord(key)
	if rec == nil {
		return -1
	}
	return maxVersion
}

// The metadata.version levels at which record versions change, as observed from Kafka 4.4.0 in
// clusters formatted as 3.7, 4.0, 4.2, 4.3 and 4.4.
const (
	minMetadataVersionForDirs         = 17 // 3.7-IV2 adds replica directories.
	minMetadataVersionForELR          = 23 // 4.0-IV1 adds eligible leader replicas.
	minMetadataVersionForCordonedDirs = 30 // 4.3-IV0 adds cordoned directories.
)

// MinWriteLevel is the lowest metadata.version for which this server can write records. Lower
// levels lack replica directories.
const MinWriteLevel = minMetadataVersionForDirs

// SupportsCordonedDirs reports whether the metadata.version can record cordoned log directories (KIP-1066).
func (i *Image) SupportsCordonedDirs() bool {
	return i.MetadataVersion() >= minMetadataVersionForCordonedDirs
}

// VersionFor returns the record version that Kafka writes at a metadata.version >= MinWriteLevel,
// so that every compatible Kafka release can read it. A BrokerRegistrationChangeRecord uses the
// lowest version that supports its fields.
func VersionFor(rec Record, level int16) int16 {
	switch r := rec.(type) {
	case *PartitionRecord, *PartitionChangeRecord:
		if level < minMetadataVersionForELR {
			return 1
		}
	case *RegisterBrokerRecord:
		if level < minMetadataVersionForCordonedDirs {
			return 3
		}
	case *BrokerRegistrationChangeRecord:
		switch {
		case r.CordonedLogDirs != nil && level >= minMetadataVersionForCordonedDirs:
			return 3
		case len(r.LogDirs) > 0:
			return 2
		case r.InControlledShutdown != 0:
			return 1
		}
		return 0
	}
	return WriteVersion(rec.Key())
}
