package handlers

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
)

// creationFailurePeriod is how long a failure to create an internal topic stays in the health report.
// The clients that need the topic retry more often.
const creationFailurePeriod = time.Minute

// creationFailures holds the latest creationFailure of each internal topic, by name.
type creationFailures struct{ byTopic sync.Map }

type creationFailure struct {
	message string
	at      time.Time
}

// recordCreationFailures remembers the internal topics that the controller has refused to create.
func (h *Handlers) recordCreationFailures(resp *kmsg.CreateTopicsResponse) {
	for i := range resp.Topics {
		t := &resp.Topics[i]
		isInternal := topics.IsInternal(t.Topic) || h.Image().IsInternalTopic(t.Topic)
		if t.ErrorCode == 0 || t.ErrorCode == kerr.TopicAlreadyExists.Code || !isInternal {
			continue
		}
		message := kerr.TypedErrorForCode(t.ErrorCode).Message
		if t.ErrorMessage != nil {
			message += ": " + *t.ErrorMessage
		}
		h.creationFailures.byTopic.Store(t.Topic, creationFailure{message, h.Clock.Now()})
	}
}

// CheckHealth reports the internal topics that are missing because their creation has recently failed.
func (h *Handlers) CheckHealth(n *health.Node) {
	for _, t := range topics.All() {
		value, _ := h.creationFailures.byTopic.Load(t.Name)
		failure, failed := value.(creationFailure)
		if failed && h.Clock.Now().Sub(failure.at) < creationFailurePeriod && h.Image().TopicByName(t.Name) == nil {
			n.UncreatedTopics = append(n.UncreatedTopics, health.TopicFailure{Topic: t.Name, Error: failure.message})
		}
	}
}
