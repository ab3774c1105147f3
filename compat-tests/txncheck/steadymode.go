package txncheck

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// steadyInterval is the delay between a client's transactions if Config.Steady is set.
const steadyInterval = 500 * time.Millisecond

// steadyClientOptions keeps franz-go's default timeouts and retries, but refreshes metadata sooner
// than the default five seconds.
func (w *runner) steadyClientOptions(dialer *clientNetwork) []kgo.Opt {
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(w.addr, ",")...), kgo.Dialer(dialer.dial), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if w.TLS != nil {
		opts = append(opts, kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dialer.dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return tls.Client(conn, w.TLS), nil
		}))
	}
	if w.SASL != nil {
		opts = append(opts, kgo.SASL(w.SASL))
	}
	return opts
}

// clientLifetime returns how long a client runs before it restarts: usual, or the entire run in
// steady mode.
func (w *runner) clientLifetime(usual time.Duration) time.Duration {
	if w.Steady {
		return w.Duration
	}
	return usual
}

// operationInterval returns the delay between a client's operations: usual, or steadyInterval in
// steady mode.
func (w *runner) operationInterval(usual time.Duration) time.Duration {
	if w.Steady {
		return steadyInterval
	}
	return usual
}

// succeeded reports whether err is nil. It logs errors only in steady mode, because they are
// routine otherwise.
func (w *runner) succeeded(id string, err error) bool {
	if err != nil && w.Steady {
		w.Log("%v %s: %v", w.recorder.now(), id, err)
	}
	return err == nil
}

func (w *runner) notifyCommit(id string) {
	if w.OnCommit != nil {
		w.OnCommit(id)
	}
}
