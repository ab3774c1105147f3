package fsm

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// This file enforces the rules for the configs that store the state of mirroring.

// IsTopicReadOnly reports whether a topic's mirror state rejects writes. A state that this version
// cannot parse counts as read-only.
func IsTopicReadOnly(image *metadata.Image, topic string) bool {
	t, err := topicMirrorState(image, topic)
	return err != nil || t.State.ReadOnly()
}

// IsTopicFrozen reports whether a topic rejects writes because of a switch-over to another cluster.
func IsTopicFrozen(image *metadata.Image, topic string) bool {
	// Each health check calls this for each topic, so other states are not parsed.
	value := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})[mirrorspec.TopicKey]
	if !strings.Contains(value, string(mirrorspec.Frozen)) {
		return false
	}
	t, _ := topicMirrorState(image, topic)
	return t.State == mirrorspec.Frozen
}

func topicMirrorState(image *metadata.Image, topic string) (mirrorspec.Topic, error) {
	return mirrorspec.ParseTopic(image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}))
}

// TopicRestore returns the restore of a topic in the state Restoring, or nil for any other topic.
func TopicRestore(image *metadata.Image, topic string) *mirrorspec.Restore {
	// Requests call this for each topic, so other states are not parsed.
	value := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})[mirrorspec.TopicKey]
	if !strings.Contains(value, string(mirrorspec.Restoring)) {
		return nil
	}
	if t, _ := topicMirrorState(image, topic); t.State == mirrorspec.Restoring {
		return t.Restore
	}
	return nil
}

// mirrorConfigs returns the mirror configs among the configs of a resource.
func mirrorConfigs(r metadata.Resource, configs map[string]string) map[string]string {
	selected := map[string]string{}
	for name, value := range configs {
		if config.IsMirrorConfig(configScope(r.Type), name) {
			selected[name] = value
		}
	}
	return selected
}

// retainMirrorConfigs adds a resource's mirror configs to next, the configs of a legacy
// AlterConfigs request. Its sender cannot see them in DescribeConfigs and would otherwise delete
// them.
func retainMirrorConfigs(image *metadata.Image, r metadata.Resource, next map[string]string) *apiError {
	current := mirrorConfigs(r, image.Configs(r))
	for _, name := range slices.Sorted(maps.Keys(mirrorConfigs(r, next))) {
		if old, ok := current[name]; !ok || old != next[name] {
			return protocol.NewAPIError(
				kerr.InvalidConfig,
				"AlterConfigs cannot change %s; use `minikafka mirror` or IncrementalAlterConfigs.",
				name,
			)
		}
	}
	maps.Copy(next, current)
	return nil
}

// alterMirrorConfigs validates the changes to the mirror configs of an existing resource. It
// returns the records that must be in the same batch as the ConfigRecords.
func alterMirrorConfigs(
	image *metadata.Image, r metadata.Resource, next map[string]string, touched []string,
) ([]metadata.Record, *apiError) {
	current := mirrorConfigs(r, image.Configs(r))
	next = mirrorConfigs(r, next)
	switch {
	case maps.Equal(current, next):
		return nil, nil
	case r.Type == metadata.ResourceTopic:
		return changeMirrorState(image, image.TopicByName(r.Name), current, next)
	case isClusterDefault(r):
		return nil, validateMirrors(image, current, next, touched)
	}
	// Deletions pass, so that an operator can remove a key that Apache Kafka's controller stored.
	for _, name := range slices.Sorted(maps.Keys(next)) {
		if old, ok := current[name]; !ok || old != next[name] {
			return nil, protocol.NewAPIError(kerr.InvalidConfig, "%s can be set only as a cluster-wide default.", name)
		}
	}
	return nil, nil
}

// validateMirrors validates the mirror definitions and secrets that differ between current and
// next. touched lists the keys in the request. Every value must parse, and a secret needs a
// definition. A definition must also pass one check:
//
//   - If it is deleted, no topic may still be a copy of that mirror.
//   - If it is new, all brokers must support mirroring.
//   - If it changes while the request leaves a stored secret untouched, its address must stay the
//     same.
func validateMirrors(image *metadata.Image, current, next map[string]string, touched []string) *apiError {
	for _, record := range diffConfigs(metadata.Resource{}, current, next) {
		change := record.(*metadata.ConfigRecord)
		name, isSecret, _ := mirrorspec.ParseBrokerKey(change.Name)
		_, defined := next[mirrorspec.MirrorKey(name)]
		if _, hasSecret := next[mirrorspec.SecretKey(name)]; hasSecret && !defined {
			return protocol.NewAPIError(
				kerr.InvalidConfig,
				"%s needs %s; set or delete both in one request.",
				mirrorspec.SecretKey(name),
				mirrorspec.MirrorKey(name),
			)
		}
		if change.Value != nil {
			if err := validateMirrorValue(name, isSecret, *change.Value); err != nil {
				return protocol.NewAPIError(kerr.InvalidConfig, "Invalid value for %s: %s", change.Name, err)
			}
		}
		if isSecret {
			continue
		}

		var apiErr *apiError
		_, existed := current[change.Name]
		switch {
		case !defined:
			apiErr = checkMirrorUnused(image, name)
		case !existed:
			apiErr = checkBrokersSupportMirroring(image)
		case next[mirrorspec.SecretKey(name)] != "" && !slices.Contains(touched, mirrorspec.SecretKey(name)):
			apiErr = checkSameAddress(name, current[change.Name], *change.Value)
		}
		if apiErr != nil {
			return apiErr
		}
	}
	return nil
}

// checkSameAddress returns INVALID_CONFIG if two definitions have different bootstrap servers. The
// brokers would send the stored credentials, which no client can read, to the new address.
func checkSameAddress(name, current, next string) *apiError {
	from, _ := mirrorspec.ParseMirror(current) // An invalid definition keeps the fields that it has.
	if to, _ := mirrorspec.ParseMirror(next); slices.Equal(from.BootstrapServers, to.BootstrapServers) {
		return nil
	}
	return protocol.NewAPIError(kerr.InvalidConfig,
		"Mirror %s has stored credentials; to change its bootstrapServers, set or delete %s in the same request.",
		name, mirrorspec.SecretKey(name))
}

func validateMirrorValue(name string, isSecret bool, value string) (err error) {
	if err := mirrorspec.ValidateName(name); err != nil {
		return err
	}
	if isSecret {
		_, err = mirrorspec.ParseSecret(value)
	} else {
		_, err = mirrorspec.ParseMirror(value)
	}
	return err
}

// checkMirrorUnused returns POLICY_VIOLATION if a topic of the mirror is not stopped.
func checkMirrorUnused(image *metadata.Image, name string) *apiError {
	for topic := range sortedTopics(image) {
		t, err := topicMirrorState(image, topic.Name)
		if err == nil && t.Mirror == name && t.State.IsCopy() {
			return protocol.NewAPIError(kerr.PolicyViolation,
				"Mirror %s cannot be deleted while its topic %s is %s; promote, fail over or delete the topic first.",
				name, topic.Name, t.State)
		}
	}
	return nil
}

// changeMirrorState validates a transition and returns the records that bump the topic's leader
// epochs. Leaders change state only with a new epoch, so the epoch fences the requests and replicas
// that still act on the previous state.
func changeMirrorState(
	image *metadata.Image, topic *metadata.Topic, current, next map[string]string,
) ([]metadata.Record, *apiError) {
	to, apiErr := parseMirrorState(topic.Name, next)
	if apiErr != nil {
		return nil, apiErr
	}

	// Any valid state may replace a state that cannot be parsed; there is no other way to repair
	// it.
	from, err := mirrorspec.ParseTopic(current)
	if err == nil {
		if from.Equal(to) {
			return nil, nil
		}
		if err := mirrorspec.ValidateChange(from, to); err != nil {
			return nil, protocol.NewAPIError(kerr.InvalidConfig, "Invalid change of topic %s: %s", topic.Name, err)
		}
	}
	if apiErr := checkMirrorPrerequisites(image, from, to); apiErr != nil {
		return nil, apiErr
	}

	records := make([]metadata.Record, len(topic.Partitions))
	for i, p := range topic.Partitions {
		// A record that names a leader starts a new epoch, even if the leader is the same.
		records[i] = &metadata.PartitionChangeRecord{TopicID: topic.ID, PartitionID: int32(i), Leader: &p.Leader}
	}
	return records, nil
}

// validateNewMirrorState validates the mirror configs of a topic that is being created.
func validateNewMirrorState(image *metadata.Image, topic string, configs map[string]string) *apiError {
	t, apiErr := parseMirrorState(topic, mirrorConfigs(metadata.Resource{Type: metadata.ResourceTopic}, configs))
	if apiErr != nil {
		return apiErr
	}
	if err := mirrorspec.ValidateCreate(t); err != nil {
		return protocol.NewAPIError(kerr.InvalidConfig, "Invalid config of topic %s: %s", topic, err)
	}
	return checkMirrorPrerequisites(image, mirrorspec.Topic{}, t)
}

// validateRestoredPartitions checks that a new topic's restore, if any, has offsets for exactly its
// partitions.
func validateRestoredPartitions(topic string, configs map[string]string, partitions int) *apiError {
	if t, _ := mirrorspec.ParseTopic(configs); t.Restore != nil && len(t.Restore.Ends) != partitions {
		return protocol.NewAPIError(kerr.InvalidConfig, "The restore of topic %s has offsets for %d of %d partitions.",
			topic, len(t.Restore.Ends), partitions)
	}
	return nil
}

// initialLeaderEpoch returns the leader epoch of the partitions of a new topic with the given valid
// configs.
func initialLeaderEpoch(configs map[string]string) int32 {
	if t, _ := mirrorspec.ParseTopic(configs); t.Restore != nil {
		return t.Restore.InitialLeaderEpoch
	}
	return 0
}

// parseMirrorState parses the requested mirror configs of a topic. configs has no other keys.
func parseMirrorState(topic string, configs map[string]string) (mirrorspec.Topic, *apiError) {
	t, err := mirrorspec.ParseTopic(configs)
	switch {
	case err != nil:
		return t, protocol.NewAPIError(kerr.InvalidConfig, "Invalid config of topic %s: %s", topic, err)
	case len(configs) != len(t.Encode()):
		return t, protocol.NewAPIError(
			kerr.InvalidConfig,
			"Invalid config of topic %s: delete the empty or unused %s keys.",
			topic,
			mirrorspec.TopicKey,
		)
	case t.State != mirrorspec.None && !topics.AllowsMirrorState(topic):
		return t, protocol.NewAPIError(kerr.InvalidConfig, "The internal topic %s cannot have a mirror state.", topic)
	}
	return t, nil
}

// checkMirrorPrerequisites checks that the cluster can put a topic into the state to.
func checkMirrorPrerequisites(image *metadata.Image, from, to mirrorspec.Topic) *apiError {
	startsPaused := to.State == mirrorspec.Paused && from.State == mirrorspec.None
	if to.State == mirrorspec.Mirroring || startsPaused {
		_, ok := image.Configs(metadata.Resource{Type: metadata.ResourceBroker})[mirrorspec.MirrorKey(to.Mirror)]
		if !ok {
			return protocol.NewAPIError(kerr.InvalidConfig, "Mirror %s does not exist.", to.Mirror)
		}
	}
	if to.State.ReadOnly() && !from.State.ReadOnly() {
		return checkBrokersSupportMirroring(image)
	}
	return nil
}

// checkBrokersSupportMirroring returns POLICY_VIOLATION if a registered broker would ignore mirror
// states and accept writes, as Apache Kafka does. A fenced broker counts, because it can be
// unfenced without registering again.
func checkBrokersSupportMirroring(image *metadata.Image) *apiError {
	var unsupported []int32
	for b := range image.Brokers() {
		if !b.HasFeature(mirrorspec.Feature) {
			unsupported = append(unsupported, b.ID)
		}
	}
	if unsupported == nil {
		return nil
	}
	slices.Sort(unsupported)
	return protocol.NewAPIError(kerr.PolicyViolation,
		"Brokers %v do not support the feature %s and would accept writes to read-only topics; "+
			"upgrade them to Mini Kafka or unregister them.", unsupported, mirrorspec.Feature)
}

// validateBrokerSupportsMirroring rejects the registration of a broker that would accept writes to
// a read-only topic.
func validateBrokerSupportsMirroring(image *metadata.Image, b *metadata.Broker) *apiError {
	if b.HasFeature(mirrorspec.Feature) {
		return nil
	}
	for t := range sortedTopics(image) {
		spec, err := topicMirrorState(image, t.Name)
		if err != nil || spec.State.ReadOnly() {
			return protocol.NewAPIError(kerr.UnsupportedVersion,
				"Unable to register because the broker does not support the feature %s, "+
					"which the read-only topic %s requires.", mirrorspec.Feature, t.Name)
		}
	}
	return nil
}
