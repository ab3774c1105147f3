package langs

import (
	"cmp"
	"encoding/binary"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchProxy forwards connections to a broker, and records the fetches of each client ID and topic.
// The topics must have one partition.
type fetchProxy struct {
	t        *testing.T
	listener net.Listener

	mu         sync.Mutex
	topicNames map[[16]byte]string
	fetches    map[fetchKey]fetchStats
}

type fetchKey struct{ clientID, topic string }

type fetchStats struct {
	offset    int64 // The offset of the last request.
	responses int   // The number of responses with batches or an error.
}

// pendingFetch is a Fetch request without a response.
type pendingFetch struct {
	clientID string
	version  int16
}

func newFetchProxy(t *testing.T) *fetchProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return &fetchProxy{t: t, listener: l, topicNames: map[[16]byte]string{}, fetches: map[fetchKey]fetchStats{}}
}

func (p *fetchProxy) addr() string { return p.listener.Addr().String() }

// loadTopicIDs must precede the fetches, which name topics by their IDs from version 13 on.
func (p *fetchProxy) loadTopicIDs() {
	details, err := kadm.NewClient(newFranzClient(p.t, p.addr())).ListTopicsWithInternal(p.t.Context())
	require.NoError(p.t, err)
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, topic := range details {
		p.topicNames[topic.ID] = name
	}
}

// stats returns the fetches of a topic by a client. Their offset is -1 if there were none.
func (p *fetchProxy) stats(clientID, topic string) fetchStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	if stats, ok := p.fetches[fetchKey{clientID, topic}]; ok {
		return stats
	}
	return fetchStats{offset: -1}
}

func (p *fetchProxy) update(clientID, topic string, topicID [16]byte, change func(*fetchStats)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := fetchKey{clientID, cmp.Or(topic, p.topicNames[topicID])}
	stats := p.fetches[key]
	change(&stats)
	p.fetches[key] = stats
}

// serveProxy connects each client of listener to a broker, and passes both connections to forward.
func serveProxy(listener net.Listener, brokerAddr string, forward func(client, broker net.Conn)) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		broker, err := net.Dial("tcp", brokerAddr)
		if err != nil {
			_ = client.Close()
			continue
		}
		forward(client, broker)
	}
}

func (p *fetchProxy) serve(brokerAddr string) {
	serveProxy(p.listener, brokerAddr, func(client, broker net.Conn) {
		var pending sync.Map // pendingFetch by correlation ID.
		go forwardFrames(client, broker, func(frame []byte) []byte {
			if kmsg.Key(binary.BigEndian.Uint16(frame)) == kmsg.Fetch {
				pending.Store(binary.BigEndian.Uint32(frame[4:]), p.recordRequest(frame))
			}
			return frame
		})
		go forwardFrames(broker, client, func(frame []byte) []byte {
			if fetch, ok := pending.LoadAndDelete(binary.BigEndian.Uint32(frame)); ok {
				p.recordResponse(fetch.(pendingFetch), frame[4:])
			}
			return frame
		})
	})
}

// recordRequest records a frame that consists of the API key, version, correlation ID, client ID, empty
// tagged fields if the version is flexible, and the body.
func (p *fetchProxy) recordRequest(frame []byte) pendingFetch {
	const clientIDStart = 10
	req := kmsg.NewPtrFetchRequest()
	req.Version = int16(binary.BigEndian.Uint16(frame[2:]))
	clientIDEnd := clientIDStart + max(int(int16(binary.BigEndian.Uint16(frame[8:]))), 0)
	clientID, body := string(frame[clientIDStart:clientIDEnd]), frame[clientIDEnd:]
	if req.IsFlexible() {
		body = body[1:]
	}
	assert.NoError(p.t, req.ReadFrom(body))
	for _, topic := range req.Topics {
		for _, partition := range topic.Partitions {
			p.update(clientID, topic.Topic, topic.TopicID, func(s *fetchStats) { s.offset = partition.FetchOffset })
		}
	}
	return pendingFetch{clientID, req.Version}
}

// recordResponse records the part of a frame after the correlation ID.
func (p *fetchProxy) recordResponse(fetch pendingFetch, body []byte) {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version = fetch.version
	if resp.IsFlexible() {
		body = body[1:]
	}
	assert.NoError(p.t, resp.ReadFrom(body))
	for _, topic := range resp.Topics {
		for _, partition := range topic.Partitions {
			if len(partition.RecordBatches) > 0 || partition.ErrorCode != 0 {
				p.update(fetch.clientID, topic.Topic, topic.TopicID, func(s *fetchStats) { s.responses++ })
			}
		}
	}
}
