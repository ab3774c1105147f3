// Package kclient is the request layer of the code that acts as a Kafka client: the CLI, the console,
// locks and the background tasks. It adds to franz-go a timeout that also holds against a frozen
// broker, errors that keep the broker's message, retries, and the requests that several callers send,
// with a result for each item. Package properties builds the client itself.
//
// A request that fails without a response may or may not have taken effect. This package therefore
// resends only idempotent requests (see Broker), and leaves any other retry to the caller (see Retry).
// A *kgo.Client additionally retries as its own options specify.
package kclient

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
)

// DefaultTimeout bounds a request unless WithTimeout overrides it. It exceeds the 10 s after which
// franz-go abandons a silent connection, so a request that any broker can serve reaches a second one.
const DefaultTimeout = 15 * time.Second

// NoTimeout is the timeout of a request that only its context bounds.
const NoTimeout time.Duration = -1

// ErrTimeout reports that the timeout of one request expired before the caller's context did. Send and
// Call wrap it together with context.DeadlineExceeded.
var ErrTimeout = errors.New("no response")

// unknownRequestKey is the message of franz-go's unexported error for an API that kgo.MaxVersions omits, as that of a
// read-only client does. TestReadOnlyClientCannotWrite fails if it changes.
const unknownRequestKey = "request key is unknown"

// Request is a kmsg request whose response has type R.
type Request[R kmsg.Response] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (R, error)
}

// Send sends req and returns its response. It returns as soon as ctx is done or the timeout expires,
// with an error that wraps the context's error. Errors name the API. Send does not inspect the
// response's error codes; see ResponseError.
//
// After an error the client may still be reading req. The caller may send it again, but must not
// modify the slices that it references.
func Send[R kmsg.Response](ctx context.Context, to kmsg.Requestor, req Request[R]) (R, error) {
	t := asTarget(to)
	own := shallowCopy(req)
	if timed, ok := own.(kmsg.SetTimeoutRequest); ok && t.brokerTimeout > 0 {
		timed.SetTimeout(int32(t.brokerTimeout.Milliseconds()))
	}
	if t.isVerbatim {
		return own.RequestWith(ctx, t)
	}
	resp, err := Call(ctx, t.timeout, func(ctx context.Context) (R, error) { return own.RequestWith(ctx, t) })
	if err != nil {
		var none R
		if isMissingAPI(err) {
			return none, &UnsupportedError{API: kmsg.NameForKey(req.Key())}
		}
		return none, fmt.Errorf("%s request%s failed: %w", kmsg.NameForKey(req.Key()), t.destination, err)
	}
	return resp, nil
}

// CallExtension sends request in a private tag of DescribeCluster and returns the tag's value in the response. ok is
// false after an error, and if the response lacks the tag, as that of a broker without the extension does.
func CallExtension[Req, Resp any](
	ctx context.Context, to kmsg.Requestor, tag privatetag.Call[Req, Resp], request Req,
) (response Resp, ok bool, err error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	tag.Request().Set(&req.UnknownTags, request)
	resp, err := Send(ctx, to, req)
	if IsUnsupported(err) { // Without DescribeCluster, the broker has no extensions.
		return response, false, nil
	} else if err != nil {
		return response, false, err
	}
	if err := ResponseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return response, false, err
	}
	return tag.Response().Get(&resp.UnknownTags)
}

// shallowCopy returns a copy of the struct that req points to. The client stores the negotiated
// version in a request, possibly after Send has abandoned it.
func shallowCopy[T kmsg.Request](req T) T {
	original := reflect.ValueOf(req).Elem()
	own := reflect.New(original.Type())
	own.Elem().Set(original)
	return own.Interface().(T)
}

// Call returns the result of call, or an error as soon as ctx is done or timeout expires. call then
// continues in the background, so it must not write to the caller's variables. Use it for the methods
// of kadm and kgo that Send cannot replace: a *kgo.Client ignores the context while it negotiates API
// versions, which takes 10 s with a frozen broker.
func Call[T any](ctx context.Context, timeout time.Duration, call func(context.Context) (T, error)) (T, error) {
	if timeout != NoTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, ErrTimeout)
		defer cancel()
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call(ctx)
		done <- result{value, err}
	}()
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	switch {
	case r.err != nil && r.err.Error() == unknownRequestKey: // As a Kafka error, it is not retried.
		r.err = &Error{Code: kerr.PolicyViolation, Message: "the connection is read-only"}
	case !errors.Is(r.err, context.DeadlineExceeded):
	case errors.Is(context.Cause(ctx), ErrTimeout):
		r.err = fmt.Errorf("%w within %v: %w", ErrTimeout, timeout, r.err)
	case ctx.Err() != nil:
		r.err = fmt.Errorf("no response: %w", r.err)
	}
	return r.value, r.err
}

// target is a kmsg.Requestor with the settings that Send applies to it.
type target struct {
	request     func(context.Context, kmsg.Request) (kmsg.Response, error)
	timeout     time.Duration
	destination string // " to broker N", or empty if the broker's ID is unknown.

	brokerTimeout time.Duration // See WithBrokerTimeout.
	isVerbatim    bool          // See Verbatim.
}

func (t target) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if fetch, ok := req.(*kmsg.FetchRequest); ok && slices.ContainsFunc(fetch.Topics, lacksTopicID) {
		req = fetchByName{fetch}
	}
	return t.request(ctx, req)
}

// fetchByName keeps a Fetch request below version 13, which has only the IDs of the topics. A broker offers that
// version even if its topics have no IDs, as with an inter.broker.protocol.version below 2.8.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

func lacksTopicID(t kmsg.FetchRequestTopic) bool { return t.TopicID == [16]byte{} }

func asTarget(to kmsg.Requestor) target {
	if t, ok := to.(target); ok {
		return t
	}
	if client, ok := to.(*kgo.Client); ok {
		to = Route(client)
	}
	return target{request: to.Request, timeout: DefaultTimeout}
}

// WithTimeout returns a requestor for which Send uses timeout instead of DefaultTimeout.
func WithTimeout(to kmsg.Requestor, timeout time.Duration) kmsg.Requestor {
	t := asTarget(to)
	t.timeout = timeout
	return t
}

// WithBrokerTimeout returns a requestor for which Send sets the TimeoutMillis field of a request, which is the time
// for which the broker works on it.
func WithBrokerTimeout(to kmsg.Requestor, timeout time.Duration) kmsg.Requestor {
	t := asTarget(to)
	t.brokerTimeout = timeout
	return t
}

// Verbatim returns a requestor for a caller that bounds its requests and words their errors itself. Send waits for
// request, and returns its error unchanged.
func Verbatim(request func(context.Context, kmsg.Request) (kmsg.Response, error)) kmsg.Requestor {
	return target{request: request, isVerbatim: true}
}

// Broker returns a requestor for one broker that fails immediately if the broker is down. It resends
// a failed idempotent request once, because the first request after a restart of the broker fails on
// the old connection.
func Broker(client *kgo.Client, id int32) kmsg.Requestor {
	broker := client.Broker(int(id))
	return brokerTarget(id, func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		resp, err := selectBroker(ctx, client, id, req).Request(ctx, req)
		if err != nil && ctx.Err() == nil && isIdempotent(req) {
			return broker.Request(ctx, req)
		}
		return resp, err
	})
}

// RetryingBroker is like Broker, but an idempotent request waits for a broker that is down, for up to
// the client's kgo.RetryTimeout.
func RetryingBroker(client *kgo.Client, id int32) kmsg.Requestor {
	broker := client.Broker(int(id))
	return brokerTarget(id, func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		if !isIdempotent(req) {
			return broker.Request(ctx, req)
		}
		resp, err := broker.RetriableRequest(ctx, req)
		// kgo attributes a disconnect during a connection's first request to missing SASL and does not
		// retry it. A broker that stops at that moment has the same effect.
		if _, ok := errors.AsType[*kgo.ErrFirstReadEOF](err); ok {
			return broker.RetriableRequest(ctx, req)
		}
		return resp, err
	})
}

// RetryClosedConnections returns the option with which a consumer waits for a broker behind a proxy, such as a
// container's published port. The proxy accepts and closes connections while the broker is down. By default, kgo
// attributes that to a wrong TLS or SASL config and fails the poll.
func RetryClosedConnections() kgo.Opt { return kgo.AlwaysRetryEOF() }

func brokerTarget(id int32, request func(context.Context, kmsg.Request) (kmsg.Response, error)) target {
	return target{request: request, timeout: DefaultTimeout, destination: fmt.Sprintf(" to broker %d", id)}
}

// isIdempotent reports whether a repetition of req has the same effect and the same response as req.
// CreateTopics, for example, does not qualify: its repetition fails with TOPIC_ALREADY_EXISTS.
func isIdempotent(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest, *kmsg.MetadataRequest, *kmsg.OffsetFetchRequest, *kmsg.OffsetForLeaderEpochRequest:
		return true
	case *kmsg.IncrementalAlterConfigsRequest: // APPEND and SUBTRACT treat the list as a set.
		return true
	case *kmsg.FetchRequest:
		return req.SessionEpoch == -1 // A fetch session advances with each request (KIP-227).
	case fetchByName:
		return isIdempotent(req.FetchRequest)
	}
	name := kmsg.NameForKey(req.Key())
	return strings.HasPrefix(name, "List") || strings.Contains(name, "Describe")
}

// EachBroker runs call concurrently for each ID, with the requestor that Broker returns. The calls'
// context expires after timeout, so that a frozen broker delays the others' results by at most that.
// Each ID has an entry in exactly one of the two maps.
func EachBroker[T any](
	ctx context.Context, client *kgo.Client, ids []int32, timeout time.Duration,
	call func(ctx context.Context, id int32, broker kmsg.Requestor) (T, error),
) (results map[int32]T, errs map[int32]error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results = map[int32]T{}
	errs = map[int32]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			result, err := call(ctx, id, Broker(client, id))
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[id] = err
			} else {
				results[id] = result
			}
		})
	}
	wg.Wait()
	return results, errs
}

// LeaveGroup removes one member from a classic or consumer group.
func LeaveGroup(ctx context.Context, to kmsg.Requestor, group, memberID, reason string) error {
	members := []kmsg.LeaveGroupRequestMember{{MemberID: memberID, Reason: &reason}}
	resp, err := Send(ctx, to, &kmsg.LeaveGroupRequest{Group: group, MemberID: memberID, Members: members})
	if err != nil {
		return err
	}
	if resp.ErrorCode == 0 && len(resp.Members) == 1 {
		return ResponseError(resp.Members[0].ErrorCode, nil)
	}
	return ResponseError(resp.ErrorCode, nil)
}

// DescribeCluster returns all registered brokers, including fenced ones, and the caller's authorized operations on the
// cluster. The response's error code is returned as an error.
func DescribeCluster(ctx context.Context, from kmsg.Requestor) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	req.IncludeClusterAuthorizedOperations = true
	resp, err := Send(ctx, from, req)
	if err != nil {
		return nil, err
	}
	return resp, ResponseError(resp.ErrorCode, resp.ErrorMessage)
}
