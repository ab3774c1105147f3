package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"minikafka/course/api"
	"minikafka/course/client"
	"minikafka/course/coord"
	"minikafka/course/queue"
)

func init() {
	dynamic := flag.Bool("dynamic", false, "stage 10: follow the settings in the topic "+coord.ConfigTopic)
	source := flag.String("mirror", "", "stage 10: copy a topic from the brokers at these addresses")
	topic := flag.String("mirror-topic", "orders", "stage 10: the topic to copy")
	name := flag.String("mirror-group", "", "stage 10: also copy the offsets of this group")
	extensions[10] = func(ctx context.Context, a *app) error {
		if *dynamic {
			config := coord.BrokerConfig(a.client)
			a.handlers.Partitions = sizeLimit{Partitions: a.handlers.Partitions, config: config}
			go repeat(ctx, config.Log, config.Sync)
		}
		if *source == "" {
			return nil
		}
		from, err := client.Dial(ctx, *source)
		if err != nil {
			return err
		}
		locks := coord.Partition{Client: a.client, TopicPartition: queue.TopicPartition{Topic: "__locks"}}
		lock := &coord.Lock{Log: locks, Owner: a.address}
		go repeat(ctx, locks, func(ctx context.Context) error {
			return mirror(ctx, lock, client.New(from), *topic, *name)
		})
		return nil
	}
}

const roundTimeout = 5 * time.Second

// repeat runs a job that keeps its state in a partition, which it creates first.
//
// repeat 反复运行一项任务。任务的状态保存在分区 state 里，所以要先创建它。
func repeat(ctx context.Context, state coord.Partition, round func(context.Context) error) {
	for queue.Sleep(ctx, 500*time.Millisecond) {
		ctx, cancel := context.WithTimeout(ctx, roundTimeout)
		_, err := state.Client.EnsureTopic(ctx, state.Topic)
		if err == nil {
			err = round(ctx)
		}
		if err != nil {
			slog.Warn("background job failed; retrying", "topic", state.Topic, "error", err)
		}
		cancel()
	}
}

// sizeLimit applies the current setting to each append. It exempts internal topics, or a low limit
// could never be raised again.
//
// sizeLimit 在每次追加时应用当前的配置。内部 Topic 不受限制，否则上限一旦调得太低就再也改不回来。
type sizeLimit struct {
	api.Partitions
	config *coord.ConfigWatcher
}

func (s sizeLimit) Append(ctx context.Context, tp queue.TopicPartition, ms []queue.Message, acks int16) (int64, error) {
	limit, _ := strconv.Atoi(s.config.Current()[coord.MaxMessageBytes]) // It has been validated; 已经校验过
	for _, m := range ms {
		if len(m.Value) > limit && !strings.HasPrefix(tp.Topic, "__") {
			return 0, queue.ErrMessageTooLarge
		}
	}
	return s.Partitions.Append(ctx, tp, ms, acks)
}

// mirror copies once if this node gets the lock. The lease outlasts the round, so that only one node
// of the cluster copies at a time.
//
// mirror 在本节点拿到锁时复制一轮。租约比一轮的时限更长，所以集群里同一时刻只有一个节点在复制。
func mirror(ctx context.Context, lock *coord.Lock, source *client.Client, topic, group string) error {
	target := lock.Log.Client
	if _, err := lock.Acquire(ctx, time.Now(), 2*roundTimeout); errors.Is(err, coord.ErrHeld) {
		return nil
	} else if err != nil {
		return err
	}
	partitions, err := target.EnsureTopic(ctx, topic)
	for p := range partitions {
		tp := queue.TopicPartition{Topic: topic, Partition: p}
		m := coord.Mirror{
			Source: coord.Partition{Client: source, TopicPartition: tp},
			Target: coord.Partition{Client: target, TopicPartition: tp},
		}
		err = errors.Join(err, m.Copy(ctx))
		if group != "" {
			err = errors.Join(err, m.SyncGroup(ctx, group))
		}
	}
	return err
}
