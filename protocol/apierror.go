package protocol

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// APIError is the Kafka error code and message for a rejected request, or for one topic, resource
// or member in it. It corresponds to Kafka's ApiError.
type APIError struct {
	Code *kerr.Error
	Text string // Text is the response's error message, or empty if it has none.
}

// NewAPIError returns an APIError with a message formatted by fmt.Sprintf.
func NewAPIError(code *kerr.Error, format string, args ...any) *APIError {
	return &APIError{code, fmt.Sprintf(format, args...)}
}

// Error returns the error code's name and the message.
func (r *APIError) Error() string { return r.Code.Message + ": " + r.Text }

// Message returns the value for a nullable error_message field: nil if Text is empty.
func (r *APIError) Message() *string {
	if r.Text == "" {
		return nil
	}
	return &r.Text
}

// Unwrap returns Code, so that errors.Is matches kerr values.
func (r *APIError) Unwrap() error { return r.Code }
