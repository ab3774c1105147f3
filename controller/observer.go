package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Observer is a broker's copy of the metadata log of a quorum in which it has no vote. It finds the active controller,
// fetches what is committed, and publishes it as a Controller does. It speaks Apache Kafka's protocol, so the quorum may
// be Apache Kafka's.
type Observer struct {
	o         Options
	servers   []string // host:port where controllers may be found
	log       *logstore.Log
	dir       string
	applier   *applier
	snapshots *snapshots
	state     quorumState
	client    protocol.Client
	first     chan int64 // gets the end of what was committed when a leader first answered

	leader  leaderMark
	way     *forwarder
	running context.Context //nolint:containedctx // until stop
	stop    context.CancelFunc
	ended   chan struct{}
	err     error // read after ended
}

// Times of the fetch loop, Kafka's (controller.quorum.*).
const (
	observerWait = 500 * time.Millisecond
	observerMax  = 1 << 20 // bytes of an answer
	// applyWait is how long a fetch waits for the image to have what the last one brought: so the offset that it
	// reports is, as a rule, what is true on this broker.
	applyWait = 50 * time.Millisecond
)

// Observe opens the copy and follows the quorum, which is found at servers. It returns when the image has all that was
// committed when the active controller was found: an older one would call live logs strays.
func Observe(ctx context.Context, o Options, servers []string) (*Observer, error) {
	ob, err := newObserver(ctx, o, servers)
	if err != nil {
		return nil, err
	}
	first := ob.first
	go ob.run(ob.running)
	if err := ob.applier.awaitImage(ctx, o, first); err != nil {
		return nil, errors.Join(fmt.Errorf("finding the active controller at %v: %w", servers, err), ob.Close())
	}
	return ob, nil
}

// newObserver opens the copy.
func newObserver(ctx context.Context, o Options, servers []string) (*Observer, error) {
	dir := filepath.Join(o.Dir, metadataLogName)
	found, err := inspectCopy(o, dir)
	if err != nil {
		return nil, fmt.Errorf("reading the copy of the metadata log: %w", err)
	}
	found.image.ClusterID = o.ClusterID
	if err := errors.Join(o.FS.MkdirAll(dir, 0o755), removeParts(o.FS, dir)); err != nil {
		return nil, fmt.Errorf("opening the copy of the metadata log: %w", err)
	}
	log, err := openMetadataLog(ctx, o, dir)
	if err != nil {
		return nil, fmt.Errorf("opening the copy of the metadata log: %w", err)
	}
	if found.end < found.snapshot.id.EndOffset {
		if err := log.TruncateFullyAndStartAt(found.snapshot.id.EndOffset); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	ob := &Observer{
		o: o, servers: servers, log: log, dir: dir, state: found.state, applier: newApplier(log, found.image, found.snapshot.id.EndOffset),
		client: protocol.Client{ID: "raft-client-" + strconv.Itoa(int(o.NodeID)), AskVersions: true, Dial: o.dialController()}, ended: make(chan struct{}),
	}
	ob.way = &forwarder{o: o, leader: &ob.leader, links: newLinks(o), applied: &ob.applier.reached, image: ob.Image}
	ob.state.version, ob.first = 1, make(chan int64, 1)
	ob.snapshots = &snapshots{
		o: o, dir: dir, log: log, publisher: ob.applier.publisher, written: make(chan snapshotDone, 1), bytesSince: found.bytes,
		index: func(int64) (uint64, bool) { return 0, true }, compact: func(uint64) {},
	}
	ob.snapshots.latest.Store(&found.snapshot.id)
	ob.running, ob.stop = context.WithCancel(context.Background())
	return ob, nil
}

// inspectCopy puts a damaged copy aside and begins a new one: the controllers have it all. A power failure may tear the copy
// anywhere, as nothing waits for it to be on disk.
func inspectCopy(o Options, dir string) (*Inspection, error) {
	found, err := inspect(o, dir)
	if !errors.Is(err, protocol.ErrCorrupt) {
		return found, err
	}
	aside := dir + "." + strconv.FormatInt(o.Clock.Now().UnixMilli(), 10) + ".damaged"
	o.Logger.Warn("the copy of the metadata log is damaged: it is put aside, and fetched again", "damaged", aside, "error", err)
	if err := errors.Join(o.FS.Rename(dir, aside), o.FS.SyncDir(o.Dir)); err != nil {
		return nil, err
	}
	return inspect(o, dir)
}

// Image is the newest image.
func (ob *Observer) Image() *metadata.Image { return ob.applier.publisher.Image() }

// Subscribe is Controller.Subscribe.
func (ob *Observer) Subscribe(name string, s metadata.Subscriber) {
	ob.applier.subscribe(name, s)
}

// Close stops following, and closes the copy.
func (ob *Observer) Close() error {
	ob.stop()
	<-ob.ended
	return ob.err
}

func (ob *Observer) run(ctx context.Context) {
	var parts sync.WaitGroup
	failed := make(chan error, 2)
	end := func(err error) {
		if err != nil {
			failed <- err
			ob.stop()
		}
	}
	parts.Go(func() { end(ob.applier.run()) })
	parts.Go(func() {
		end(ob.follow(ctx))
		close(ob.applier.finished)
	})
	parts.Wait()
	ob.client.Close()
	ob.way.links.close()
	closeErr := ob.log.Close()
	var failure error
	select {
	case failure = <-failed:
	default:
	}
	ob.err = errors.Join(failure, closeErr)
	close(ob.ended)
	if failure != nil {
		ob.o.Logger.Error("the metadata log cannot be followed any more", "error", failure)
		if ob.o.Fatal != nil {
			ob.o.Fatal(failure)
		}
	}
}

// follow fetches until ctx ends. An error is final.
func (ob *Observer) follow(ctx context.Context) error {
	defer ob.snapshots.begin()()
	for next := 0; ctx.Err() == nil; {
		if ob.client.Address == "" {
			ob.client.Close() // the connection is to the server before
			ob.client.Address = ob.servers[next%len(ob.servers)]
			next++
		}
		again, err := ob.fetch(ctx)
		if err != nil {
			return errors.Join(err, ob.snapshots.end())
		}
		if err := ob.tendSnapshots(); err != nil {
			return err
		}
		if again > 0 {
			ob.sleep(ctx, again)
		}
	}
	return ob.snapshots.end()
}

func (ob *Observer) sleep(ctx context.Context, d time.Duration) {
	timer := ob.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
}

// tendSnapshots does what is due for them between two fetches.
func (ob *Observer) tendSnapshots() error {
	select {
	case done := <-ob.snapshots.written:
		return ob.snapshots.complete(done)
	case <-ob.snapshots.timer.C():
		ob.snapshots.takeByTime()
	default:
		ob.snapshots.takeIfLarge()
	}
	return nil
}

// fetch asks once, and says after what pause to ask again.
func (ob *Observer) fetch(ctx context.Context) (again time.Duration, err error) {
	tried, cancel := context.WithTimeout(ctx, observerWait+ob.o.requestTimeout())
	defer cancel()
	resp, err := ob.client.Do(tried, ob.request())
	if again, err = ob.answered(ctx, resp, err); err == nil && again == 0 {
		end, _ := ob.applier.committed.get()
		ob.applier.reached.wait(ctx, ob.o.Clock, end, applyWait)
	}
	return again, err
}

// answered takes the answer to a fetch, or why there is none.
func (ob *Observer) answered(ctx context.Context, answer kmsg.Response, err error) (again time.Duration, _ error) {
	if err != nil {
		if ctx.Err() == nil {
			ob.o.Logger.Debug("the active controller does not answer", "error", err)
		}
		ob.client.Address = "" // somebody else may know
		return ob.o.retryBackoff(), nil
	}
	resp := answer.(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		ob.o.Logger.Warn("a controller refuses this broker", "controller", ob.client.Address, "error", kerr.ErrorForCode(resp.ErrorCode))
		ob.client.Address = ""
		return time.Second, nil
	}
	return ob.take(ctx, resp, &resp.Topics[0].Partitions[0])
}

func (ob *Observer) request() *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ClusterID = 18, &ob.o.ClusterID
	req.ReplicaState.ID = ob.o.NodeID
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(observerWait.Milliseconds()), 0, observerMax
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch = ob.state.leaderEpoch, ob.log.LogEndOffset(), ob.lastEpoch()
	p.ReplicaDirectoryID, p.HighWatermark = ob.o.DirectoryID, -1
	if hw, _ := ob.applier.committed.get(); hw > 0 {
		p.HighWatermark = hw
	}
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: metadataTopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

// lastEpoch is that of the last batch, or of the snapshot where no batch follows it.
func (ob *Observer) lastEpoch() int32 {
	if epoch := ob.log.LatestEpoch(); epoch >= 0 {
		return epoch
	}
	return ob.snapshots.latest.Load().Epoch
}

// take does what an answer says.
func (ob *Observer) take(ctx context.Context, resp *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition) (again time.Duration, err error) {
	moved, err := ob.learnLeader(resp, p)
	switch {
	case err != nil || moved:
		return 0, err
	case p.ErrorCode != 0:
		ob.client.Address = ""
		return ob.o.retryBackoff(), nil
	case p.SnapshotID.EndOffset >= 0:
		return ob.install(ctx, p.SnapshotID)
	case p.DivergingEpoch.EndOffset >= 0:
		return 0, ob.truncate(p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset)
	}
	if len(p.RecordBatches) > 0 {
		if _, err := ob.log.Append(p.RecordBatches, ob.state.leaderEpoch, logstore.OriginReplication, -1); err != nil {
			return 0, fmt.Errorf("appending to the copy of the metadata log: %w", err)
		}
		ob.snapshots.bytesSince += int64(len(p.RecordBatches))
	}
	if p.HighWatermark < 0 {
		return 0, nil // a new leader does not know yet
	}
	end := min(ob.log.LogEndOffset(), p.HighWatermark)
	ob.log.SetHighWatermark(end)
	ob.applier.committed.raise(end)
	if ob.first != nil {
		ob.first <- p.HighWatermark
		ob.first = nil
	}
	return 0, nil
}

// learnLeader follows a leader of a newer epoch; moved: the next fetch goes to it.
func (ob *Observer) learnLeader(resp *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition) (moved bool, err error) {
	l := p.CurrentLeader
	if l.LeaderID < 0 || l.LeaderEpoch < ob.state.leaderEpoch {
		return false, nil
	}
	address := ob.client.Address
	if i := slices.IndexFunc(resp.Brokers, func(b kmsg.FetchResponseBroker) bool { return b.NodeID == l.LeaderID }); i >= 0 {
		address = net.JoinHostPort(resp.Brokers[i].Host, strconv.Itoa(int(resp.Brokers[i].Port)))
	}
	address = cmp.Or(ob.o.staticAddress(l.LeaderID), address)
	ob.leader.set(l.LeaderID, address)
	known := l.LeaderEpoch == ob.state.leaderEpoch && l.LeaderID == ob.state.leaderID
	if known && p.ErrorCode == 0 {
		return false, nil
	}
	if !known {
		ob.state.leaderID, ob.state.leaderEpoch, ob.state.votedID = l.LeaderID, l.LeaderEpoch, -1
		ob.o.Logger.Info("following the active controller", "controller", l.LeaderID, "address", address, "epoch", l.LeaderEpoch)
		if err := ob.state.write(ob.o.FS, ob.dir); err != nil {
			return false, err
		}
	}
	if address != ob.client.Address { // it was lost, and somebody else says where it is
		ob.client.Close()
		ob.client.Address = address
		return true, nil
	}
	return !known && p.ErrorCode != 0, nil
}

// truncate goes back to where this copy and the leader's log part. What was committed can never go.
func (ob *Observer) truncate(epoch int32, end int64) error {
	if own, ownEnd := ob.log.EndOffsetForEpoch(epoch); own == epoch {
		end = min(end, ownEnd)
	} else {
		end = ownEnd
	}
	if committed, _ := ob.applier.committed.get(); end < committed {
		return fmt.Errorf("the controllers' log ends at offset %d, but what is before %d was committed: "+
			"they lost metadata, or are another cluster's", end, committed)
	}
	ob.o.Logger.Info("truncating the copy of the metadata log", "offset", end)
	if err := ob.log.TruncateTo(end); err != nil {
		return fmt.Errorf("truncating the copy of the metadata log: %w", err)
	}
	return nil
}
