package brokertest

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"minikafka/internal/vfs"
)

// process is one life of a node. It can end as if it had been a process of its own, and was killed.
type process struct {
	*Broker
	network *network
	id      int

	unplugged atomic.Bool  // nobody hears of it any more
	frozen    atomic.Bool  // its files stay what they are
	stall     sync.RWMutex // whoever has it alone holds up all writes

	mu    sync.Mutex
	opens []interface{ Close() error } // listeners, and the connections that they accepted
}

// kill cuts the process off, so that nothing that it does from then on has been done.
func (p *process) kill() {
	p.unplugged.Store(true)
	p.mu.Lock()
	for _, o := range p.opens {
		_ = o.Close()
	}
	p.mu.Unlock()
	p.network.drop(p.id)
	p.frozen.Store(true)
	ended, end := context.WithCancel(context.Background())
	end()
	_ = p.Stop(ended) // it complains of its disk
}

func (p *process) connected() bool { return !p.unplugged.Load() }

// disk is the operating system's, until the process is killed.
func (p *process) disk() vfs.FS {
	return vfs.Faulty(vfs.OS(), func(op vfs.Op, _ string, _ int) error {
		if op == vfs.OpRead {
			return nil
		}
		p.stall.RLock()
		defer p.stall.RUnlock()
		if p.frozen.Load() {
			return syscall.EIO
		}
		return nil
	})
}

func (p *process) listen(network, address string) (net.Listener, error) {
	l, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	p.opened(l)
	return &listener{l, p}, nil
}

func (p *process) opened(o interface{ Close() error }) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.opens = append(p.opens, o)
	if p.unplugged.Load() {
		_ = o.Close()
	}
}

// listener remembers what it accepts. The connections stay what they are: a broker uses them as sockets.
type listener struct {
	net.Listener
	process *process
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.process.opened(c)
	}
	return c, err
}

// muted drops what a killed process complains of.
func (p *process) muted(h slog.Handler) slog.Handler { return &mutedHandler{h, p} }

type mutedHandler struct {
	slog.Handler
	process *process
}

func (h *mutedHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.process.unplugged.Load() {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h *mutedHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return h.process.muted(h.Handler.WithAttrs(a))
}
func (h *mutedHandler) WithGroup(name string) slog.Handler {
	return h.process.muted(h.Handler.WithGroup(name))
}
