package main

import (
	"context"
	"flag"
	"log"
	"time"

	"minikafka/course/group"
)

var (
	groupName string
	assignor  *group.Assignor // set by stage 10; 由第 10 阶段设置
	runGroup  = runMember     // replaced by stage 10; 会被第 10 阶段替换
)

func init() {
	flag.Func("group", "stage 5: consume as a member of this group", func(name string) error {
		groupName = name
		consume = func(ctx context.Context, partitions int32) { runGroup(ctx, partitions) }
		return nil
	})
}

func runMember(ctx context.Context, _ int32) {
	session := &group.Session{Client: newClient(), Group: groupName, Topic: *topic, Assignor: assignor}
	consumer := group.NewConsumer(session)
	// The last batch is still acknowledged after Ctrl-C, and the member leaves.
	// Ctrl-C 之后，仍要确认最后一批并离开组。
	closing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() { time.AfterFunc(5*time.Second, cancel) })
	for {
		b, err := consumer.Poll(ctx, pollLimit())
		if err == nil {
			process(b.Partition, b.Messages)
			err = consumer.Ack(closing, b)
		}
		if group.NeedsRejoin(err) {
			log.Print("the group has changed, so the last batch will be processed again: ", err)
			err = nil
		}
		if stopped(ctx, err) {
			break
		}
	}
	if err := session.Leave(closing); err != nil {
		log.Print("failed to leave the group: ", err)
	}
}
