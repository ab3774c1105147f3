package langs

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// heartbeatProxy is a TCP proxy that overrides the interval in ConsumerGroupHeartbeat responses and
// records the arrival time of each heartbeat.
type heartbeatProxy struct {
	listener net.Listener
	broker   string

	mu             sync.Mutex
	interval       time.Duration
	heartbeatTimes []time.Time
}

const heartbeatKey = 68

// newHeartbeatProxy opens the listener before the broker starts, because the broker must advertise
// the proxy's address.
func newHeartbeatProxy(t *testing.T) *heartbeatProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &heartbeatProxy{listener: l, interval: 300 * time.Millisecond}
	t.Cleanup(func() { _ = l.Close() })
	return p
}

func (p *heartbeatProxy) serve() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		broker, err := net.Dial("tcp", p.broker)
		if err != nil {
			_ = client.Close()
			continue
		}
		var versions sync.Map // API versions of in-flight heartbeats, by correlation ID.
		go forwardFrames(client, broker, func(frame []byte) []byte {
			if binary.BigEndian.Uint16(frame) == heartbeatKey {
				versions.Store(binary.BigEndian.Uint32(frame[4:]), int16(binary.BigEndian.Uint16(frame[2:])))
				p.mu.Lock()
				p.heartbeatTimes = append(p.heartbeatTimes, time.Now())
				p.mu.Unlock()
			}
			return frame
		})
		go forwardFrames(broker, client, func(frame []byte) []byte {
			version, ok := versions.LoadAndDelete(binary.BigEndian.Uint32(frame))
			if !ok {
				return frame
			}
			return p.rewriteInterval(frame, version.(int16))
		})
	}
}

// rewriteInterval replaces the heartbeat interval in a response frame, which consists of the
// correlation ID, empty tagged fields and the body.
func (p *heartbeatProxy) rewriteInterval(frame []byte, version int16) []byte {
	resp := kmsg.NewConsumerGroupHeartbeatResponse()
	resp.Version = version
	if resp.ReadFrom(frame[5:]) != nil {
		return frame
	}
	p.mu.Lock()
	resp.HeartbeatIntervalMillis = int32(p.interval.Milliseconds())
	p.mu.Unlock()
	return resp.AppendTo(frame[:5:5])
}

// forwardFrames copies frames, transformed by change, until either connection closes.
func forwardFrames(from, to net.Conn, change func([]byte) []byte) {
	defer from.Close()
	defer to.Close()
	var size [4]byte
	for {
		if _, err := io.ReadFull(from, size[:]); err != nil {
			return
		}
		frame := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(from, frame); err != nil {
			return
		}
		frame = change(frame)
		if _, err := to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
			return
		}
	}
}

// awaitInterval sets the heartbeat interval and waits for three consecutive intervals that are within
// 50 % of it. A stall of the host only delays such a sequence.
func (p *heartbeatProxy) awaitInterval(t *testing.T, interval time.Duration) {
	t.Helper()
	p.mu.Lock()
	p.interval = interval
	// The next heartbeat is still scheduled with the previous interval.
	from := len(p.heartbeatTimes) + 2
	p.mu.Unlock()
	brokerproc.Await(t, testTimeout, "heartbeats every "+interval.String(), func(context.Context) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		var measured []time.Duration
		consecutive := 0
		for i := from + 1; i < len(p.heartbeatTimes); i++ {
			elapsed := p.heartbeatTimes[i].Sub(p.heartbeatTimes[i-1])
			measured = append(measured, elapsed.Round(time.Millisecond))
			if (elapsed - interval).Abs() > interval/2 {
				consecutive = 0
			} else if consecutive++; consecutive == 3 {
				t.Logf("requested heartbeat interval %v, measured %v", interval, measured)
				return nil
			}
		}
		return fmt.Errorf("measured %v", measured)
	})
}

// Clients must apply the heartbeat interval of each response, whether it increases or decreases, so
// that the broker can speed up heartbeats while a group reconciles.
func TestClientsFollowHeartbeatInterval(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	clients := map[string]func(t *testing.T, addr, topic string){
		"franz-go": func(t *testing.T, addr, topic string) {
			cl, err := kgo.NewClient(
				kgo.SeedBrokers(addr), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic), kgo.ServerSideBalancer(),
			)
			require.NoError(t, err)
			t.Cleanup(cl.Close)
			go func() {
				for !cl.PollFetches(t.Context()).IsClientClosed() && t.Context().Err() == nil {
					continue
				}
			}()
		},
	}
	for _, c := range []clientProgram{java, confluent} {
		clients[c.name] = func(t *testing.T, addr, topic string) {
			c.startWorker(t, c.name, "member", "bootstrap="+addr, "topic="+topic, "group="+topic, "protocol=consumer")
		}
	}
	for name, join := range clients {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newHeartbeatProxy(t)
			b := brokerproc.Start(t, append(brokerProperties,
				"advertised.listeners=PLAINTEXT://"+p.listener.Addr().String())...)
			p.broker = b.Addr
			go p.serve()
			addr := p.listener.Addr().String()
			join(t, addr, createUniqueTopic(t, newFranzClient(t, addr), 3))
			for _, interval := range []time.Duration{200 * time.Millisecond, time.Second, 300 * time.Millisecond} {
				p.awaitInterval(t, interval)
			}
		})
	}
}
