package locks

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// counterEnv holds the counter's address if the test binary runs as the command of `lock run`.
const counterEnv = "LOCK_TEST_COUNTER"

func TestMain(m *testing.M) {
	if addr := os.Getenv(counterEnv); addr != "" {
		runWorker(addr)
		return
	}
	os.Exit(m.Run())
}

// runWorker increments the counter by a read and a later write, until the counter closes the
// connection. It ignores SIGTERM and rejections, like a job that does not cooperate.
func runWorker(addr string) {
	signal.Ignore(syscall.SIGTERM)
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		_, err = fmt.Fprintln(conn, os.Getenv("MINIKAFKA_LOCK_TOKEN"), os.Getpid(), os.Getppid())
	}
	for err == nil {
		var value, unfenced int
		_, _ = fmt.Fprintln(conn, "read", 0, 0)
		if _, err = fmt.Fscanln(conn, &value, &unfenced); err == nil {
			time.Sleep(50 * time.Millisecond)
			_, err = fmt.Fprintln(conn, "write", value+1, unfenced+1)
		}
	}
}

// worker is the counter's record of one command.
type worker struct {
	token          int64
	pid, parent    int
	started, ended time.Time
	conn           net.Conn
}

// counter is the protected resource. It rejects tokens below the highest it has seen. The unfenced
// value accepts every write, to show that the faults would lose updates without tokens.
type counter struct {
	addr string

	mu                 sync.Mutex
	workers            []*worker
	highest            int64
	value, unfenced    int
	accepted, rejected int
	lastWriter         *worker
}

func startCounter(t *testing.T) *counter {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	c := &counter{addr: listener.Addr().String()}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go c.serve(&worker{conn: conn, started: time.Now()})
		}
	}()
	return c
}

func (c *counter) serve(w *worker) {
	defer func() { _ = w.conn.Close() }()
	if _, err := fmt.Fscanln(w.conn, &w.token, &w.pid, &w.parent); err != nil {
		return
	}
	c.locked(func() { c.workers = append(c.workers, w) })
	defer c.locked(func() { w.ended = time.Now() })
	for {
		var operation string
		var value, unfenced int
		if _, err := fmt.Fscanln(w.conn, &operation, &value, &unfenced); err != nil {
			return
		}
		c.locked(func() {
			c.highest = max(c.highest, w.token)
			switch {
			case operation == "read":
				_, _ = fmt.Fprintln(w.conn, c.value, c.unfenced)
			case w.token < c.highest:
				c.unfenced, c.rejected = unfenced, c.rejected+1
			default:
				c.value, c.unfenced, c.accepted, c.lastWriter = value, unfenced, c.accepted+1, w
			}
		})
	}
}

func (c *counter) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// awaitWriter waits for an accepted write by a worker other than previous, which may be nil.
func (c *counter) awaitWriter(t *testing.T, previous *worker) (w *worker) {
	t.Helper()
	c.locked(func() { c.lastWriter = nil })
	require.Eventually(t, func() bool {
		c.locked(func() { w = c.lastWriter })
		return w != nil && w != previous
	}, testTimeout, 10*time.Millisecond, "no holder made progress")
	return w
}
