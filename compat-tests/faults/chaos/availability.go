package chaos

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// maxOutage is the longest time for which a partition may reject writes while one node is
	// faulty, or while the cluster reports that it is healthy.
	maxOutage = 60 * time.Second

	canaryTopic      = "canary"
	canaryPartitions = 3
)

// healthSample is the result of one `minikafka cluster health` command.
type healthSample struct {
	startedAt time.Time
	status    string   // healthy, degraded, unhealthy or unknown
	codes     []string // The codes of the problems.
	voters    int      // The size of the controller quorum.
	output    string
}

// availabilityMonitor writes to every partition of a canary topic and polls the cluster's health.
// It checks that the health status is never healthy during an outage longer than maxOutage.
type availabilityMonitor struct {
	mu sync.Mutex
	// lastWrite holds the send time of each partition's latest acknowledged record.
	lastWrite    [canaryPartitions]time.Time
	latestHealth healthSample
	healthChecks int
	violations   []string
}

// run creates the canary topic and starts the producers and the health poller in tasks.
func (m *availabilityMonitor) run(ctx context.Context, c *cluster, tasks *sync.WaitGroup, pollHealth bool) error {
	minISR := strconv.Itoa(c.replicas - 1)
	if _, err := c.admin.CreateTopic(
		ctx, canaryPartitions, int16(c.replicas), map[string]*string{"min.insync.replicas": &minISR}, canaryTopic,
	); err != nil {
		return err
	}
	for partition := range int32(canaryPartitions) {
		m.recordWrite(partition, time.Now())
		// Each partition has its own client, so that an unresponsive leader delays no other partition.
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.DisableIdempotentWrite(), kgo.ProduceRequestTimeout(3*time.Second),
			kgo.RequestTimeoutOverhead(2*time.Second),
			kgo.RecordDeliveryTimeout(5*time.Second), kgo.DialTimeout(2*time.Second),
			kgo.MetadataMinAge(250*time.Millisecond),
			kgo.MetadataMaxAge(5*time.Second))
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, client.Close)
		tasks.Go(func() { m.produce(ctx, client, partition) })
	}
	if pollHealth {
		tasks.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				m.recordHealth(c.checkHealth(ctx))
			}
		})
	}
	return nil
}

func (m *availabilityMonitor) produce(ctx context.Context, client *kgo.Client, partition int32) {
	// A record larger than a file system block cannot be appended on a full disk.
	value := make([]byte, 5000)
	for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		sentAt := time.Now()
		if client.ProduceSync(ctx, &kgo.Record{Topic: canaryTopic, Partition: partition, Value: value}).
			FirstErr() == nil {
			m.recordWrite(partition, sentAt)
		}
	}
}

func (m *availabilityMonitor) recordWrite(partition int32, sentAt time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastWrite[partition] = sentAt
}

func (m *availabilityMonitor) recordHealth(sample healthSample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latestHealth = sample
	m.healthChecks++
	for partition, lastWrite := range m.lastWrite {
		if outage := sample.startedAt.Sub(lastWrite); sample.status == statusHealthy && outage > maxOutage {
			m.violations = append(m.violations,
				fmt.Sprintf("%s: cluster is reported healthy, but %s-%d has rejected writes for %v",
					sample.startedAt.UTC().Format(time.TimeOnly), canaryTopic, partition, outage.Round(time.Second)))
		}
	}
}

// awaitWritable waits until every partition has acknowledged a record sent after since. It fails
// if a partition has acknowledged none for maxOutage.
func (m *availabilityMonitor) awaitWritable(since time.Time) error {
	for ; ; time.Sleep(100 * time.Millisecond) {
		m.mu.Lock()
		lastWrite := m.lastWrite
		m.mu.Unlock()
		oldest := slices.MinFunc(lastWrite[:], time.Time.Compare)
		if oldest.After(since) {
			return nil
		}
		if time.Since(oldest) > maxOutage {
			return fmt.Errorf("%s-%d has rejected writes for %v",
				canaryTopic, slices.Index(lastWrite[:], oldest), maxOutage)
		}
	}
}

// nextHealth returns the first health sample that starts after this call.
func (m *availabilityMonitor) nextHealth() healthSample {
	for since := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		m.mu.Lock()
		sample := m.latestHealth
		m.mu.Unlock()
		if sample.startedAt.After(since) {
			return sample
		}
	}
}

// awaitHealth waits until the cluster is reported healthy or, if healthy is false, until it is not.
func (m *availabilityMonitor) awaitHealth(healthy bool, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; {
		sample := m.nextHealth()
		if (sample.status == statusHealthy) == healthy {
			return nil
		}
		if sample.startedAt.After(deadline) {
			return fmt.Errorf("cluster is still reported %s after %v: %s", sample.status, timeout, sample.output)
		}
	}
}
