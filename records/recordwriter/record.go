package recordwriter

import (
	"fmt"
	"time"
)

// Record is a record as a user gives it. An Encoding turns it into a Kafka record.
type Record struct {
	Key, Value Field
	Headers    []Header  // It is nil if the input has none, and empty if the input says so.
	Timestamp  time.Time // Zero stands for the time of writing.
	// Partition and Topic are those that the input names. Topic is where the record came from.
	Partition    int32
	HasPartition bool
	Topic        string
	// Transaction is set if the original is not known to be committed.
	Transaction string
	Position    Position
}

// Field is a key, a value or the value of a header.
type Field struct {
	Data  []byte // Nil is null. It is JSON if Schema has a subject or a format.
	IsSet bool
	// Schema, unless nil, is what the input says about the schema of Data.
	Schema *SchemaRef

	kind byte // The jsontext.Kind of the input.
}

// Header is a record header.
type Header struct {
	Name  string
	Value Field
}

// SchemaRef names the schema of a Field. It has either Subject, or what consume has printed.
type SchemaRef struct {
	Subject string
	// Format is AVRO, PROTOBUF, JSON, INT32, INT64 or UUID, or empty if the field was not decoded.
	Format  string
	ID      int
	GUID    string
	Message string // A Protobuf message. Empty is the first.
	Hash    string // It identifies the schema of a field that was not decoded, in any registry.
}

// Position locates a record in its input.
type Position struct {
	Line, LastLine int // They count from 1, and are 0 if the input has no lines.
	// IsEmbedded is true if the input would not be valid without these lines, as for an element of an array.
	IsEmbedded bool
}

// InputError is an error in the record with a number, which counts from 1.
type InputError struct {
	Number, Line int
	Cause        error
}

func (e *InputError) Error() string {
	if e.Line == 0 || e.Line == e.Number {
		return fmt.Sprintf("record %d: %v", e.Number, e.Cause)
	}
	return fmt.Sprintf("record %d (line %d): %v", e.Number, e.Line, e.Cause)
}

func (e *InputError) Unwrap() error { return e.Cause }
