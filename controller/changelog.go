package controller

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller/fsm"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
)

// clientChange summarizes the records that a client's request generated. Metadata records do not
// name the principal, so only the active controller can log it.
type clientChange struct {
	records   int
	resources string // The first few affected resources, such as "topic:orders".
}

// submitRequest submits the event for req and, if a client sent req, logs the principal.
func (c *Controller) submitRequest(
	ctx context.Context, event *writeEvent, req kmsg.Request, client ForwardedPrincipal,
) error {
	if client.Principal == "" {
		return c.submit(ctx, event, clientTimeout(req))
	}
	change := trackClientChange(event)
	err := c.submit(ctx, event, clientTimeout(req))
	c.logClientChange(req, client, change.Load(), err)
	return err
}

// trackClientChange makes event store a summary of its records in the returned pointer.
func trackClientChange(event *writeEvent) *atomic.Pointer[clientChange] {
	var change atomic.Pointer[clientChange]
	generate := event.generate
	event.generate = func(v fsm.View) ([]metadata.Record, error) {
		records, err := generate(v)
		if len(records) > 0 {
			change.Store(&clientChange{len(records), affectedResources(v.Image, records)})
		}
		return records, err
	}
	return &change
}

func affectedResources(image *metadata.Image, records []metadata.Record) string {
	var names []string
	for _, r := range records {
		name := affectedResource(image, r)
		if name == "" || slices.Contains(names, name) {
			continue
		}
		if len(names) == loggers.MaxExamples {
			return strings.Join(names, ",") + ",..."
		}
		names = append(names, name)
	}
	return strings.Join(names, ",")
}

// affectedResource returns "" for records whose details are in the audit log, and for the
// partitions of a new topic.
func affectedResource(image *metadata.Image, record metadata.Record) string {
	var topicID metadata.UUID
	switch r := record.(type) {
	case *metadata.TopicRecord:
		return "topic:" + r.Name
	case *metadata.ConfigRecord:
		return strings.ToLower(kmsg.ConfigResourceType(r.ResourceType).String()) + ":" + r.ResourceName
	case *metadata.UnregisterBrokerRecord:
		return "broker:" + strconv.Itoa(int(r.BrokerID))
	case *metadata.FeatureLevelRecord:
		return "feature:" + r.Name
	case *metadata.RemoveTopicRecord:
		topicID = r.TopicID
	case *metadata.PartitionRecord:
		topicID = r.TopicID
	case *metadata.PartitionChangeRecord:
		topicID = r.TopicID
	default:
		return ""
	}
	if t := image.TopicByID(topicID); t != nil {
		return "topic:" + t.Name
	}
	return ""
}

// logClientChange logs the principal of a change. err is the result of the write. change is nil if
// the request changed nothing.
func (c *Controller) logClientChange(req kmsg.Request, client ForwardedPrincipal, change *clientChange, err error) {
	if change == nil || errors.Is(err, errBatchTooLarge) {
		return
	}
	message := "admin request committed"
	if err != nil {
		message = "admin request did not complete; its change may still be committed"
	}
	c.clientChanges.Log(slog.LevelInfo, message, client.Principal,
		"api", kmsg.NameForKey(req.Key()), "principal", client.Principal, "host", client.Host,
		"resources", change.resources, "records", change.records)
}
