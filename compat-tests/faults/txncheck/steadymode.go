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
		kgo.SeedBrokers(strings.Split(w.addr, ",")...), kgo.Dialer(dialer.dial),
		kgo.MetadataMinAge(250 * time.Millisecond),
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

// clientLifetime returns how long a client runs before it restarts: the duration of the run if
// Config.Steady is set, and otherwise defaultLifetime.
func (w *runner) clientLifetime(defaultLifetime time.Duration) time.Duration {
	if w.Steady {
		return w.Duration
	}
	return defaultLifetime
}

// operationInterval returns the delay between a client's operations: steadyInterval if
// Config.Steady is set, and otherwise defaultInterval.
func (w *runner) operationInterval(defaultInterval time.Duration) time.Duration {
	if w.Steady {
		return steadyInterval
	}
	return defaultInterval
}

// succeeded reports whether err is nil. It logs the error only if Config.Steady is set, because
// other runs provoke client errors deliberately.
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
