package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file holds the admin and compaction workloads, which run concurrently with the txncheck
// workload. Each is the only writer of its topics, so it knows their expected state.

// topicState is a topic's partition count and retention.ms value.
type topicState struct {
	partitions int32
	retention  string
}

// adminWorkload creates, alters and deletes topics. An unacknowledged change may take effect at any
// later time or never, so its topic is excluded from verification.
type adminWorkload struct {
	admin         *kadm.Client
	rng           *rand.Rand
	topics        map[string]topicState
	deleted       map[string]bool
	indeterminate []string // indeterminate lists the topics whose last change was not acknowledged.
	changes       int
}

const maxAdminTopics = 10

func (a *adminWorkload) run(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		if len(a.indeterminate) > maxAdminTopics {
			a.deleteIndeterminateTopics(ctx)
		} else {
			a.applyRandomChange(ctx, fmt.Sprint("made-", n))
		}
		time.Sleep(time.Duration(a.rng.IntN(500)) * time.Millisecond)
	}
}

// deleteIndeterminateTopics deletes the topics that can no longer be verified. Otherwise a long run
// would accumulate thousands of them and slow down every restart.
func (a *adminWorkload) deleteIndeterminateTopics(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if resp, err := a.admin.DeleteTopics(ctx, a.indeterminate...); err == nil {
		a.indeterminate = slices.DeleteFunc(a.indeterminate, func(name string) bool {
			return isTopicDeleted(resp[name].Err)
		})
	}
}

func isTopicDeleted(deleteErr error) bool {
	return deleteErr == nil || errors.Is(deleteErr, kerr.UnknownTopicOrPartition)
}

// applyRandomChange creates newTopic, or alters or deletes an existing topic. A broker that retried
// forwarding may report that the change is already applied, which counts as success.
func (a *adminWorkload) applyRandomChange(ctx context.Context, newTopic string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	names := slices.Sorted(maps.Keys(a.topics))
	if len(names) == 0 || len(names) < maxAdminTopics && a.rng.IntN(3) == 0 {
		next := topicState{1 + a.rng.Int32N(3), strconv.Itoa(1_000_000_000 + a.rng.IntN(1000))}
		_, err := a.admin.CreateTopic(
			ctx, next.partitions, 3, map[string]*string{"retention.ms": &next.retention}, newTopic,
		)
		a.recordResult(newTopic, next, err, kerr.TopicAlreadyExists)
		return
	}
	name := names[a.rng.IntN(len(names))]
	next := a.topics[name]
	delete(a.topics, name)
	switch a.rng.IntN(3) {
	case 0:
		next.partitions++
		resp, err := a.admin.UpdatePartitions(ctx, int(next.partitions), name)
		a.recordResult(name, next, errors.Join(err, resp.Error()), kerr.InvalidPartitions)
	case 1:
		next.retention = strconv.Itoa(1_000_000_000 + a.rng.IntN(1000))
		resp, err := a.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{
			Op:    kadm.SetConfig,
			Name:  "retention.ms",
			Value: &next.retention,
		}}, name)
		for _, r := range resp {
			err = errors.Join(err, r.Err)
		}
		a.recordResult(name, next, err, nil)
	default:
		resp, err := a.admin.DeleteTopics(ctx, name)
		if isTopicDeleted(errors.Join(err, resp.Error())) {
			a.deleted[name] = true
			a.changes++
		} else {
			a.indeterminate = append(a.indeterminate, name)
		}
	}
}

func (a *adminWorkload) recordResult(name string, next topicState, err error, alreadyApplied *kerr.Error) {
	if err == nil || alreadyApplied != nil && errors.Is(err, alreadyApplied) {
		a.topics[name] = next
		a.changes++
	} else {
		a.indeterminate = append(a.indeterminate, name)
	}
}

// describeTopics returns the state of every topic, keyed by name.
func describeTopics(ctx context.Context, node *kadm.Client) (map[string]topicState, error) {
	topics, err := node.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	configs, err := node.DescribeTopicConfigs(ctx, topics.Names()...)
	if err != nil {
		return nil, err
	}
	actual := map[string]topicState{}
	for _, c := range configs {
		for _, entry := range c.Configs {
			if entry.Key == "retention.ms" {
				actual[c.Name] = topicState{int32(len(topics[c.Name].Partitions)), entry.MaybeValue()}
			}
		}
	}
	return actual, nil
}

// mismatches describes the topics whose actual state differs from the acknowledged state.
func (a *adminWorkload) mismatches(actual map[string]topicState) (mismatches []string) {
	for name := range a.deleted {
		if _, exists := actual[name]; exists {
			mismatches = append(mismatches, name+" was deleted but still exists")
		}
	}
	for name, want := range a.topics {
		if actual[name] != want {
			mismatches = append(mismatches, fmt.Sprintf("topic %s: want %v, got %v", name, want, actual[name]))
		}
	}
	return mismatches
}

const (
	compactedTopic    = "last"
	compactedKeyCount = 50
)

// compactionWorkload writes increasing numbers and tombstones to a fixed set of keys in a compacted
// topic. A tombstone is tracked as the value 0.
type compactionWorkload struct {
	client    *kgo.Client
	rng       *rand.Rand
	lastAcked map[string]int
	// indeterminate holds, for each key, the unacknowledged values sent since its last acknowledged
	// value.
	indeterminate map[string][]int
	ackedCount    int
}

func (k *compactionWorkload) run(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		key := fmt.Sprint("k", k.rng.IntN(compactedKeyCount))
		value := n
		r := &kgo.Record{Topic: compactedTopic, Key: []byte(key), Value: []byte(strconv.Itoa(n))}
		if k.rng.IntN(10) == 0 {
			value, r.Value = 0, nil
		}
		if k.client.ProduceSync(ctx, r).FirstErr() != nil {
			k.indeterminate[key] = append(k.indeterminate[key], value)
			continue
		}
		k.lastAcked[key] = value
		k.indeterminate[key] = nil
		k.ackedCount++
	}
}

// mismatches describes the keys whose final value is neither the last acknowledged value nor a
// later unacknowledged value.
func (k *compactionWorkload) mismatches(actual map[string]int) (mismatches []string) {
	for key, want := range k.lastAcked {
		if actual[key] != want && !slices.Contains(k.indeterminate[key], actual[key]) {
			mismatches = append(mismatches, fmt.Sprintf("key %s: want %d or one of %v, got %d",
				key, want, k.indeterminate[key], actual[key]))
		}
	}
	return mismatches
}

// readLatestValues consumes the compacted topic and returns the latest value of each key.
func readLatestValues(ctx context.Context, seeds []string) (map[string]int, error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(seeds...), kgo.ConsumeTopics(compactedTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, compactedTopic)
	if err != nil {
		return nil, err
	}
	actual := map[string]int{}
	remaining := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			remaining[o.Partition] = o.Offset
		}
	})
	for len(remaining) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("timed out consuming %s; end offsets not reached: %v", compactedTopic, remaining)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			actual[string(r.Key)], _ = strconv.Atoi(string(r.Value))
			if r.Offset+1 >= remaining[r.Partition] {
				delete(remaining, r.Partition)
			}
		})
	}
	return actual, nil
}
