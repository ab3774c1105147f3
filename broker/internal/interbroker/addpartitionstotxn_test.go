package interbroker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/txncoord"
)

// recordingClock is a stopped clock that records timer durations. Its timers fire immediately.
type recordingClock struct {
	clock.Clock
	delays []time.Duration
}

func (c *recordingClock) Now() time.Time { return time.Time{} }

func (c *recordingClock) NewTimer(d time.Duration) clock.Timer {
	c.delays = append(c.delays, d)
	return c.Clock.NewTimer(0)
}

func TestAddPartitionsBackoffDoesNotOverflow(t *testing.T) {
	const retries = 100
	c := &recordingClock{Clock: clock.Real()}
	a := &PartitionAdder{opts: Options{Config: config.New(nil), Clock: c}}
	r := txncoord.AddPartitionsRequest{Partitions: []txncoord.TopicPartition{{Topic: "t"}}}
	require.Empty(t, a.sendWithRetry(t.Context(), r, func() partitionErrors {
		if len(c.delays) == retries {
			return nil
		}
		return errorForAllPartitions(r.Partitions, kerr.ConcurrentTransactions)
	}))
	require.Equal(t, config.Get(a.opts.Config, config.AddPartitionsRetryBackoffMs), c.delays[retries-1])
}
