package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// maxTopicsPerConfig is the number of topics whose loss is described for one changed broker config.
const maxTopicsPerConfig = 3

// stoppedBroker stands for the brokers that do not respond, whose static configs are unknown.
const stoppedBroker = -1

// ConfigChanges holds simultaneous changes of topics, brokers and the cluster-wide default.
type ConfigChanges map[kclient.Resource]ConfigChange

// ConfigLoss is a loss of records, or of their durability, and the changed config that causes it.
type ConfigLoss struct {
	Resource kclient.Resource
	Name     string
	Message  string // As in Effect.
}

// TopicConfigEffects returns the DataLoss effects of changing a topic's configs.
func (c *Cluster) TopicConfigEffects(ctx context.Context, topic string, change ConfigChange) Effects {
	return c.configEffects(ctx, ConfigChanges{kclient.TopicResource(topic): change})
}

// BrokerConfigEffects returns the DataLoss effects of changing the configs of the given brokers, or the
// cluster-wide default if there are none.
func (c *Cluster) BrokerConfigEffects(ctx context.Context, change ConfigChange, brokers ...int32) Effects {
	changes := ConfigChanges{}
	for _, id := range brokers {
		changes[kclient.BrokerResource(id)] = change
	}
	if len(brokers) == 0 {
		changes[kclient.DefaultBrokerResource()] = change
	}
	return c.configEffects(ctx, changes)
}

func (c *Cluster) configEffects(ctx context.Context, changes ConfigChanges) (effects Effects) {
	losses, err := c.ConfigLosses(ctx, changes)
	if err != nil {
		return Effectf(DataLoss, "the change can lose records, and the cluster's state cannot be read (%s)",
			ErrorMessage(err))
	}
	for _, loss := range losses {
		if effect := (Effect{DataLoss, loss.Message}); !slices.Contains(effects, effect) {
			effects = append(effects, effect)
		}
	}
	return effects
}

// ConfigLosses returns what the changes do to the existing topics. It sends no request unless one of the configs can
// lose records. A topic that cannot be read counts as a loss. It fails if no broker responds.
func (c *Cluster) ConfigLosses(ctx context.Context, changes ConfigChanges) ([]ConfigLoss, error) {
	a := &configAssessment{Cluster: c, changes: ConfigChanges{}, layers: map[int32]brokerLayers{}}
	var names []string
	needsLayers := false
	for r, change := range changes {
		isTopic := r.Type == kmsg.ConfigResourceTypeTopic
		scope := config.BrokerScope
		if isTopic {
			scope = config.TopicScope
		}
		change = guardedChange(scope, change)
		if len(change.Names()) == 0 {
			continue
		}
		a.changes[r] = change
		needsLayers = needsLayers || !isTopic || len(change.Unset) > 0
		if isTopic {
			names = append(names, r.Name)
		}
	}
	if len(a.changes) == 0 {
		return nil, nil
	}
	err := a.readBrokers(ctx)
	if err == nil && needsLayers {
		err = a.readLayers(ctx)
	}
	if err != nil {
		return nil, err
	}
	defaults := a.weakenedDefaults()
	if len(defaults) > 0 {
		all, err := a.listUserTopics(ctx)
		if err != nil {
			return []ConfigLoss{defaults[0].loss("can lose records, and the topics cannot be listed (" +
				ErrorMessage(err) + ")")}, nil
		}
		names = append(names, all...)
	}
	slices.Sort(names)
	weakened, err := a.weakenedTopics(ctx, slices.Compact(names))
	if err != nil {
		return nil, err
	}
	a.readContents(ctx, weakened)
	return a.summarize(weakened, defaults), nil
}

// configAssessment holds the state of ConfigLosses.
type configAssessment struct {
	*Cluster
	changes    ConfigChanges
	registered int     // The number of brokers.
	running    []int32 // The brokers that have responded so far.
	layers     map[int32]brokerLayers
}

// weakening is a weakening transition, and the changed config that causes it.
type weakening struct {
	transition
	resource kclient.Resource
	name     string
	isUnset  bool
}

func (w weakening) loss(harm string) ConfigLoss {
	verb := "changing"
	if w.isUnset {
		verb = "resetting"
	}
	return ConfigLoss{w.resource, w.name, fmt.Sprintf("%s %s %s %s", verb, w.name, w.transition, harm)}
}

// weakenedTopic is a topic with the weakenings that apply to it on some broker.
type weakenedTopic struct {
	topicFacts
	detail     kadm.TopicDetail
	weakenings []weakening
}

// guardedKeys returns the sorted topic configs that can lose records.
func guardedKeys() (keys []string) {
	for _, def := range config.Definitions(config.TopicScope) {
		if isGuardedKey(def.Name) {
			keys = append(keys, def.Name)
		}
	}
	slices.Sort(keys)
	return keys
}

func (a *configAssessment) readBrokers(ctx context.Context) error {
	isUnfenced, err := RegisteredBrokers(ctx, a.raw)
	a.registered = len(isUnfenced)
	for _, id := range slices.Sorted(maps.Keys(isUnfenced)) {
		if isUnfenced[id] {
			a.running = append(a.running, id)
		}
	}
	return err
}

// describeOnEachBroker sends queries to each running broker, because a broker reports only its own defaults. A broker
// that does not respond then counts as stopped.
func (a *configAssessment) describeOnEachBroker(
	ctx context.Context, queries func(id int32) []kclient.ConfigQuery,
) (map[int32][]kclient.Configs, error) {
	timeout := kclient.DefaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // A frozen broker must leave time for the change.
	}
	results, errs := kclient.EachBroker(ctx, a.raw, a.running, timeout,
		func(ctx context.Context, id int32, broker kmsg.Requestor) ([]kclient.Configs, error) {
			return kclient.DescribeConfigs(ctx, broker, queries(id)...)
		})
	a.running = slices.Sorted(maps.Keys(results))
	if len(results) == 0 {
		return nil, cmp.Or(cmp.Or(slices.Collect(maps.Values(errs))...), error(kerr.BrokerNotAvailable))
	}
	return results, nil
}

func (a *configAssessment) readLayers(ctx context.Context) error {
	var names []string
	for _, key := range guardedKeys() {
		for _, synonym := range config.Lookup(config.TopicScope, key).Synonyms() {
			names = append(names, synonym.Name)
		}
	}
	results, err := a.describeOnEachBroker(ctx, func(id int32) []kclient.ConfigQuery {
		return []kclient.ConfigQuery{{Resource: kclient.BrokerResource(id), Keys: names, Documented: true}}
	})
	for id, described := range results {
		if described[0].Err == nil { // Otherwise the principal may not describe them.
			a.layers[id] = newBrokerLayers(described[0].Entries)
			a.layers[stoppedBroker] = brokerLayers{cluster: a.layers[id].cluster}
		}
	}
	return err
}

func newBrokerLayers(entries []kmsg.DescribeConfigsResponseResourceConfig) brokerLayers {
	l := brokerLayers{map[string]string{}, map[string]string{}, map[string]string{}}
	for i := range entries {
		// The synonyms are in order of precedence, so a static value replaces the default.
		for _, synonym := range slices.Backward(entries[i].ConfigSynonyms) {
			layer := l.static
			if synonym.Source == kmsg.ConfigSourceDynamicBrokerConfig {
				layer = l.own
			}
			if synonym.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig {
				layer = l.cluster
			}
			layer[synonym.Name] = normalizeValue(*cmp.Or(synonym.Value, new(unknownValue)))
		}
	}
	return l
}

// defaultWeakening returns the change of the value that topics inherit from a broker. isChanged is false if no change
// touches that value.
func (a *configAssessment) defaultWeakening(broker int32, key string) (w weakening, isChanged bool) {
	own, cluster := a.changes[kclient.BrokerResource(broker)], a.changes[kclient.DefaultBrokerResource()]
	before := a.layers[broker]
	w.transition = transition{key, before.inherited(key), before.with(own, cluster).inherited(key)}
	synonyms := config.Lookup(config.TopicScope, key).Synonyms()
	if len(synonyms) == 0 {
		return w, false
	}
	w.resource, w.name = kclient.DefaultBrokerResource(), synonyms[0].Name
	if own.has(w.name) {
		w.resource = kclient.BrokerResource(broker)
	}
	change := a.changes[w.resource]
	w.isUnset = change.Set[w.name] == nil
	return w, change.has(w.name)
}

// weakenedDefaults returns the weakenings of inherited values, first those of the running brokers.
func (a *configAssessment) weakenedDefaults() (found []weakening) {
	brokers := slices.Clone(a.running)
	if len(a.running) < a.registered {
		brokers = append(brokers, stoppedBroker)
	}
	for _, id := range brokers {
		for _, key := range guardedKeys() {
			if w, isChanged := a.defaultWeakening(id, key); isChanged && w.isWeakening() {
				found = append(found, w)
			}
		}
	}
	return found
}

// listUserTopics includes the topics that the principal may not describe, which Metadata would omit.
func (a *configAssessment) listUserTopics(ctx context.Context) ([]string, error) {
	names, err := ListConfigResources(ctx, a.raw, kmsg.ConfigResourceTypeTopic)
	return slices.DeleteFunc(names, topics.IsInternal), err
}

// weakenedTopics returns those of the named topics that exist and to which a weakening applies.
func (a *configAssessment) weakenedTopics(ctx context.Context, names []string) ([]*weakenedTopic, error) {
	if len(names) == 0 {
		return nil, nil
	}
	keys := guardedKeys()
	queries := make([]kclient.ConfigQuery, len(names))
	for i, name := range names {
		queries[i] = kclient.ConfigQuery{Resource: kclient.TopicResource(name), Keys: keys}
	}
	described, err := a.describeOnEachBroker(ctx, func(int32) []kclient.ConfigQuery { return queries })
	if err != nil {
		return nil, err
	}
	details, err := a.probeTopics(ctx, names)
	if err != nil {
		return nil, err
	}
	var weakened []*weakenedTopic
	for i, name := range names {
		t := &weakenedTopic{topicFacts: topicFacts{name: name, replicas: -1}, detail: details[name]}
		for _, p := range t.detail.Partitions {
			t.replicas = max(t.replicas, len(p.Replicas))
		}
		var last kclient.Configs
		for _, id := range a.running {
			// A broker that does not know the topic has none of its records.
			if configs := described[id][i]; !errors.Is(configs.Err, kerr.UnknownTopicOrPartition) {
				a.addWeakenings(t, id, configs, keys)
				last = configs
			}
		}
		if t.after != nil && a.hasStoppedPartition(t.detail) {
			a.addWeakenings(t, stoppedBroker, last, keys)
		}
		if len(t.weakenings) > 0 {
			weakened = append(weakened, t)
		}
	}
	return weakened, nil
}

// hasStoppedPartition reports whether the defaults of a stopped broker matter. A stopped replica follows the log start
// offset of a running one, whatever its own default is.
func (a *configAssessment) hasStoppedPartition(t kadm.TopicDetail) bool {
	isRunning := func(id int32) bool { return slices.Contains(a.running, id) }
	for _, p := range t.Partitions {
		if !slices.ContainsFunc(p.Replicas, isRunning) {
			return true
		}
	}
	return false
}

// addWeakenings adds what the changes do to a topic on one broker, which describes the topic's configs as given.
func (a *configAssessment) addWeakenings(t *weakenedTopic, broker int32, configs kclient.Configs, keys []string) {
	values, overrides := configs.Values(), configs.Overrides()
	change := a.changes[configs.Resource]
	after := map[string]string{}
	for _, key := range keys {
		_, isOverridden := overrides[key]
		w, isChanged := a.defaultWeakening(broker, key)
		if value, ok := values[key]; ok && (isOverridden || broker != stoppedBroker) {
			w.from = normalizeValue(value)
		} else if configs.Err != nil {
			w.from = unknownValue
		}
		mayBeOverridden := isOverridden || configs.Err != nil
		switch value := change.Set[key]; {
		case value != nil:
			w = weakening{transition{key, w.from, *value}, configs.Resource, key, false}
		case change.has(key) && mayBeOverridden:
			w = weakening{w.transition, configs.Resource, key, true}
		case isOverridden || !isChanged:
			after[key] = w.from
			continue
		}
		after[key] = w.to
		if w.isWeakening() && !slices.Contains(t.weakenings, w) {
			t.weakenings = append(t.weakenings, w)
		}
	}
	t.addOutcome(after)
}

// addOutcome records the values that one broker applies after the change. Those on which brokers differ are unknown.
func (t *weakenedTopic) addOutcome(after map[string]string) {
	for key, value := range t.after {
		if after[key] != value {
			after[key] = unknownValue
		}
	}
	t.after = after
}

// shortestRetention returns the lowest new retention.ms among the weakenings. ok is false if none is known.
func (t *weakenedTopic) shortestRetention() (ms int64, ok bool) {
	for _, w := range t.weakenings {
		if w.key == retentionMsKey && w.to != unknownValue && (!ok || parseLimit(w.to) < ms) {
			ms, ok = parseLimit(w.to), true
		}
	}
	return ms, ok
}

// readContents completes the facts of the topics.
func (a *configAssessment) readContents(ctx context.Context, weakened []*weakenedTopic) {
	all, sized := kadm.TopicDetails{}, kadm.TopicDetails{}
	byRetention := map[int64]kadm.TopicDetails{}
	for _, t := range weakened {
		all[t.name] = t.detail
		if slices.ContainsFunc(t.weakenings, func(w weakening) bool { return w.key == retentionBytesKey }) {
			sized[t.name] = t.detail
		}
		if ms, ok := t.shortestRetention(); ok {
			if byRetention[ms] == nil {
				byRetention[ms] = kadm.TopicDetails{}
			}
			byRetention[ms][t.name] = t.detail
		}
	}
	starts := a.listOffsets(ctx, all, earliestTimestamp, false)
	ends := a.listOffsets(ctx, all, latestTimestamp, false)
	firstKept := map[partitionKey]int64{}
	for ms, details := range byRetention {
		cutoff := max(time.Now().Add(expiryHorizon).UnixMilli()-ms, 0)
		for key, offset := range a.listOffsets(ctx, details, cutoff, false) {
			if end, ok := ends[key]; offset < 0 && ok { // All records are older.
				firstKept[key] = end
			} else if offset >= 0 {
				firstKept[key] = offset
			}
		}
	}
	stats, _ := a.fetchPartitionStats(ctx, sized) // On error, the sizes are unknown.
	for _, t := range weakened {
		t.records = countOffsets(t.detail, starts, ends)
		t.expiring = countOffsets(t.detail, starts, firstKept)
		t.largestPartition = largestPartition(stats[t.name])
	}
}

// countOffsets returns the number of a topic's offsets between from and to, or -1 if one of them is missing.
func countOffsets(t kadm.TopicDetail, from, to map[partitionKey]int64) (count int64) {
	if len(t.Partitions) == 0 { // The principal may not describe the topic.
		return -1
	}
	for p := range t.Partitions {
		first, hasFirst := from[partitionKey{t.Topic, p}]
		last, hasLast := to[partitionKey{t.Topic, p}]
		if !hasFirst || !hasLast {
			return -1
		}
		count += max(last-first, 0)
	}
	return count
}

// largestPartition returns the size of the largest partition in bytes, or -1 if a size is unknown.
func largestPartition(partitions map[int32]*partitionStats) int64 {
	largest := int64(-1)
	for _, p := range partitions {
		if p.bytes < 0 {
			return -1
		}
		largest = max(largest, p.bytes)
	}
	return largest
}

// summarize returns the losses, with at most maxTopicsPerConfig topics for each changed config.
func (a *configAssessment) summarize(weakened []*weakenedTopic, defaults []weakening) (losses []ConfigLoss) {
	type cause struct {
		resource kclient.Resource
		name     string
	}
	counts, last := map[cause]int{}, map[cause]int{}
	for _, t := range weakened {
		reported := map[cause]bool{}
		for _, w := range t.weakenings {
			c, harm := cause{w.resource, w.name}, t.harm(w.transition)
			if harm == "" || reported[c] {
				continue
			}
			reported[c] = true
			counts[c]++
			if counts[c] <= maxTopicsPerConfig {
				last[c] = len(losses)
				losses = append(losses, w.loss(harm))
			}
		}
	}
	for c, n := range counts {
		if n > maxTopicsPerConfig {
			losses[last[c]].Message += ", and affects " + humanize.Count(n-maxTopicsPerConfig, "more topic")
		}
	}
	// A state file from a single node would otherwise weaken a new cluster before it has topics.
	for _, w := range defaults {
		future := topicFacts{replicas: a.registered}
		if c := (cause{w.resource, w.name}); w.key == minISRKey && counts[c] == 0 && future.harm(w.transition) != "" {
			counts[c]++
			losses = append(losses, w.loss("lets fewer replicas acknowledge the records of new topics"))
		}
	}
	return losses
}

// ListConfigResources returns the names of all resources of a type, including those that the principal may not
// describe. It needs DescribeConfigs on the cluster.
func ListConfigResources(
	ctx context.Context, from kmsg.Requestor, resourceType kmsg.ConfigResourceType,
) (names []string, err error) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(resourceType)}
	resp, err := kclient.Send(ctx, from, req)
	if err != nil {
		return nil, err
	}
	if resp.Version == 0 {
		return nil, &kclient.UnsupportedError{API: "ListConfigResources"} // Version 0 lists only client metrics.
	}
	for _, res := range resp.ConfigResources {
		names = append(names, res.Name)
	}
	return names, kclient.ResponseError(resp.ErrorCode, nil)
}
