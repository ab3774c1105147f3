package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

func BrokerConfig(static *config.Values, image *metadata.Image, node int32) *config.Values {
	return static.WithDynamic(
		image.Configs(metadata.Resource{Type: metadata.ResourceBroker, Name: fmt.Sprint(node)}),
		image.Configs(metadata.Resource{Type: metadata.ResourceBroker}))
}

// view is what a change is decided on.
type View struct {
	Image      *metadata.Image
	NextOffset int64 // offset of the first record that the change writes
	Config     *config.Values
	Heartbeats *HeartbeatManager
	Now        time.Time // of a clock that never steps: for sessions
	WallTime   time.Time // what people's clocks show: for times that are written down
	Caller     Caller    // the client for whom the change is; none: a node asks for itself
	// controls gets the control records of a change of the quorum: they stand behind its others, in a batch of their own.
	ControlRecords *[]metadata.ControlRecord
}

// mayChange counts partitions for the quota of the client that asks.
func (v View) mayChange(partitions int) *refusal {
	if v.Caller.ChargeMutations == nil || v.Caller.ChargeMutations(partitions) {
		return nil
	}
	return protocol.Refuse(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
}

// Caller identifies the client on whose behalf a request is handled.
type Caller struct {
	// Principal has the form "User:alice".
	Principal string
	// TokenAuthenticated is true if the client authenticated with a delegation token.
	TokenAuthenticated bool
	// ChargeMutations charges created or deleted partitions to the client's controller mutation
	// quota (KIP-599) and reports whether the quota allows them. It is nil if no quota applies.
	ChargeMutations func(partitions int) bool
	// TokenID is the ID of the delegation token that matches the request's HMAC, or "" if none does.
	TokenID string
}

// sortedTopics visits the topics by name, so that the same image gives the same records.
func sortedTopics(image *metadata.Image) func(func(*metadata.Topic) bool) {
	topics := slices.SortedFunc(image.Topics(), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Values(topics)
}
