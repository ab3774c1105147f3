package schemaregistry

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"

	"minikafka/internal/server/coordinator"
)

// This file encodes and decodes the records of the topic, in the format of Confluent Schema Registry.

// The values of a key's field "keytype".
const (
	keySchema        = "SCHEMA"
	keyConfig        = "CONFIG"
	keyMode          = "MODE"
	keyDeleteSubject = "DELETE_SUBJECT"
	keyClearSubject  = "CLEAR_SUBJECT"
	keyContext       = "CONTEXT"
	keyNoop          = "NOOP"
)

// recordKey is the meaning of a key. It can have several byte forms, which compaction treats as
// different keys.
type recordKey struct {
	Type    string `json:"keytype"`
	Subject string `json:"subject"` // globalScope is encoded as null.
	Version int32  `json:"version"` // Only in keySchema.
}

// storedKey is a decoded key.
type storedKey struct {
	recordKey
	// Seq is the offset at which Redpanda expected the record. At another offset, the write lost a race.
	Seq *int64 `json:"seq"`
}

func (k versionKey) recordKey() recordKey { return recordKey{keySchema, k.subject, k.number} }

// encode returns the canonical byte form of the key.
func (k recordKey) encode() []byte {
	encoded := struct {
		Type    string  `json:"keytype"`
		Subject *string `json:"subject"`
		Version *int32  `json:"version,omitempty"`
		Magic   int     `json:"magic"`
	}{Type: k.Type, Subject: nullableScope(k.Subject)}
	if k.Type == keySchema {
		encoded.Version = &k.Version
		encoded.Magic = 1
	}
	return marshal(encoded)
}

func (k recordKey) record(value any) coordinator.Record {
	return coordinator.Record{Key: k.encode(), Value: marshal(value)}
}

func nullableScope(scope string) *string {
	if scope == globalScope {
		return nil
	}
	return &scope
}

// schemaValue is the value of a keySchema record.
type schemaValue struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
	ID      *int32 `json:"id"`
	schemaBody
	Deleted bool `json:"deleted"`
	// Recent versions of Confluent's registry add these fields. They describe the record, so a record that
	// replaces it does not keep them.
	Offset    json.RawMessage `json:"offset,omitempty"`
	Timestamp json.RawMessage `json:"ts,omitempty"`
}

// decodeVersion decodes a keySchema record without parsing its schema.
func decodeVersion(key recordKey, data []byte) (*version, error) {
	var value schemaValue
	var unknown map[string]json.RawMessage
	// Most records have no unknown field, and then need only one pass.
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&value) != nil {
		if err := json.Unmarshal(data, &value); err != nil {
			return nil, err
		}
		_ = json.Unmarshal(data, &unknown) // It is an object, because it has just been decoded as one.
		for _, known := range []string{
			"subject", "version", "id", "schemaType", "references", "metadata", "ruleSet", "schema", "guid",
			"deleted", "offset", "ts",
		} {
			delete(unknown, known)
		}
	}
	if value.ID == nil || *value.ID < 0 || key.Subject == "" || key.Version <= 0 {
		return nil, errors.New("the record lacks a subject, a version or an ID")
	}
	return &version{
		versionKey: versionKey{key.Subject, key.Version},
		id:         *value.ID, deleted: value.Deleted, schema: newSchema(value.schemaBody), unknownFields: unknown,
	}, nil
}

// record returns the record that stores v.
func (v *version) record() coordinator.Record {
	value := schemaValue{
		Subject: v.subject, Version: v.number, ID: &v.id, schemaBody: v.schema.schemaBody, Deleted: v.deleted,
	}
	if value.GUID == v.schema.computeGUID() {
		value.GUID = "" // Older registries do not know the field.
	}
	r := v.recordKey().record(value)
	if len(v.unknownFields) > 0 {
		r.Value[len(r.Value)-1] = ','
		r.Value = append(r.Value, marshal(v.unknownFields)[1:]...)
	}
	return r
}

// scopeConfig is the value of a keyConfig record. It is immutable.
type scopeConfig struct {
	Level              string `json:"compatibilityLevel"`
	Alias              string `json:"alias"`
	CompatibilityGroup string `json:"compatibilityGroup"`
	Normalize          *bool  `json:"normalize"`
	ValidateNewSchemas *bool  `json:"validateNewSchemas"`
	// fields holds all fields that are not null, including unknown ones.
	fields map[string]json.RawMessage
	bytes  int
}

func decodeConfig(data []byte) (*scopeConfig, error) {
	const fieldOverhead = 160
	c := new(scopeConfig)
	if err := errors.Join(json.Unmarshal(data, c), json.Unmarshal(data, &c.fields)); err != nil {
		return nil, err
	}
	maps.DeleteFunc(c.fields, func(name string, value json.RawMessage) bool {
		return string(value) == "null" || name == "subject" || name == "offset" || name == "ts"
	})
	c.bytes = 2*len(data) + fieldOverhead*(1+len(c.fields))
	return c, nil
}

func configRecord(scope string, fields map[string]json.RawMessage) coordinator.Record {
	value := map[string]json.RawMessage{}
	maps.Copy(value, fields)
	if scope != globalScope {
		value["subject"] = marshal(scope)
	}
	return recordKey{Type: keyConfig, Subject: scope}.record(value)
}

// modeValue is the value of a keyMode record.
type modeValue struct {
	Subject string `json:"subject,omitempty"`
	Mode    string `json:"mode"`
}

func modeRecord(scope, mode string) coordinator.Record {
	return recordKey{Type: keyMode, Subject: scope}.record(modeValue{scope, mode})
}

// deleteSubjectValue is the value of a keyDeleteSubject record, which soft-deletes the versions up to Version.
type deleteSubjectValue struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// contextRecord announces a context to Confluent's registry, in case it takes over the topic again.
func contextRecord(context string) coordinator.Record {
	fields := `"tenant":"default","context":` + string(marshal(context))
	return coordinator.Record{
		Key:   []byte(`{"keytype":"` + keyContext + `",` + fields + `,"magic":0}`),
		Value: []byte("{" + fields + "}"),
	}
}
