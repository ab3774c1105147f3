package main

import (
	"context"
	"flag"
	"log/slog"
	"time"

	"minikafka/course/disklog"
	"minikafka/course/queue"
)

var dataDir = flag.String("data", "", "stage 3: store partitions in this directory")

func init() {
	maxAge := flag.Duration("retention", 7*24*time.Hour, "stage 3: delete segments older than this; not in a cluster")
	extensions[3] = func(ctx context.Context, a *app) error {
		if *dataDir == "" || a.broker == nil {
			return nil
		}
		// The logs are never closed: every start runs recovery, so a crash is not a special case.
		// 日志从不关闭：每次启动都走恢复流程，崩溃也就不是特殊情况了。
		broker, err := disklog.OpenBroker(*dataDir, disklog.DefaultConfig())
		if err != nil {
			return err
		}
		a.useBroker(broker)
		go func() {
			for queue.Sleep(ctx, time.Second) {
				for _, log := range disklog.Logs(broker) {
					if err := log.DeleteOldSegments(time.Now(), disklog.Retention{MaxAge: *maxAge}); err != nil {
						slog.Error("failed to delete old segments", "error", err)
					}
				}
			}
		}()
		return nil
	}
}
