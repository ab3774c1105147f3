package controller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/metadata"
)

const (
	metadataTopicName = "__cluster_metadata"
	metadataLogName   = metadataTopicName + "-0"
)

// metadataTopicID is the id that Kafka gives the metadata topic.
var metadataTopicID = metadata.UUID{15: 1} //nolint:gochecknoglobals // a constant

// Open replays snapshot and log, and takes part in the quorum. It returns when the image has all that was committed. The
// only voter campaigns at once; one of several finds the others first. A directory that cannot be trusted is an error, and
// nothing in it was changed then.
func Open(ctx context.Context, o Options) (*Controller, error) {
	c, found, err := prepare(ctx, o)
	if err != nil {
		return nil, err
	}
	if c.several(found) {
		c.joins = true
		return c, c.join(ctx, found)
	}
	c.forming.set(introduction{ClusterID: o.ClusterID, Node: voterAt(o.NodeID, o.DirectoryID, o.Endpoints), Voters: found.image.Voters})
	if err := c.lead(found); err != nil {
		return nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.replica.log.Close())
	}
	first := c.begin(c.active)
	go c.run()
	if err = c.commit(ctx, func(fsm.View) ([]metadata.Record, error) { return nil, nil }); err == nil { // it waits for all before it
		err = <-first
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.Close())
	}
	if o.Serve != nil {
		o.Serve(c)
	}
	return c, nil
}

// prepare opens the log, and makes the controller's parts. Raft is not there yet: it has to know the voters.
func prepare(ctx context.Context, o Options) (c *Controller, found *Inspection, err error) {
	if found = o.Inspected; found == nil {
		if found, err = Inspect(o); err != nil {
			return nil, nil, err
		}
	}
	found.image.ClusterID = o.ClusterID
	disk := &progressFS{FS: o.FS, clock: clock.Steady(o.Clock)}
	o.FS = disk
	dir, err := makeLogDir(o)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := removeParts(o.FS, dir); err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := found.Format(o); err != nil {
		return nil, nil, fmt.Errorf("formatting the metadata log: %w", err)
	}
	if err := found.count(ctx, o, dir); err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	bootstrap, err := found.formatted(o)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	log, err := openMetadataLog(ctx, o, dir)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the metadata log: %w", err)
	}
	if err := startBehind(o, log, found); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("opening the metadata log: %w", err), log.Close())
	}
	named, err := namedVoters(o.Config)
	if err == nil {
		err = mayBegin(o, found, named)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), log.Close())
	}
	if found.fresh() && (named.several() || o.follows(found)) {
		found.image.KRaftVersion = 1 // it will be, once they have found each other
	}
	c = assemble(o, dir, found, log)
	c.named, c.replica.disk = named, disk
	c.bootstrap = fsm.BootstrapTransaction(bootstrap, config.Get(o.Config, config.MinInsyncReplicas))
	return c, found, nil
}

// mayBegin says whether the configuration and the directory name the same quorum. A node that went on as if it were alone would
// make a second cluster beside that of its peers.
func mayBegin(o Options, found *Inspection, named voters) error {
	switch {
	case found.image.Voters != nil:
		return nil // as in Kafka, the log's word counts
	case !found.fresh() && named.several():
		return fmt.Errorf("%s has the metadata of a cluster with this controller alone, but controller.quorum.voters names %v: "+
			"name this node alone there", o.Dir, named.ids())
	}
	return nil
}

// startBehind has a log begin behind its snapshot, where a crash came between the two.
func startBehind(o Options, log metadataLog, found *Inspection) error {
	if found.oldTail {
		err := log.TruncateFullyAndStartAt(found.snapshot.id.EndOffset)
		if err == nil && found.snapshot.takesOver { // what the log gets from now on counts
			err = raftIndexFile{Index: found.snapshot.index}.write(o.FS, filepath.Join(o.Dir, metadataLogName), found.snapshot.id)
		}
		return err
	}
	if end := log.LogEndOffset(); end != found.end {
		return fmt.Errorf("the log ends at %d after recovery, but its valid batches end at %d", end, found.end)
	}
	if found.end < found.snapshot.id.EndOffset {
		return log.TruncateFullyAndStartAt(found.snapshot.id.EndOffset)
	}
	return nil
}

// assemble makes the parts of a controller. None runs yet.
func assemble(o Options, dir string, found *Inspection, log metadataLog) *Controller {
	image := found.image
	if len(found.history) > 1 {
		image = image.WithQuorum(found.history[0].controls()) // the log's come when they are known to be committed
	}
	c := &Controller{
		o: o, machine: newMachine(o), queue: make(chan *change, queueLength),
		quit: make(chan struct{}), failed: make(chan struct{}), ended: make(chan struct{}),
		applier: newApplier(log, image, found.snapshot.id.EndOffset),
	}
	r := &replica{
		o: o, dir: dir, log: log, applier: c.applier, batches: make(chan proposal, 1), idle: make(chan struct{}, 1), counted: log.LogEndOffset(),
	}
	store := &raftStore{
		log: log, snapIndex: found.snapshot.index, snapTerm: uint64(found.snapshot.id.Epoch),
		entries: found.entries, history: found.history,
	}
	r.snapshots = &snapshots{
		o: o, dir: dir, log: log, publisher: c.applier.publisher, index: store.endAt, compact: store.compact,
		written: make(chan snapshotDone, 1),
	}
	r.snapshots.latest.Store(&found.snapshot.id)
	store.offered = func() snapshotID { return *r.snapshots.latest.Load() }
	r.store = store
	r.leader.Store(&leadership{id: -1, epoch: found.state.leaderEpoch})
	c.replica, c.feed = r, newFeed(o, r)
	return c
}

// lead makes the controller lead as the only voter, with all that is in the log applied.
func (c *Controller) lead(found *Inspection) (err error) {
	r := c.replica
	r.snapshots.bytesSince = found.bytes // where others vote, raft brings these entries again, and they are counted then
	if r.quorum, err = newQuorum(c.o, r.dir, r.store, found.state, nil, r); err != nil {
		return err
	}
	if err := r.quorum.campaign(); err != nil {
		return err
	}
	if err := r.advance(); err != nil {
		return err
	}
	end, _ := c.applier.committed.get()
	if err := c.applier.apply(end); err != nil {
		return err
	}
	r.ready()
	self := c.o.NodeID
	if c.o.NoBroker {
		self = fsm.NoBroker
	}
	c.active = c.newActive(r.quorum.epoch(), self, r.idle)
	return nil
}

// newActive makes the active part of a leader that has applied all that is in the log. self is the broker that lives and dies
// with it, or noBroker. Nothing may be applied meanwhile.
func (c *Controller) newActive(epoch, self int32, idle <-chan struct{}) *active {
	proposed := *c.applier.replay
	steady := clock.Steady(c.o.Clock)
	alive := fsm.NewHeartbeatManager(proposed.Image(), self, config.Get(c.o.Config, config.BrokerSessionTimeoutMs), steady.Now())
	alive.FetchOffset = func(id int32) int64 {
		if id == c.o.NodeID {
			return c.applier.reached.now()
		}
		return c.feed.observers.end(id)
	}
	return &active{
		o: c.o, queue: c.queue, reached: &c.applier.reached, failed: c.failed,
		epoch: epoch, proposed: &proposed, values: fsm.BrokerConfig(c.o.Config, proposed.Image(), c.o.NodeID), next: c.applier.next,
		batches: c.replica.batches, idle: idle,
		sessions: alive, steady: steady, stalled: c.replica.stalled, counts: &c.replica.counts,
	}
}

// begin gives an active part that does not run yet its first change. Nothing may be applied meanwhile.
func (c *Controller) begin(a *active) <-chan error {
	first := &change{done: make(chan error, 1), decide: func(fsm.View) ([]metadata.Record, error) { return c.firstRecords(), nil }}
	a.take(first)
	return first.done
}

// firstRecords are what a fresh active controller writes: the end of a transaction that its predecessor left
// open, or the bootstrap records into an empty log.
func (c *Controller) firstRecords() []metadata.Record {
	switch {
	case c.applier.replay.Open() && len(c.Image().Features()) == 0: // the bootstrap
		return append([]metadata.Record{&metadata.AbortTransactionRecord{}}, c.bootstrap...)
	case c.applier.replay.Open():
		return []metadata.Record{&metadata.AbortTransactionRecord{}}
	case !c.applier.sawRecords:
		return c.bootstrap
	}
	return nil
}

func openMetadataLog(ctx context.Context, o Options, dir string) (*logstore.Log, error) {
	return logstore.OpenLog(ctx, logstore.LogOptions{
		FS: o.FS, Clock: o.Clock, Logger: o.Logger, Dir: dir, Recover: true,
		TopicPartition: logstore.TopicPartition{Topic: metadataTopicName}, TopicID: metadataTopicID,
		Config: logstore.Config{
			SegmentBytes: config.Get(o.Config, config.MetadataLogSegmentBytes), SegmentIndexBytes: 10 << 20, IndexIntervalBytes: 4096,
			SegmentMs: config.Get(o.Config, config.MetadataLogSegmentMs), RetentionBytes: -1, RetentionMs: -1,
			FlushMessages: math.MaxInt64, FlushMs: math.MaxInt64, CleanupDelete: true,
		},
	})
}
