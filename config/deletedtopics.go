package config

import (
	"time"

	"minikafka/internal/spec/topics"
)

// DeletedTopicRetention returns the time for which a deleted topic with the given config overrides can be
// restored (ADR 0042). restorable is false for an internal topic whose records only this cluster's coordinators
// can write. The files of such a topic are removed after file.delete.delay.ms.
func (v *Values) DeletedTopicRetention(topic string, overrides map[string]string) (_ time.Duration, restorable bool) {
	if !topics.AllowsMirrorState(topic) {
		return 0, false
	}
	if _, isSet := overrides[FileDeleteDelayMs.def.topic.Name]; isSet {
		return Get(v.Topic(overrides), FileDeleteDelayMs), true
	}
	return Get(v, DeletedTopicRetentionMs), true
}
