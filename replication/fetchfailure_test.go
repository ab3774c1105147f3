package replication

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

func TestFetcherReportsPersistentFailureOnceAndRecovery(t *testing.T) {
	for _, c := range []struct {
		code   int16
		err    error
		reason FetchFailureReason
	}{
		{code: kerr.OffsetMovedToTieredStorage.Code, reason: FetchTieredStorage},
		{code: kerr.TopicAuthorizationFailed.Code, reason: FetchAuthorization},
		{code: kerr.KafkaStorageError.Code, reason: FetchLeaderError},
		{err: fmt.Errorf("dial: %w", &net.DNSError{Name: "b2"}), reason: FetchDNS},
		{err: kerr.SaslAuthenticationFailed, reason: FetchAuthentication},
		{err: syscall.ECONNREFUSED, reason: FetchUnreachable},
	} {
		f, p := newTestFetcher(t)
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			f.o.logger = slog.New(slog.NewTextHandler(&log, nil))
			f.addPartition(p, 0)
			fetch := func(code int16, err error) []FetchFailure {
				time.Sleep(maxFetchBackoff)
				f.handleResponse(fetchResponseFor(requireNextFetch(t, f, 0), code), err, false)
				list, _ := f.failures(time.Now())
				return list
			}
			require.Empty(t, fetch(c.code, c.err), "one failure is normal during a leader change")
			require.Empty(t, log.String())
			for range 20 {
				fetch(c.code, c.err)
			}
			list := fetch(c.code, c.err)
			require.Len(t, list, 1)
			require.Equal(t, c.reason, list[0].Reason)
			require.Equal(t, 21*time.Second, time.Since(list[0].Since))
			require.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
			require.Contains(t, log.String(), "reason="+string(c.reason)+" partitions=1 topic=t partition=0")
			require.Empty(t, fetch(0, nil))
			require.Contains(t, log.String(), "replication from leader recovered")
		})
	}
}

// After the truncation, an incremental response omits the partition until it changes.
func TestFetcherClearsFailureAfterTruncation(t *testing.T) {
	f, p := newTestFetcher(t)
	synctest.Test(t, func(t *testing.T) {
		f.addPartition(p, 0)
		f.handleResponse(fetchResponseFor(requireNextFetch(t, f, 0), kerr.UnknownLeaderEpoch.Code), nil, false)
		time.Sleep(maxFetchBackoff)
		diverged := fetchResponseFor(requireNextFetch(t, f, 0), 0)
		diverged.Topics[0].Partitions[0].DivergingEpoch.Epoch = 0
		diverged.Topics[0].Partitions[0].DivergingEpoch.EndOffset = 0
		f.handleResponse(diverged, nil, false)
		_, failing := f.failures(time.Now())
		require.False(t, failing)
	})
}

func TestFetcherKeepsConnectionUntilReplacementIsOpen(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicLedByBroker2(4)...)
	first, second, third := n.Partition("t", 0), n.Partition("t", 1), n.Partition("t", 2)
	fourth := n.Partition("t", 3)
	synctest.Test(t, func(t *testing.T) {
		var outage, atLimit atomic.Bool
		o := &fetcherOptions{
			clock:       clock.Real(),
			logger:      slog.New(slog.DiscardHandler),
			nodeID:      1,
			config:      defaultFetchConfig(),
			brokerEpoch: func() int64 { return 1 },
		}
		o.dial = func(context.Context, string, string) (net.Conn, error) {
			if outage.Load() {
				return nil, &net.DNSError{Name: "b2"}
			}
			ours, theirs := net.Pipe()
			if !atLimit.Load() { // Otherwise the connection waits in the leader's accept queue.
				go serveEmptyFetches(theirs)
			}
			return ours, nil
		}
		f := newFetcher(o, fetcherID{leader: 2}, "")
		inSession := func() int {
			synctest.Wait()
			f.mu.Lock()
			defer f.mu.Unlock()
			require.NoError(t, f.connFailure.err)
			return len(f.inSession)
		}
		f.addPartition(first, 0)
		ctx, cancel := context.WithCancel(t.Context())
		go f.run(ctx)
		require.Equal(t, 1, inSession())
		f.addPartition(second, 0)
		require.Equal(t, 2, inSession(), "a new partition must interrupt the long poll")
		outage.Store(true)
		f.addPartition(third, 0)
		require.Equal(t, 2, inSession())
		time.Sleep(o.config.maxWait)
		require.Equal(t, 3, inSession(), "the established connection must carry the new partition")
		outage.Store(false)
		atLimit.Store(true)
		f.addPartition(fourth, 0)
		time.Sleep(2 * o.config.timeout)
		require.Equal(t, 4, inSession(), "a connection that the leader has not accepted must not replace it")
		cancel()
		time.Sleep(o.config.maxWait) // Let the fake leader finish its last response.
	})
}

func TestFetcherManagerFollowsEndpointAndFetcherCount(t *testing.T) {
	n := newTestNode(t)
	n.fetchers.simulated, n.fetchers.listener = true, "INTERNAL"
	register := func(listener, host string) metadata.Record {
		return &metadata.RegisterBrokerRecord{
			BrokerID:  2,
			EndPoints: []metadata.BrokerEndpoint{{Name: listener, Host: host, Port: 1}},
		}
	}
	requireFetchers := func(count int, address string) {
		t.Helper()
		require.Len(t, n.fetchers.running, count)
		partitions := 0
		for _, f := range n.fetchers.running {
			require.Equal(t, address, f.address)
			partitions += len(f.partitions)
		}
		require.Equal(t, 24, partitions)
		require.Empty(t, n.FetchFailures())
	}
	n.apply(append(topicLedByBroker2(24), register("OTHER", "a"))...)
	require.Len(t, n.FetchFailures(), 24)
	require.Equal(t, FetchNoEndpoint, n.FetchFailures()[0].Reason)
	n.apply(register("INTERNAL", "a"))
	requireFetchers(1, "a:1")
	for _, count := range []int{2, 4, 3} {
		n.values.Store(n.values.Load().WithDynamic(nil, map[string]string{
			config.NumReplicaFetchers.Name(): fmt.Sprint(count),
		}))
		n.apply()
		requireFetchers(count, "a:1")
	}
	n.apply(register("INTERNAL", "b"))
	requireFetchers(3, "b:1")
}

func TestFetcherWarnsOnlyIfTruncationDropsCommittedRecords(t *testing.T) {
	f, p := newTestFetcher(t)
	var log bytes.Buffer
	f.o.events = loggers.NewLimiter(slog.New(slog.NewTextHandler(&log, nil)), clock.Real())
	for offset := range int64(3) {
		batch := testBatch(t, 2)
		protocol.Batch(batch).SetBaseOffset(2 * offset)
		require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), batch, 4, 0))
	}
	require.NoError(t, f.truncate(&fetcherPartition{p: p, position: p.currentFetchPosition(0)}, 4, false))
	require.Empty(t, log.String())
	require.NoError(t, f.truncate(&fetcherPartition{p: p, position: p.currentFetchPosition(0)}, 2, false))
	require.Contains(t, log.String(), "to=2 highWatermark=4 lostOffsets=2")
}
