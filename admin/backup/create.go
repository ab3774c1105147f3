package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"minikafka/admin"
	"minikafka/internal/lib/objstore"
	"minikafka/internal/spec/mirrorspec"
)

const (
	defaultTimeout = 2 * time.Minute
	defaultWorkers = 3
	// spareBuffers is the number of packs that can be in flight while every worker fills one.
	spareBuffers  = 2
	maxFetchBytes = 2 << 20
	// heartbeatInterval is the time between two writes of the document "running". A backup without a write for
	// heartbeatTimeout counts as interrupted. A wrong verdict makes the backup fail, and cannot damage it.
	heartbeatInterval = 30 * time.Second
	heartbeatTimeout  = 5 * time.Minute
	// progressInterval is the time between progress reports, and the least time between writes of "progress".
	progressInterval = 500 * time.Millisecond
	// stopTimeout bounds the writes with which a failed backup saves its progress.
	stopTimeout = 3 * time.Second
	// maxWarnings bounds the warnings about single partitions.
	maxWarnings = 100
)

// CreateOptions configures Create. The zero value backs up the whole cluster incrementally.
type CreateOptions struct {
	Selection
	// Full copies all records again. It still resumes an interrupted full backup.
	Full bool
	// AllowIncomplete lists what the principal may not read in Summary.Gaps, instead of failing.
	AllowIncomplete bool
	// BytesPerSecond limits the rate at which records are copied. Zero means unlimited.
	BytesPerSecond int64
	// Timeout is the time for which a request to the cluster is retried. Zero means 2 minutes.
	Timeout time.Duration
	// OnProgress, if not nil, is called serially about twice a second.
	OnProgress func(Progress)

	// onStart is set by a schedule. It is called before the first write to the store.
	onStart       func(context.Context, catalog, ID) (Origin, error)
	session       string
	omitsOffline  bool
	onFetch       func(offset int64, resp *fetched)
	checkFraction float64
	markerWait    time.Duration
	memoryLimits
}

// Progress describes a running backup or verification.
type Progress struct {
	// Done and Total count partitions in a backup, and objects in a verification.
	Done, Total int
	// Bytes counts the bytes that were copied or verified, and ReusedBytes those of earlier backups.
	Bytes, ReusedBytes int64
	// Retrying is the error of a request to the cluster that is being retried, or nil.
	Retrying error
}

// job is one run of Create.
type job struct {
	snapshot
	repository     *Repository
	opts           CreateOptions
	limiter        *rate.Limiter
	packBytes      int
	markerDeadline time.Time
	reuse          reusePlan // It does not change while records are copied.
	running        *index    // The document "running".
	foundDamage    error
	newestBase     ID // The newest complete backup that planReuse has read.

	// ctx is canceled by the first failure of a worker or an upload.
	ctx     context.Context //nolint:containedctx // uploads outlive the worker that starts them
	cancel  context.CancelCauseFunc
	clients []*fetchClient // One for each worker.
	buffers chan []byte
	uploads sync.WaitGroup

	packCount, donePartitions, totalPartitions atomic.Int32
	copiedBytes, reusedBytes                   atomic.Int64
	retrying                                   atomic.Pointer[error]

	// mu guards the following fields, and the warnings, gaps and partitions of the snapshot.
	mu       sync.Mutex
	uploaded map[packName]pack
	dropped  map[*topic]bool // The topics that were deleted or denied while they were copied.
	extents  int             // The number of extents in the index.
}

// Create backs up the cluster of client. If it fails or is interrupted, earlier backups are unaffected, and the
// next call reuses the records that this one has stored. A backup in the state HasGaps is not an error.
func (r *Repository) Create(ctx context.Context, client *kgo.Client, opts CreateOptions) (*Details, error) {
	j, err := r.newJob(client, opts)
	if err != nil {
		return nil, err
	}
	j.ctx, j.cancel = context.WithCancelCause(ctx)
	defer j.cancel(nil)
	stopReports := runPeriodically(progressInterval, j.reportProgress)
	defer stopReports()
	if err := j.prepare(ctx); err != nil {
		return nil, err
	}
	stopSaving := runPeriodically(progressInterval, j.newSaver())
	err = j.copyRecords()
	stopSaving()
	if err == nil {
		err = j.commit(ctx)
	}
	if err != nil {
		j.stop(ctx)
		return nil, err
	}
	if j.Series == "" { // A schedule does this after it has recorded the backup.
		if err := r.deleteSuperseded(ctx, &j.Summary); err != nil {
			j.Warnings = append(j.Warnings, fmt.Sprintf("failed to remove interrupted backups: %v", err))
		}
	}
	details := newDetails(j.index, Complete)
	details.foundDamage, details.damagedBackup = j.foundDamage, j.newestBase
	return details, nil
}

func (r *Repository) newJob(client *kgo.Client, opts CreateOptions) (*job, error) {
	exclude, err := compileExclude(opts.Exclude)
	if err != nil {
		return nil, err
	}
	opts.Only = slices.Compact(slices.Sorted(slices.Values(opts.Only)))
	opts.workers = cmp.Or(opts.workers, defaultWorkers)
	opts.checkFraction = cmp.Or(opts.checkFraction, defaultCheckFraction)
	j := &job{
		repository: r, opts: opts, limiter: newRateLimiter(opts.BytesPerSecond),
		packBytes: cmp.Or(opts.packBytes, defaultPackBytes), buffers: make(chan []byte, opts.workers+spareBuffers),
		uploaded: map[packName]pack{}, dropped: map[*topic]bool{},
	}
	if opts.BytesPerSecond > 0 {
		j.packBytes = min(j.packBytes, int(min(max(opts.BytesPerSecond/2, minPackBytes), defaultPackBytes)))
	}
	for range cap(j.buffers) {
		j.buffers <- nil // A buffer is allocated when it is first needed.
	}
	j.snapshot = snapshot{
		index:   &index{Summary: Summary{Selection: opts.Selection, Full: opts.Full, Session: opts.session}},
		exclude: exclude, omittedTopics: map[string][]string{}, omitsOffline: opts.omitsOffline,
		starts: map[partitionKey]int64{},
		cluster: &cluster{
			client: client, timeout: cmp.Or(opts.Timeout, defaultTimeout),
			onRetry: func(err error) { j.retrying.Store(&err) }, onFetch: opts.onFetch,
		},
	}
	return j, nil
}

// runPeriodically calls tick on another goroutine. stop waits for a call in progress.
func runPeriodically(interval time.Duration, tick func()) (stop func()) {
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				tick()
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		wg.Wait()
	}
}

func (j *job) reportProgress() {
	if j.opts.OnProgress != nil {
		j.opts.OnProgress(Progress{
			Done: int(j.donePartitions.Load()), Total: int(j.totalPartitions.Load()),
			Bytes: j.copiedBytes.Load(), ReusedBytes: j.reusedBytes.Load(),
			Retrying: *cmp.Or(j.retrying.Load(), new(error)),
		})
	}
}

// prepare reads the store and the cluster, and writes the document "running".
func (j *job) prepare(ctx context.Context) error {
	c, err := j.repository.readCatalog(ctx)
	if err != nil {
		return err
	}
	j.Start = time.Now()
	j.ID = newID(cmp.Or(c.newest(), new(Entry)).ID.sequence()+1, j.Start)
	if err := cmp.Or(j.read(ctx), j.checkGaps()); err != nil {
		return err
	}
	j.Incarnation = findIncarnation(c, &j.Summary, len(j.cluster.view.Load().Topics) > len(j.InternalTopicIDs))
	if j.opts.onStart != nil {
		j.Origin, err = j.opts.onStart(ctx, c, j.ID)
		if err != nil {
			return err
		}
	}
	if err := j.planReuse(ctx, c); err != nil {
		return err
	}
	j.running = &index{Summary: j.Summary, Uses: j.Uses}
	err = j.repository.writeDocument(ctx, runningObject, j.running)
	if err != nil {
		return err
	}
	stopHeartbeats := runPeriodically(heartbeatInterval, j.writeHeartbeat)
	defer stopHeartbeats()
	err = j.confirmReuse(ctx)
	if err != nil {
		j.stop(ctx)
	}
	return err
}

// checkGaps returns an error if the principal may not read something that the backup needs.
func (j *job) checkGaps() error {
	if len(j.gaps) == 0 || j.opts.AllowIncomplete {
		return nil
	}
	fix := "Grant the ACLs, or add --allow-incomplete to back up the rest"
	if j.opts.onStart != nil {
		fix = "Grant the ACLs to the principal of the brokers"
	}
	return admin.Errorf(admin.ErrRejected, "the backup would be incomplete:\n  %s\n%s",
		strings.Join(j.gaps.Messages(), "\n  "), fix)
}

// findIncarnation returns the incarnation that own continues, or the next one. A cluster counts as erased if it has
// lost all its internal topics, or, if it had none, all its other topics.
func findIncarnation(c catalog, own *Summary, hasUserTopics bool) (next int) {
	seen := map[int]bool{}
	for _, e := range slices.Backward(c) {
		if e.State == Incomplete || !e.hasSummary() || e.ClusterID != own.ClusterID || seen[e.Incarnation] {
			continue
		}
		seen[e.Incarnation] = true
		isKept := func(id mirrorspec.TopicID) bool { return slices.Contains(own.InternalTopicIDs, id) }
		keepsUserTopics := hasUserTopics || e.TopicCount == 0
		continuesWithoutInternal := len(e.InternalTopicIDs) == 0 && keepsUserTopics
		if slices.ContainsFunc(e.InternalTopicIDs, isKept) || continuesWithoutInternal {
			return e.Incarnation
		}
		next = max(next, e.Incarnation+1)
	}
	return next
}

// handleTopicError drops a topic that was deleted or may not be read. Any other error fails the backup.
func (j *job) handleTopicError(t *topic, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case err == nil || j.dropped[t]:
	case errors.Is(err, errTopicDeleted):
		j.dropped[t] = true
		j.omitTopic(t.Name, omittedDeleted)
	case admin.IsAuthorizationError(err):
		j.dropped[t] = true
		j.addTopicGap(t.Name)
		if err := j.checkGaps(); err != nil {
			j.cancel(err)
		}
	default:
		j.cancel(err)
	}
}

func (j *job) fetchBytes() int32 { return int32(min(j.packBytes/2, maxFetchBytes)) }

func (j *job) setExtents(p *partition, extents []extent) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.countExtents(len(extents) - len(p.Extents))
	p.Extents = extents
}

func (j *job) insertExtent(p *partition, e extent) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.countExtents(1)
	i, _ := slices.BinarySearchFunc(p.Extents, e, func(a, b extent) int { return cmp.Compare(a.From, b.From) })
	p.Extents = slices.Insert(p.Extents, i, e)
}

func (j *job) warnf(format string, args ...any) {
	j.appendMessage(&j.Warnings, fmt.Sprintf(format, args...))
}

// addRecordGap records that the copy of a partition may differ from its log at the start of the backup.
func (j *job) addRecordGap(format string, args ...any) {
	j.appendMessage(&j.RecordGaps, fmt.Sprintf(format, args...))
}

func (j *job) appendMessage(list *[]string, message string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case slices.Contains(*list, message): // Several phases can copy a partition.
	case len(*list) < maxWarnings:
		*list = append(*list, message)
	case len(*list) == maxWarnings:
		*list = append(*list, "further messages are omitted")
	}
}

// reportDamage records that an earlier backup is damaged.
func (j *job) reportDamage(err error) {
	j.foundDamage = err
	j.warnf("%v; check the earlier backups with minikafka backup verify", err)
}

// upload stores a pack in the background and then frees its buffer.
func (j *job) upload(name packName, data []byte) {
	j.uploads.Go(func() {
		if len(data) > 0 {
			if err := j.repository.store.Put(j.ctx, name.key(), data); err != nil {
				j.cancel(err) // The store may still be reading the buffer, so it is not reused.
				return
			}
			p := pack{Size: int64(len(data)), Checksum: xxhash.Sum64(data), CheckedBy: j.ID.sequence()}
			j.mu.Lock()
			j.uploaded[name] = p
			j.mu.Unlock()
		}
		if cap(data) > j.packBytes {
			data = nil
		}
		j.buffers <- data[:0]
	})
}

// lookupPack returns a pack that is in the store. The caller holds j.mu, or the copy has ended.
func (j *job) lookupPack(name packName) (pack, bool) {
	if p, ok := j.uploaded[name]; ok {
		return p, true
	}
	p, ok := j.reuse.packs[name]
	return p, ok
}

// commit makes the backup complete.
func (j *job) commit(ctx context.Context) error {
	listing, err := j.repository.listPacks(ctx, dataDir)
	if err != nil {
		return err
	}
	if err := cmp.Or(j.checkNotDeleted(ctx), j.finishIndex(listing)); err != nil {
		return err
	}
	if err := j.checkNotArchived(ctx, listing); err != nil {
		return fmt.Errorf("the backup could not be restored: %w", err)
	}
	if err := j.repository.writeDocument(ctx, indexObject, j.index); err != nil {
		return err
	}
	if err := j.repository.writeDocument(ctx, summaryObject, &index{Summary: j.Summary}); err != nil {
		return err
	}
	if err := j.checkNotDeleted(ctx); err != nil {
		return err
	}
	// The summary takes precedence over these documents, so the backup is complete even if they remain.
	for _, name := range []string{progressObject, runningObject} {
		if err := j.repository.store.Delete(ctx, j.ID.key(name)); err != nil {
			j.Warnings = append(j.Warnings, err.Error())
			break
		}
	}
	return nil
}

// checkNotArchived fails if the bucket has archived a pack during the backup. A read of each such pack decides that,
// because some servers have a readable class with the name of an archive.
func (j *job) checkNotArchived(ctx context.Context, listing map[packName]objstore.Object) error {
	for name := range j.Packs {
		if !listing[name].IsArchived {
			continue
		}
		if _, err := j.repository.store.Get(ctx, name.key(), 0, 1); err != nil {
			return checkRead(name, nil, err, 0, 0)
		}
	}
	return nil
}

func (j *job) checkNotDeleted(ctx context.Context) error {
	objects, err := j.repository.store.List(ctx, backupsDir+"/"+string(j.ID))
	has := func(name string) bool {
		return slices.ContainsFunc(objects, func(o objstore.Object) bool { return o.Key == j.ID.key(name) })
	}
	wasDeleted := !has(runningObject) || has(abortedMarker) || has(deletedMarker)
	if err == nil && wasDeleted {
		return admin.Errorf(admin.ErrRejected, "backup %s was deleted while it was running; start another one", j.ID)
	}
	return err
}

// finishIndex completes the index, and checks it against a listing of the packs.
func (j *job) finishIndex(listing map[packName]objstore.Object) (err error) {
	j.Topics = slices.DeleteFunc(j.Topics, func(t *topic) bool { return j.dropped[t] })
	j.Packs = map[packName]pack{}
	j.eachExtent(func(_ *topic, e *extent) {
		p, _ := j.lookupPack(e.Pack)
		p.ModifiedMs = cmp.Or(p.ModifiedMs, listing[e.Pack].ModTime.UnixMilli())
		j.Packs[e.Pack] = p
		err = cmp.Or(err, checkListed(listing, e.Pack, p.Size))
	})
	if err != nil {
		return fmt.Errorf("the store lost data during the backup: %w", err)
	}
	j.finish()
	j.CopiedBytes = j.copiedBytes.Load()
	j.DurationMs = time.Since(j.Start).Milliseconds()
	return j.validate(true)
}
