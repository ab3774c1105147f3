package handlers

import (
	"context"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"
	"minikafka/security"
	"minikafka/txncoord"
)

// Controller answers the requests that change metadata, wherever the active controller is. The answer comes when the
// change is true on this broker. Errors: see controller.Controller.
type Controller interface {
	Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
}

// Quorum gives the metadata log to the brokers that follow it.
type Quorum interface {
	Fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse
	FetchSnapshot(req *kmsg.FetchSnapshotRequest, listener string) *kmsg.FetchSnapshotResponse
	// Heard notes the connection by which a broker says that it lives; conn ends with it.
	Heard(conn context.Context, id int32, epoch int64)
	// Hear takes what another controller says in an Envelope (controller.FromPeer), and returns the answer.
	Hear(conn context.Context, request []byte) ([]byte, error)
	// Controllers are all voters, and which of them is active; -1: none is known to be.
	Controllers() (active int32, all []metadata.KRaftVoter)
}

// Adding asks a transaction's coordinator, wherever it is, to add partitions to the transaction, or whether it has them. The
// answer names those that may not be written to, and why.
type Adding interface {
	AddPartitions(ctx context.Context, r txncoord.Add) map[txncoord.TopicPartition]*kerr.Error
}

// Markers writes a transaction marker on a partition that this broker leads. It does not wait: done is called once.
type Markers interface {
	WriteMarker(ctx context.Context, on txncoord.TopicPartition, m txncoord.Marker, done func(error))
}

// ask asks the controller for an answer of a known kind.
func ask[Resp kmsg.Response](ctx context.Context, c Controller, req kmsg.Request) (Resp, error) {
	resp, err := c.Request(ctx, req)
	answer, _ := resp.(Resp)
	return answer, err
}

// Handlers is what all handlers share.
type Handlers struct {
	NodeID     int32
	ClusterID  string
	APIs       []API // Table: what ApiVersions shows (a handler that named Table would be part of its own initialisation)
	Logger     *slog.Logger
	LogLevel   *slog.LevelVar // of Logger: BROKER_LOGGER's "root" is changed here
	Clock      clock.Clock
	Config     func() *config.Values // with dynamic broker configs applied
	Image      func() *metadata.Image
	Partitions *replication.Manager
	Store      *logstore.Store
	Controller Controller
	// Authorizer decides what clients may do, and Audit notes it; nil: everybody may do everything.
	Authorizer *security.Authorizer
	Audit      *security.Audit
	// Quotas are what clients may use; nil: as much as they like.
	Quotas *security.Quotas
	// Quorum is of a controller's listener alone: the metadata log, and what controllers say to each other.
	Quorum       Quorum
	Groups       *groupcoord.Service
	Transactions *txncoord.Service
	// Adding asks the coordinators of transactions, on this broker and on others.
	Adding Adding
	// Markers writes transaction markers on this broker's partitions.
	Markers Markers
	// CutOff says that the controller may take this broker for dead, and have others lead its partitions; nil: it never does.
	CutOff func() bool
	// Beside runs what a change has to be followed by and whoever made it must not wait for; nil: a goroutine does.
	Beside func(func())
	// AlwaysQuiet: also small sessions of followers have quiet partitions. It is for the simulation, which has no large ones.
	AlwaysQuiet bool
	// ProducerIDs hands out ids for InitProducerId.
	ProducerIDs interface {
		Next(ctx context.Context) (int64, error)
	}

	fetchSessions fetchSessions
	waiting       waitingFetches
	deleted       deletedNames
}
