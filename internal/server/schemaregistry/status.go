package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

const (
	// monitorInterval is the time between two checks of a leader's health.
	monitorInterval = 2 * time.Second
	// faultDelay is the time for which a leader must be unable to read before that is a fault. Loading
	// and elections take less.
	faultDelay = 5 * time.Second
	// forwardFailureTTL is the time for which a failure to reach the leader is a fault without further evidence.
	forwardFailureTTL = 30 * time.Second
)

// stateStats describes the state that a leader has loaded.
type stateStats struct {
	registryapi.Stats

	bytes int // The estimated memory of the state.
	// Either of these means that the state is known to be incomplete.
	hasLostSchemas, hasUnreadable bool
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
func (s *Service) Stats() *registryapi.Stats {
	if !s.isStarted() || !s.o.Image().HasSchemaRegistry() {
		return nil
	}
	var stats registryapi.Stats
	if l, ok := s.shards.ForPartition(0); ok && l.stats.Load() != nil {
		stats = l.stats.Load().Stats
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
	if s.hasLostTopic(image) {
		n.SchemaRegistry = append(n.SchemaRegistry, *lossFault(false))
	}
	add := func(f *health.RegistryFault) {
		if f != nil {
			n.SchemaRegistry = append(n.SchemaRegistry, *f)
		}
	}
	if !image.HasSchemaRegistry() {
		add(s.checkValidatedTopics(image))
		return
	}
	if t == nil {
		return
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
	default:
		add(s.unreachable.Load().fault(t))
	}
}

// checkValidatedTopics reports the topics that validate schemas in a cluster without a registry, as after a restart
// with other configs or the promotion of a mirror. It omits the topics that take no writes anyway.
func (s *Service) checkValidatedTopics(image *metadata.Image) *health.RegistryFault {
	var names []string
	for r := range image.ConfigResources() {
		configs := image.Configs(r)
		// Values.Topic copies all values, which is too slow for every topic in every check.
		mayValidate := configs[registryspec.KeyValidationConfig] != "" ||
			configs[registryspec.ValueValidationConfig] != ""
		if r.Type != metadata.ResourceTopic || !mayValidate {
			continue
		}
		mirror, _ := mirrorspec.ParseTopic(configs) // The controller has rejected an invalid state.
		if !mirror.State.ReadOnly() && config.SchemaValidation(r.Name, s.o.Config().Topic(configs)) != nil {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return &health.RegistryFault{
		Message: fmt.Sprintf(
			"is disabled, so the topic %s, which validates schemas, rejects records (topics affected: %d)",
			slices.Min(names), len(names)),
		Remedy: fmt.Sprintf("Enable it with %s, or with --schema-registry for a development broker. "+
			"Alternatively, remove the topic's configs %s and %s.", config.SchemaRegistryListeners.Name(),
			registryspec.KeyValidationConfig, registryspec.ValueValidationConfig),
	}
}

// forwardFailure is a failure to reach the leader that has outlasted a request's retries. Without a controller, no
// election follows, so the metadata does not show it.
type forwardFailure struct {
	leaderEpoch int32
	time        time.Time
}

// noteForwardFailure records if resp, the final response to c, is a forwardFailure. A change that times out after
// it was sent may only be slow.
func (s *Service) noteForwardFailure(ctx context.Context, c *call, resp *registryspec.Response) {
	if resp.Status < http.StatusInternalServerError || ctx.Err() != nil {
		return
	}
	mayOnlyBeSlow := resp.MayHaveWritten && c.route.method != http.MethodGet
	if mayOnlyBeSlow || !hasCode(responseError(resp), codeForwarding) {
		return
	}
	if t := s.o.Image().TopicByName(topics.Schemas); t != nil {
		s.unreachable.Store(&forwardFailure{t.Partitions[0].LeaderEpoch, time.Now()})
	}
}

// fault returns nil if f is nil or outdated.
func (f *forwardFailure) fault(t *metadata.Topic) *health.RegistryFault {
	if f == nil || f.leaderEpoch != t.Partitions[0].LeaderEpoch || time.Since(f.time) > forwardFailureTTL {
		return nil
	}
	fault := unavailableFault(
		fmt.Errorf("%s is led by broker %d, which is unreachable", t.Name, t.Partitions[0].Leader))
	fault.Remedy = "Start that broker or repair the network. An election needs a majority of the controllers."
	return fault
}

// hasLostTopic reports whether the registry is enabled and has issued IDs, but has no topic.
func (s *Service) hasLostTopic(image *metadata.Image) bool {
	return image.TopicByName(topics.Schemas) == nil && s.recordedIDs(image).HighestID > 0 && image.HasSchemaRegistry()
}

// recoveryAdvice says how to get missing schemas back. A restore does not overwrite a topic.
func recoveryAdvice(hasTopic bool) string {
	if !hasTopic {
		return "Before any schema is registered, restore _schemas with minikafka backup restore."
	}
	return "Run minikafka schema import --recover-ids --from URL with a registry that has the missing IDs."
}

func lossFault(hasTopic bool) *health.RegistryFault {
	return &health.RegistryFault{
		Message: "has lost schemas whose IDs it had issued",
		Remedy:  recoveryAdvice(hasTopic) + " To accept the loss, run curl -X POST $REGISTRY" + acceptLossPath + ".",
	}
}

// findStateFault returns the fault of the stored schemas, or nil. It runs on the event loop, after measure.
func (l *leadership) findStateFault(m *Machine) *health.RegistryFault {
	if l.stats.Load().hasLostSchemas {
		return lossFault(true)
	}
	if len(m.ambiguousIDs) == 0 {
		return nil
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(m.ambiguousIDs)), compareContextIDs)
	return &health.RegistryFault{
		Message: fmt.Sprintf("has several schemas under the ID %d of the context %q (IDs affected: %d)",
			first.id, cmp.Or(first.context, "."), len(m.ambiguousIDs)),
		Remedy: "Records with that ID may be decoded with the wrong schema. List its versions with " +
			"GET /schemas/ids/ID/versions?deleted=true, and delete the wrong ones permanently.",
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
	for lastCertain := time.Now(); ; {
		fault, mayPass := l.findFault(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case !mayPass:
			lastCertain = time.Now()
			l.setFault(fault)
		case time.Since(lastCertain) >= faultDelay:
			l.setFault(fault)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// findFault returns the leader's fault or nil. mayPass is true for a fault that is normal during an election. If
// there is no other writer, it also records the IDs of the log, so that a takeover protects them without a change.
func (l *leadership) findFault(ctx context.Context) (_ *health.RegistryFault, mayPass bool) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var stateFault *health.RegistryFault
	err := l.read(ctx, func(m *Machine) error { stateFault = l.findStateFault(m); return nil })
	if err != nil {
		return unavailableFault(err), true
	}
	if l.mirror.State.ReadOnly() { // The operator has asked for that.
		return stateFault, false
	}
	o, err := l.checkOwnership(ctx)
	switch readOnly, isReadOnly := errors.AsType[*readOnlyError](err); {
	case isReadOnly:
		return &health.RegistryFault{Message: readOnly.Error(), Remedy: readOnly.remedy}, false
	case o.isTakeover && o.lookupErr != nil:
		return &health.RegistryFault{
			Message: "is read-only: it cannot check that the group " + foreignGroup + " has no members",
			Remedy:  "Restore that group's coordinator. On Apache Kafka, give the brokers Describe on the group.",
		}, true
	case err == nil && o.lookupErr == nil && (o.hasClaim || !l.service.o.IsImplicit):
		_ = l.recordIssuedIDs(ctx) // The next round tries again, and a lost quorum is reported by itself.
	}
	return stateFault, false
}

func (l *leadership) setFault(fault *health.RegistryFault) {
	switch old := l.fault.Swap(fault); {
	case fault == nil && old != nil:
		l.service.o.Logger.Info("schema registry recovered")
	case fault != nil && (old == nil || old.Message != fault.Message):
		l.service.logFault(fault)
	}
}

func (s *Service) logFault(fault *health.RegistryFault) {
	s.o.Logger.Warn("schema registry is degraded", "fault", fault.Message, "remedy", fault.Remedy)
}
