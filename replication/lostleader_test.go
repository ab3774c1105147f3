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

	"minikafka/internal/clock"
	"minikafka/protocol"
)

// quietLeader has no records: it answers each fetch when its time is over.
func quietLeader(conn net.Conn) {
	for {
		var size uint32
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		frame := make([]byte, size)
		_, _ = io.ReadFull(conn, frame)
		h, body, _ := protocol.ParseHeader(frame)
		req := &kmsg.FetchRequest{Version: h.Version}
		_ = req.ReadFrom(body)
		time.Sleep(time.Duration(req.MaxWaitMillis) * time.Millisecond)
		resp := answerTo(req, 0)
		resp.Version = h.Version
		answer := resp.AppendTo(append(binary.BigEndian.AppendUint32(nil, uint32(h.CorrelationID)), 0))
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
	}
}

func TestHowLongALostLeaderIsWaitedFor(t *testing.T) {
	_, p := followsTwo(t)
	for name, c := range map[string]struct {
		dies          bool
		elected, want time.Duration
	}{
		"others lead":               {true, 20 * time.Millisecond, 20 * time.Millisecond},
		"nobody is elected":         {true, time.Hour, electionWithin},
		"only its connection broke": {false, time.Hour, leastBackoff},
	} {
		synctest.Test(t, func(t *testing.T) {
			leaders, dead := make(chan net.Conn, 2), make(chan struct{})
			o := &fetcherOptions{clock: clock.Real(), logger: slog.New(slog.DiscardHandler), nodeID: 1, epoch: func() int64 { return 1 }}
			o.dial = func(context.Context, string, string) (net.Conn, error) {
				select {
				case <-dead:
					return nil, syscall.ECONNREFUSED
				default:
				}
				ours, theirs := net.Pipe()
				leaders <- theirs
				go quietLeader(theirs)
				return ours, nil
			}
			waited := func() time.Duration {
				synctest.Wait()
				began := time.Now()
				o.lost.await(t.Context())
				return time.Since(began)
			}
			f := newFetcher(o, 2, "")
			f.add(p, 0)
			<-f.wake
			following, leave := context.WithCancel(t.Context())
			go f.run(following)
			require.Zero(t, waited(), "%s: not while it lives", name)

			if c.dies {
				close(dead)
			}
			require.NoError(t, (<-leaders).Close())
			defer time.AfterFunc(c.elected, leave).Stop()
			require.Equal(t, c.want, waited(), name)
			time.Sleep(2 * mostBackoff)
			require.Zero(t, waited(), "%s: only once", name)
			leave()
			time.Sleep(followerWait) // the leader's last answer
		})
	}
}

func TestAFetchThatIsInterruptedLosesNoLeader(t *testing.T) {
	f, p := followsTwo(t)
	f.add(p, 0)
	f.answered(answerTo(ask(t, f, 0), 0), nil, false)
	f.answered(nil, context.Canceled, true)
	require.True(t, f.connected)
}

func TestOneLeaderThatIsFoundDoesNotHideAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l lostLeaders
		l.add(t.Context(), clock.Real())
		l.add(t.Context(), clock.Real())()
		began := time.Now()
		l.await(t.Context())
		require.Equal(t, electionWithin, time.Since(began))
	})
}
