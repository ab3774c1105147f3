package handlers

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/security"
	"minikafka/protocol"
	"minikafka/replication"
)

// Request holds a request's header and connection context.
type Request struct {
	protocol.Header
	Listener string // Listener name; responses advertise this listener's endpoints.
	// ClientHost is the client's address in Kafka's format, such as "/127.0.0.1".
	ClientHost      string
	RemoteAddress   string // The client's host:port.
	AutoAddress     *AutoAdvertisedAddress
	Principal       string // Principal identifies the client, for example "User:ANONYMOUS".
	AuthMethod      security.AuthMethod
	Unauthenticated bool          // The client has not completed authentication.
	forwarded       bool          // The request arrived in an Envelope.
	dropsRecords    bool          // A Produce request with acks=0 has failed.
	origin          requestOrigin // Set by Serve.
	// HasInjectedError is true if a test has put errors into the response. They are not the client's mistakes.
	HasInjectedError bool
	auth             *authContext // Set by Serve; nil if there is no authorizer.
	Software         *ClientSoftware
	ConnectionID     uint64 // See activity.Event.Connection.
	// GroupConnection is the group coordinator's state for the request's connection. It may be nil.
	GroupConnection *groupcoord.Connection
	// PendingRetries belongs to the request's connection. It may be nil.
	PendingRetries *PendingRetries
	// Disconnected is set once the request's connection is known to be closed. It may be nil.
	Disconnected *atomic.Bool
	// Actions collects the delayed operations that the request unblocks; the connection completes
	// them after responding. If nil, they complete asynchronously.
	Actions *replication.ActionQueue
	Size    int // Request size in bytes.
	// InjectPartitionError, if not nil, returns the error with which a test fails a partition of a share
	// session, or nil. It is called only while ShareFetch's handler runs.
	InjectPartitionError func(topic string, partition int32) error
	// NetworkTime is the time that the connection has spent encoding and sending the responses to
	// earlier requests with Result.Metered, and that has not been charged to the request quota yet.
	NetworkTime time.Duration
	// blockedTime is the time that the handler has spent waiting, which is not charged to the
	// request quota.
	blockedTime time.Duration
	// quotas is set by Serve. It is nil if no quotas are configured.
	quotas *security.Quotas
	// now is the clock for quota accounting. It is nil if quotas is nil.
	now       func() time.Time
	mutations *security.MutationQuota // Controller mutation quota usage; nil if unlimited.

	// group and transactionalID are set by Serve if the whole request concerns them.
	group, transactionalID string
	member                 string          // The member ID in an offset commit.
	generation             int32           // The generation in an offset commit.
	causes                 *rejectionCause // Nil unless the handler has explained an error.
}

// ClientSoftware is the name and version that a connection's client sent in ApiVersions.
type ClientSoftware struct{ Name, Version string }

// Result is a handler's outcome. At most one of Response, Async, Delayed and CloseErr is set; none
// is set for Produce with acks=0.
type Result struct {
	// Response is the immediate response.
	Response kmsg.Response
	// Async builds the response on its own goroutine. It must not access the request buffer, which
	// is reused once the handler returns. ctx is canceled when the connection closes.
	Async func(ctx context.Context) kmsg.Response
	// Delayed is a response that waits for appends or fetches on other connections.
	Delayed DelayedResponse
	// CloseErr closes the connection, for errors that no response can carry.
	CloseErr error
	// Unsent accompanies CloseErr for Produce with acks=0. It is the response that has the errors.
	Unsent kmsg.Response
	// Throttle is how long to stop reading from the connection after responding, because the client
	// exceeded a quota.
	Throttle time.Duration
	// Metered is true if the request counts toward a request quota; see Request.NetworkTime.
	Metered bool
}

// mapResponse returns a Result that applies change to the immediate or async response.
func (a Result) mapResponse(change func(kmsg.Response) kmsg.Response) Result {
	if a.Response != nil {
		return Result{Response: change(a.Response)}
	}
	return Result{Async: func(ctx context.Context) kmsg.Response { return change(a.Async(ctx)) }}
}

// API describes one Kafka API: its key, supported versions, limits, ACLs and handler.
type API struct {
	Key, Min, Max int16
	// AdvertisedMin is the minimum that Apache Kafka advertises. It is below Min for Produce
	// (KAFKA-18659), and above Min where a removed version is still served (docs/design/README.md).
	AdvertisedMin int16
	// MaxElements limits the total number of array elements in a request.
	MaxElements int
	// Pool selects the memory pools that large requests and responses reserve from.
	Pool PoolClass
	// RequiredACLs lists the permissions that the handler may check. All others are denied.
	RequiredACLs []RequiredACL
	// preauthorize makes Serve return a top-level error unless the client has one of RequiredACLs.
	preauthorize bool
	handle       func(*Handlers, context.Context, *Request, kmsg.Request) Result
}

// Values for API.MaxElements, sized for large clients. Larger requests fail with INVALID_REQUEST
// before decoding.
const (
	// maxShortListElements is for requests with only short lists, such as protocols or state
	// filters.
	maxShortListElements = 1_000
	// maxACLs matches Apache Kafka's limit on the records of one controller write.
	maxACLs = 10_000
	// maxGroups lets monitoring tools describe all groups in one request.
	maxGroups = 50_000
	// maxTopics lets admin and mirroring tools list every topic in one request.
	maxTopics = 50_000
	// maxOffsets is bounded because a group's offset commit must fit in one record batch.
	maxOffsets = 50_000
	// maxSharePartitions covers the partitions of one share group at one share coordinator.
	maxSharePartitions = 20_000
	// maxFetchPartitions lets a mirroring tool fetch every partition that a broker leads.
	maxFetchPartitions = 60_000
	// maxPartitions allows for the tens of thousands of partitions that MirrorMaker and Kafka
	// Streams list. Each topic entry also counts as one element.
	maxPartitions = 100_000
)

func newAPI[R kmsg.Request](
	key kmsg.Key,
	lo, hi int16,
	limit int,
	fn func(*Handlers, context.Context, *Request, R) Result,
	acls ...[]RequiredACL,
) API {
	return API{
		Key:           int16(key),
		Min:           lo,
		Max:           hi,
		AdvertisedMin: lo,
		MaxElements:   limit,
		RequiredACLs:  slices.Concat(acls...),
		handle: func(h *Handlers, ctx context.Context, r *Request, body kmsg.Request) Result {
			return fn(h, ctx, r, body.(R))
		},
	}
}

// withAdvertisedMin returns a copy of the API that advertises another minimum version than it
// serves.
func withAdvertisedMin(from int16, a API) API {
	a.AdvertisedMin = from
	return a
}

// PoolClass groups APIs that share memory pools in the network layer, so that slow APIs cannot
// starve the others of memory.
type PoolClass uint8

// Memory pool classes.
const (
	// PoolDefault is the class of APIs that need no isolation.
	PoolDefault PoolClass = iota
	// PoolCoordinator is for APIs that query coordinators, which may wait for disks or other
	// brokers.
	PoolCoordinator
	// PoolConfigs is for DescribeConfigs, whose slow, large responses must not delay Metadata.
	PoolConfigs
)

// withMemoryPool returns a copy of the API that uses the given memory pool class.
func withMemoryPool(class PoolClass, a API) API {
	a.Pool = class
	return a
}

// withClusterACL returns a copy of the API that is restricted to clients with one of the given
// cluster permissions.
func withClusterACL(a API, anyOf ...kmsg.ACLOperation) API {
	a.RequiredACLs = requireACLs(resourceCluster, anyOf...)
	a.preauthorize = true
	return a
}

// Lookup returns the Table entry for key, or false if the API is not served.
func Lookup(key int16) (API, bool) { return findAPI(Table, key) }

func findAPI(table []API, key int16) (API, bool) {
	for _, a := range table {
		if a.Key == key {
			return a, true
		}
	}
	return API{}, false
}

// Serve runs a's handler with authorization and quotas. It rejects APIs that declare no ACLs. A
// client whose requests are denied too often is throttled, to protect the audit log.
func (h *Handlers) Serve(ctx context.Context, a API, r *Request, body kmsg.Request) Result {
	r.recordSubject(body)
	if h.Audit.IsThrottling() {
		if err := h.awaitDenialThrottle(ctx, a, r); err != nil {
			return Result{CloseErr: err}
		}
	}
	result := h.authorizeAndServe(ctx, a, r, body)
	if r.auth != nil && r.auth.denied.Load() {
		if wait := r.auth.audit.ThrottleTime(&r.auth.client); wait > result.Throttle {
			result.Throttle = ApplyThrottleTime(result.Response, wait)
		}
	}
	return result
}

func (h *Handlers) authorizeAndServe(ctx context.Context, a API, r *Request, body kmsg.Request) Result {
	if len(a.RequiredACLs) == 0 {
		return Result{CloseErr: errNoRequiredACLs}
	}
	r.auth = h.newAuthContext(a, r)
	if a.preauthorize && !r.authorizeClusterAny(a.RequiredACLs) {
		return Result{Response: clusterAuthFailedResponse(body)}
	}
	// Skip quotas, or an unauthenticated client could exhaust the quota of a client ID that it
	// spoofs.
	if r.Unauthenticated {
		return h.dispatch(ctx, a, r, body)
	}
	r.quotas = h.Quotas.IfEnabled()
	if r.quotas != nil {
		return h.serveWithQuotas(ctx, a, r, body)
	}
	return h.dispatch(ctx, a, r, body)
}

// Table lists the APIs of a broker listener, sorted by key. It drives ApiVersions, dispatch,
// docs/reference/apis.md and the version coverage test.
var Table = []API{
	withAdvertisedMin(0, newAPI(
		kmsg.Produce, 3, 13, maxPartitions, (*Handlers).handleProduce, requireACLs(resourceTopic, opWrite),
		requireACLs(resourceTransactionalID, opWrite), requireACLs(resourceCluster, opAlterConfigs),
	)),
	newAPI(
		kmsg.Fetch, 4, 18, maxFetchPartitions, (*Handlers).handleFetch, requireACLs(resourceTopic, opRead),
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.ListOffsets, 1, 11, maxPartitions, (*Handlers).handleListOffsets, requireACLs(resourceTopic, opDescribe),
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.Metadata, 0, 13, maxTopics, (*Handlers).handleMetadata, requireACLs(resourceTopic, opDescribe, opCreate),
		requireACLs(resourceCluster, opDescribe, opCreate),
	),
	withAdvertisedMin(2, newAPI(
		kmsg.OffsetCommit, 1, 10, maxOffsets, (*Handlers).handleOffsetCommit, requireACLs(resourceGroup, opRead),
		requireACLs(resourceTopic, opRead), requireACLs(resourceCluster, opAlterConfigs),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.OffsetFetch, 1, 10, maxPartitions, (*Handlers).handleOffsetFetch, requireACLs(resourceGroup, opDescribe),
		requireACLs(resourceTopic, opDescribe),
	)),
	newAPI(
		kmsg.FindCoordinator, 0, 6, maxGroups, (*Handlers).handleFindCoordinator,
		requireACLs(resourceGroup, opDescribe), requireACLs(resourceTransactionalID, opDescribe),
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(kmsg.JoinGroup, 0, 9, maxShortListElements, (*Handlers).handleJoinGroup, requireACLs(resourceGroup, opRead)),
	newAPI(kmsg.Heartbeat, 0, 4, maxShortListElements, (*Handlers).handleHeartbeat, requireACLs(resourceGroup, opRead)),
	newAPI(kmsg.LeaveGroup, 0, 5, maxGroups, (*Handlers).handleLeaveGroup, requireACLs(resourceGroup, opRead)),
	newAPI(kmsg.SyncGroup, 0, 5, maxGroups, (*Handlers).handleSyncGroup, requireACLs(resourceGroup, opRead)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.DescribeGroups, 0, 6, maxGroups, (*Handlers).handleDescribeGroups, requireACLs(resourceGroup, opDescribe),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.ListGroups, 0, 5, maxShortListElements, (*Handlers).handleListGroups,
		requireACLs(resourceCluster, opDescribe), requireACLs(resourceGroup, opDescribe),
	)),
	newAPI(kmsg.SASLHandshake, 0, 1, maxShortListElements, (*Handlers).handleSASLHandshake, noACLRequired),
	newAPI(kmsg.ApiVersions, 0, 5, maxShortListElements, (*Handlers).handleAPIVersions, noACLRequired),
	newAPI(kmsg.CreateTopics, 2, 7, maxTopics, (*Handlers).handleCreateTopics,
		requireACLs(resourceCluster, opCreate, opAlterConfigs),
		requireACLs(resourceTopic, opCreate, opDescribeConfigs)),
	newAPI(
		kmsg.DeleteTopics, 1, 6, maxTopics, (*Handlers).handleDeleteTopics, requireACLs(resourceCluster, opDelete),
		requireACLs(resourceTopic, opDescribe, opDelete),
	),
	newAPI(
		kmsg.DeleteRecords, 0, 2, maxPartitions, (*Handlers).handleDeleteRecords, requireACLs(resourceTopic, opDelete),
		requireACLs(resourceCluster, opAlterConfigs),
	),
	newAPI(
		kmsg.InitProducerID, 0, 5, maxShortListElements, (*Handlers).handleInitProducerID,
		requireACLs(resourceTransactionalID, opWrite), requireACLs(resourceCluster, opIdempotentWrite),
		requireACLs(resourceTopic, opWrite),
	),
	newAPI(
		kmsg.OffsetForLeaderEpoch, 2, 4, maxPartitions, (*Handlers).handleOffsetForLeaderEpoch,
		requireACLs(resourceCluster, opClusterAction), requireACLs(resourceTopic, opDescribe),
	),
	newAPI(
		kmsg.AddPartitionsToTxn, 0, 5, maxPartitions, (*Handlers).handleAddPartitionsToTxn,
		requireACLs(resourceTransactionalID, opWrite), requireACLs(resourceTopic, opWrite),
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.AddOffsetsToTxn, 0, 4, maxShortListElements, (*Handlers).handleAddOffsetsToTxn,
		requireACLs(resourceTransactionalID, opWrite), requireACLs(resourceGroup, opRead),
	),
	newAPI(
		kmsg.EndTxn, 0, 5, maxShortListElements, (*Handlers).handleEndTxn,
		requireACLs(resourceTransactionalID, opWrite),
	),
	newAPI(
		kmsg.WriteTxnMarkers, 1, 2, maxPartitions, (*Handlers).handleWriteTxnMarkers,
		requireACLs(resourceCluster, opAlter, opClusterAction),
	),
	newAPI(
		kmsg.TxnOffsetCommit, 0, 6, maxOffsets, (*Handlers).handleTxnOffsetCommit,
		requireACLs(resourceTransactionalID, opWrite), requireACLs(resourceGroup, opRead),
		requireACLs(resourceTopic, opRead),
	),
	withClusterACL(newAPI(kmsg.DescribeACLs, 1, 3, maxShortListElements, (*Handlers).handleDescribeACLs), opDescribe),
	newAPI(kmsg.CreateACLs, 1, 3, maxACLs, (*Handlers).handleCreateACLs, requireACLs(resourceCluster, opAlter)),
	newAPI(
		kmsg.DeleteACLs, 1, 3, maxShortListElements, (*Handlers).handleDeleteACLs,
		requireACLs(resourceCluster, opAlter),
	),
	withMemoryPool(PoolConfigs, withAdvertisedMin(1, newAPI(
		kmsg.DescribeConfigs, 0, 4, maxTopics, (*Handlers).handleDescribeConfigs, requireConfigACLs(opDescribeConfigs),
	))),
	newAPI(kmsg.AlterConfigs, 0, 2, maxTopics, (*Handlers).handleAlterConfigs, requireConfigACLs(opAlterConfigs)),
	newAPI(
		kmsg.AlterReplicaLogDirs, 1, 2, maxPartitions, (*Handlers).handleAlterReplicaLogDirs,
		requireACLs(resourceCluster, opAlter),
	),
	withClusterACL(newAPI(kmsg.DescribeLogDirs, 1, 5, maxPartitions, (*Handlers).handleDescribeLogDirs), opDescribe),
	newAPI(kmsg.SASLAuthenticate, 0, 2, maxShortListElements, (*Handlers).handleSASLAuthenticate, noACLRequired),
	newAPI(
		kmsg.CreatePartitions, 0, 3, maxTopics, (*Handlers).handleCreatePartitions, requireACLs(resourceTopic, opAlter),
		requireACLs(resourceCluster, opAlterConfigs),
	),
	newAPI(
		kmsg.CreateDelegationToken, 1, 3, maxShortListElements, (*Handlers).handleCreateDelegationToken,
		requireACLs(resourceUser, opCreateTokens),
	),
	newAPI(
		kmsg.RenewDelegationToken, 1, 2, maxShortListElements, (*Handlers).handleRenewDelegationToken, noACLRequired,
	),
	newAPI(
		kmsg.ExpireDelegationToken, 1, 2, maxShortListElements, (*Handlers).handleExpireDelegationToken, noACLRequired,
	),
	newAPI(
		kmsg.DescribeDelegationToken, 1, 3, maxShortListElements, (*Handlers).handleDescribeDelegationToken,
		requireACLs(resourceToken, opDescribe), requireACLs(resourceUser, opDescribeTokens),
	),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.DeleteGroups, 0, 3, maxGroups, (*Handlers).handleDeleteGroups, requireACLs(resourceGroup, opDelete),
	)),
	newAPI(
		kmsg.ElectLeaders, 0, 2, maxPartitions, (*Handlers).handleElectLeaders, requireACLs(resourceCluster, opAlter),
	),
	newAPI(
		kmsg.IncrementalAlterConfigs, 0, 1, maxTopics, (*Handlers).handleIncrementalAlterConfigs,
		requireConfigACLs(opAlterConfigs),
	),
	newAPI(
		kmsg.AlterPartitionAssignments, 0, 1, maxPartitions, (*Handlers).handleAlterPartitionReassignments,
		requireACLs(resourceCluster, opAlter),
	),
	withClusterACL(
		newAPI(kmsg.ListPartitionReassignments, 0, 0, maxPartitions, (*Handlers).handleForwarded),
		opDescribe,
	),
	newAPI(
		kmsg.OffsetDelete, 0, 0, maxOffsets, (*Handlers).handleOffsetDelete, requireACLs(resourceGroup, opDelete),
		requireACLs(resourceTopic, opRead),
	),
	withClusterACL(
		newAPI(kmsg.DescribeClientQuotas, 0, 1, maxShortListElements, (*Handlers).handleDescribeClientQuotas),
		opDescribeConfigs,
	),
	newAPI(
		kmsg.AlterClientQuotas, 0, 1, maxACLs, (*Handlers).handleAlterClientQuotas,
		requireACLs(resourceCluster, opAlterConfigs),
	),
	withClusterACL(
		newAPI(kmsg.DescribeUserSCRAMCredentials, 0, 0, maxGroups, (*Handlers).handleDescribeUserScramCredentials),
		opDescribe,
	),
	newAPI(
		kmsg.AlterUserSCRAMCredentials, 0, 0, maxGroups, (*Handlers).handleAlterUserScramCredentials,
		requireACLs(resourceCluster, opAlter),
	),
	withClusterACL(
		newAPI(kmsg.DescribeQuorum, 0, 2, maxShortListElements, (*Handlers).handleForwarded), opDescribe,
	),
	withClusterACL(newAPI(kmsg.UpdateFeatures, 0, 2, maxShortListElements, (*Handlers).handleForwarded), opAlter),
	newAPI(
		kmsg.DescribeCluster, 0, 2, maxShortListElements, (*Handlers).handleDescribeCluster,
		requireACLs(resourceCluster, opDescribe, opClusterAction),
	),
	newAPI(
		kmsg.DescribeProducers, 0, 0, maxPartitions, (*Handlers).handleDescribeProducers,
		requireACLs(resourceTopic, opRead),
	),
	withClusterACL(
		newAPI(kmsg.UnregisterBroker, 0, 0, maxShortListElements, (*Handlers).handleForwarded), opAlter,
	),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.DescribeTransactions, 0, 0, maxGroups, (*Handlers).handleDescribeTransactions,
		requireACLs(resourceTransactionalID, opDescribe), requireACLs(resourceTopic, opDescribe),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.ListTransactions, 0, 2, maxShortListElements, (*Handlers).handleListTransactions,
		requireACLs(resourceTransactionalID, opDescribe),
	)),
	newAPI(
		kmsg.ConsumerGroupHeartbeat, 0, 1, maxPartitions, (*Handlers).handleConsumerGroupHeartbeat,
		requireACLs(resourceGroup, opRead), requireACLs(resourceTopic, opDescribe),
	),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.ConsumerGroupDescribe, 0, 1, maxGroups, (*Handlers).handleConsumerGroupDescribe,
		requireACLs(resourceGroup, opDescribe), requireACLs(resourceTopic, opDescribe),
	)),
	newAPI(
		kmsg.GetTelemetrySubscriptions, 0, 0, maxShortListElements, (*Handlers).handleGetTelemetrySubscriptions,
		noACLRequired,
	),
	newAPI(kmsg.PushTelemetry, 0, 0, maxShortListElements, (*Handlers).handlePushTelemetry, noACLRequired),
	withClusterACL(
		newAPI(kmsg.ListConfigResources, 0, 1, maxShortListElements, (*Handlers).handleListConfigResources),
		opDescribeConfigs,
	),
	newAPI(
		kmsg.DescribeTopicPartitions, 0, 0, maxTopics, (*Handlers).handleDescribeTopicPartitions,
		requireACLs(resourceTopic, opDescribe),
	),
	newAPI(
		kmsg.ShareGroupHeartbeat, 1, 1, maxTopics, (*Handlers).handleShareGroupHeartbeat,
		requireACLs(resourceGroup, opRead), requireACLs(resourceTopic, opDescribe),
	),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.ShareGroupDescribe, 1, 1, maxGroups, (*Handlers).handleShareGroupDescribe,
		requireACLs(resourceGroup, opDescribe), requireACLs(resourceTopic, opDescribe),
	)),
	newAPI(
		kmsg.ShareFetch, 1, 2, maxPartitions, (*Handlers).handleShareFetch, requireACLs(resourceGroup, opRead),
		requireACLs(resourceTopic, opRead),
	),
	newAPI(
		kmsg.ShareAcknowledge, 1, 2, maxPartitions, (*Handlers).handleShareAcknowledge,
		requireACLs(resourceGroup, opRead), requireACLs(resourceTopic, opRead),
	),
	withClusterACL(
		newAPI(kmsg.AddRaftVoter, 0, 1, maxShortListElements, (*Handlers).handleQuorumChange), opAlter,
	),
	withClusterACL(
		newAPI(kmsg.RemoveRaftVoter, 0, 0, maxShortListElements, (*Handlers).handleQuorumChange),
		opAlter,
	),
	newAPI(
		kmsg.InitializeShareGroupState, 0, 0, maxSharePartitions,
		handleShareState[*kmsg.InitializeShareGroupStateRequest], requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.ReadShareGroupState, 0, 0, maxSharePartitions, handleShareState[*kmsg.ReadShareGroupStateRequest],
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.WriteShareGroupState, 0, 1, maxSharePartitions, handleShareState[*kmsg.WriteShareGroupStateRequest],
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.DeleteShareGroupState, 0, 0, maxSharePartitions, handleShareState[*kmsg.DeleteShareGroupStateRequest],
		requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.ReadShareGroupStateSummary, 0, 1, maxSharePartitions,
		handleShareState[*kmsg.ReadShareGroupStateSummaryRequest], requireACLs(resourceCluster, opClusterAction),
	),
	newAPI(
		kmsg.StreamsGroupHeartbeat, 0, 1, maxOffsets, (*Handlers).handleStreamsGroupHeartbeat,
		requireACLs(resourceGroup, opRead), requireACLs(resourceTopic, opDescribe, opCreate),
		requireACLs(resourceCluster, opCreate),
	),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.StreamsGroupDescribe, 0, 1, maxGroups, (*Handlers).handleStreamsGroupDescribe,
		requireACLs(resourceGroup, opDescribe), requireACLs(resourceTopic, opDescribe),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.DescribeShareGroupOffsets, 0, 1, maxOffsets, (*Handlers).handleDescribeShareGroupOffsets,
		requireACLs(resourceGroup, opDescribe), requireACLs(resourceTopic, opDescribe),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.AlterShareGroupOffsets, 0, 0, maxOffsets, (*Handlers).handleAlterShareGroupOffsets,
		requireACLs(resourceGroup, opRead), requireACLs(resourceTopic, opRead),
	)),
	withMemoryPool(PoolCoordinator, newAPI(
		kmsg.DeleteShareGroupOffsets, 0, 0, maxTopics, (*Handlers).handleDeleteShareGroupOffsets,
		requireACLs(resourceGroup, opDelete), requireACLs(resourceTopic, opRead),
	)),
	newAPI(
		kmsg.StreamsGroupTopologyDescriptionUpdate, 0, 0, maxTopics, (*Handlers).handleTopologyDescriptionUpdate,
		requireACLs(resourceGroup, opRead),
	),
	withClusterACL(
		newAPI(kmsg.UnregisterController, 0, 0, maxShortListElements, (*Handlers).handleQuorumChange),
		opAlter,
	),
}
