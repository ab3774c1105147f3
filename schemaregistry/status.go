package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/health"
	"minikafka/internal/topics"
	"minikafka/metadata"
)

const (
	// monitorInterval is the time between two checks of a leader's health.
	monitorInterval = 2 * time.Second
	// faultDelay is the time for which a leader must be unable to read before that is a fault. Loading
	// and elections take less.
	faultDelay = 5 * time.Second
)

// Stats holds the metrics of a Service.
type Stats struct {
	// IsLeader is true if this broker has loaded the registry. Subjects, Versions and SkippedRecords are valid
	// only then. They include what is soft-deleted.
	IsLeader                           bool
	Subjects, Versions, SkippedRecords int
	// Succeeded, Rejected and Failed count the requests of clients with a 2xx, 4xx and 5xx status.
	Succeeded, Rejected, Failed int64
	// CachedResponses counts the requests that succeeded from the cache because the leader did not respond.
	CachedResponses int64
}

type counters struct{ succeeded, rejected, failed, cachedResponses atomic.Int64 }

func (c *counters) countResponse(status int) {
	switch {
	case status >= http.StatusInternalServerError:
		c.failed.Add(1)
	case status >= http.StatusBadRequest:
		c.rejected.Add(1)
	default:
		c.succeeded.Add(1)
	}
}

// Stats returns the broker's metrics, or nil if the registry is disabled.
func (s *Service) Stats() *Stats {
	if !s.isStarted() || !s.o.Image().HasSchemaRegistry() {
		return nil
	}
	var stats Stats
	if l, ok := s.shards.ForPartition(0); ok && l.stats.Load() != nil {
		stats = *l.stats.Load()
		stats.IsLeader = true
	}
	c := &s.counters
	stats.Succeeded, stats.Rejected, stats.Failed = c.succeeded.Load(), c.rejected.Load(), c.failed.Load()
	stats.CachedResponses = c.cachedResponses.Load()
	return &stats
}

// CheckHealth adds the registry's faults to n. It does not block.
func (s *Service) CheckHealth(n *health.Node) {
	if !s.isStarted() {
		return
	}
	image := s.o.Image()
	t := image.TopicByName(topics.Schemas)
	if t == nil || !image.HasSchemaRegistry() {
		return
	}
	add := func(f *health.RegistryFault) {
		if f != nil {
			n.SchemaRegistry = append(n.SchemaRegistry, *f)
		}
	}
	switch leader, err := findLeader(image); {
	case err != nil:
		add(unavailableFault(err))
	case leader == s.o.NodeID:
		add(s.checkReplicas(image, t))
		if l, ok := s.shards.ForPartition(0); ok {
			add(l.fault.Load())
		} else if err := checkComplete(mirrorState(image)); err != nil {
			f := unavailableFault(err)
			f.Remedy = "Wait for the restore or the mirror, or resume it; minikafka topic show _schemas has its state."
			add(f)
		}
	}
}

func unavailableFault(err error) *health.RegistryFault {
	return &health.RegistryFault{Unavailable: true, Message: "serves only cached schemas. " + err.Error()}
}

// checkReplicas reports a topic that has fewer replicas than it would get if it were created now.
func (s *Service) checkReplicas(image *metadata.Image, t *metadata.Topic) *health.RegistryFault {
	have := len(t.Partitions[0].Replicas)
	want := int(config.Get(s.o.Config(), config.OffsetsTopicReplicationFactor))
	if have >= want || want > image.BrokerCount() {
		return nil
	}
	return &health.RegistryFault{
		Message: fmt.Sprintf("has too few replicas: the topic %s has %d, but %s is %d",
			t.Name, have, config.OffsetsTopicReplicationFactor.Name(), want),
		Remedy: "Run minikafka cluster balance, which adds the missing replicas of internal topics.",
	}
}

// runMonitor keeps the leader's fault, metrics and memory current until ctx is done.
func (l *leadership) runMonitor(ctx context.Context) {
	ticker := time.NewTicker(monitorInterval)
	defer ticker.Stop()
	for lastRead := time.Now(); ; {
		fault := l.findFault(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case fault == nil || !fault.Unavailable:
			lastRead = time.Now()
			l.setFault(fault)
		case time.Since(lastRead) >= faultDelay:
			l.setFault(fault)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (l *leadership) findFault(ctx context.Context) *health.RegistryFault {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := l.read(ctx, func(*Machine) error { return nil }); err != nil {
		return unavailableFault(err)
	}
	if l.mirror.State.ReadOnly() { // The operator has asked for that.
		return nil
	}
	_, err := l.checkOwnership(ctx)
	if readOnly, ok := errors.AsType[*readOnlyError](err); ok {
		return &health.RegistryFault{Message: readOnly.Error(), Remedy: readOnly.remedy}
	}
	return nil // An unavailable group coordinator is reported by itself.
}

func (l *leadership) setFault(fault *health.RegistryFault) {
	switch old := l.fault.Swap(fault); {
	case fault == nil && old != nil:
		l.service.o.Logger.Info("schema registry recovered")
	case fault != nil && (old == nil || old.Message != fault.Message):
		l.service.o.Logger.Warn("schema registry is degraded", "fault", fault.Message, "remedy", fault.Remedy)
	}
}
