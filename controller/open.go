package controller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
)

const (
	metadataTopicName = topics.ClusterMetadata
	metadataLogName   = topics.ClusterMetadataDir
)

// metadataTopicID is Kafka's fixed topic ID for __cluster_metadata.
var metadataTopicID = metadata.UUID{15: 1} //nolint:gochecknoglobals // never modified

// Open replays the snapshot and log, joins the quorum, and returns when the image includes all
// committed records. A single voter elects itself immediately; otherwise Open waits for a leader.
// If the directory fails validation, Open returns an error without modifying it. Damage that only
// opening the log reveals is handled as in InspectOrReplace.
func Open(ctx context.Context, opts Options) (*Controller, error) {
	c, inspection, err := prepareOrReplace(ctx, opts)
	if err != nil {
		return nil, err
	}
	if c.isMultiVoter(inspection) {
		c.multiVoter = true
		return c, c.joinQuorum(ctx, inspection)
	}

	c.handshake.set(peerHandshake{
		ClusterID: opts.ClusterID,
		Node:      newVoter(opts.NodeID, opts.DirectoryID, opts.Endpoints),
		Voters:    inspection.image.Voters,
	})
	if err := c.becomeSoleLeader(inspection); err != nil {
		return nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.replica.log.Close())
	}

	activation := c.processActivationEvent(c.active)
	go c.run()
	// Commit an event without records to wait until the activation records are applied.
	err = c.commit(ctx, func(fsm.View) ([]metadata.Record, error) { return nil, nil })
	if err == nil {
		err = <-activation
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.Close())
	}

	if opts.Serve != nil {
		opts.Serve(c)
	}
	return c, nil
}

// prepareController inspects, formats and opens the log, checks the configured voters, and builds
// the controller. It does not start raft, which needs the voter set. If the inspected log fails to
// open, it returns the inspection with the error.
func prepareController(ctx context.Context, opts Options) (c *Controller, inspection *Inspection, err error) {
	inspection = opts.Inspected
	if inspection == nil {
		inspection, err = Inspect(opts)
		if err != nil {
			return nil, nil, err
		}
	}
	inspection.image.ClusterID = opts.ClusterID
	opts.warnIfTimeoutsRaised()

	disk := &syncTrackingFS{FS: opts.FS, clock: clock.WithoutOffset(opts.Clock), logger: opts.Logger}
	opts.FS = disk
	dir, err := makeLogDir(opts)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := removePartialFiles(opts.FS, dir); err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := inspection.Format(opts); err != nil {
		return nil, nil, fmt.Errorf("formatting the metadata log: %w", err)
	}

	log, err := inspection.openLog(ctx, opts, dir)
	if err != nil {
		return nil, inspection, fmt.Errorf("opening the metadata log: %w", err)
	}
	bootstrap, err := inspection.bootstrapRecords(opts)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("opening the metadata log: %w", err), log.Close())
	}

	configured, err := configuredVoters(opts.Config)
	if err == nil {
		err = checkStaticVoters(opts, inspection, configured)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), log.Close())
	}
	expectsPeers := configured.isMultiVoter() || opts.joinsExistingQuorum(inspection)
	if inspection.needsBootstrap() && expectsPeers {
		// Bootstrapping or joining a quorum implies kraft.version 1.
		inspection.image.KRaftVersion = 1
	}

	c = newController(opts, dir, inspection, log)
	c.staticVoters = configured
	c.replica.disk = disk
	if err := c.replica.voter.load(disk, dir); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("opening the metadata log: %w", err), log.Close())
	}
	c.bootstrap = fsm.BootstrapTransaction(bootstrap, config.Get(opts.Config, config.MinInsyncReplicas))
	return c, inspection, nil
}

// openLog opens a controller's inspected log and aligns it with the snapshot.
func (in *Inspection) openLog(ctx context.Context, opts Options, dir string) (*logstore.Log, error) {
	if err := in.ensureRaftIndex(ctx, opts, dir); err != nil {
		return nil, err
	}
	log, err := openMetadataLog(ctx, opts, dir)
	if err != nil {
		return nil, err
	}
	if err := alignLogWithSnapshot(opts, log, in); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// checkStaticVoters returns an error if controller.quorum.voters conflicts with the directory. A
// node that continued as a single voter would form a cluster separate from its configured peers.
func checkStaticVoters(opts Options, inspection *Inspection, configured voterSet) error {
	switch {
	case inspection.image.Voters != nil:
		return nil // As in Kafka, the voter set in the log takes precedence.
	case !inspection.needsBootstrap() && configured.isMultiVoter():
		return fmt.Errorf("%s belongs to a single-controller cluster, but controller.quorum.voters lists %v: "+
			"list only this node", opts.Dir, configured.nodeIDs())
	}
	return nil
}

// alignLogWithSnapshot restarts the log at the snapshot's end offset if a crash interrupted the
// snapshot's installation.
func alignLogWithSnapshot(opts Options, log metadataLog, inspection *Inspection) error {
	id := inspection.snapshot.id
	// A log is stale if the snapshot supersedes all of it, including any batches beyond the
	// snapshot's end. A log that is merely shorter than the snapshot is handled below.
	if inspection.staleLog {
		if err := log.TruncateFullyAndStartAt(id.EndOffset); err != nil {
			return err
		}
		if !inspection.snapshot.replacesLog {
			return nil
		}
		// Clear ReplacesLog in the raft index file, or the next startup would discard newly
		// appended records.
		indexFile := raftIndexFile{Index: inspection.snapshot.index}
		return indexFile.write(opts.FS, filepath.Join(opts.Dir, metadataLogName), id)
	}

	end := log.LogEndOffset()
	switch {
	case end < id.EndOffset && inspection.endOffset <= id.EndOffset: // Includes a log that has no segment left.
		return log.TruncateFullyAndStartAt(id.EndOffset)
	case end != inspection.endOffset:
		return fmt.Errorf("the log ends at %d after recovery, but its valid batches end at %d",
			end, inspection.endOffset)
	}
	return nil
}

// newController wires up a controller's components without starting them.
func newController(opts Options, dir string, inspection *Inspection, log metadataLog) *Controller {
	image := inspection.image
	if len(inspection.history) > 1 {
		// Voter sets in the log are published only once they are known to be committed.
		image = image.WithQuorum(inspection.history[0].controlRecords())
	}
	c := &Controller{
		opts:          opts,
		stateMachine:  newStateMachine(opts),
		loader:        newMetadataLoader(log, image, inspection.snapshot.id.EndOffset),
		clientChanges: loggers.NewLimiter(opts.Logger.With(loggers.Key, loggers.StateChange), opts.Clock),
		queue:         make(chan *writeEvent, eventQueueSize),
		quit:          make(chan struct{}),
		failed:        make(chan struct{}),
		stopped:       make(chan struct{}),
	}
	c.loader.reportReplay(opts.OnUpdate)

	r := &replica{
		opts:           opts,
		dir:            dir,
		log:            log,
		loader:         c.loader,
		proposals:      make(chan proposal, 1),
		proposalPermit: make(chan struct{}, 1),
		countedOffset:  log.LogEndOffset(),
	}

	store := &raftStore{
		fs:        opts.FS,
		dir:       dir,
		log:       log,
		snapIndex: inspection.snapshot.index,
		snapTerm:  uint64(inspection.snapshot.id.Epoch),
		entries:   inspection.entries,
		history:   inspection.history,
	}

	r.snapshots = &snapshotGenerator{
		opts:      opts,
		dir:       dir,
		log:       log,
		publisher: c.loader.publisher,
		index:     store.indexForEndOffset,
		compact:   store.compact,
		written:   make(chan snapshotResult, 1),
	}
	r.snapshots.latest.Store(&inspection.snapshot.id)
	store.latestSnapshot = func() snapshotID { return *r.snapshots.latest.Load() }
	r.store = store
	r.leader.Store(&leaderAndEpoch{id: -1, epoch: inspection.state.leaderEpoch})
	c.replica = r
	c.fetchServer = newMetadataFetchServer(opts, r)
	return c
}

// becomeSoleLeader elects this node as the only voter and applies the entire log.
func (c *Controller) becomeSoleLeader(inspection *Inspection) (err error) {
	r := c.replica
	// Count the existing log toward the snapshot size threshold. A multi-voter quorum instead
	// counts these bytes when raft commits the entries again.
	r.snapshots.bytesSinceSnapshot = inspection.bytes
	r.quorum, err = newQuorum(c.opts, r.dir, r.store, inspection.state, nil /* members */, r)
	if err != nil {
		return err
	}

	if err := r.quorum.campaign(); err != nil {
		return err
	}
	if err := r.processReady(); err != nil {
		return err
	}

	end, _ := c.loader.committed.get()
	if err := c.loader.apply(end); err != nil {
		return err
	}
	r.releaseProposalPermit()
	self := c.opts.NodeID
	if c.opts.NoBroker {
		self = fsm.NoBroker
	}
	c.active = c.newActiveController(r.quorum.epoch(), self, r.proposalPermit)
	return nil
}

// newActiveController creates the activeController of a leader that has applied its entire log.
// self is the ID of a colocated broker whose session never expires, or fsm.NoBroker. The loader
// must not run concurrently.
func (c *Controller) newActiveController(epoch, self int32, permit <-chan struct{}) *activeController {
	proposed := *c.loader.replay // A copy, so that proposals do not change the loader's image.
	monotonic := clock.WithoutOffset(c.opts.Clock)
	heartbeats := fsm.NewHeartbeatManager(
		proposed.Image(), self, config.Get(c.opts.Config, config.BrokerSessionTimeoutMs), monotonic.Now(),
	)
	heartbeats.LastRecordOffset = c.loader.lastRecordOffset
	heartbeats.FetchOffset = func(id int32) int64 {
		if id == c.opts.NodeID {
			return c.loader.applied.endOffset()
		}
		return c.fetchServer.replicas.endOffset(id)
	}
	return &activeController{
		opts:           c.opts,
		queue:          c.queue,
		eventsStarted:  &c.eventsStarted,
		applied:        &c.loader.applied,
		failed:         c.failed,
		epoch:          epoch,
		inheritsLog:    c.loader.sawRecords,
		proposed:       &proposed,
		config:         fsm.BrokerConfig(c.opts.Config, proposed.Image(), c.opts.NodeID),
		nextOffset:     c.loader.nextOffset,
		proposals:      c.replica.proposals,
		proposalPermit: permit,
		heartbeats:     heartbeats,
		monotonic:      monotonic,
		stalled:        c.replica.stalled,
		metrics:        &c.replica.metrics,
	}
}

// processActivationEvent processes the first event of an activeController that is not yet running.
// The loader must not run concurrently.
func (c *Controller) processActivationEvent(a *activeController) <-chan error {
	activation := &writeEvent{
		done:     make(chan error, 1),
		generate: func(fsm.View) ([]metadata.Record, error) { return c.activationRecords(), nil },
	}
	a.processEvent(activation)
	return activation.done
}

// activationRecords returns the records that a new active controller writes first: an abort for a
// transaction that its predecessor left open, and the bootstrap records if the log lacks them.
func (c *Controller) activationRecords() []metadata.Record {
	switch {
	case c.loader.replay.InTransaction() && len(c.Image().Features()) == 0:
		// The bootstrap transaction was interrupted.
		return append([]metadata.Record{&metadata.AbortTransactionRecord{}}, c.bootstrap...)
	case c.loader.replay.InTransaction():
		return []metadata.Record{&metadata.AbortTransactionRecord{}}
	case !c.loader.sawRecords:
		return c.bootstrap
	}
	return nil
}

// openMetadataLog opens the log in dir with recovery and without retention. If a crash interrupted
// a bulk append, it first truncates the invalid batches and afterwards syncs the remaining ones.
func openMetadataLog(ctx context.Context, opts Options, dir string) (*logstore.Log, error) {
	interrupted, err := truncateUnsyncedTail(opts.FS, dir)
	if err != nil {
		return nil, err
	}

	log, err := logstore.OpenLog(ctx, logstore.LogOptions{
		FS:             opts.FS,
		Clock:          opts.Clock,
		Logger:         opts.Logger,
		Dir:            dir,
		TopicPartition: logstore.TopicPartition{Topic: metadataTopicName},
		TopicID:        metadataTopicID,
		Config: logstore.Config{
			SegmentBytes:       config.Get(opts.Config, config.MetadataLogSegmentBytes),
			SegmentIndexBytes:  10 << 20,
			IndexIntervalBytes: 4096,
			SegmentMs:          config.Get(opts.Config, config.MetadataLogSegmentMs),
			RetentionBytes:     -1,
			RetentionMs:        -1,
			FlushMessages:      math.MaxInt64,
			FlushMs:            math.MaxInt64,
			CleanupDelete:      true,
		},
	})
	if err != nil {
		return nil, err
	}

	if interrupted {
		if err := finishBulkAppend(opts.FS, dir, log); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	return log, nil
}
