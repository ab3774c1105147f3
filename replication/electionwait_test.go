package replication

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/protocol"
)

// serveEmptyFetches acts as an idle leader: it responds to each fetch after its max wait.
func serveEmptyFetches(conn net.Conn) {
	for {
		var size uint32
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		frame := make([]byte, size)
		_, _ = io.ReadFull(conn, frame)
		h, body, _ := protocol.ParseHeader(frame)
		if h.Key == kmsg.ApiVersions.Int16() {
			payload := new(kmsg.ApiVersionsResponse).AppendTo(
				binary.BigEndian.AppendUint32(nil, uint32(h.CorrelationID)),
			)
			_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...))
			continue
		}
		req := &kmsg.FetchRequest{Version: h.Version}
		_ = req.ReadFrom(body)
		time.Sleep(time.Duration(req.MaxWaitMillis) * time.Millisecond)
		resp := fetchResponseFor(req, 0)
		resp.Version = h.Version
		payload := resp.AppendTo(append(binary.BigEndian.AppendUint32(nil, uint32(h.CorrelationID)), 0))
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...))
	}
}

func TestElectionWaitDurationAfterLeaderDisconnect(t *testing.T) {
	_, p := newTestFetcher(t)
	for name, c := range map[string]struct {
		dies          bool
		elected, want time.Duration
	}{
		"new leader elected": {true, 20 * time.Millisecond, 20 * time.Millisecond},
		"no leader elected":  {true, time.Hour, maxElectionWait},
		"leader reconnects":  {false, time.Hour, minFetchBackoff},
	} {
		synctest.Test(t, func(t *testing.T) {
			leaders, dead := make(chan net.Conn, 2), make(chan struct{})
			o := &fetcherOptions{
				clock:       clock.Real(),
				logger:      slog.New(slog.DiscardHandler),
				nodeID:      1,
				config:      defaultFetchConfig(),
				brokerEpoch: func() int64 { return 1 },
			}
			o.dial = func(context.Context, string, string) (net.Conn, error) {
				select {
				case <-dead:
					return nil, syscall.ECONNREFUSED
				default:
				}
				ours, theirs := net.Pipe()
				leaders <- theirs
				go serveEmptyFetches(theirs)
				return ours, nil
			}
			waited := func() time.Duration {
				synctest.Wait()
				start := time.Now()
				o.disconnected.awaitElection(t.Context())
				return time.Since(start)
			}
			f := newFetcher(o, fetcherID{leader: 2}, "")
			f.addPartition(p, 0)
			<-f.wake
			following, cancel := context.WithCancel(t.Context())
			go f.run(following)
			require.Zero(t, waited(), "%s: must not wait while the leader is connected", name)

			if c.dies {
				close(dead)
			}
			require.NoError(t, (<-leaders).Close())
			defer time.AfterFunc(c.elected, cancel).Stop()
			require.Equal(t, c.want, waited(), name)
			time.Sleep(2 * maxFetchBackoff)
			require.Zero(t, waited(), "%s: must wait only once per disconnect", name)
			cancel()
			time.Sleep(o.config.maxWait) // Let the fake leader finish its last response.
		})
	}
}

func TestInterruptedFetchDoesNotMarkLeaderDisconnected(t *testing.T) {
	f, p := newTestFetcher(t)
	f.addPartition(p, 0)
	f.handleResponse(fetchResponseFor(requireNextFetch(t, f, 0), 0), nil, false)
	f.handleResponse(nil, context.Canceled, true)
	require.True(t, f.connected)
}

func TestElectionWaitTracksLeadersIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l disconnectedLeaders
		l.add(t.Context(), clock.Real())
		l.add(t.Context(), clock.Real())()
		start := time.Now()
		l.awaitElection(t.Context())
		require.Equal(t, maxElectionWait, time.Since(start))
	})
}
