// Package eventlog logs committed changes of the cluster metadata. It compares consecutive images,
// so it covers every cause of a change, including an Apache Kafka controller.
package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/history"
)

// maxConfigValueBytes limits a logged config value. Lists of throttled replicas can be very long.
const maxConfigValueBytes = 200

// Log writes the events to the state change logger and to the console's timeline.
type Log struct {
	log      *slog.Logger
	events   *loggers.Limiter
	timeline *history.Timeline // Nil if the history is disabled.
	previous *metadata.Image   // Accessed only by Apply.
}

// New returns a Log that has not seen an image yet. timeline may be nil.
func New(log *slog.Logger, c clock.Clock, timeline *history.Timeline) *Log {
	log = log.With(loggers.Key, loggers.StateChange)
	return &Log{log: log, events: loggers.NewLimiter(log, c), timeline: timeline}
}

// Close logs the summaries of suppressed events.
func (l *Log) Close() { l.events.Flush() }

// Apply is a metadata.Subscriber. It logs nothing for the first image, which results from
// replaying old changes.
func (l *Log) Apply(image *metadata.Image, delta *metadata.Delta) {
	previous := l.previous
	l.previous = image
	if previous == nil || (l.timeline == nil && !l.log.Enabled(context.Background(), slog.LevelWarn)) {
		return
	}
	if image.Epoch != previous.Epoch { // The controllers log their elections themselves.
		l.record(slog.LevelInfo, "controller elected", "epoch "+strconv.Itoa(int(image.Epoch)), 1)
	}
	for _, id := range slices.Sorted(maps.Keys(delta.Brokers)) {
		l.logBroker(id, previous.Broker(id), image.Broker(id), len(delta.Topics) > 0)
	}
	if delta.Features && !maps.Equal(previous.Features(), image.Features()) {
		l.events.Log(slog.LevelInfo, "feature levels changed", "", "from", previous.Features(), "to", image.Features())
		l.record(slog.LevelInfo, "feature levels changed", "", 1)
	}
	for _, t := range sortedByName(delta.DeletedTopics) {
		l.events.Log(
			slog.LevelInfo, "topic deleted", t.Name, "topic", t.Name, "topicId", t.ID.String(), "partitions",
			len(t.Partitions),
		)
		l.record(slog.LevelInfo, "topic deleted", "", 1, t.Name)
	}
	changes := partitionChanges{
		previous:  previous,
		image:     image,
		ungrouped: l.log.Enabled(context.Background(), slog.LevelDebug),
	}
	for _, t := range sortedByName(delta.Topics) {
		old := previous.TopicByID(t.ID)
		l.logTopic(old, t)
		if old != nil {
			changes.compare(old, t)
		}
	}
	changes.log(l)
	for _, r := range slices.SortedFunc(maps.Keys(delta.Configs), compareResources) {
		l.logConfigs(r, previous, image)
	}
}

// record adds count changes of the image that is being applied to the timeline.
func (l *Log) record(level slog.Level, message, detail string, count int, subjects ...string) {
	if l.timeline == nil {
		return
	}
	e := history.Event{
		Time:     time.UnixMilli(l.previous.Timestamp),
		Level:    "info",
		Message:  message,
		Subjects: subjects,
		Count:    count,
		Detail:   detail,
	}
	if level >= slog.LevelWarn {
		e.Level = "warning"
	}
	l.timeline.Add(e)
}

func sortedByName(topics map[metadata.UUID]*metadata.Topic) []*metadata.Topic {
	return slices.SortedFunc(maps.Values(topics), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
}

func compareResources(a, b metadata.Resource) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
}

// logBroker logs the change from old to b, either of which may be nil. partitionsChanged is true if
// partitions changed in the same batch.
func (l *Log) logBroker(id int32, old, b *metadata.Broker, partitionsChanged bool) {
	subject := strconv.Itoa(int(id))
	if b == nil {
		l.events.Log(slog.LevelInfo, "broker unregistered", subject, "broker", id)
		l.record(slog.LevelInfo, "broker unregistered", "", 1, "broker "+subject)
		return
	}
	log := func(level slog.Level, message string, attrs ...any) {
		l.events.Log(level, message, subject, append([]any{"broker", id, "brokerEpoch", b.Epoch}, attrs...)...)
		l.record(level, message, "", 1, "broker "+subject)
	}
	if old == nil || old.Epoch != b.Epoch {
		var listeners []string
		for _, e := range b.Endpoints {
			listeners = append(listeners, fmt.Sprintf("%s://%s:%d", e.Name, e.Host, e.Port))
		}
		log(slog.LevelInfo, "broker registered", "listeners", strings.Join(listeners, ","))
		old = &metadata.Broker{Fenced: true}
	}
	if b.InControlledShutdown && !old.InControlledShutdown {
		log(slog.LevelInfo, "broker started a controlled shutdown")
	}
	switch {
	case b.Fenced && !old.Fenced && !b.InControlledShutdown && !old.InControlledShutdown && partitionsChanged:
		log(slog.LevelWarn, "broker fenced")
	case b.Fenced && !old.Fenced:
		log(slog.LevelInfo, "broker fenced")
	case !b.Fenced && old.Fenced:
		log(slog.LevelInfo, "broker unfenced")
	}
	if len(b.Directories) < len(old.Directories) {
		log(slog.LevelWarn, "broker reported an offline log directory", "onlineDirs", len(b.Directories))
	}
}

func (l *Log) logTopic(old, t *metadata.Topic) {
	switch {
	case old == nil && len(t.Partitions) > 0:
		l.events.Log(slog.LevelInfo, "topic created", t.Name, "topic", t.Name, "topicId", t.ID.String(),
			"partitions", len(t.Partitions), "replicationFactor", len(t.Partitions[0].Replicas))
		l.record(slog.LevelInfo, "topic created", "", 1, t.Name)
	case old != nil && len(old.Partitions) != len(t.Partitions):
		l.events.Log(
			slog.LevelInfo, "partition count changed", t.Name, "topic", t.Name, "from", len(old.Partitions), "to",
			len(t.Partitions),
		)
		l.record(
			slog.LevelInfo, "partition count changed", fmt.Sprintf("%d → %d", len(old.Partitions), len(t.Partitions)),
			1, t.Name,
		)
	}
}

// logConfigs logs one line for all changed configs of a resource.
func (l *Log) logConfigs(r metadata.Resource, previous, image *metadata.Image) {
	if r.Type == metadata.ResourceTopic && image.TopicByName(r.Name) == nil {
		return // The configs were deleted with their topic.
	}
	old := previous.Configs(r)
	current := image.Configs(r)
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(current))
	slices.Sort(names)
	var changes, changed []string
	for _, name := range slices.Compact(names) {
		from, wasSet := old[name]
		to, isSet := current[name]
		if name == config.SchemaRegistryIDsKey && isSet {
			continue // It changes with every new schema, which the registry logs.
		}
		if wasSet != isSet || from != to {
			changes = append(changes,
				name+": "+formatConfig(r, name, from, wasSet)+" -> "+formatConfig(r, name, to, isSet))
			changed = append(changed, name)
		}
	}
	if len(changes) > 0 {
		name := cmp.Or(r.Name, "<default>")
		l.events.Log(slog.LevelInfo, "configs changed", name, "resourceType", kmsg.ConfigResourceType(r.Type).String(),
			"resourceName", name, "changes", strings.Join(changes, "; "))
		if r.Type != metadata.ResourceTopic {
			name = strings.ToLower(kmsg.ConfigResourceType(r.Type).String()) + " " + name
		}
		// The timeline omits the values, because reading it does not require DESCRIBE_CONFIGS.
		l.record(slog.LevelInfo, "configs changed", strings.Join(changed, ", "), 1, name)
	}
}

func formatConfig(r metadata.Resource, name, value string, isSet bool) string {
	switch {
	case !isSet:
		return "(unset)"
	case r.Type == metadata.ResourceBroker && config.MayBeSecret(name),
		r.Type == metadata.ResourceTopic &&
			config.Lookup(config.TopicScope, name) == nil &&
			!config.IsMirrorConfig(config.TopicScope, name):
		return "[hidden]"
	case len(value) > maxConfigValueBytes:
		return value[:maxConfigValueBytes] + "..."
	}
	return value
}
