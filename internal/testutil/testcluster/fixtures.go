package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/diagnosis/activity"
)

// SetupUser is the user of the setup client with Starter.IsBrokertest. It is a super user.
const SetupUser = "test-kit"

const setupPrincipal = "User:" + SetupUser

// SetupClientID is the client ID of the setup methods. Injected faults do not apply to it.
const SetupClientID = activity.SetupClientID

// Fixtures provides the test setup methods of both Broker and Cluster.
type Fixtures struct {
	T   testing.TB      // The test that fails on error.
	Kit *broker.TestKit // Nil after Attach.
	// ClientOptions holds the TLS and SASL settings of the setup client for an attached broker.
	ClientOptions []kgo.Opt

	api     testAPI
	timeout time.Duration
	addrs   func() []string
	dialer  *trustedDialer // Nil without Starter.IsBrokertest.
}

func (s Starter) newFixtures(t testing.TB) Fixtures {
	f := Fixtures{T: t, timeout: cmp.Or(s.Timeout, defaultTimeout), Kit: new(broker.TestKit)}
	f.api = newLocalTestAPI(f.Kit)
	f.Kit.Faults.ExemptClientID = SetupClientID
	if s.IsBrokertest {
		f.dialer = &trustedDialer{pending: map[string]string{}}
	}
	return f
}

// trustedDialer opens the connections that brokers accept as setupPrincipal, without TLS and SASL.
type trustedDialer struct {
	mu      sync.Mutex        // It is held during a dial, because the broker may accept before the dial returns.
	pending map[string]string // The principal of each connection that is not yet accepted, by its two addresses.
}

func (d *trustedDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
	if err == nil {
		d.pending[fmt.Sprint(c.LocalAddr(), c.RemoteAddr())] = setupPrincipal
	}
	return c, err
}

// principal implements broker.Options.TrustedPrincipal.
func (d *trustedDialer) principal(accepted net.Conn) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := fmt.Sprint(accepted.RemoteAddr(), accepted.LocalAddr())
	defer delete(d.pending, key)
	return d.pending[key]
}

// addSetupSuperUser adds setupPrincipal to super.users, if v has an authorizer. v was loaded from the other arguments.
func (s Starter) addSetupSuperUser(
	v *config.Values, defaults map[string]string, properties []string,
) (*config.Values, error) {
	if config.Get(v, config.AuthorizerClassName) == "" {
		return v, nil
	}
	users, _ := v.Static(config.SuperUsers)
	properties = append(slices.Clone(properties), config.SuperUsers+"="+users+";"+setupPrincipal)
	v, _, err := s.loadConfig(defaults, properties)
	return v, err
}

// Addrs returns the host:port of each running broker.
func (f Fixtures) Addrs() []string { return f.addrs() }

// SetAddrs sets the result of Addrs for an attached broker.
func (f *Fixtures) SetAddrs(addrs []string) { f.addrs = func() []string { return slices.Clone(addrs) } }

// NewClient returns a setup client, which the caller must close.
func (f Fixtures) NewClient(opts ...kgo.Opt) *kgo.Client {
	f.T.Helper()
	defaults := []kgo.Opt{
		kgo.SeedBrokers(f.addrs()...), kgo.ClientID("brokertest"),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(100),
	}
	if f.dialer != nil {
		defaults = append(defaults, kgo.Dialer(f.dialer.dial))
	}
	client, err := kgo.NewClient(slices.Concat(defaults, f.ClientOptions, opts)...)
	if err != nil {
		f.T.Fatalf("brokertest: invalid client options: %v", err)
	}
	return client
}

// WithClient calls fn with a temporary setup client and a deadline, and fails the test if it returns an error.
func (f Fixtures) WithClient(action string, fn func(context.Context, *kgo.Client) error, opts ...kgo.Opt) {
	f.T.Helper()
	client := f.NewClient(append(opts, kgo.ClientID(SetupClientID))...)
	defer client.Close()
	// The test's context is already canceled when its cleanup functions run.
	ctx, cancel := context.WithTimeoutCause(context.Background(), f.timeout,
		fmt.Errorf("timed out after %v", f.timeout))
	defer cancel()
	if err := fn(ctx, client); err != nil {
		f.T.Fatalf("brokertest: %s: %v", action, err)
	}
}

// Fault is a fault injection rule; see docs/reference/test-kit.md.
type Fault = broker.Fault

// InjectFault adds a rule, and returns a function that removes it. Unlike with brokertest, it need not fire.
func (f Fixtures) InjectFault(fault Fault) (remove func()) {
	f.T.Helper()
	added, err := f.Kit.Faults.Add(fault)
	if err != nil {
		f.T.Fatalf("brokertest: invalid fault: %v", err)
	}
	return func() { f.Kit.Faults.Remove(added.ID) }
}
