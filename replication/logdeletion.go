package replication

import (
	"strings"
	"sync"
	"sync/atomic"

	"minikafka/logstore"
)

// pendingDeletions tracks the logs of removed partitions that are still on disk. A new partition
// with the same name waits for the deletion before creating its log. The zero value is ready to
// use.
type pendingDeletions struct {
	mu sync.Mutex
	// logs maps each partition to a channel that is closed once its log is deleted.
	logs map[logstore.TopicPartition]chan struct{}
	// helpers counts the goroutines that maxDeletionHelpers limits.
	helpers atomic.Int32
}

// deletionKey returns tp in lowercase. On a file system that ignores case, a new log also needs the
// directory of a deleted topic whose name differs only in case. Elsewhere the wait is harmless.
func deletionKey(tp logstore.TopicPartition) logstore.TopicPartition {
	tp.Topic = strings.ToLower(tp.Topic)
	return tp
}

// add registers a deletion and returns the done channel of the previous deletion of tp, or nil.
func (l *pendingDeletions) add(tp logstore.TopicPartition, done chan struct{}) (previous chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs == nil {
		l.logs = map[logstore.TopicPartition]chan struct{}{}
	}
	tp = deletionKey(tp)
	previous, l.logs[tp] = l.logs[tp], done
	return previous
}

func (l *pendingDeletions) finish(tp logstore.TopicPartition, done chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(done)
	if tp = deletionKey(tp); l.logs[tp] == done {
		delete(l.logs, tp)
	}
}

// doneChan returns a channel that is closed when tp's old log is deleted, or nil if none is
// pending.
func (l *pendingDeletions) doneChan(tp logstore.TopicPartition) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logs[deletionKey(tp)]
}

// logDeletion is a registered deletion of a log.
type logDeletion struct {
	tp             logstore.TopicPartition
	previous, done chan struct{}
	run            func() error
}

func (m *Manager) newLogDeletion(tp logstore.TopicPartition, run func() error) logDeletion {
	done := make(chan struct{})
	return logDeletion{tp, m.deletions.add(tp, done), done, run}
}

// maxDeletionHelpers is the number of additional goroutines that all deleted topics share to retain their logs. The
// fsyncs of a large topic then share journal commits.
const maxDeletionHelpers = 8

// runLogDeletions runs the deletions on a background goroutine and, if isParallel is set, on the idle helpers.
func (m *Manager) runLogDeletions(list []logDeletion, isParallel bool) {
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(len(list)); i = next.Add(1) - 1 {
			d := list[i]
			list[i] = logDeletion{} // The memory budget no longer counts the partition.
			if d.previous != nil {
				<-d.previous
			}
			if err := d.run(); err != nil {
				m.o.Logger.Error("failed to delete log", "topic", d.tp.Topic, "partition", d.tp.Partition, "error", err)
			}
			m.deletions.finish(d.tp, d.done)
		}
	}
	if len(list) > 0 && !m.runInBackground(work) {
		work()
		return
	}
	helpers := &m.deletions.helpers
	for n := 1; isParallel && n < len(list); n++ {
		if helpers.Add(1) > maxDeletionHelpers || !m.runInBackground(func() { work(); helpers.Add(-1) }) {
			helpers.Add(-1)
			return
		}
	}
}

// removePartitions takes partitions offline, fails their waiters with reason and deletes their logs
// in the background. Nil entries are skipped. If retention is not nil, it decides how long the logs are kept.
func (m *Manager) removePartitions(partitions []*Partition, reason error, retention *topicRetention) {
	var list []logDeletion
	for _, p := range partitions {
		if p == nil {
			continue
		}
		m.fetchers.removePartition(p)
		role := p.markDeleted(reason)
		m.o.Store.AbandonRetries(p.tp)
		list = append(list, m.newLogDeletion(p.tp, func() error {
			p.diskMu.Lock() // Wait for in-flight writes.
			defer p.diskMu.Unlock()
			p.pendingOpen.Store(nil)
			if retention == nil {
				return m.o.Store.Delete(p.tp)
			}
			return m.retainLog(p, role, retention)
		}))
	}
	m.runLogDeletions(list, retention != nil && retention.topic.RetentionMs > 0)
}
