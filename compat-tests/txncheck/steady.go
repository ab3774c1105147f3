package txncheck

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// steadyPause lies between two transactions of a steady client.
const steadyPause = 500 * time.Millisecond

// steadyOptions leave time-outs and retries as franz-go has them. Only a new leader is looked for sooner than after its five seconds.
func (w *world) steadyOptions(l *life) []kgo.Opt {
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(w.addr, ",")...), kgo.Dialer(l.dial), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if w.TLS != nil {
		opts = append(opts, kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := l.dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return tls.Client(conn, w.TLS), nil
		}))
	}
	if w.Login != nil {
		opts = append(opts, kgo.SASL(w.Login))
	}
	return opts
}

// span is how long a client lives: a steady one for the whole run.
func (w *world) span(usual time.Duration) time.Duration {
	if w.Steady {
		return w.Duration
	}
	return usual
}

// pause is how long a client rests between two things that it does.
func (w *world) pause(usual time.Duration) time.Duration {
	if w.Steady {
		return steadyPause
	}
	return usual
}

// well says whether there is no error. Those of steady clients are logged: the others have them all the time.
func (w *world) well(id string, err error) bool {
	if err != nil && w.Steady {
		w.Log("%v %s: %v", w.recorder.now(), id, err)
	}
	return err == nil
}

func (w *world) committed(id string) {
	if w.Committed != nil {
		w.Committed(id)
	}
}
