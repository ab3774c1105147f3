package soak

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/lock"
)

// This file holds the steps that use the Kafka protocol. A step returns an error if it could not
// complete, and calls violate if it has seen a wrong result.

// startCommonSteps starts the steps that both TestSoak and TestUpgrade repeat.
func (w *workload) startCommonSteps(pause time.Duration) {
	w.repeat(w.steps, "offset commits", time.Second, w.offsetCommitStep())
	w.repeat(w.steps, "authorization", pause, w.attemptForbiddenAccess)
	w.repeat(w.steps, "quotas", pause, w.exceedQuota)
	w.repeat(w.steps, "delegation tokens", pause, w.useDelegationToken)
	w.repeat(w.steps, "streams group", pause, w.joinStreamsGroup)
	w.repeat(w.steps, "compaction", pause, w.compactionStep())
	var highestToken atomic.Int64
	highestToken.Store(-1)
	for _, name := range []string{"lock contender 1", "lock contender 2"} {
		w.repeat(w.steps, name, pause, func(ctx context.Context) error { return w.holdLock(ctx, &highestToken) })
	}
}

// offsetCommitStep checks that no acknowledged commit is lost. The groups cannot show that, because they
// may repeat records.
func (w *workload) offsetCommitStep() func(context.Context) error {
	const group = "app.offsets"
	var acked int64
	return func(ctx context.Context) error {
		if acked > 0 {
			fetched, err := w.admin.FetchOffsets(ctx, group)
			if err = errors.Join(err, fetched.Error()); err != nil {
				return err
			}
			if got := fetched[eventsTopic][0].At; got < acked {
				w.violate("group %s is at offset %d after a commit of %d", group, got, acked)
			}
		}
		var offsets kadm.Offsets
		offsets.AddOffset(eventsTopic, 0, acked+1, -1)
		err := w.admin.CommitAllOffsets(ctx, group, offsets)
		if err == nil {
			acked++
		}
		return err
	}
}

func (w *workload) attemptForbiddenAccess(ctx context.Context) error {
	expect := func(denial *kerr.Error, err error) error {
		if err == nil {
			w.violate("a request succeeded that must fail with %s", denial.Message)
		}
		if errors.Is(err, denial) {
			return nil
		}
		return err
	}
	app := w.newClient(appLogin, kgo.DisableIdempotentWrite())
	defer app.Close()
	impostor := w.newClient(login("app", "wrong"))
	defer impostor.Close()
	return errors.Join(
		expect(kerr.TopicAuthorizationFailed, app.ProduceSync(ctx, &kgo.Record{Topic: "forbidden"}).FirstErr()),
		expect(kerr.SaslAuthenticationFailed, impostor.Ping(ctx)),
	)
}

// throttleHook is called when a broker throttles a client.
type throttleHook func()

func (h throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h() }

func (w *workload) exceedQuota(ctx context.Context) error {
	var isThrottled atomic.Bool
	client := w.newClient(appLogin, kgo.ClientID("throttled"), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.WithHooks(throttleHook(func() { isThrottled.Store(true) })))
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)() // Only Close fails a record that is in flight.
	for range 20 {
		r := &kgo.Record{Topic: "throttled", Value: make([]byte, 8000)}
		if err := client.ProduceSync(ctx, r).FirstErr(); err != nil || isThrottled.Load() {
			return err
		}
	}
	return errors.New("the producer was not throttled")
}

func (w *workload) useDelegationToken(ctx context.Context) error {
	token, err := w.admin.CreateDelegationToken(ctx, kadm.CreateDelegationToken{MaxLifetime: maxGap})
	if err != nil {
		return err
	}
	credentials := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	client := w.newClient(credentials.AsSha512Mechanism())
	defer client.Close()
	// A broker rejects the token until it has received it, so the error must not count as a violation.
	if err := poll(ctx, func() error { return client.Ping(ctx) }); err != nil {
		return errors.New(err.Error())
	}
	_, err = w.admin.ExpireDelegationToken(ctx, token.HMAC, -time.Millisecond)
	return err
}

// joinStreamsGroup joins with raw requests, waits until it is assigned every task, and leaves.
func (w *workload) joinStreamsGroup(ctx context.Context) error {
	const group = "app.streams"
	client := w.newClient(appLogin)
	defer client.Close()
	found := kadm.NewClient(client).FindGroupCoordinators(ctx, group)[group]
	if found.Err != nil {
		return found.Err
	}
	coordinator := client.Broker(int(found.NodeID))
	// The constant ID replaces a member that an earlier step could not remove.
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Group:                  group,
		MemberID:               "member",
		ProcessID:              new("process"),
		RebalanceTimeoutMillis: 60_000,
		ActiveTasks:            []kmsg.TaskIDs{},
		StandbyTasks:           []kmsg.TaskIDs{},
		WarmupTasks:            []kmsg.TaskIDs{},
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
				{SubtopologyID: "0", SourceTopics: []string{eventsTopic}},
			},
		},
	}
	for {
		resp, err := req.RequestWith(ctx, coordinator)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil || req.MemberEpoch < 0 {
			return err
		}
		req.MemberEpoch, req.Topology = resp.MemberEpoch, nil
		if len(resp.ActiveTasks) == 1 && len(resp.ActiveTasks[0].Partitions) == int(partitionCounts[eventsTopic]) {
			req.MemberEpoch = -1
		}
		sleep(ctx, time.Second)
	}
}

// compactionStep reads the compacted topic. It succeeds once compaction has removed further records.
func (w *workload) compactionStep() func(context.Context) error {
	var removedBefore int64
	return func(ctx context.Context) error {
		logs, err := w.readLogs(ctx, compactedTopic)
		if err != nil {
			return err
		}
		var removed int64
		for p, l := range logs {
			for _, r := range l.records {
				if err := checkRecord(r); err != nil {
					w.violate("partition %v: %v", p, err)
				}
			}
			if n := len(l.records); n > 0 {
				removed += l.records[n-1].Offset + 1 - int64(n)
			}
		}
		if removed <= removedBefore {
			return errors.New("no further records were removed")
		}
		removedBefore = removed
		return nil
	}
}

// holdLock checks that a fencing token exceeds every token that was granted before the attempt began.
func (w *workload) holdLock(ctx context.Context, highestToken *atomic.Int64) error {
	earlier := highestToken.Load()
	held, err := lock.Acquire(ctx, lock.Options{Name: "soak", ClientOptions: w.clientOptions(w.adminLogin())})
	if err != nil {
		return err
	}
	if held.Token() <= earlier {
		w.violate("lock token %d was granted after token %d", held.Token(), earlier)
	}
	highestToken.Store(max(highestToken.Load(), held.Token()))
	sleep(held.Context(), 2*time.Second)
	return held.Release()
}

// retentionStep checks that no record is deleted early. It records progress when records have expired.
func (w *workload) retentionStep() func(context.Context) error {
	w.progress.expect("retention", w.retention+maxGap, time.Now())
	var lowestBefore int64
	return func(ctx context.Context) error {
		starts, err := w.admin.ListStartOffsets(ctx, expiringTopics...)
		if err = errors.Join(err, starts.Error()); err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		var offsets []int64
		starts.Each(func(o kadm.ListedOffset) {
			p := history.Partition{Topic: o.Topic, Index: o.Partition}
			if err := checkRetention(o.Offset, w.sentAt[p], time.Now().Add(-w.retention)); err != nil {
				w.violate("partition %v: %v", p, err)
			}
			offsets = append(offsets, o.Offset)
		})
		if lowest := slices.Min(offsets); lowest > lowestBefore {
			lowestBefore = lowest
			w.record("retention", nil)
		}
		return nil
	}
}

const scratchPrefix = "scratch-"

// deleteScratchTopics deletes the topics of createScratchTopic.
func (w *workload) deleteScratchTopics(ctx context.Context) error {
	listed, err := w.admin.ListTopics(ctx)
	for name := range listed {
		if strings.HasPrefix(name, scratchPrefix) {
			if _, err := w.admin.DeleteTopic(ctx, name); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return err
			}
		}
	}
	return err
}

// createScratchTopic creates a topic with two partitions of scratchLength records.
func (w *workload) createScratchTopic(ctx context.Context) (string, error) {
	topic := scratchPrefix + rand.Text()[:10]
	if _, err := w.admin.CreateTopic(ctx, 2, -1, nil, topic); err != nil {
		return "", err
	}
	client := w.newClient(w.adminLogin(), kgo.UnknownTopicRetries(-1))
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)() // Only Close fails a record that is in flight.
	var records []*kgo.Record
	for offset := range int64(scratchLength) {
		records = append(records, newRecord(topic, 0, offset), newRecord(topic, 1, offset))
	}
	return topic, client.ProduceSync(ctx, records...).FirstErr()
}

// scratchLength is the number of records in each partition of a scratch topic.
const scratchLength = 20

// replaceScratchTopic deletes the scratch topics, and then creates, fills and checks a new one.
func (w *workload) replaceScratchTopic(ctx context.Context) error {
	if err := w.deleteScratchTopics(ctx); err != nil {
		return err
	}
	topic, err := w.createScratchTopic(ctx)
	if err != nil {
		return err
	}
	logs, err := w.readLogs(ctx, topic)
	if err != nil {
		return err
	}
	for index := range int32(2) {
		l := logs[history.Partition{Topic: topic, Index: index}]
		if err := checkLog(l, scratchLength); err != nil || l.start != 0 {
			w.violate("partition %s-%d, which starts at %d: %v", topic, index, l.start, err)
		}
	}
	return nil
}

// unbalance moves all replicas of movingTopic off one broker, and waits until the balancer returns some.
func (w *workload) unbalance(ctx context.Context) error {
	// The balancer copies a partition at most once an hour, unless a request lifts that limit. The request
	// completes before the replicas are removed, so only continuous balancing can return them.
	if _, err := w.command(ctx, "cluster", "balance", "--max-disk", "100"); err != nil {
		return err
	}
	ids := []int32{1, 2, 3}
	empty := randomElement(ids)
	ids = slices.DeleteFunc(ids, func(id int32) bool { return id == empty })
	var req kadm.AlterPartitionAssignmentsReq
	for index := range partitionCounts[movingTopic] {
		req.Assign(movingTopic, index, ids)
	}
	responses, err := w.admin.AlterPartitionAssignments(ctx, req)
	if err = errors.Join(err, responses.Error()); err != nil {
		return err
	}
	// Only the balancer assigns a replica to a broker that did not have it in an earlier response.
	absent := map[int32]bool{}
	return poll(ctx, func() error {
		listed, err := w.admin.ListTopics(ctx, movingTopic)
		for index, p := range listed[movingTopic].Partitions {
			if absent[index] && slices.Contains(p.ISR, empty) {
				return nil
			}
			absent[index] = absent[index] || p.Err == nil && !slices.Contains(p.Replicas, empty)
		}
		return errors.Join(err, fmt.Errorf("no replica has returned to broker %d", empty))
	})
}

// revisionStep writes increasing revisions, and waits until each is the value of a config.
func revisionStep(
	write func(revision int) error, key string, describe func(context.Context) (kadm.ResourceConfigs, error),
) func(context.Context) error {
	revision := firstRevision
	return func(ctx context.Context) error {
		revision++
		if err := write(revision); err != nil {
			return err
		}
		return poll(ctx, func() error {
			resources, err := describe(ctx)
			if err != nil {
				return err
			}
			values := map[string]bool{}
			for _, r := range resources {
				i := slices.IndexFunc(r.Configs, func(c kadm.Config) bool { return c.Key == key })
				if i < 0 {
					return errors.Join(r.Err, fmt.Errorf("%s has no config %s", r.Name, key))
				}
				values[r.Configs[i].MaybeValue()] = true
			}
			if len(values) != 1 || !values[strconv.Itoa(revision)] {
				return fmt.Errorf("%s is %v instead of %d", key, slices.Collect(maps.Keys(values)), revision)
			}
			return nil
		})
	}
}

// subscribeToClientMetrics makes the clients push their producer metrics (KIP-714).
func (s *site) subscribeToClientMetrics(ctx context.Context) error {
	client := s.newClient(s.adminLogin())
	defer client.Close()
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeClientMetrics,
		ResourceName: "producers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "metrics", Value: new("org.apache.kafka.producer.")},
			{Name: "interval.ms", Value: new("20000")},
		},
	}}}
	resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}
