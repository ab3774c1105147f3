package controller

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
)

// By default a broker closes its connection if a heartbeat gets no response within two seconds.
func TestHeartbeatIsNotBlockedBySlowSubscriber(t *testing.T) {
	c := openController(t, testOptions(t, newDataDir(t)))
	startBroker1(t, c)
	stalled, release := make(chan struct{}), make(chan struct{})
	first := true
	c.Subscribe("slow", func(*metadata.Image, *metadata.Delta) {
		if first {
			first = false
			return
		}
		close(stalled)
		<-release
	})
	created := make(chan error, 1)
	go func() {
		_, err := createTopic(c, "t", 1)
		created <- err
	}()
	<-stalled
	for b := range c.Image().Brokers() {
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = b.ID, b.Epoch, c.Image().Offset
		resp, err := c.Request(t.Context(), req)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.BrokerHeartbeatResponse).ErrorCode)
	}
	close(release)
	require.NoError(t, <-created)
	require.NoError(t, c.Close())
}

// A newly started controller has received no heartbeats yet, but must still fence a broker that
// exits.
func TestBrokerExitIsDetectedBeforeFirstHeartbeat(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"broker.session.timeout.ms": "3600000"})
	o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	c := openController(t, o)
	startBroker1(t, c)
	_, err := registerAndUnfence(c, 2)
	require.NoError(t, err)
	conn, closeConn := context.WithCancel(t.Context())
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaState.ID = 18, 2
	c.Fetch(conn, req, "")
	closeConn()
	require.Eventually(t, func() bool { return c.Image().Broker(2).Fenced }, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
}

// registerBroker2 registers a new incarnation of broker 2 with two listeners.
func registerBroker2(t *testing.T, c *Controller, incarnation byte) (epoch int64, code int16) {
	t.Helper()
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID = 2
	req.ClusterID = c.opts.ClusterID
	req.IncarnationID = [16]byte{incarnation}
	req.PreviousBrokerEpoch = -1
	req.LogDirs = [][16]byte{{8}}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{
		{Name: "OUTSIDE", Host: "localhost", Port: 1},
		{Name: "INSIDE", Host: "second", Port: 1},
	}
	for _, f := range metadata.SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: f.Max,
		})
	}
	resp, err := sendRequest[*kmsg.BrokerRegistrationResponse](c, req)
	require.NoError(t, err)
	return resp.BrokerEpoch, resp.ErrorCode
}

// sendBroker2Heartbeat sends a heartbeat for broker 2 on the given connection.
func sendBroker2Heartbeat(conn context.Context, t *testing.T, c *Controller, epoch int64, ready bool) {
	t.Helper()
	c.WatchHeartbeatConn(conn, 2, epoch)
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version, req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset, req.WantFence = 2, 2, epoch,
		c.Image().Offset, !ready
	resp, err := sendRequest[*kmsg.BrokerHeartbeatResponse](c, req)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode)
	require.Equal(t, !ready, resp.IsFenced)
}

// A broker killed during startup is still fenced. Its next incarnation must not have to wait for
// the session timeout.
func TestBrokerReregistersImmediatelyAfterCrashDuringStartup(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"broker.session.timeout.ms": "3600000"})
	o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	c := openController(t, o)
	epoch, code := registerBroker2(t, c, 1)
	require.Zero(t, code)
	conn, closeConn := context.WithCancel(t.Context())
	sendBroker2Heartbeat(conn, t, c, epoch, false)
	_, code = registerBroker2(t, c, 2)
	require.Equal(t, kerr.DuplicateBrokerRegistration.Code, code, "the first incarnation is still running")
	closeConn()
	require.Eventually(t, func() bool {
		_, code := registerBroker2(t, c, 2)
		return code == 0
	}, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
}

// When a process is killed, the kernel closes its connections before its listening sockets.
func TestPortProbeDetectsClosingListener(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() {
		for closing := false; ; closing = true {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if closing {
				_ = l.Close()
			}
			_ = conn.Close()
		}
	}()
	port := l.Addr().(*net.TCPAddr).Port
	require.True(t, (&Controller{}).brokerExited(&metadata.Broker{Endpoints: []metadata.Endpoint{{
		Host: "127.0.0.1",
		Port: uint16(port),
	}}}))
}

// A listener that closes just after the TCP handshake resets the connection before the dial
// returns. This affects about 1% of kills.
func TestPortProbeRetriesAfterConnectionReset(t *testing.T) {
	dialErrors := []error{syscall.ECONNRESET, syscall.ECONNREFUSED}
	c := &Controller{opts: Options{Dial: func(context.Context, string, string) (_ net.Conn, err error) {
		err, dialErrors = dialErrors[0], dialErrors[1:]
		return nil, &net.OpError{Op: "dial", Err: err}
	}}}
	require.True(t, c.brokerExited(&metadata.Broker{Endpoints: []metadata.Endpoint{{Host: "a", Port: 1}}}))
	require.Empty(t, dialErrors, "a connection reset is inconclusive and must be retried")
}

// A broker is fenced immediately only if its process has certainly exited.
func TestExitDetectionRequiresAllPortsClosed(t *testing.T) {
	t.Parallel()
	second := &metadata.Broker{
		ID: 2,
		Endpoints: []metadata.Endpoint{
			{Name: "OUTSIDE", Host: "localhost", Port: 1},
			{Name: "INSIDE", Host: "second", Port: 1},
		},
	}
	for _, c := range []struct {
		name   string
		inside error // result of dialing the inter-broker listener
		gone   bool
	}{
		{"port open", nil, false},
		{"port closed", syscall.ECONNREFUSED, true},
		{"container DNS name removed", &net.DNSError{Err: "no such host", IsNotFound: true}, true},
		{"host unresponsive", context.DeadlineExceeded, false},
	} {
		o := Options{Dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if address == "localhost:1" { // The broker's localhost is not the controller's.
				return nil, syscall.ECONNREFUSED
			}
			if c.inside != nil {
				return nil, c.inside
			}
			client, _ := net.Pipe()
			return client, nil
		}}
		require.Equal(t, c.gone, (&Controller{opts: o}).brokerExited(second), c.name)
	}
}

// A firewall rejects all connections from the controller to the brokers, which still send
// heartbeats.
func TestExitDetectionIsDisabledWhenNoBrokerIsReachable(t *testing.T) {
	brokers := []metadata.Record{}
	for id := range int32(3) {
		brokers = append(brokers, &metadata.RegisterBrokerRecord{
			BrokerID:  id,
			EndPoints: []metadata.BrokerEndpoint{{Host: "b", Port: uint16(id + 1)}},
		})
	}
	image, _, err := metadata.Apply(metadata.Empty(""), brokers, metadata.Position{})
	require.NoError(t, err)
	open := map[string]bool{}
	c := &Controller{
		loader: newMetadataLoader(nil, image, 0),
		opts: Options{NodeID: 9, NoBroker: true, Dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if !open[address] {
				return nil, syscall.ECONNREFUSED
			}
			client, _ := net.Pipe()
			return client, nil
		}},
	}
	require.True(t, c.cannotReachOtherBrokers(image.Broker(0)))
	open["b:3"] = true
	require.False(t, c.cannotReachOtherBrokers(image.Broker(0)), "another broker is reachable")
	open["b:3"], c.opts.NoBroker = false, false
	require.False(t, c.cannotReachOtherBrokers(image.Broker(0)), "a combined node must have a route to other brokers")
}

// The adjustable test clock applies to records and transactions. Advancing it must not expire
// broker sessions.
func TestBrokerSessionsUseMonotonicClock(t *testing.T) {
	o, offsetClock := testOptions(t, newDataDir(t)), clock.NewOffsetClock()
	o.Clock = offsetClock
	c := openController(t, o)
	startBroker1(t, c)
	_, err := registerAndUnfence(c, 2)
	require.NoError(t, err)
	// Use small steps: the controller would treat one large jump as its own stall and renew all
	// sessions.
	for i := range 20 {
		offsetClock.Advance(time.Second)
		_, err := createTopic(c, fmt.Sprint("t", i), 1)
		require.NoError(t, err)
		require.False(t, c.Image().Broker(2).Fenced)
	}
	require.NoError(t, c.Close())
}
