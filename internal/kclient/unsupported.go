package kclient

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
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

// UnsupportedError reports that the cluster lacks an API, or a feature of one.
// It unwraps to UNSUPPORTED_VERSION.
type UnsupportedError struct {
	API string // The name of the API, or a phrase for the feature.
}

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

// RequireAPI returns an *UnsupportedError for feature, a noun phrase, if a broker lacks a version of an API.
// It is for an operation that would otherwise wait or retry. It returns nil if the broker does not respond, because
// the operation reports that itself.
func RequireAPI(ctx context.Context, to kmsg.Requestor, api kmsg.Key, version int16, feature string) error {
	resp, err := Send(ctx, to, NewAPIVersionsRequest())
	isAPI := func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == api.Int16() && k.MaxVersion >= version
	}
	if err == nil && resp.ErrorCode == 0 && !slices.ContainsFunc(resp.ApiKeys, isAPI) {
		return &UnsupportedError{API: feature}
	}
	return nil
}

// IsMiniKafka reports whether a broker runs Mini Kafka. It needs no ACL.
func IsMiniKafka(ctx context.Context, broker kmsg.Requestor) (bool, error) {
	req := NewAPIVersionsRequest()
	privatetag.WallClock.Request().Set(&req.UnknownTags, privatetag.Empty{})
	resp, err := Send(ctx, broker, req)
	if err != nil {
		return false, err
	}
	_, ok, err := privatetag.WallClock.Response().Get(&resp.UnknownTags)
	return ok, err
}

// LogDirsError returns the error of a whole DescribeLogDirs response. Before version 3, the response has no error
// code, and reports a denial by listing no directory.
func LogDirsError(resp *kmsg.DescribeLogDirsResponse) error {
	if resp.Version < 3 && len(resp.Dirs) == 0 {
		return kerr.ClusterAuthorizationFailed
	}
	return ResponseError(resp.ErrorCode, nil)
}

// DescribeUsers returns the SCRAM credentials of the named users, or of all users, sorted by name.
func DescribeUsers(
	ctx context.Context, to kmsg.Requestor, names ...string,
) ([]kmsg.DescribeUserSCRAMCredentialsResponseResult, error) {
	// A null list, which kadm sends, selects all users too. But Apache Kafka in KRaft mode never responds to a
	// request with a null list that it denies.
	users := []kmsg.DescribeUserSCRAMCredentialsRequestUser{}
	for _, name := range names {
		users = append(users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	resp, err := Send(ctx, to, &kmsg.DescribeUserSCRAMCredentialsRequest{Users: users})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(resp.Results, func(a, b kmsg.DescribeUserSCRAMCredentialsResponseResult) int {
		return strings.Compare(a.User, b.User)
	})
	return resp.Results, ResponseError(resp.ErrorCode, resp.ErrorMessage)
}
