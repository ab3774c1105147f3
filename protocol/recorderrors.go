package protocol

// RecordErrors lists the records that caused a batch to be rejected (Produce v8+). Unlike in Kafka,
// the list is capped at maxRecordErrors, because a compressed batch can hold enough records to make
// the response huge.
type RecordErrors struct {
	Err     error  // Err is ErrInvalidRecord or ErrInvalidTimestamp.
	Message string // The partition response's error_message.
	Records []RecordError
}

// maxRecordErrors bounds the memory used to report a rejected batch.
const maxRecordErrors = 1000

// RecordError is one entry of a Produce response's record_errors.
type RecordError struct {
	Index   int32
	Message string
}

// Error returns Message.
func (e *RecordErrors) Error() string { return e.Message }

// Unwrap returns Err.
func (e *RecordErrors) Unwrap() error { return e.Err }
