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
	"minikafka/internal/clock"
	"minikafka/metadata"
)

// A broker gives up a connection on which a heartbeat is not answered within two seconds.
func TestHeartbeatWaitsForNobody(t *testing.T) {
	c := open(t, testOptions(t, newDataDir(t)))
	boot(t, c)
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

// A controller that has just started has had no heartbeat yet; a broker that ends then must not keep its partitions.
func TestBrokerIsMissedBeforeItsFirstHeartbeat(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"broker.session.timeout.ms": "3600000"})
	o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	c := open(t, o)
	boot(t, c)
	_, err := enter(c, 2)
	require.NoError(t, err)
	conn, hangUp := context.WithCancel(t.Context())
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaState.ID = 18, 2
	c.Fetch(conn, req, "")
	hangUp()
	require.Eventually(t, func() bool { return c.Image().Broker(2).Fenced }, 10*time.Second, time.Millisecond)
	require.NoError(t, c.Close())
}

// registerSecond registers a new process as broker 2, which is known at two addresses.
func registerSecond(t *testing.T, c *Controller, incarnation byte) (epoch int64, code int16) {
	t.Helper()
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.IncarnationID, req.PreviousBrokerEpoch = 4, 2, c.o.ClusterID, [16]byte{incarnation}, -1
	req.LogDirs = [][16]byte{{8}}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "OUTSIDE", Host: "localhost", Port: 1}, {Name: "INSIDE", Host: "second", Port: 1}}
	for _, f := range metadata.SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max})
	}
	resp, err := ask[*kmsg.BrokerRegistrationResponse](c, req)
	require.NoError(t, err)
	return resp.BrokerEpoch, resp.ErrorCode
}

// beatSecond is a heartbeat of broker 2 on a connection.
func beatSecond(conn context.Context, t *testing.T, c *Controller, epoch int64, ready bool) {
	t.Helper()
	c.Heard(conn, 2, epoch)
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version, req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset, req.WantFence = 2, 2, epoch, c.Image().Offset, !ready
	resp, err := ask[*kmsg.BrokerHeartbeatResponse](c, req)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode)
	require.Equal(t, !ready, resp.IsFenced)
}

// A process that is killed while it starts is fenced yet. The next one is not to wait for the end of its session.
func TestNextProcessRegistersWhenTheOneBeforeDiedWhileItStarted(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	c := open(t, o)
	epoch, code := registerSecond(t, c, 1)
	require.Zero(t, code)
	conn, died := context.WithCancel(t.Context())
	beatSecond(conn, t, c, epoch, false)
	_, code = registerSecond(t, c, 2)
	require.Equal(t, kerr.DuplicateBrokerRegistration.Code, code, "it lives")
	died()
	require.Eventually(t, func() bool {
		_, code := registerSecond(t, c, 2)
		return code == 0
	}, 5*time.Second, time.Millisecond)
	require.NoError(t, c.Close())
}

// When a process is killed, the kernel closes its connections first and its ports last.
func TestPortThatIsAboutToCloseCountsAsClosed(t *testing.T) {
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
	require.True(t, (&Controller{}).gone(&metadata.Broker{Endpoints: []metadata.Endpoint{{Host: "127.0.0.1", Port: uint16(port)}}}))
}

// A port that closes just after the handshake resets the connection before the dial has returned. About one kill in a hundred meets that.
func TestPortThatResetsIsAskedAgain(t *testing.T) {
	answers := []error{syscall.ECONNRESET, syscall.ECONNREFUSED}
	c := &Controller{o: Options{Dial: func(context.Context, string, string) (_ net.Conn, err error) {
		err, answers = answers[0], answers[1:]
		return nil, &net.OpError{Op: "dial", Err: err}
	}}}
	require.True(t, c.gone(&metadata.Broker{Endpoints: []metadata.Endpoint{{Host: "a", Port: 1}}}))
	require.Empty(t, answers, "a reset alone says nothing")
}

// A broker is fenced at once where it is certain that its process has ended.
func TestProcessHasEndedWhenNobodyListensAnywhere(t *testing.T) {
	second := &metadata.Broker{ID: 2, Endpoints: []metadata.Endpoint{{Name: "OUTSIDE", Host: "localhost", Port: 1}, {Name: "INSIDE", Host: "second", Port: 1}}}
	for _, c := range []struct {
		what   string
		inside error // of dialling the address where brokers meet
		gone   bool
	}{
		{"it listens", nil, false},
		{"its port is closed", syscall.ECONNREFUSED, true},
		{"its container is gone", &net.DNSError{Err: "no such host", IsNotFound: true}, true},
		{"its machine is silent", context.DeadlineExceeded, false},
	} {
		o := Options{Dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if address == "localhost:1" { // means another machine where the broker said it
				return nil, syscall.ECONNREFUSED
			}
			if c.inside != nil {
				return nil, c.inside
			}
			ours, _ := net.Pipe()
			return ours, nil
		}}
		require.Equal(t, c.gone, (&Controller{o: o}).gone(second), c.what)
	}
}

// Nothing leads from a controller to the brokers, and a firewall refuses in their name. They send heartbeats all the same.
func TestControllerThatReachesNobodyTakesNobodyForDead(t *testing.T) {
	brokers := []metadata.Record{}
	for id := range int32(3) {
		brokers = append(brokers, &metadata.RegisterBrokerRecord{BrokerID: id, EndPoints: []metadata.BrokerEndpoint{{Host: "b", Port: uint16(id + 1)}}})
	}
	image, _, err := metadata.Apply(metadata.Empty(""), brokers, metadata.Position{})
	require.NoError(t, err)
	open := map[string]bool{}
	c := &Controller{applier: newApplier(nil, image, 0), o: Options{NodeID: 9, NoBroker: true, Dial: func(_ context.Context, _, address string) (net.Conn, error) {
		if !open[address] {
			return nil, syscall.ECONNREFUSED
		}
		ours, _ := net.Pipe()
		return ours, nil
	}}}
	require.True(t, c.blind(image.Broker(0)))
	open["b:3"] = true
	require.False(t, c.blind(image.Broker(0)), "there is a way, and it leads to one that is alive")
	open["b:3"], c.o.NoBroker = false, false
	require.False(t, c.blind(image.Broker(0)), "brokers have to reach each other")
}

// The clock that a test moves ahead is that of records and transactions. The broker was silent for a moment alone.
func TestSilenceIsMeasuredByTheMachinesClock(t *testing.T) {
	o, movable := testOptions(t, newDataDir(t)), clock.NewMovable()
	o.Clock = movable
	c := open(t, o)
	boot(t, c)
	_, err := enter(c, 2)
	require.NoError(t, err)
	for i := range 20 { // in steps: after a leap the controller would think that it stood still, and fence nobody
		movable.Advance(time.Second)
		_, err := createTopic(c, fmt.Sprint("t", i), 1)
		require.NoError(t, err)
		require.False(t, c.Image().Broker(2).Fenced)
	}
	require.NoError(t, c.Close())
}
