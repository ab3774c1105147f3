package broker

import (
	"math"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

// reportFlushConfigs is a metadata.Subscriber that calls Options.OnFlushConfig. It must run after the subscriber
// of the broker configs, and before that of the partitions.
func (b *Broker) reportFlushConfigs(image *metadata.Image, delta *metadata.Delta) {
	values := b.currentConfig.Load()
	isRequested := requestsFlushes(values)
	for r := range delta.Configs {
		// The topics of the schema registry and of locks always set flush.messages, although no user asked for it.
		isApplicationTopic := r.Type == metadata.ResourceTopic && topics.Lookup(r.Name).Name == ""
		if isApplicationTopic && requestsFlushes(values.Topic(image.Configs(r))) {
			isRequested = true
		}
	}
	if isRequested {
		b.opts.OnFlushConfig()
	}
}

// requestsFlushes reports whether v limits the number or the age of unflushed records.
func requestsFlushes(v *config.Values) bool {
	return config.Get(v, config.FlushMessages) != math.MaxInt64 || config.Get(v, config.FlushMs) != math.MaxInt64
}
