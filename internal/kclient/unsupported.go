package kclient

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// brokerTooOld starts the message of franz-go's unexported error for a request that the broker's ApiVersions
// response rules out. TestIsUnsupportedFollowsAPIVersions fails if it changes.
const brokerTooOld = "broker is too old"

// IsUnsupported reports whether the cluster lacks the API or the version that a request needs: its ApiVersions
// response omits them, so that the request was not sent, or it has responded with UNSUPPORTED_VERSION.
// Repeating the request cannot help.
func IsUnsupported(err error) bool {
	return errors.Is(err, kerr.UnsupportedVersion) || isMissingAPI(err)
}

func isMissingAPI(err error) bool {
	switch wrapper := err.(type) { //nolint:errorlint // This function walks the chain itself.
	case nil:
		return false
	case interface{ Unwrap() error }:
		return isMissingAPI(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		errs := wrapper.Unwrap()
		return len(errs) > 0 && isMissingAPI(errs[0])
	}
	return strings.HasPrefix(err.Error(), brokerTooOld)
}

// UnsupportedError reports that the cluster lacks an API, or the version of it that a request needs.
// It unwraps to UNSUPPORTED_VERSION.
type UnsupportedError struct{ API string }

// Error names the API. It does not call the broker old, because current services also lack APIs.
func (e *UnsupportedError) Error() string { return "the cluster does not support " + e.API }

// Unwrap returns kerr.UnsupportedVersion.
func (*UnsupportedError) Unwrap() error { return kerr.UnsupportedVersion }

// NameMissingAPI returns an *UnsupportedError if err says that a request of the named API could not be sent to
// this cluster, and otherwise err. Send does this itself; the methods of kadm and kgo do not.
func NameMissingAPI(err error, api string) error {
	if isMissingAPI(err) {
		return &UnsupportedError{API: api}
	}
	return err
}
