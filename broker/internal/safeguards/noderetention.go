package safeguards

import (
	"errors"
	"slices"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

// nodeRetention is a static config that keeps data, and that no topic config inherits from.
type nodeRetention struct {
	name string
	// loss names what a node deletes without the setting.
	loss string
	// keptMore reports whether the configs before keep data that the configs after delete.
	keptMore func(before, after *config.Values) bool
	// hasData reports whether a node with these configs may have such data.
	hasData func(*config.Values, *metadata.Image) bool
}

func nodeRetentions() []nodeRetention {
	return []nodeRetention{
		{
			name: config.OffsetsRetentionMinutes.Name(),
			loss: "the committed offsets of idle groups sooner",
			keptMore: func(before, after *config.Values) bool {
				key := config.OffsetsRetentionMinutes
				return config.Get(before, key) > config.Get(after, key)
			},
			hasData: func(v *config.Values, image *metadata.Image) bool {
				return hasLocalTopic(v, image, func(name string) bool { return name == topics.ConsumerOffsets })
			},
		},
		{
			name: config.BackupRetentionMs.Name(),
			loss: "its scheduled backups sooner",
			keptMore: func(before, after *config.Values) bool {
				old := config.Get(before, config.BackupRetentionMs)
				return old < 0 || old > config.Get(after, config.BackupRetentionMs)
			},
			hasData: func(v *config.Values, _ *metadata.Image) bool { return config.Get(v, config.BackupURL) != "" },
		},
		{
			name:     config.LogCleanerEnable.Name(),
			loss:     "the older values of each key in its compacted topics",
			keptMore: func(before, _ *config.Values) bool { return !config.Get(before, config.LogCleanerEnable) },
			hasData: func(v *config.Values, image *metadata.Image) bool {
				return hasLocalTopic(v, image, func(name string) bool {
					overrides := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: name})
					isCompacted := slices.Contains(config.Get(v.Topic(overrides), config.CleanupPolicy), "compact")
					return isCompacted && !topics.IsInternal(name)
				})
			},
		},
	}
}

// checkNodeRetention returns an error for each missing nodeRetention that has kept data of the node.
func (o Options) checkNodeRetention(previous, current settings) error {
	before := config.New(previous)
	var errs []error
	for _, r := range nodeRetentions() {
		old, wasSet := previous[r.name]
		_, isSet := current[r.name]
		if wasSet && !isSet && r.keptMore(before, o.Config) && r.hasData(o.Config, o.Image) {
			defaultValue, _ := config.Lookup(config.BrokerScope, r.name).Default()
			errs = append(errs, o.missingSettingError(r.name+"="+old, r.loss, r.name+"="+defaultValue))
		}
	}
	return errors.Join(errs...)
}

// hasLocalTopic reports whether the node has a replica of a topic that matches.
func hasLocalTopic(v *config.Values, image *metadata.Image, matches func(name string) bool) bool {
	for t := range image.Topics() {
		if matches(t.Name) && hasLocalReplica(v, t.Partitions) {
			return true
		}
	}
	return false
}
