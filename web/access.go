package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// access is a way to the cluster: that of everybody, or of a person who has logged in. Its client is made at the first request and
// closed a minute after the last.
type access struct {
	newClient func() (*kgo.Client, error)
	idle      time.Duration // idleTime

	mu      sync.Mutex
	ended   bool        // there will be no client any more
	client  *kgo.Client // nil: nobody looks
	users   int         // requests that have the client
	closing *time.Timer // closes it; nil while it has users
}

// connect lends the client. done must be called.
func (a *access) connect() (_ *kgo.Client, done func(), err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return nil, nil, errors.New("the console has ended this log-in")
	}
	if a.client == nil {
		if a.client, err = a.newClient(); err != nil {
			return nil, nil, fmt.Errorf("the console's client: %w", err)
		}
	}
	if a.closing != nil {
		a.closing.Stop()
		a.closing = nil
	}
	a.users++
	return a.client, a.release, nil
}

func (a *access) release() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.users--; a.users > 0 {
		return
	}
	a.closing = time.AfterFunc(a.idle, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.users == 0 {
			a.closeClient()
		}
	})
}

// busy says that requests have the client.
func (a *access) busy() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.users > 0
}

// end closes the client for good: requests that have it fail.
func (a *access) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	a.closeClient()
}

func (a *access) closeClient() {
	if a.client != nil {
		a.client.Close()
		a.client = nil
	}
}

// dialer connects to a broker; nil: by TCP.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

func newClient(broker string, dial dialer, more ...kgo.Opt) (*kgo.Client, error) {
	options := append([]kgo.Opt{
		kgo.SeedBrokers(broker), kgo.ClientID("minikafka-console"), kgo.DisableClientMetrics(),
		kgo.RetryTimeout(retryTime), kgo.MetadataMinAge(10 * time.Millisecond), // else pages show what was 5 seconds ago
		kgo.BrokerMaxReadBytes(answerBytes), kgo.FetchMaxBytes(admin.FetchMaxBytes), kgo.FetchMaxPartitionBytes(admin.FetchMaxBytes),
		kgo.AllowIdempotentProduceCancellation(), // else a record waits for its answer beyond its request's time
	}, more...)
	if dial != nil {
		options = append(options, kgo.Dialer(dial))
	}
	return kgo.NewClient(options...)
}
