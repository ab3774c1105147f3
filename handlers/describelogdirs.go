package handlers

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/logstore"
)

// handleDescribeLogDirs serves DescribeLogDirs v1-v5. A null topic list selects all topics.
func (h *Handlers) handleDescribeLogDirs(ctx context.Context, _ *Request, req *kmsg.DescribeLogDirsRequest) Result {
	logs := map[string][]*logstore.Log{}
	for _, l := range h.requestedLogs(ctx, req) {
		logs[l.Dir()] = append(logs[l.Dir()], l)
	}

	resp := &kmsg.DescribeLogDirsResponse{Version: req.Version, Dirs: []kmsg.DescribeLogDirsResponseDir{}}
	cordoned := h.cordonedDirs()
	// Read the usage after the logs and before the free space, so that a log that is being deleted
	// is not missed.
	usage := h.diskUsageByDir(req)
	for _, d := range h.Store.Dirs() {
		dir := kmsg.NewDescribeLogDirsResponseDir()
		dir.Dir = reportedDirPath(d)
		dir.TotalBytes = d.TotalBytes
		dir.UsableBytes = d.UsableBytes
		dir.IsCordoned = cordoned[d.ID]
		dir.Topics = []kmsg.DescribeLogDirsResponseDirTopic{}
		if value, ok := usage[d.Path]; ok {
			privatetag.DiskUsage.Response().Set(&dir.UnknownTags, value)
		}

		switch d.State {
		case logstore.DirFailed:
			dir.ErrorCode = kerr.KafkaStorageError.Code
		case logstore.DirStalled: // A write has exceeded log.dir.failure.timeout.ms.
			dir.ErrorCode = kerr.RequestTimedOut.Code
		case logstore.DirFull: // The disk reserve is not usable for records.
			dir.UsableBytes = 0
			dir.Topics = h.describeLogsByTopic(logs[d.Path])
		case logstore.DirOK:
			dir.Topics = h.describeLogsByTopic(logs[d.Path])
		}
		resp.Dirs = append(resp.Dirs, dir)
	}
	return Result{Response: resp}
}

// requestedLogs returns the current and future logs of the requested partitions. It first opens
// those that are not open yet, unless a log directory is slow, full or stalled.
func (h *Handlers) requestedLogs(ctx context.Context, req *kmsg.DescribeLogDirsRequest) []*logstore.Log {
	wanted := map[logstore.TopicPartition]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			wanted[logstore.TopicPartition{Topic: t.Topic, Partition: p}] = true
		}
	}

	mayBlock := func(d logstore.DirStatus) bool {
		return d.Slow || d.State == logstore.DirFull || d.State == logstore.DirStalled
	}
	if slices.ContainsFunc(h.Store.DirStatuses(), mayBlock) {
		// Opening a log could block, so describe only the open ones.
		return slices.DeleteFunc(append(h.Store.Logs(), h.Store.FutureLogs()...), func(l *logstore.Log) bool {
			return req.Topics != nil && !wanted[l.TopicPartition()]
		})
	}

	if req.Topics == nil {
		h.Partitions.OpenAndWait(ctx, nil /* only */)
		_ = h.Store.LoadAll(ctx) // Fails only if ctx is canceled.
		return append(h.Store.Logs(), h.Store.FutureLogs()...)
	}

	h.Partitions.OpenAndWait(ctx, wanted)
	var logs []*logstore.Log
	for tp := range wanted {
		if ctx.Err() != nil {
			break
		}
		if l := h.Store.Log(tp); l != nil {
			logs = append(logs, l)
		}
	}

	// List future logs last. Otherwise a future log promoted in between would appear twice in one
	// directory.
	futureLogs := slices.DeleteFunc(h.Store.FutureLogs(), func(l *logstore.Log) bool {
		return !wanted[l.TopicPartition()]
	})
	return append(logs, futureLogs...)
}

// describeLogsByTopic groups logs by topic, in order of first appearance. The offset lag of a
// current log is its distance to the high watermark, and that of a future log its distance to the
// current log.
func (h *Handlers) describeLogsByTopic(logs []*logstore.Log) []kmsg.DescribeLogDirsResponseDirTopic {
	limit := min(len(logs), h.Image().TopicCount())
	topics := make([]kmsg.DescribeLogDirsResponseDirTopic, 0, limit)
	index := make(map[string]int, limit)
	for _, l := range logs {
		tp := l.TopicPartition()
		i, known := index[tp.Topic]
		if !known {
			i = len(topics)
			index[tp.Topic] = i
			topics = append(topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: tp.Topic})
		}

		entry := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		entry.Partition = tp.Partition
		entry.Size = l.SizeBytes()
		if p, _ := h.Partitions.Lookup(tp.Topic, tp.Partition); p != nil && !p.NeedsLogOpen() {
			_, highWatermark, _, logEnd := p.Offsets()
			entry.OffsetLag = max(0, highWatermark-logEnd)
			if p.Log() != l {
				entry.IsFuture = true
				entry.OffsetLag = logEnd - l.LogEndOffset()
			}
		}
		topics[i].Partitions = append(topics[i].Partitions, entry)
	}
	return topics
}

// cordonedDirs returns the log directories that accept no new partitions.
func (h *Handlers) cordonedDirs() map[logstore.UUID]bool {
	cordoned := map[logstore.UUID]bool{}
	if b := h.Image().Broker(h.NodeID); b != nil {
		for _, id := range b.CordonedDirectories {
			cordoned[id] = true
		}
	}
	return cordoned
}

// reportedDirPath returns the path by which clients know a log directory. As in Kafka, it is
// absolute even if log.dirs has a relative path.
func reportedDirPath(d logstore.DirInfo) string {
	if filepath.IsAbs(d.Path) {
		return d.Path
	}
	path, err := filepath.Abs(d.Path)
	if err != nil { // The working directory has been removed.
		return d.Path
	}
	return path
}
