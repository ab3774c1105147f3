package recordwriter

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestObserverDoubtsAcceptedBatchThatClientHasIgnored(t *testing.T) {
	t.Parallel()
	for name, second := range map[string]kmsg.ProduceResponseTopicPartition{
		"accepted":  {BaseOffset: 1},
		"duplicate": {BaseOffset: -1, ErrorCode: kerr.DuplicateSequenceNumber.Code},
	} {
		o := newObserver(new(atomic.Int64), func() {})
		// Record 1 times out after its append, so franz-go ignores the response for record 2, and repeats both.
		o.addResult(sentRequest{newestRecord: 1},
			&kmsg.ProduceResponseTopicPartition{ErrorCode: kerr.RequestTimedOut.Code})
		o.addResult(sentRequest{newestRecord: 2}, &second)
		o.addResult(sentRequest{newestRecord: 2}, &kmsg.ProduceResponseTopicPartition{BaseOffset: 0})
		o.addResult(sentRequest{newestRecord: 2},
			&kmsg.ProduceResponseTopicPartition{ErrorCode: kerr.NotEnoughReplicas.Code})
		var offsets offsetTracker
		offsets.add(&kgo.Record{Offset: 0}, true /* mayBeRepeated */)
		require.Equal(t, 2, o.findDoubted(&offsets), name)
	}
}

// discardingConn accepts all writes.
type discardingConn struct{ net.Conn }

func (discardingConn) Write(p []byte) (int, error) { return io.Discard.Write(p) }

func TestObserverDoubtsAllRecordsIfItCannotFollowRequests(t *testing.T) {
	t.Parallel()
	o := newObserver(new(atomic.Int64), func() {})
	conn := &observedConn{Conn: discardingConn{}, observer: o}
	request := new(kmsg.RequestFormatter).AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 0)
	_, err := conn.Write(request)
	require.NoError(t, err)
	require.Zero(t, o.findDoubted(new(offsetTracker)))
	_, err = conn.Write(append(request, request...))
	require.NoError(t, err)
	require.Greater(t, o.findDoubted(new(offsetTracker)), 1<<30)
}

// A throttle outlives its connection, so it must not hide another cause.
func TestStallAfterThrottleNamesOtherCause(t *testing.T) {
	t.Parallel()
	err := &StallError{Stall{Duration: time.Second, Cause: kerr.NotEnoughReplicas, Throttle: time.Hour}, "orders"}
	require.Regexp(t, `NOT_ENOUGH_REPLICAS.*quota delay`, err.Error())
}
