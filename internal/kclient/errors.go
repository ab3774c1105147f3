package kclient

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/lib/humanize"
)

// Error is an error code of a response together with the broker's message, which replaces the code's
// generic description. It unwraps to Code, so errors.Is matches the variables of package kerr.
type Error struct {
	Code    *kerr.Error
	Message string
}

// Error returns "CODE_NAME: message", which is also the format of a *kerr.Error.
func (e *Error) Error() string { return e.Code.Message + ": " + e.Message }

// Unwrap returns Code.
func (e *Error) Unwrap() error { return e.Code }

// ResponseError returns the error for the ErrorCode and ErrorMessage fields of a response: nil if code
// is 0, the *kerr.Error if message is nil or empty, and otherwise an *Error.
func ResponseError(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return WithMessage(kerr.ErrorForCode(code), *message)
}

// WithMessage returns an *Error with the Kafka error in err's chain and message, as for the Err and
// ErrMessage fields of a kadm result. It returns err if that has no Kafka error or message is empty.
func WithMessage(err error, message string) error {
	code, ok := errors.AsType[*kerr.Error](err)
	// Apache Kafka explains most denials by a dump of the request, which is 600 characters of Java objects.
	if !ok || message == "" || strings.HasPrefix(message, "Request Request(processor=") {
		return err
	}
	return &Error{Code: code, Message: humanize.Line(message)} // The message may repeat a client's names.
}

// FirstError returns the error of a request, or else the first error of its items.
func FirstError(errs []error, err error) error { return cmp.Or(err, cmp.Or(errs...)) }

// IsRetriable reports whether err is a Kafka error after which the same request can succeed, or matches
// one of additional. It is false for an error without a response, such as a timeout; compare
// Policy.IsPermanent.
func IsRetriable(err error, additional ...error) bool {
	// Kafka does not mark BROKER_NOT_AVAILABLE as retriable, but returns it while brokers are starting.
	return kerr.IsRetriable(err) || errors.Is(err, kerr.BrokerNotAvailable) || isAny(err, additional)
}

// IsRejection reports whether err is a Kafka error that is not retriable, or the cluster lacks the request's API.
func IsRejection(err error) bool {
	return errors.As(err, new(*kerr.Error)) && !IsRetriable(err) || isMissingAPI(err)
}

// AnyError returns one of the errors of an EachBroker call to which no broker has responded, or
// BROKER_NOT_AVAILABLE if there was no broker.
func AnyError(errs map[int32]error) error {
	for _, err := range errs {
		return err
	}
	return kerr.BrokerNotAvailable
}

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// IsLogTruncation reports whether a fetch error only says that the log has lost records that the consumer
// had read (KIP-320). The client has then gone back to the first lost offset, and continues there.
func IsLogTruncation(err error) bool {
	_, ok := errors.AsType[*kgo.ErrDataLoss](err)
	return ok
}
