package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

const (
	shareGroup        = "workers"
	deadLetterTopic   = "dlq.t"
	shareLockDuration = time.Second
	// shareFaultDuration is the time for which writes fail, and the time between two faults.
	shareFaultDuration = 700 * time.Millisecond
)

// shareWorkload runs producers and randomly acknowledging share consumers on three nodes.
type shareWorkload struct {
	t       *testing.T
	nodes   []*brokerproc.Broker
	addrs   []string
	http    []string // Address of each node's test API.
	client  *kgo.Client
	topicID [16]byte
	history shareHistory
	// draining makes the members accept every record.
	draining atomic.Bool
}

// The test checks that every record is accepted or dead-lettered, and that no ShareFetch request
// acquires a record whose acceptance or rejection was confirmed before the request was sent.
func TestShareGroupLosesNothingAndKeepsAcknowledgements(t *testing.T) {
	rng, w := newSeededRand(t, 0), startShareWorkload(t)
	producing, stopProducers := context.WithCancel(t.Context())
	consuming, stopMembers := context.WithCancel(t.Context())
	var producers, members sync.WaitGroup
	defer func() { stopProducers(); stopMembers(); producers.Wait(); members.Wait() }()
	for p := range int32(partitions) {
		client := newClient(t, w.addrs, kgo.ProducerLinger(0))
		producers.Go(func() { w.produce(producing, client, p) })
		for i := range 3 {
			m := &shareMember{
				w:         w,
				partition: p,
				id:        fmt.Sprintf("member-%d-%d", p, i),
				rng:       rand.New(rand.NewPCG(rng.Uint64(), 0)),
			}
			members.Go(func() { m.run(consuming) })
		}
	}
	faults := testtier.Size{CI: 12, Endurance: 100}.Get(t)
	for i := range faults {
		w.awaitProgress()
		w.injectFault(i, rng.IntN(len(w.nodes)))
		awaitISR(t, kadm.NewClient(w.client))
		time.Sleep(shareFaultDuration)
	}
	stopProducers()
	producers.Wait()
	w.draining.Store(true)
	require.Eventually(t, w.hasNoLag, waitTimeout, 100*time.Millisecond, "the group did not finish")
	stopMembers()
	members.Wait()
	w.history.verify(t, w.readDeadLetters())
}

func startShareWorkload(t *testing.T) *shareWorkload {
	w := &shareWorkload{t: t, history: shareHistory{records: map[recordID]recordHistory{}, ackErrors: map[string]int{}}}
	configs := []string{
		"minikafka.http.test.api.enable=true", "default.replication.factor=3", "min.insync.replicas=2",
		"share.coordinator.state.topic.num.partitions=5",
		"share.coordinator.snapshot.update.records.per.snapshot=50", "group.share.min.record.lock.duration.ms=1000",
		fmt.Sprint("group.share.record.lock.duration.ms=", shareLockDuration.Milliseconds()),
		"group.share.delivery.count.limit=3",
	}
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, 3, configs...)
	for i := range spec.InitialNodes {
		w.http = append(w.http, brokerproc.MustFreeAddr(t))
		spec.InitialNodes[i].Properties = []string{"minikafka.http.listeners=" + w.http[i]}
	}
	c := brokerproc.StartCluster(t, spec)
	w.nodes = c.Nodes
	w.addrs = c.Seeds
	w.client = newClient(t, w.addrs)
	admin := kadm.NewClient(w.client)
	created, err := admin.CreateTopic(t.Context(), partitions, 3, nil, "t")
	require.NoError(t, err)
	w.topicID = created.ID
	_, err = admin.CreateTopic(
		t.Context(), 2, 3, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, deadLetterTopic,
	)
	require.NoError(t, err)
	altered, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
			Name:  "errors.deadletterqueue.topic.name",
			Value: new(deadLetterTopic),
		}},
	}}}).RequestWith(t.Context(), w.client)
	require.NoError(t, err)
	require.Zero(t, altered.Resources[0].ErrorCode)
	// The members send no heartbeats, so the offset reset initializes the share partitions.
	reset := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: "t"}
	for p := range int32(partitions) {
		reset.Partitions = append(reset.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
	}
	require.Eventually(t, func() bool {
		_, err := (&kmsg.AlterShareGroupOffsetsRequest{
			GroupID: shareGroup,
			Topics:  []kmsg.AlterShareGroupOffsetsRequestTopic{reset},
		}).RequestWith(t.Context(), w.client)
		return err == nil && w.hasNoLag()
	}, waitTimeout, 100*time.Millisecond, "the share partitions were not initialized")
	return w
}

// produce appends batches of 1 to 20 records.
func (w *shareWorkload) produce(ctx context.Context, client *kgo.Client, partition int32) {
	for n := 0; ctx.Err() == nil; n++ {
		records := make([]*kgo.Record, 1+n%20)
		for i := range records {
			records[i] = &kgo.Record{Topic: "t", Partition: partition, Value: []byte("job")}
		}
		if err := client.ProduceSync(context.WithoutCancel(ctx), records...).FirstErr(); err != nil {
			w.t.Errorf("producing to partition %d: %v", partition, err)
			return
		}
		w.history.recordProduced(partition, records[len(records)-1].Offset+1)
		time.Sleep(30 * time.Millisecond)
	}
}

// awaitProgress waits until another acknowledgement is confirmed in every partition.
func (w *shareWorkload) awaitProgress() {
	before := w.history.confirmations()
	require.Eventually(w.t, func() bool {
		for p, n := range w.history.confirmations() {
			if n == before[p] {
				return false
			}
		}
		return true
	}, waitTimeout, 10*time.Millisecond, "a share partition is stalled")
}

func (w *shareWorkload) injectFault(round, victim int) {
	switch kind := round % (len(brokerFaults) + 3); kind - len(brokerFaults) {
	case 0:
		w.injectRule(`{"api":"WriteShareGroupState","error":"UNKNOWN_SERVER_ERROR","probability":0.3}`)
	case 1: // The write succeeds, but the partition leader or the member does not learn of it.
		w.injectRule(`{"api":"WriteShareGroupState","disconnect":"after","probability":0.1}`,
			`{"api":"ShareAcknowledge","disconnect":"after","probability":0.1}`,
			`{"api":"ShareFetch","disconnect":"after","probability":0.1}`)
	case 2:
		w.t.Log("preferred leader election")
		_, err := kadm.NewClient(w.client).ElectLeaders(w.t.Context(), kadm.ElectPreferredReplica, nil)
		require.NoError(w.t, err)
	default:
		w.t.Logf("%s of broker %d", brokerFaults[kind].name, victim+1)
		brokerFaults[kind].inject(w.t, w.nodes[victim], w.awaitProgress)
	}
}

// injectRule applies test API fault rules on all nodes for shareFaultDuration.
func (w *shareWorkload) injectRule(rules ...string) {
	send := func(method, body string) {
		for _, addr := range w.http {
			req, err := http.NewRequestWithContext(
				w.t.Context(), method, "http://"+addr+"/faults", strings.NewReader(body),
			)
			require.NoError(w.t, err)
			resp, err := http.DefaultClient.Do(req)
			require.NoError(w.t, err)
			require.NoError(w.t, resp.Body.Close())
			require.Less(w.t, resp.StatusCode, 300, body)
		}
	}
	w.t.Log(rules)
	for _, rule := range rules {
		send(http.MethodPost, rule)
	}
	time.Sleep(shareFaultDuration)
	send(http.MethodDelete, "")
}

func (w *shareWorkload) hasNoLag() bool {
	resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: shareGroup,
	}}}).RequestWith(w.t.Context(), w.client)
	if err != nil || len(resp.Groups[0].Topics) != 1 {
		return false
	}
	all := resp.Groups[0].Topics[0].Partitions
	return len(all) == partitions &&
		!slices.ContainsFunc(all, func(p kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) bool {
			return p.ErrorCode != 0 || p.Lag != 0
		})
}

// readDeadLetters returns the source records of the dead-letter topic.
func (w *shareWorkload) readDeadLetters() map[recordID]bool {
	ends, err := kadm.NewClient(w.client).ListEndOffsets(w.t.Context(), deadLetterTopic)
	require.NoError(w.t, err)
	require.NoError(w.t, ends.Error())
	remaining := int64(0)
	ends.Each(func(o kadm.ListedOffset) { remaining += o.Offset })
	client, letters := newClient(w.t, w.addrs, kgo.ConsumeTopics(deadLetterTopic)), map[recordID]bool{}
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	for remaining > 0 {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			fields := map[string]int64{}
			for _, h := range r.Headers {
				if n, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
					fields[h.Key] = n
				}
			}
			letters[recordID{int32(fields["__dlq.errors.partition"]), fields["__dlq.errors.offset"]}] = true
			remaining--
		})
		require.NoError(w.t, ctx.Err())
	}
	return letters
}
