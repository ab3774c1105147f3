package handlers

import (
	"context"
	"log/slog"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/server/sharecoord/sharefetch"
	"minikafka/internal/server/telemetry"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/replication"
)

// Controller sends metadata requests to the active controller, local or remote. Request returns
// once the change is visible on this broker. See controller.Controller for its errors.
type Controller interface {
	Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
}

// Quorum is the controller node behind a controller listener. It serves the metadata log to
// brokers.
type Quorum interface {
	Fetch(ctx context.Context, req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse
	FetchSnapshot(req *kmsg.FetchSnapshotRequest, listener string) *kmsg.FetchSnapshotResponse
	// WatchHeartbeatConn records the connection of a broker's heartbeat. conn is canceled when the
	// connection closes.
	WatchHeartbeatConn(conn context.Context, id int32, epoch int64)
	// HandlePeerMessage handles a message from another controller, carried in an Envelope, and
	// returns the response.
	HandlePeerMessage(conn context.Context, request []byte) ([]byte, error)
	// Controllers returns the active controller's ID, or -1 if unknown, and all voters.
	Controllers() (active int32, all []metadata.KRaftVoter)
}

// TxnPartitionAdder adds partitions to a transaction, or verifies them, at its local or remote
// coordinator. It returns an error for each partition that must not be written.
type TxnPartitionAdder interface {
	AddPartitions(ctx context.Context, r txncoord.AddPartitionsRequest) map[txncoord.TopicPartition]*kerr.Error
}

// TxnMarkerWriter asynchronously writes a transaction marker to locally led partitions, and calls
// done once for each.
type TxnMarkerWriter interface {
	WriteMarkers(
		ctx context.Context, partitions []txncoord.TopicPartition, m txncoord.Marker,
		done func(txncoord.TopicPartition, error),
	)
}

// callController sends req to the controller and returns its response as a Resp.
func callController[Resp kmsg.Response](ctx context.Context, c Controller, req kmsg.Request) (Resp, error) {
	resp, err := c.Request(ctx, req)
	result, _ := resp.(Resp)
	return result, err
}

// forward sends a request to the controller on behalf of the client. If there is no response, it
// returns the error for the client.
func forward[Resp kmsg.Response](
	ctx context.Context, h *Handlers, r *Request, req kclient.Request[Resp],
) (Resp, *apiError) {
	resp, err := callController[Resp](r.controllerContext(ctx), h.Controller, req)
	if err != nil {
		return resp, h.controllerError(req, err)
	}
	return resp, nil
}

// forwardUnlessExpired is like forward, but fails if the request's timeout is zero or negative,
// because in Kafka such a request expires before any work is done. The controller enforces positive
// timeouts with its own, possibly simulated, clock.
func forwardUnlessExpired[Resp kmsg.Response](
	ctx context.Context, h *Handlers, r *Request, req kclient.Request[Resp], timeoutMillis int32,
) (resp Resp, _ *apiError) {
	if timeoutMillis <= 0 {
		return resp, &apiError{Code: kerr.RequestTimedOut}
	}
	return forward(ctx, h, r, req)
}

// Handlers holds the broker components shared by all request handlers.
type Handlers struct {
	NodeID    int32
	ClusterID string
	// The API table that ApiVersions advertises. Referring to Table directly would be an
	// initialization cycle.
	APIs    []API
	Logger  *slog.Logger
	Loggers *loggers.Registry // Loggers holds the levels of the BROKER_LOGGER resource.
	Clock   clock.Clock
	// Config returns the current broker config, including dynamic overrides.
	Config     func() *config.Values
	Image      func() *metadata.Image
	Partitions *replication.Manager
	Store      *logstore.Store
	Controller Controller
	// Authorizer checks ACLs and Audit logs its decisions. If Authorizer is nil, all requests are
	// allowed.
	Authorizer *security.Authorizer
	Audit      *security.AuditLogger
	// ValidateConfig checks a proposed broker config against the node's files, ports and peers.
	// touched names the configs in the request. It may be nil.
	ValidateConfig func(next *config.Values, touched []string, image *metadata.Image) error
	// Quotas enforces client quotas. If nil, clients are not throttled.
	Quotas *security.Quotas
	// Quorum is set only for a controller listener.
	Quorum       Quorum
	Groups       *groupcoord.Service
	Transactions *txncoord.Service
	// ShareCoordinator is this broker's share coordinator, and ShareState reaches any broker's.
	ShareCoordinator *sharecoord.Service
	ShareState       sharecoord.Client
	ShareOffsets     ShareOffsetLister
	// ShareFetch owns the share sessions and share partitions.
	ShareFetch *sharefetch.Manager
	// TxnPartitionAdder sends AddPartitionsToTxn requests to the local or a remote transaction
	// coordinator.
	TxnPartitionAdder TxnPartitionAdder
	// Markers writes transaction markers on this broker's partitions.
	Markers TxnMarkerWriter
	// EndAtReset returns the offset below which the test kit's reset has deleted a partition's records, or
	// 0. It is nil without a test kit.
	EndAtReset func(topic metadata.UUID, partition int32) int64
	// ConfirmMetadata reports whether Image includes every leader change from before the call. It
	// waits for the controller, and may be nil.
	ConfirmMetadata func() bool
	// AwaitCordonedDirs waits briefly until Image has this broker's current cordoned log directories. It may be nil.
	AwaitCordonedDirs func(context.Context)
	// MetadataStalled reports whether a stalled disk keeps Image from advancing. It may be nil.
	MetadataStalled func() bool
	SchemaRegistry  SchemaRegistry     // It may be nil.
	Telemetry       *telemetry.Manager // Nil on a controller listener.
	Sources         ExtensionSources
	// Activity records what the clients do. It is nil if that is disabled.
	Activity *activity.Store
	// RunAsync runs completion checks of delayed operations without blocking the caller. If nil,
	// each runs on a new goroutine.
	RunAsync func(func())
	// AlwaysTrackIdle makes even small fetch sessions skip their caught-up partitions, so
	// that simulations cover that optimization.
	AlwaysTrackIdle bool
	// ProducerIDs allocates producer IDs for InitProducerId.
	ProducerIDs interface {
		Next(ctx context.Context) (int64, error)
	}

	fetchSessions fetchSessionCache
	largeFetches  largeFetchLimiter
	deleted       recentlyDeletedTopics

	fencingTokenMu   sync.Mutex // Serializes advanceFencingTokens.
	creationFailures creationFailures
	memory           *membudget.Pool // Nil if the node has no memory limit.
}
