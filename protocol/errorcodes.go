package protocol

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LazyResponse is a response whose entries are generated during encoding.
type LazyResponse interface {
	// ErrorCodes returns the number of entries per error code, including 0, in the most recent
	// encoding.
	ErrorCodes() map[int16]int
}

// EachErrorCode calls failed for each nonzero error code in resp and returns the number of zero
// codes. resp must already have been encoded in the given version. Like Kafka's errorCounts, it
// counts both top-level and per-entry codes.
func EachErrorCode(resp kmsg.Response, version int16, failed func(code int16)) (successes int) {
	switch r := resp.(type) {
	case *FetchResponse:
		for i := range r.Rejected {
			failed(r.Rejected[i].ErrorCode)
		}
		return eachErrorCode(r.FetchResponse, version, failed)
	case *ShareFetchResponse:
		return eachErrorCode(r.ShareFetchResponse, version, failed)
	case LazyResponse:
		for code, count := range r.ErrorCodes() {
			if code == 0 {
				successes += count
				continue
			}
			for range count {
				failed(code)
			}
		}
		return successes
	}
	return eachErrorCode(resp, version, failed)
}

func visitErrorCode(code int16, failed func(code int16)) (successes int) {
	if code == 0 {
		return 1
	}
	failed(code)
	return 0
}

// ErrorName returns Apache Kafka's name for an error code.
func ErrorName(code int16) string {
	switch e := kerr.TypedErrorForCode(code); {
	case code == 0:
		return "NONE"
	case e == nil:
		return kerr.UnknownServerError.Message
	case e == kerr.NotLeaderForPartition: // kerr uses the name from before Kafka 2.6.
		return "NOT_LEADER_OR_FOLLOWER"
	default:
		return e.Message
	}
}
