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
func Open(ctx context.Context, o Options) (*Controller, error) {
	c, inspection, err := prepareOrReplace(ctx, o)
	if err != nil {
		return nil, err
	}
	if c.isMultiVoter(inspection) {
		c.multiVoter = true
		return c, c.joinQuorum(ctx, inspection)
	}

	c.handshake.set(peerHandshake{
		ClusterID: o.ClusterID,
		Node:      newVoter(o.NodeID, o.DirectoryID, o.Endpoints),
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

	if o.Serve != nil {
		o.Serve(c)
	}
	return c, nil
}

// prepareController inspects, formats and opens the log, checks the configured voters, and builds the
// controller. It does not start raft, which needs the voter set. If the inspected log fails to open, it
// returns the inspection with the error.
func prepareController(ctx context.Context, o Options) (c *Controller, inspection *Inspection, err error) {
	inspection = o.Inspected
	if inspection == nil {
		inspection, err = Inspect(o)
		if err != nil {
			return nil, nil, err
		}
	}
	inspection.image.ClusterID = o.ClusterID
	o.warnIfTimeoutsRaised()

	disk := &syncTrackingFS{FS: o.FS, clock: clock.WithoutOffset(o.Clock), logger: o.Logger}
	o.FS = disk
	dir, err := makeLogDir(o)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := removePartialFiles(o.FS, dir); err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := inspection.Format(o); err != nil {
		return nil, nil, fmt.Errorf("formatting the metadata log: %w", err)
	}

	log, err := inspection.openLog(ctx, o, dir)
	if err != nil {
		return nil, inspection, fmt.Errorf("opening the metadata log: %w", err)
	}
	bootstrap, err := inspection.bootstrapRecords(o)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("opening the metadata log: %w", err), log.Close())
	}

	configured, err := configuredVoters(o.Config)
	if err == nil {
		err = checkStaticVoters(o, inspection, configured)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), log.Close())
	}
	expectsPeers := configured.isMultiVoter() || o.joinsExistingQuorum(inspection)
	if inspection.needsBootstrap() && expectsPeers {
		// Bootstrapping or joining a quorum implies kraft.version 1.
		inspection.image.KRaftVersion = 1
	}

	c = newController(o, dir, inspection, log)
	c.staticVoters = configured
	c.replica.disk = disk
	if err := c.replica.voter.load(disk, dir); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("opening the metadata log: %w", err), log.Close())
	}
	c.bootstrap = fsm.BootstrapTransaction(bootstrap, config.Get(o.Config, config.MinInsyncReplicas))
	return c, inspection, nil
}

// openLog opens a controller's inspected log and aligns it with the snapshot.
func (f *Inspection) openLog(ctx context.Context, o Options, dir string) (*logstore.Log, error) {
	if err := f.ensureRaftIndex(ctx, o, dir); err != nil {
		return nil, err
	}
	log, err := openMetadataLog(ctx, o, dir)
	if err != nil {
		return nil, err
	}
	if err := alignLogWithSnapshot(o, log, f); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// checkStaticVoters returns an error if controller.quorum.voters conflicts with the directory. A
// node that continued as a single voter would form a cluster separate from its configured peers.
func checkStaticVoters(o Options, inspection *Inspection, configured voterSet) error {
	switch {
	case inspection.image.Voters != nil:
		return nil // As in Kafka, the voter set in the log takes precedence.
	case !inspection.needsBootstrap() && configured.isMultiVoter():
		return fmt.Errorf("%s belongs to a single-controller cluster, but controller.quorum.voters lists %v: "+
			"list only this node", o.Dir, configured.nodeIDs())
	}
	return nil
}

// alignLogWithSnapshot restarts the log at the snapshot's end offset if a crash interrupted the
// snapshot's installation.
func alignLogWithSnapshot(o Options, log metadataLog, inspection *Inspection) error {
	id := inspection.snapshot.id
	if inspection.staleLog {
		if err := log.TruncateFullyAndStartAt(id.EndOffset); err != nil {
			return err
		}
		if !inspection.snapshot.replacesLog {
			return nil
		}
		// Clear ReplacesLog in the raft index file, or the next startup would discard newly
		// appended records.
		return raftIndexFile{Index: inspection.snapshot.index}.write(o.FS, filepath.Join(o.Dir, metadataLogName), id)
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
func newController(o Options, dir string, inspection *Inspection, log metadataLog) *Controller {
	image := inspection.image
	if len(inspection.history) > 1 {
		// Voter sets in the log are published only once they are known to be committed.
		image = image.WithQuorum(inspection.history[0].controlRecords())
	}
	c := &Controller{
		o:             o,
		stateMachine:  newStateMachine(o),
		loader:        newMetadataLoader(log, image, inspection.snapshot.id.EndOffset),
		clientChanges: loggers.NewLimiter(o.Logger.With(loggers.Key, loggers.StateChange), o.Clock),
		queue:         make(chan *writeEvent, eventQueueSize),
		quit:          make(chan struct{}),
		failed:        make(chan struct{}),
		stopped:       make(chan struct{}),
	}
	c.loader.reportReplay(o.OnUpdate)

	r := &replica{
		o:              o,
		dir:            dir,
		log:            log,
		loader:         c.loader,
		proposals:      make(chan proposal, 1),
		proposalPermit: make(chan struct{}, 1),
		countedOffset:  log.LogEndOffset(),
	}

	store := &raftStore{
		fs:        o.FS,
		dir:       dir,
		log:       log,
		snapIndex: inspection.snapshot.index,
		snapTerm:  uint64(inspection.snapshot.id.Epoch),
		entries:   inspection.entries,
		history:   inspection.history,
	}

	r.snapshots = &snapshotGenerator{
		o:         o,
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
	c.fetchServer = newMetadataFetchServer(o, r)
	return c
}

// becomeSoleLeader elects this node as the only voter and applies the entire log.
func (c *Controller) becomeSoleLeader(inspection *Inspection) (err error) {
	r := c.replica
	// Count the existing log toward the snapshot size threshold. A multi-voter quorum instead
	// counts these bytes when raft commits the entries again.
	r.snapshots.bytesSinceSnapshot = inspection.bytes
	r.quorum, err = newQuorum(c.o, r.dir, r.store, inspection.state, nil, r)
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
	self := c.o.NodeID
	if c.o.NoBroker {
		self = fsm.NoBroker
	}
	c.active = c.newActiveController(r.quorum.epoch(), self, r.proposalPermit)
	return nil
}

// newActiveController creates the activeController of a leader that has applied its entire log.
// self is the ID of a colocated broker whose session never expires, or fsm.NoBroker. The loader
// must not run concurrently.
func (c *Controller) newActiveController(epoch, self int32, permit <-chan struct{}) *activeController {
	proposed := *c.loader.replay
	monotonic := clock.WithoutOffset(c.o.Clock)
	heartbeats := fsm.NewHeartbeatManager(
		proposed.Image(), self, config.Get(c.o.Config, config.BrokerSessionTimeoutMs), monotonic.Now(),
	)
	heartbeats.LastRecordOffset = c.loader.lastRecordOffset
	heartbeats.FetchOffset = func(id int32) int64 {
		if id == c.o.NodeID {
			return c.loader.applied.endOffset()
		}
		return c.fetchServer.replicas.endOffset(id)
	}
	return &activeController{
		o:              c.o,
		queue:          c.queue,
		eventsStarted:  &c.eventsStarted,
		applied:        &c.loader.applied,
		failed:         c.failed,
		epoch:          epoch,
		inheritsLog:    c.loader.sawRecords,
		proposed:       &proposed,
		config:         fsm.BrokerConfig(c.o.Config, proposed.Image(), c.o.NodeID),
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

// openMetadataLog opens the log in dir with recovery and without retention. If a crash interrupted a bulk
// append, it first truncates the invalid batches and afterwards syncs the remaining ones.
func openMetadataLog(ctx context.Context, o Options, dir string) (*logstore.Log, error) {
	interrupted, err := truncateUnsyncedTail(o.FS, dir)
	if err != nil {
		return nil, err
	}

	log, err := logstore.OpenLog(ctx, logstore.LogOptions{
		FS:             o.FS,
		Clock:          o.Clock,
		Logger:         o.Logger,
		Dir:            dir,
		Recover:        true,
		TopicPartition: logstore.TopicPartition{Topic: metadataTopicName},
		TopicID:        metadataTopicID,
		Config: logstore.Config{
			SegmentBytes:       config.Get(o.Config, config.MetadataLogSegmentBytes),
			SegmentIndexBytes:  10 << 20,
			IndexIntervalBytes: 4096,
			SegmentMs:          config.Get(o.Config, config.MetadataLogSegmentMs),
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
		if err := finishBulkAppend(o.FS, dir, log); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	return log, nil
}
