package testcluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
)

// fixtureTimeout bounds the creation or seeding of a topic.
const fixtureTimeout = time.Minute

// fixtures provides the test setup methods of both Broker and Cluster.
type fixtures struct {
	t      testing.TB
	addrs  func() []string
	faults *broker.Faults
}

// withClient calls fn with a temporary client and fails the test if it returns an error.
func (f fixtures) withClient(action string, fn func(context.Context, *kgo.Client) error) {
	f.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(f.addrs()...), kgo.ClientID("brokertest"),
		kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(100))
	if err == nil {
		defer client.Close()
		ctx, cancel := context.WithTimeout(f.t.Context(), fixtureTimeout)
		defer cancel()
		err = fn(ctx, client)
	}
	if err != nil {
		f.t.Fatalf("brokertest: %s: %v", action, err)
	}
}

// CreateTopic implements brokertest.Cluster.CreateTopic.
func (f fixtures) CreateTopic(name string, partitions int32, configs ...string) {
	f.t.Helper()
	values := map[string]*string{}
	for _, c := range configs {
		key, value, ok := strings.Cut(c, "=")
		if !ok {
			f.t.Fatalf("brokertest: topic config %q is not of the form name=value", c)
		}
		values[key] = &value
	}
	f.withClient("creating topic "+name, func(ctx context.Context, client *kgo.Client) error {
		created, err := kadm.NewClient(client).CreateTopic(ctx, partitions, -1, values, name)
		if created.ErrMessage != "" {
			return fmt.Errorf("%w: %s", err, created.ErrMessage)
		}
		// Wait until the topic is visible, whichever broker a client asks first.
		for _, b := range client.SeedBrokers() {
			for err == nil {
				req := kmsg.NewPtrMetadataRequest()
				req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
				var resp kmsg.Response
				resp, err = b.Request(ctx, req)
				if err == nil && resp.(*kmsg.MetadataResponse).Topics[0].ErrorCode == 0 {
					break
				}
				time.Sleep(time.Millisecond)
			}
		}
		return err
	})
}

// Seed implements brokertest.Cluster.Seed.
func (f fixtures) Seed(topic string, values ...string) {
	f.t.Helper()
	records := make([]*kgo.Record, len(values))
	for i, v := range values {
		records[i] = &kgo.Record{Topic: topic, Value: []byte(v)}
	}
	f.SeedRecords(records...)
}

// SeedRecords implements brokertest.Cluster.SeedRecords.
func (f fixtures) SeedRecords(records ...*kgo.Record) {
	f.t.Helper()
	f.withClient("seeding records", func(ctx context.Context, client *kgo.Client) error {
		return client.ProduceSync(ctx, records...).FirstErr()
	})
}

// Fault is a fault injection rule; see docs/guides/fault-injection.md.
type Fault = broker.Fault

// InjectFault implements brokertest.Cluster.InjectFault.
func (f fixtures) InjectFault(fault Fault) (remove func()) {
	f.t.Helper()
	added, err := f.faults.Add(fault)
	if err != nil {
		f.t.Fatalf("brokertest: invalid fault: %v", err)
	}
	return func() { f.faults.Remove(added.ID) }
}
