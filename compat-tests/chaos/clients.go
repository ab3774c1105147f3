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

// Clients beside those of txncheck. Each is the only one that changes its topics, so it knows what has to be there.

// made is what a topic was last answered to be.
type made struct {
	partitions int32
	retention  string
}

// administrator makes topics, changes and deletes them. A change without a good answer may come at any time, or never: that topic is not
// looked at any more.
type administrator struct {
	admin    *kadm.Client
	rng      *rand.Rand
	topics   map[string]made
	deleted  map[string]bool
	doubtful []string // not looked at any more
	changes  int
}

const mostMade = 10

func (a *administrator) run(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		if len(a.doubtful) > mostMade {
			a.tidy(ctx)
		} else {
			a.change(ctx, fmt.Sprint("made-", n))
		}
		time.Sleep(time.Duration(a.rng.IntN(500)) * time.Millisecond)
	}
}

// tidy deletes the doubtful topics. Else hours of chaos would leave thousands of them, and every start would take longer.
func (a *administrator) tidy(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if resp, err := a.admin.DeleteTopics(ctx, a.doubtful...); err == nil {
		a.doubtful = slices.DeleteFunc(a.doubtful, func(name string) bool { return isGone(resp[name].Err) })
	}
}

func isGone(deletion error) bool {
	return deletion == nil || errors.Is(deletion, kerr.UnknownTopicOrPartition)
}

// change makes the new topic, or does something to an older one. A broker that had to ask twice may answer that it is so already.
func (a *administrator) change(ctx context.Context, fresh string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	names := slices.Sorted(maps.Keys(a.topics))
	if len(names) == 0 || len(names) < mostMade && a.rng.IntN(3) == 0 {
		next := made{1 + a.rng.Int32N(3), strconv.Itoa(1_000_000_000 + a.rng.IntN(1000))}
		_, err := a.admin.CreateTopic(ctx, next.partitions, 3, map[string]*string{"retention.ms": &next.retention}, fresh)
		a.answered(fresh, next, err, kerr.TopicAlreadyExists)
		return
	}
	name := names[a.rng.IntN(len(names))]
	next := a.topics[name]
	delete(a.topics, name)
	switch a.rng.IntN(3) {
	case 0:
		next.partitions++
		resp, err := a.admin.UpdatePartitions(ctx, int(next.partitions), name)
		a.answered(name, next, errors.Join(err, resp.Error()), kerr.InvalidPartitions)
	case 1:
		next.retention = strconv.Itoa(1_000_000_000 + a.rng.IntN(1000))
		resp, err := a.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "retention.ms", Value: &next.retention}}, name)
		for _, r := range resp {
			err = errors.Join(err, r.Err)
		}
		a.answered(name, next, err, nil)
	default:
		resp, err := a.admin.DeleteTopics(ctx, name)
		if isGone(errors.Join(err, resp.Error())) {
			a.deleted[name] = true
			a.changes++
		} else {
			a.doubtful = append(a.doubtful, name)
		}
	}
}

func (a *administrator) answered(name string, next made, err error, already *kerr.Error) {
	if err == nil || already != nil && errors.Is(err, already) {
		a.topics[name] = next
		a.changes++
	} else {
		a.doubtful = append(a.doubtful, name)
	}
}

// madeAt are the topics as a node tells them.
func madeAt(ctx context.Context, node *kadm.Client) (map[string]made, error) {
	there, err := node.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	configs, err := node.DescribeTopicConfigs(ctx, there.Names()...)
	if err != nil {
		return nil, err
	}
	has := map[string]made{}
	for _, c := range configs {
		for _, one := range c.Configs {
			if one.Key == "retention.ms" {
				has[c.Name] = made{int32(len(there[c.Name].Partitions)), one.MaybeValue()}
			}
		}
	}
	return has, nil
}

// differences are topics that are otherwise than was answered.
func (a *administrator) differences(has map[string]made) (odd []string) {
	for name := range a.deleted {
		if _, there := has[name]; there {
			odd = append(odd, name+" was deleted, and is there")
		}
	}
	for name, want := range a.topics {
		if has[name] != want {
			odd = append(odd, fmt.Sprintf("%s has to be %v, and is %v", name, want, has[name]))
		}
	}
	return odd
}

const (
	lastTopic = "last"
	lastKeys  = 50
)

// keeper writes ever higher numbers under some keys of a compacted topic, and deletes keys: 0.
type keeper struct {
	client *kgo.Client
	rng    *rand.Rand
	last   map[string]int
	doubt  map[string][]int // sent after that, and not answered well
	sent   int
}

func (k *keeper) run(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		key, value := fmt.Sprint("k", k.rng.IntN(lastKeys)), n
		r := &kgo.Record{Topic: lastTopic, Key: []byte(key), Value: []byte(strconv.Itoa(n))}
		if k.rng.IntN(10) == 0 {
			value, r.Value = 0, nil
		}
		if k.client.ProduceSync(ctx, r).FirstErr() != nil {
			k.doubt[key] = append(k.doubt[key], value)
			continue
		}
		k.last[key], k.doubt[key] = value, nil
		k.sent++
	}
}

// differences are keys that have another value in the end than the last one.
func (k *keeper) differences(has map[string]int) (odd []string) {
	for key, want := range k.last {
		if has[key] != want && !slices.Contains(k.doubt[key], has[key]) {
			odd = append(odd, fmt.Sprintf("%s has to be %d, or one of %v, and is %d", key, want, k.doubt[key], has[key]))
		}
	}
	return odd
}

// lastValues reads a compacted topic.
func lastValues(ctx context.Context, seeds []string) (map[string]int, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.ConsumeTopics(lastTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, lastTopic)
	if err != nil {
		return nil, err
	}
	has, left := map[string]int{}, map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("reading %s to its ends: %v are left", lastTopic, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			has[string(r.Key)], _ = strconv.Atoi(string(r.Value))
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return has, nil
}
