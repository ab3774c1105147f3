package handlers

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/security"
)

// Request is what a handler knows beside the body.
type Request struct {
	protocol.Header
	Listener   string // the listener's name: answers carry endpoints of the same one
	ClientHost string // "/127.0.0.1", as Kafka writes it
	Own        *OwnAddress
	Principal  string // "User:ANONYMOUS"
	Proof      security.Proof
	Stranger   bool   // the client has yet to log in
	guard      *guard // set by Serve; nil: everything is allowed
	Software   *Software
	// Woken takes the operations that the request's appends wake: the connection looks at them once it has answered.
	// nil: they are looked at beside it.
	Woken *replication.Woken
	Size  int // of the request, in bytes
	// quotas are set by Serve; nil: nobody has any.
	quotas    *security.Quotas
	now       func() time.Time    // with quotas
	mutations *security.Mutations // what the request changed in the topics; nil: that has no quota
}

// Software is what the connection's client said of itself in ApiVersions; one per connection.
type Software struct{ Name, Version string }

// Answer is what a handler returns: one of its fields is set, or none, where no answer is due (Produce with acks=0).
type Answer struct {
	Now kmsg.Response
	// Later completes the response on a goroutine of its own. It must not touch the request: its bytes belong to the
	// connection again once the handler has returned. ctx ends with the connection.
	Later func(ctx context.Context) kmsg.Response
	// Delayed is a response that waits for what other connections do.
	Delayed Delayed
	// Close is an error that cannot be told: the connection is closed.
	Close error
	// Wait is how long nothing is to be read from the connection once it is answered: the client is over a quota.
	Wait time.Duration
}

// then changes the response when it is there.
func (a Answer) then(change func(kmsg.Response) kmsg.Response) Answer {
	if a.Now != nil {
		return Answer{Now: change(a.Now)}
	}
	return Answer{Later: func(ctx context.Context) kmsg.Response { return change(a.Later(ctx)) }}
}

// API is one row: a key, what is served of it, how much may be asked for at once, and its handler.
type API struct {
	Key, Min, Max int16
	// AdvertisedMin differs from Min for Produce alone (KAFKA-18659).
	AdvertisedMin int16
	// MostElements is how many elements all arrays of a request may have together.
	MostElements int
	// Pool selects the memory pools that large requests and responses reserve from.
	Pool PoolClass
	// Needs are the operations that the handler asks for: all others are refused.
	Needs []Need
	// whole: a client that has none of these rights is refused before the handler, by the code on top of the answer.
	whole  bool
	handle func(*Handlers, context.Context, *Request, kmsg.Request) Answer
}

// What a request may name at once. More is answered with INVALID_REQUEST before it is decoded. Large clients need this much:
const (
	fewOptions     = 1_000   // protocols, states, kinds: a client has a handful
	manyACLs       = 10_000  // as many as Apache Kafka writes at once
	manyGroups     = 50_000  // monitoring describes all groups of a cluster in one request
	manyTopics     = 50_000  // an admin client asks for the configuration of every topic; mirroring names each of them
	manyOffsets    = 50_000  // one group's, which must fit into one batch of records when they are committed
	manyFetches    = 60_000  // a client fetches from each broker what it leads: tens of thousands where it mirrors everything
	manyPartitions = 100_000 // MirrorMaker and Streams name tens of thousands; where each has a topic of its own that is two elements
)

func api[R kmsg.Request](key kmsg.Key, lo, hi int16, most int, fn func(*Handlers, context.Context, *Request, R) Answer, needs ...[]Need) API {
	return API{Key: int16(key), Min: lo, Max: hi, AdvertisedMin: lo, MostElements: most, Needs: slices.Concat(needs...),
		handle: func(h *Handlers, ctx context.Context, r *Request, body kmsg.Request) Answer {
			return fn(h, ctx, r, body.(R))
		}}
}

// advertised makes a row that ApiVersions shows from an older version on than is served.
func advertised(from int16, a API) API {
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
	// PoolCoordinator is for APIs that query coordinators, which may wait for disks or other brokers.
	PoolCoordinator
	// PoolConfigs is for DescribeConfigs, whose slow, large responses must not delay Metadata.
	PoolConfigs
)

// inPool returns a with the given memory pool class.
func inPool(class PoolClass, a API) API {
	a.Pool = class
	return a
}

// forCluster makes a row for those who may do one of these on the cluster; others are refused as a whole.
func forCluster(a API, anyOf ...kmsg.ACLOperation) API {
	a.Needs, a.whole = need(onCluster, anyOf...), true
	return a
}

// Lookup finds the row of a key; false: the connection is closed.
func Lookup(key int16) (API, bool) { return find(Table, key) }

func find(table []API, key int16) (API, bool) {
	for _, a := range table {
		if a.Key == key {
			return a, true
		}
	}
	return API{}, false
}

// Serve calls the row's handler. A row that does not say what its API needs is served to nobody.
func (h *Handlers) Serve(ctx context.Context, a API, r *Request, body kmsg.Request) Answer {
	if len(a.Needs) == 0 {
		return Answer{Close: errNoNeeds}
	}
	if r.guard = h.guard(a, r); a.whole && !r.allowOneOf(a.Needs) {
		return Answer{Now: refusedWhole(body)}
	}
	if r.Stranger { // else it could use up what the clients may whose id it takes
		return a.handle(h, ctx, r, body)
	}
	if r.quotas = h.Quotas.Any(); r.quotas != nil {
		return h.serveWithQuotas(ctx, a, r, body)
	}
	return a.handle(h, ctx, r, body)
}

// Table is every API that is served, by key. ApiVersions, dispatch, docs/reference/apis.md and the coverage test derive from it.
var Table = []API{
	advertised(0, api(kmsg.Produce, 3, 13, manyPartitions, (*Handlers).produce, need(onTopic, opWrite), need(onTransactionalID, opWrite))),
	api(kmsg.Fetch, 4, 18, manyFetches, (*Handlers).fetch, need(onTopic, opRead), need(onCluster, opClusterAction)),
	api(kmsg.ListOffsets, 1, 11, manyPartitions, (*Handlers).listOffsets, need(onTopic, opDescribe)),
	api(kmsg.Metadata, 0, 13, manyTopics, (*Handlers).metadata, need(onTopic, opDescribe, opCreate), need(onCluster, opDescribe, opCreate)),
	api(kmsg.OffsetCommit, 2, 10, manyOffsets, (*Handlers).offsetCommit, need(onGroup, opRead), need(onTopic, opRead)),
	inPool(PoolCoordinator, api(kmsg.OffsetFetch, 1, 10, manyPartitions, (*Handlers).offsetFetch, need(onGroup, opDescribe), need(onTopic, opDescribe))),
	api(kmsg.FindCoordinator, 0, 6, manyGroups, (*Handlers).findCoordinator, need(onGroup, opDescribe), need(onTransactionalID, opDescribe), need(onCluster, opClusterAction)),
	api(kmsg.JoinGroup, 0, 9, fewOptions, (*Handlers).joinGroup, need(onGroup, opRead)),
	api(kmsg.Heartbeat, 0, 4, fewOptions, (*Handlers).heartbeat, need(onGroup, opRead)),
	api(kmsg.LeaveGroup, 0, 5, manyGroups, (*Handlers).leaveGroup, need(onGroup, opRead)),
	api(kmsg.SyncGroup, 0, 5, manyGroups, (*Handlers).syncGroup, need(onGroup, opRead)),
	inPool(PoolCoordinator, api(kmsg.DescribeGroups, 0, 6, manyGroups, (*Handlers).describeGroups, need(onGroup, opDescribe))),
	inPool(PoolCoordinator, api(kmsg.ListGroups, 0, 5, fewOptions, (*Handlers).listGroups, need(onCluster, opDescribe), need(onGroup, opDescribe))),
	api(kmsg.SASLHandshake, 0, 1, fewOptions, (*Handlers).saslHandshake, forEveryone),
	api(kmsg.ApiVersions, 0, 5, fewOptions, (*Handlers).apiVersions, forEveryone),
	api(kmsg.CreateTopics, 2, 7, manyTopics, (*Handlers).createTopics, need(onCluster, opCreate), need(onTopic, opCreate, opDescribeConfigs)),
	api(kmsg.DeleteTopics, 1, 6, manyTopics, (*Handlers).deleteTopics, need(onCluster, opDelete), need(onTopic, opDescribe, opDelete)),
	api(kmsg.DeleteRecords, 0, 2, manyPartitions, (*Handlers).deleteRecords, need(onTopic, opDelete)),
	api(kmsg.InitProducerID, 0, 5, fewOptions, (*Handlers).initProducerID, need(onTransactionalID, opWrite), need(onCluster, opIdempotentWrite), need(onTopic, opWrite)),
	api(kmsg.OffsetForLeaderEpoch, 2, 4, manyPartitions, (*Handlers).offsetForLeaderEpoch, need(onCluster, opClusterAction), need(onTopic, opDescribe)),
	api(kmsg.AddPartitionsToTxn, 0, 5, manyPartitions, (*Handlers).addPartitionsToTxn, need(onTransactionalID, opWrite), need(onTopic, opWrite), need(onCluster, opClusterAction)),
	api(kmsg.AddOffsetsToTxn, 0, 4, fewOptions, (*Handlers).addOffsetsToTxn, need(onTransactionalID, opWrite), need(onGroup, opRead)),
	api(kmsg.EndTxn, 0, 5, fewOptions, (*Handlers).endTxn, need(onTransactionalID, opWrite)),
	api(kmsg.WriteTxnMarkers, 1, 2, manyPartitions, (*Handlers).writeTxnMarkers, need(onCluster, opAlter, opClusterAction)),
	api(kmsg.TxnOffsetCommit, 0, 6, manyOffsets, (*Handlers).txnOffsetCommit, need(onTransactionalID, opWrite), need(onGroup, opRead), need(onTopic, opRead)),
	forCluster(api(kmsg.DescribeACLs, 1, 3, fewOptions, (*Handlers).describeACLs), opDescribe),
	api(kmsg.CreateACLs, 1, 3, manyACLs, (*Handlers).createACLs, need(onCluster, opAlter)),
	api(kmsg.DeleteACLs, 1, 3, fewOptions, (*Handlers).deleteACLs, need(onCluster, opAlter)),
	inPool(PoolConfigs, api(kmsg.DescribeConfigs, 1, 4, manyTopics, (*Handlers).describeConfigs, needConfigs(opDescribeConfigs))),
	api(kmsg.AlterConfigs, 0, 2, manyTopics, (*Handlers).alterConfigs, needConfigs(opAlterConfigs)),
	api(kmsg.AlterReplicaLogDirs, 1, 2, manyPartitions, (*Handlers).alterReplicaLogDirs, need(onCluster, opAlter)),
	forCluster(api(kmsg.DescribeLogDirs, 1, 5, manyPartitions, (*Handlers).describeLogDirs), opDescribe),
	api(kmsg.SASLAuthenticate, 0, 2, fewOptions, (*Handlers).saslAuthenticate, forEveryone),
	api(kmsg.CreatePartitions, 0, 3, manyTopics, (*Handlers).createPartitions, need(onTopic, opAlter)),
	api(kmsg.CreateDelegationToken, 1, 3, fewOptions, (*Handlers).createDelegationToken, need(onUser, opCreateTokens)),
	api(kmsg.RenewDelegationToken, 1, 2, fewOptions, (*Handlers).renewDelegationToken, forEveryone),
	api(kmsg.ExpireDelegationToken, 1, 2, fewOptions, (*Handlers).expireDelegationToken, forEveryone),
	api(kmsg.DescribeDelegationToken, 1, 3, fewOptions, (*Handlers).describeDelegationToken, need(onToken, opDescribe), need(onUser, opDescribeTokens)),
	inPool(PoolCoordinator, api(kmsg.DeleteGroups, 0, 3, manyGroups, (*Handlers).deleteGroups, need(onGroup, opDelete))),
	api(kmsg.ElectLeaders, 0, 2, manyPartitions, (*Handlers).electLeaders, need(onCluster, opAlter)),
	api(kmsg.IncrementalAlterConfigs, 0, 1, manyTopics, (*Handlers).incrementalAlterConfigs, needConfigs(opAlterConfigs)),
	api(kmsg.AlterPartitionAssignments, 0, 1, manyPartitions, (*Handlers).alterPartitionReassignments, need(onCluster, opAlter)),
	forCluster(api(kmsg.ListPartitionReassignments, 0, 0, manyPartitions, (*Handlers).listPartitionReassignments), opDescribe),
	api(kmsg.OffsetDelete, 0, 0, manyOffsets, (*Handlers).offsetDelete, need(onGroup, opDelete), need(onTopic, opRead)),
	forCluster(api(kmsg.DescribeClientQuotas, 0, 1, fewOptions, (*Handlers).describeClientQuotas), opDescribeConfigs),
	api(kmsg.AlterClientQuotas, 0, 1, manyACLs, (*Handlers).alterClientQuotas, need(onCluster, opAlterConfigs)),
	forCluster(api(kmsg.DescribeUserSCRAMCredentials, 0, 0, manyGroups, (*Handlers).describeUserScramCredentials), opDescribe),
	api(kmsg.AlterUserSCRAMCredentials, 0, 0, manyGroups, (*Handlers).alterUserScramCredentials, need(onCluster, opAlter)),
	forCluster(api(kmsg.DescribeQuorum, 0, 2, fewOptions, (*Handlers).describeQuorum), opDescribe),
	forCluster(api(kmsg.UpdateFeatures, 0, 2, fewOptions, (*Handlers).updateFeatures), opAlter),
	api(kmsg.DescribeCluster, 0, 2, fewOptions, (*Handlers).describeCluster, need(onCluster, opDescribe)),
	api(kmsg.DescribeProducers, 0, 0, manyPartitions, (*Handlers).describeProducers, need(onTopic, opRead)),
	forCluster(api(kmsg.UnregisterBroker, 0, 0, fewOptions, (*Handlers).unregisterBroker), opAlter),
	inPool(PoolCoordinator, api(kmsg.DescribeTransactions, 0, 0, manyGroups, (*Handlers).describeTransactions, need(onTransactionalID, opDescribe), need(onTopic, opDescribe))),
	inPool(PoolCoordinator, api(kmsg.ListTransactions, 0, 2, fewOptions, (*Handlers).listTransactions, need(onTransactionalID, opDescribe))),
	api(kmsg.ConsumerGroupHeartbeat, 0, 1, manyPartitions, (*Handlers).consumerGroupHeartbeat, need(onGroup, opRead), need(onTopic, opDescribe)),
	inPool(PoolCoordinator, api(kmsg.ConsumerGroupDescribe, 0, 1, manyGroups, (*Handlers).consumerGroupDescribe, need(onGroup, opDescribe), need(onTopic, opDescribe))),
	forCluster(api(kmsg.ListConfigResources, 0, 1, fewOptions, (*Handlers).listConfigResources), opDescribeConfigs),
	api(kmsg.DescribeTopicPartitions, 0, 0, manyTopics, (*Handlers).describeTopicPartitions, need(onTopic, opDescribe)),
	forCluster(api(kmsg.AddRaftVoter, 0, 1, fewOptions, changeQuorum[*kmsg.AddRaftVoterRequest]), opAlter),
	forCluster(api(kmsg.RemoveRaftVoter, 0, 0, fewOptions, changeQuorum[*kmsg.RemoveRaftVoterRequest]), opAlter),
	forCluster(api(kmsg.UnregisterController, 0, 0, fewOptions, changeQuorum[*kmsg.UnregisterControllerRequest]), opAlter),
}
