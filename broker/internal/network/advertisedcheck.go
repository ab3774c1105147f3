package network

import (
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The most common trouble with a Kafka in a container: a client finds the broker, is told an address in the answer to
// its Metadata request, cannot reach that one, and says only that it waits. Here both sides are known.

const (
	// toldPatience is how long a client may take to come. Real ones come at once.
	toldPatience = 15 * time.Second
	// insists is how often a client that closes its connections has to ask until it is no tool that wanted to look.
	insists = 3
	// mostTold bounds the hosts that are remembered; of others nothing is said.
	mostTold = 1024
)

// told watches whether clients come to where they were told to go. A host from which one came is never named.
type told struct {
	log *slog.Logger

	mu    sync.Mutex
	hosts map[string]*toldHost
	ended bool // with the broker
}

type toldHost struct {
	done bool // somebody came, or the log has it
	asks int  // since the watch began; 0: nobody watches
}

func (t *told) host(name string) *toldHost {
	h := t.hosts[name]
	if h == nil && len(t.hosts) < mostTold {
		if t.hosts == nil {
			t.hosts = map[string]*toldHost{}
		}
		h = &toldHost{}
		t.hosts[name] = h
	}
	return h
}

func (t *told) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
}

// came: a client did what it does at the address that it was told.
func (t *told) came(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.host(host); h != nil {
		h.done = true
	}
}

// asked: a client was told an address for topics that it wants. open says whether its connection is still there.
func (t *told) asked(host, client, address string, open func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.host(host)
	if h == nil || h.done {
		return
	}
	if h.asks++; h.asks > 1 {
		return
	}
	time.AfterFunc(toldPatience, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.ended && !h.done && (h.asks >= insists || open()) {
			h.done = true
			t.log.Warn("a client was told an address and does not come there. If it cannot reach it, set advertised.listeners to one that it can "+
				"(in a container: -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://host:port)", "remote", strings.TrimPrefix(host, "/"), "client", client, "address", address)
		}
		h.asks = 0
	})
}

// noteAddress looks at an answered request: the first ones of a client ask where to go, and all others are made there.
func (c *conn) noteAddress(req kmsg.Request, answer kmsg.Response) {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest, *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.MetadataRequest:
		resp, ok := answer.(*kmsg.MetadataResponse)
		// Of several brokers a client need not come to this one.
		if !ok || len(req.Topics) == 0 || len(resp.Brokers) != 1 || len(resp.Topics) == 0 || resp.Topics[0].ErrorCode != 0 {
			return
		}
		address := net.JoinHostPort(resp.Brokers[0].Host, strconv.Itoa(int(resp.Brokers[0].Port)))
		if !c.cameBy(address) {
			c.srv.told.asked(c.host, c.clientID, address, func() bool { return c.ctx.Err() == nil })
		}
	default:
		c.arrived = true
		c.srv.told.came(c.host)
	}
}

// cameBy says whether the connection shows that its client can reach an address.
func (c *conn) cameBy(address string) bool {
	local := c.nc.LocalAddr().String()
	host, port, err := net.SplitHostPort(local)
	return address == local || err == nil && net.ParseIP(host).IsLoopback() && address == net.JoinHostPort("localhost", port)
}
