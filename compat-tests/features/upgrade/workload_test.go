package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/compat-tests/harness/brokerproc"
)

// The names in the samples. testdata/state/state.yaml defines the topics.
const (
	ordersTopic     = "shop.orders"
	pricesTopic     = "shop.prices"
	paymentsTopic   = "shop.payments"
	eventsTopic     = "shop.events"
	jobsTopic       = "shop.jobs"
	shareGroup      = "shop.workers"
	ledgerGroup     = "shop.ledger"
	openTransaction = "open"
)

const memberTimeoutMillis = 1_800_000

// recordingTime is the time to which the recorder advances the broker's clock. Producer IDs and transactions
// expire after at most 25 days whatever the configs are, so a sample with real timestamps would soon change.
var recordingTime = time.Date(2100, time.January, 1, 0, 0, 0, 0, time.UTC)

func recordTime(index int) time.Time { return recordingTime.Add(time.Duration(index) * time.Second) }

// login returns a client of the user in the state file.
func (n *node) login() *kadm.Client {
	user := scram.Auth{User: brokerproc.User, Pass: brokerproc.Password}
	return kadm.NewClient(n.Client(kgo.SeedBrokers(n.saslAddr), kgo.SASL(user.AsSha512Mechanism())))
}

// fill stores every kind of state in an empty node, whose test API is at httpAddr.
func (n *node) fill(httpAddr string) {
	n.http(http.MethodPost, httpAddr+"/clock", map[string]int64{"advanceMs": time.Until(recordingTime).Milliseconds()})
	n.cli("apply", "-f", "testdata/state/state.yaml")
	n.cli("cluster", "balance", "pause")
	n.cli("topic", "create", "shop.deleted")
	n.cli("topic", "delete", "shop.deleted")
	n.registry(http.MethodPost, "/subjects/shop.deleted/versions", map[string]string{"schema": `"int"`})
	n.registry(http.MethodDelete, "/subjects/shop.deleted", nil)
	_, err := n.login().CreateDelegationToken(n.Context(), kadm.CreateDelegationToken{})
	n.check(err)

	plain := n.producer(kgo.DisableIdempotentWrite())
	n.produce(plain, eventsTopic, 0, "opened=1", "closed=2")
	n.produce(plain, pricesTopic, 0, "tea=1", "milk=2", "tea=3", "salt=4", "salt")
	n.http(http.MethodPost, httpAddr+"/compact", map[string]string{"topic": pricesTopic})
	n.produce(plain, pricesTopic, 0, "tea=5", "milk")
	n.produce(plain, jobsTopic, 0, "a=0", "b=1", "c=2", "d=3", "e=4")

	n.fillShareGroup()
	n.fillGroups()
	n.fillTransactions()
	// These come last, so that a kill or a power failure finds recent writes.
	n.fillOrders(plain)
}

func (n *node) producer(opts ...kgo.Opt) *kgo.Client {
	return n.Client(append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// produce writes records of the form KEY=VALUE. A KEY alone is a tombstone.
func (n *node) produce(client *kgo.Client, topic string, partition int32, pairs ...string) {
	for i, pair := range pairs {
		key, value, hasValue := strings.Cut(pair, "=")
		r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Timestamp: recordTime(i)}
		if hasValue {
			r.Value = []byte(value)
		}
		n.check(client.ProduceSync(n.Context(), r).FirstErr())
	}
}

func (n *node) fillOrders(plain *kgo.Client) {
	n.produce(plain, ordersTopic, 1, "a=trimmed", "b=trimmed", "c=kept")
	start := kadm.Offsets{}
	start.AddOffset(ordersTopic, 1, 2, -1)
	trimmed, err := n.admin.DeleteRecords(n.Context(), start)
	n.check(errors.Join(err, trimmed.Error()))

	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
		kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	for i, codec := range codecs {
		batch := []*kgo.Record{
			{},
			{Key: []byte{}, Value: []byte{}},
			{Key: []byte{0, 0xff}, Value: bytes.Repeat([]byte{byte(i), 'x'}, 3000)},
			{Value: []byte("订单"), Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "a"}}},
		}
		for j, r := range batch {
			r.Topic, r.Timestamp = ordersTopic, recordTime(i*len(batch)+j)
		}
		producer := n.producer(kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(time.Second))
		n.check(producer.ProduceSync(n.Context(), batch...).FirstErr())
	}
}

func (n *node) fillTransactions() {
	begin := func(id string) *kgo.Client {
		producer := n.producer(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		n.check(producer.BeginTransaction())
		n.produce(producer, paymentsTopic, 0, id+"=0")
		n.produce(producer, paymentsTopic, 1, id+"=1")
		return producer
	}
	committed, aborted := begin("committed"), begin("aborted")
	n.commitInTransaction(committed, "committed", 0)
	n.check(aborted.EndTransaction(n.Context(), kgo.TryAbort))
	n.check(committed.EndTransaction(n.Context(), kgo.TryCommit))
	n.Await("the transaction markers", func(ctx context.Context) error {
		pending, err := n.admin.ListTransactions(ctx, nil, []string{"PrepareCommit", "PrepareAbort"})
		if len(pending) > 0 {
			return fmt.Errorf("%v are incomplete", pending.TransactionalIDs())
		}
		return err
	})
	n.commitInTransaction(begin(openTransaction), openTransaction, 1)
}

// commitInTransaction adds offset 1 of a partition of ordersTopic to a transaction.
func (n *node) commitInTransaction(producer *kgo.Client, id string, partition int32) {
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Partition, p.Offset = partition, 1
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group = id, ledgerGroup
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: ordersTopic, TopicID: n.topics()[ordersTopic].ID,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p},
	}}
	var err error
	req.ProducerID, req.ProducerEpoch, err = producer.ProducerID(n.Context())
	n.check(err)
	resp, err := req.RequestWith(n.Context(), producer)
	n.check(err)
	n.checkCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// pollJobs returns a member of the share group, and the records that it has acquired.
func (n *node) pollJobs(count int) (*kgo.Client, []*kgo.Record) {
	member := n.Client(kgo.ShareGroup(shareGroup), kgo.ConsumeTopics(jobsTopic), kgo.FetchMaxWait(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(n.Context(), time.Minute)
	defer cancel()
	fetches := member.PollFetches(ctx)
	n.check(fetches.Err())
	require.Len(n, fetches.Records(), count)
	return member, fetches.Records()
}

// fillShareGroup leaves the offsets 1 and 4 to be delivered again.
func (n *node) fillShareGroup() {
	acks := []kgo.AckStatus{kgo.AckAccept, kgo.AckRelease, kgo.AckReject, kgo.AckAccept, kgo.AckRelease}
	member, records := n.pollJobs(len(acks))
	for i, r := range records {
		r.Ack(acks[i])
	}
	n.check(member.FlushAcks(n.Context()))
	member.Close()
}

// fillGroups creates a group of each protocol with offsets and a member.
func (n *node) fillGroups() {
	joins := map[string]func(group string){
		"shop.idle":     func(string) {},
		"shop.classic":  n.joinClassicGroup,
		"shop.consumer": n.joinConsumerGroup,
		"shop.streams":  n.joinStreamsGroup,
	}
	for group, join := range joins {
		offsets := kadm.Offsets{}
		offsets.Add(kadm.Offset{Topic: pricesTopic, At: 3, LeaderEpoch: -1, Metadata: "of " + group})
		// A group with offsets is a classic group until another protocol's member joins it.
		n.check(n.admin.CommitAllOffsets(n.Context(), group, offsets))
		join(group)
	}
}

func (n *node) joinClassicGroup(group string) {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.InstanceID, join.ProtocolType = group, kmsg.StringPtr("host-1"), "custom"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = memberTimeoutMillis, memberTimeoutMillis
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "sample", Metadata: []byte("subscription")}}
	joined, err := join.RequestWith(n.Context(), n.client)
	n.check(err)
	n.checkCode(joined.ErrorCode)

	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = group, joined.Generation, joined.MemberID
	sync.InstanceID, sync.ProtocolType, sync.Protocol = join.InstanceID, joined.ProtocolType, joined.Protocol
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
		{MemberID: joined.MemberID, MemberAssignment: []byte("assignment")},
	}
	synced, err := sync.RequestWith(n.Context(), n.client)
	n.check(err)
	n.checkCode(synced.ErrorCode)
}

func (n *node) joinConsumerGroup(group string) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.RebalanceTimeoutMillis = group, "consumer-1", memberTimeoutMillis
	req.SubscribedTopicNames, req.Topics = []string{pricesTopic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	n.Await("an assignment", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, n.client)
		n.check(err)
		req.MemberEpoch = resp.MemberEpoch
		if resp.Assignment == nil || len(resp.Assignment.Topics) == 0 {
			return errors.Join(errors.New("the member has no partition"), kerr.ErrorForCode(resp.ErrorCode))
		}
		return nil
	})
}

func (n *node) joinStreamsGroup(group string) {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.RebalanceTimeoutMillis = group, "thread-1", memberTimeoutMillis
	req.ProcessID = kmsg.StringPtr("process-1")
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{pricesTopic}},
		},
	}
	resp, err := req.RequestWith(n.Context(), n.client.Broker(1))
	n.check(err)
	n.checkCode(resp.ErrorCode)
}
