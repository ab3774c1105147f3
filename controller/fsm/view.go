package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// BrokerConfig returns a node's effective config: static, overlaid with the per-broker and
// cluster-level dynamic configs in image.
func BrokerConfig(static *config.Values, image *metadata.Image, node int32) *config.Values {
	return static.WithDynamic(
		image.Configs(metadata.Resource{Type: metadata.ResourceBroker, Name: fmt.Sprint(node)}),
		image.Configs(metadata.Resource{Type: metadata.ResourceBroker}))
}

// View is the controller state against which a request or timer is handled. Image includes records
// that are proposed but not yet committed.
type View struct {
	Image      *metadata.Image
	NextOffset int64 // NextOffset is the log offset that the first generated record will get.
	Config     *config.Values
	Heartbeats *HeartbeatManager
	Now        time.Time // monotonic time, for broker sessions
	WallTime   time.Time // wall-clock time, for timestamps in records
	// InheritsLog is false only in the leader epoch that writes the cluster's first records.
	InheritsLog bool
	// Caller identifies the client of a forwarded request. It is the zero value for requests that a
	// broker or controller originates.
	Caller Caller
	// Memory limits new partitions, configs and tokens. It is nil if there is no limit.
	Memory *PartitionMemory
	// ControlRecords receives the control records of a quorum change. They are written in a
	// separate batch after the metadata records.
	ControlRecords *[]metadata.ControlRecord
}

// chargeMutationQuota charges partitions to the caller's controller mutation quota. It returns
// THROTTLING_QUOTA_EXCEEDED if the quota does not allow them.
func (v View) chargeMutationQuota(partitions int) *apiError {
	if v.Caller.ChargeMutations == nil || v.Caller.ChargeMutations(partitions) {
		return nil
	}
	return protocol.NewAPIError(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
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
	// TokenID is the ID of the delegation token that matches the request's HMAC, or "" if none
	// does.
	TokenID string
}

// sortedTopics iterates over the topics in name order, so that the generated records are
// deterministic.
func sortedTopics(image *metadata.Image) func(func(*metadata.Topic) bool) {
	topics := slices.SortedFunc(image.Topics(), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Values(topics)
}
