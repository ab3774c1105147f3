package txncheck

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// clientNetwork tracks the connections of one client, so that kill can simulate a process crash.
type clientNetwork struct {
	// resetOnClose discards unsent data when a connection closes (SO_LINGER 0). Otherwise the
	// kernel may deliver an abandoned EndTxn seconds later, which transaction version 1 would apply
	// to the next transaction (see newFaultPlan).
	resetOnClose bool

	mu     sync.Mutex
	conns  []net.Conn
	killed bool
}

func (n *clientNetwork) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	dead := n.killed
	n.mu.Unlock()
	if dead {
		return nil, errKilled
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok && n.resetOnClose {
		_ = tcp.SetLinger(0)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.killed {
		_ = conn.Close()
		return nil, errKilled
	}
	n.conns = append(n.conns, conn)
	return conn, nil
}

func (n *clientNetwork) kill() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.killed = true
	for _, conn := range n.conns {
		_ = conn.Close()
	}
}

// clientOptions returns the options common to all clients. Unless Config.Steady is set, the
// timeouts are short to provoke many retries.
func (w *runner) clientOptions(dialer *clientNetwork) []kgo.Opt {
	if w.Steady {
		return w.steadyClientOptions(dialer)
	}
	return []kgo.Opt{
		kgo.SeedBrokers(strings.Split(w.addr, ",")...), kgo.Dialer(dialer.dial),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second),
		kgo.RequestTimeoutOverhead(time.Second),
		kgo.RetryBackoffFn(func(n int) time.Duration {
			return min(time.Duration(n)*10*time.Millisecond, 200*time.Millisecond)
		}),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProduceRequestTimeout(time.Second),
		kgo.DisableClientMetrics(),
		kgo.FetchMaxWait(100 * time.Millisecond),
	}
}

// withTxnV1 limits a client to the transaction protocol before KIP-890.
func withTxnV1() kgo.Opt {
	v := kversion.Stable()
	v.SetMaxKeyVersion(0, 11)
	v.SetMaxKeyVersion(26, 4)
	v.SetMaxKeyVersion(28, 4)
	return kgo.MaxVersions(v)
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
