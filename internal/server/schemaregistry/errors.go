package schemaregistry

import (
	"errors"
	"fmt"
	"strings"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/registryspec"
)

// The error codes of the REST API. Their first three digits are the HTTP status.
const (
	codeBadRequest            = 400
	codeUnauthenticated       = 401
	codeForbidden             = 40301
	codeUnknownRoute          = 404
	codeSubjectNotFound       = 40401
	codeVersionNotFound       = 40402
	codeSchemaNotFound        = 40403
	codeSubjectSoftDeleted    = 40404
	codeSubjectNotSoftDeleted = 40405
	codeVersionSoftDeleted    = 40406
	codeVersionNotSoftDeleted = 40407
	codeNoSubjectConfig       = 40408
	codeNoSubjectMode         = 40409
	codeMethodNotAllowed      = 405
	codeIncompatible          = 409
	codeUnsupported           = 422
	codeInvalidSchema         = 42201
	codeInvalidVersion        = 42202
	codeInvalidLevel          = 42203
	codeInvalidMode           = 42204
	codeNotPermitted          = 42205
	codeReferenced            = 42206
	codeIDMismatch            = 42207
	codeInvalidSubject        = 42208
	codeTooLarge              = 42209
	codeContextNotEmpty       = 42211
	codeThrottled             = 429
	codeStorage               = 50001
	codeTimeout               = 50002
	codeForwarding            = 50003
	codeNoLeader              = 50004
)

// apiError is an error response of the REST API.
type apiError struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
	// retriable is true if the service should repeat the request before it reports the error.
	retriable bool
	// isMemoryLimit is true if the request is too large only for the current memory limit.
	isMemoryLimit bool
}

func (e *apiError) Error() string { return e.Message }

func newError(code int, format string, args ...any) *apiError {
	const maxMessageBytes = 16 << 10 // Messages quote the request.
	message := fmt.Sprintf(format, args...)
	if len(message) > maxMessageBytes {
		// The end has the advice.
		message = message[:maxMessageBytes/2] + "..." + message[len(message)-maxMessageBytes/2:]
	}
	return &apiError{Code: code, Message: message}
}

func retriableError(code int, format string, args ...any) *apiError {
	e := newError(code, format, args...)
	e.retriable = true
	return e
}

// hasCode reports whether err is an apiError with the given code.
func hasCode(err error, code int) bool {
	e, ok := errors.AsType[*apiError](err)
	return ok && e.Code == code
}

// errorResponse returns the response for err. An error that is not an apiError is a storage error.
func errorResponse(err error) *registryspec.Response {
	e, ok := errors.AsType[*apiError](err)
	if !ok {
		e = newError(codeStorage, "%v", err)
	}
	status := e.Code
	for status >= 1000 {
		status /= 10
	}
	return &registryspec.Response{Status: status, Retriable: e.retriable, Body: marshal(e)}
}

// settingCommand returns the command line that changes the config or the mode of a scope, for error messages.
func settingCommand(setting, scope, flags string) string {
	if scope != "" {
		scope = humanize.Arg(scope, "SUBJECT")
	}
	return strings.TrimSpace("minikafka schema "+setting+" "+scope) + " " + flags
}

func subjectNotFound(subject string) error {
	return newError(codeSubjectNotFound, "Subject '%s' not found.", subject)
}

func versionNotFound(number int32) error {
	return newError(codeVersionNotFound, "Version %d not found.", number)
}
