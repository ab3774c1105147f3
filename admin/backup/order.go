package backup

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// The logs change between the snapshot and their copies, in two ways that can make an application lose output:
//
//   - Retention or DeleteRecords removes records that a saved group has not consumed. The application may have
//     processed them meanwhile, but that output is beyond the ends of the snapshot.
//   - Compaction moves the end of a changelog's copy (see partitionCopy). The application's state is then newer than
//     its output, so it does not emit again what the state has recorded as done.
//
// These records are therefore copied first. If either has happened nevertheless, the backup takes another snapshot,
// which has the application's later offsets and output, and copies only what that adds. What remains is a gap.

// maxSnapshots bounds the snapshots of one backup.
const maxSnapshots = 8

// Kafka Streams names its internal topics APPLICATION-NAME-SUFFIX. APPLICATION is also the name of its group.
const (
	repartitionSuffix = "-repartition"
	changelogSuffix   = "-changelog"
)

// phase is a step of the copy. Phases share no pack: compacted topics are copied again by each backup, so their packs
// must not hold other records.
type phase int

const (
	unconsumedPhase      phase = iota // Copies each partition only from the position of its groups.
	urgentCompactedPhase              // Changelogs, and unconsumed records that retention can delete.
	bulkPhase
	compactedPhase
	schemasPhase // Reads up to the end at that time, so that the backup has the schema of every copied record.
)

// copyTask is the copy of one partition for one snapshot.
type copyTask struct {
	topic     *topic
	partition int
	phase     phase // The phase that copies the partition, or the rest of it.
	// start is the log start offset when the backup began, and end the high watermark of the snapshot.
	start, end int64
	// group is the saved group that is furthest behind, and position its offset, which is at least start. Without a
	// group, position is math.MaxInt64.
	group    string
	position int64
	// unconsumed is the result of unconsumedPhase, or nil.
	unconsumed  *partition
	isChangelog bool
	// wasOvertaken is true if the copy had to start again after the log had lost records that it had when it began.
	wasOvertaken bool
	prefetched   *prefetched // Nil unless the partition is small, and is about to be copied.
}

func (t *copyTask) String() string     { return fmt.Sprintf("%s-%d", t.topic.Name, t.partition) }
func (t *copyTask) stored() *partition { return &t.topic.Partitions[t.partition] }

// findStreamsGroup returns a saved group of which t can be an internal topic with the given suffix, or "".
func (s *snapshot) findStreamsGroup(t *topic, suffix string) string {
	for i := 0; strings.HasSuffix(t.Name, suffix) && i < len(s.Groups); i++ {
		if strings.HasPrefix(t.Name, s.Groups[i].Name+"-") {
			return s.Groups[i].Name
		}
	}
	return ""
}

// newTasks returns a task for each partition of the snapshot.
func (s *snapshot) newTasks() (tasks []*copyTask) {
	committed := map[string]map[string]map[int]int64{} // By topic, group and partition.
	for _, g := range s.Groups {
		for _, o := range g.Offsets {
			if committed[o.Topic] == nil {
				committed[o.Topic] = map[string]map[int]int64{}
			}
			if committed[o.Topic][g.Name] == nil {
				committed[o.Topic][g.Name] = map[int]int64{}
			}
			committed[o.Topic][g.Name][int(o.Partition)] = o.Offset
		}
	}
	for _, t := range s.Topics {
		groups := committed[t.Name]
		if owner := s.findStreamsGroup(t, repartitionSuffix); owner != "" && groups == nil {
			groups = map[string]map[int]int64{owner: nil}
		}
		isChangelog := s.findStreamsGroup(t, changelogSuffix) != ""
		for p := range t.Partitions {
			task := &copyTask{
				topic: t, partition: p, isChangelog: isChangelog,
				start: t.Partitions[p].Start, end: t.Partitions[p].End,
			}
			task.assignPhase(groups)
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// assignPhase sets the group, the position and the first phase. groups holds the offsets of the groups that read the
// topic. A group without an offset in the partition has consumed none of it.
func (t *copyTask) assignPhase(groups map[string]map[int]int64) {
	t.position = math.MaxInt64
	for name, offsets := range groups {
		position := max(offsets[t.partition], t.start)
		winsTie := position == t.position && name < t.group
		if position < t.position || winsTie {
			t.group, t.position = name, position
		}
	}
	hasUnconsumed := t.position < t.end
	switch isCompacted := t.topic.isCompacted(); {
	case t.topic.Name == topics.Schemas:
		t.phase = schemasPhase
	case !isCompacted && hasUnconsumed:
		t.phase = unconsumedPhase
	case !isCompacted:
		t.phase = bulkPhase
	case t.isChangelog, hasUnconsumed && strings.Contains(t.topic.config("cleanup.policy"), "delete"):
		t.phase = urgentCompactedPhase
	default:
		t.phase = compactedPhase
	}
}

// rank returns the order of a task within its phase. What is most likely to be purged is first, and among unconsumed
// records, what takes the least time.
func (t *copyTask) rank() int64 {
	switch lag := max(t.end-t.position, 0); {
	case strings.HasSuffix(t.topic.Name, repartitionSuffix):
		return math.MinInt64 + lag
	case t.phase == unconsumedPhase:
		return lag
	case t.start > 0: // The log has lost records before.
		return 0
	}
	return 1
}

// describeLoss returns the reason why an application could lose output after a restore of the copy so far, or "".
func (t *copyTask) describeLoss() string {
	stored := t.stored()
	if skippedEnd := min(stored.Start, t.end); t.position < skippedEnd {
		return fmt.Sprintf("group %s would skip offsets %d to %d of partition %s, which were deleted before they were "+
			"copied; raise the backup's rate or the topic's retention",
			humanize.Name(t.group), t.position, skippedEnd-1, t)
	}
	if t.isChangelog && stored.End > t.end {
		return fmt.Sprintf("the state in partition %s is newer than its application's output from offset %d on; "+
			"raise the backup's rate or the topic's min.compaction.lag.ms, or grant Describe on all transactional IDs",
			t, t.end)
	}
	return ""
}

// copyRecords copies all partitions, and reports how the copies differ from the logs at the start of the backup.
func (j *job) copyRecords() error {
	for range j.opts.workers {
		client, err := newFetchClient(j.cluster.client)
		if err != nil {
			return err
		}
		defer client.Close() //nolint:gocritic // all phases use the clients
		j.clients = append(j.clients, client)
	}
	tasks := j.copyUrgentRecords()
	j.copyPhase(tasks, bulkPhase)
	j.copyPhase(tasks, compactedPhase)
	if i := slices.IndexFunc(j.Topics, func(t *topic) bool { return t.Name == topics.Schemas }); i >= 0 {
		bounds, err := j.cluster.readTopicBounds(j.ctx, j.Topics[i])
		j.mu.Lock()
		copy(j.Topics[i].Partitions, bounds)
		j.mu.Unlock()
		j.handleTopicError(j.Topics[i], err)
	}
	j.copyPhase(tasks, schemasPhase)
	j.uploads.Wait()
	for _, t := range tasks {
		j.reportLoss(t)
	}
	return context.Cause(j.ctx)
}

// copyUrgentRecords runs the first two phases, with a new snapshot as long as that can prevent a loss. It returns the
// tasks of the last snapshot.
func (j *job) copyUrgentRecords() []*copyTask {
	var previous []string
	for snapshots := 1; ; snapshots++ {
		tasks := j.newTasks()
		j.markerDeadline = time.Now().Add(cmp.Or(j.opts.markerWait, defaultMarkerWait))
		j.totalPartitions.Store(int32(len(tasks)))
		j.donePartitions.Store(0)
		j.reusedBytes.Store(0)
		j.copyPhase(tasks, unconsumedPhase)
		j.copyPhase(tasks, urgentCompactedPhase)
		var losses []string
		for _, t := range tasks {
			if loss := t.describeLoss(); loss != "" {
				losses = append(losses, loss)
			}
		}
		// The same losses as before mean that no application has consumed the deleted records.
		if len(losses) == 0 || slices.Equal(losses, previous) || snapshots == maxSnapshots {
			return tasks
		}
		previous = losses
		if err := j.replaceSnapshot(); err != nil {
			j.cancel(err)
			return nil
		}
	}
}

// replaceSnapshot reads the groups and the topics again. The partitions keep their extents, for reuse.
func (j *job) replaceSnapshot() error {
	next := j.snapshot
	next.index, next.omittedTopics = &index{Summary: j.Summary}, map[string][]string{}
	if err := next.readOffsets(j.ctx); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	extents := map[partitionKey][]extent{}
	for _, t := range j.Topics {
		if t.findIn(j.cluster.view.Load()) == nil {
			j.omitTopic(t.Name, omittedDeleted)
		}
		for p := range t.Partitions {
			extents[partitionKey{t.Name, t.ID, p}] = t.Partitions[p].Extents
		}
	}
	for _, t := range next.Topics {
		for p := range t.Partitions {
			t.Partitions[p].Extents = extents[partitionKey{t.Name, t.ID, p}]
		}
	}
	for _, name := range j.omittedTopics[omittedDeleted] {
		next.omitTopic(name, omittedDeleted)
	}
	j.Topics, j.Groups, j.TopicDefaults = next.Topics, next.Groups, next.TopicDefaults
	j.omittedTopics, j.gaps = next.omittedTopics, next.gaps
	j.knownProducers, j.hasHiddenTransactions = next.knownProducers, next.hasHiddenTransactions
	return j.checkGaps()
}

func (j *job) copyPhase(tasks []*copyTask, current phase) {
	tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *copyTask) bool { return t.phase != current })
	slices.SortStableFunc(tasks, func(a, b *copyTask) int { return cmp.Compare(a.rank(), b.rank()) })
	queue := make(chan *copyTask)
	var workers sync.WaitGroup
	for _, client := range j.clients {
		workers.Go(func() {
			writer := &packWriter{job: j}
			defer writer.flush()
			for t := range queue {
				j.handleTopicError(t.topic, j.copyPartition(client, writer, t))
				if t.phase == current {
					j.donePartitions.Add(1)
				}
			}
		})
	}
	prefetches := j.opts.BytesPerSecond <= 0 // With a rate, round trips are not the limit.
	for i := 0; i < len(tasks) && j.ctx.Err() == nil; i++ {
		if prefetches && i%prefetchTasks == 0 {
			prefetches = j.prefetch(tasks[i:min(i+prefetchTasks, len(tasks))])
		}
		queue <- tasks[i]
	}
	close(queue)
	workers.Wait()
}

// copyPartition runs a task. If that skips consumed records, it moves the task to bulkPhase.
func (j *job) copyPartition(client *fetchClient, writer *packWriter, t *copyTask) (err error) {
	reader := newPartitionReader(j.cluster, client, t.topic, int32(t.partition))
	reader.prefetched, t.prefetched = t.prefetched, nil
	j.mu.Lock()
	isDropped := j.dropped[t.topic]
	j.mu.Unlock()
	if isDropped {
		return nil
	}
	stored := t.stored()
	c := partitionCopy{job: j, reader: reader, writer: writer, stored: stored}
	// The open transactions must be known if their coordinators cannot be asked, so nothing is skipped then.
	if t.phase == unconsumedPhase && t.position > t.start && !j.hasHiddenTransactions {
		c.from, err = reader.findStableBatch(j.ctx, t.position)
		if err != nil {
			return err
		}
	}
	candidates := stored.Extents // An earlier phase has added what it could reuse.
	earlier := j.reuse.candidates[partitionKey{t.topic.Name, t.topic.ID, t.partition}]
	if len(candidates) == 0 && earlier != nil {
		candidates = earlier.extents
	}
	if err := c.run(j.ctx, candidates); err != nil {
		return err
	}
	t.wasOvertaken = c.wasOvertaken
	if c.from > stored.Start {
		extents := slices.DeleteFunc(slices.Clone(stored.Extents), func(e extent) bool { return e.To <= c.from })
		t.phase, t.unconsumed = bulkPhase, &partition{Start: min(c.from, stored.End), End: stored.End, Extents: extents}
		return nil
	}
	if t.unconsumed != nil && t.unconsumed.Start < stored.Start { // The log has lost unconsumed records since.
		j.setExtents(stored, t.unconsumed.Extents)
		stored.Start, stored.End = t.unconsumed.Start, t.unconsumed.End
	}
	j.reusedBytes.Add(c.reusedBytes)
	return nil
}

// reportLoss records a gap or a warning if the complete copy of a partition lacks something.
func (j *job) reportLoss(t *copyTask) {
	report := j.warnf // Retention routinely deletes the oldest records before a partition has its turn.
	switch loss := t.describeLoss(); {
	case j.dropped[t.topic]:
		return
	case loss != "":
		j.addRecordGap("%s", loss)
		return
	case t.stored().Start <= t.start, strings.HasSuffix(t.topic.Name, repartitionSuffix) && t.group != "":
		return
	case t.wasOvertaken && t.group == "":
		report = j.addRecordGap
	}
	report("offsets %d to %d of partition %s were deleted before they were copied; "+
		"raise the backup's rate or the topic's retention", t.start, t.stored().Start-1, t)
}
