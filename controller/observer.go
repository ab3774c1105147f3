package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// Observer replicates the metadata log on a broker-only node. It discovers the active controller,
// fetches committed records and publishes images as a Controller does. It uses Apache Kafka's
// protocol (KIP-595), so it also works with an Apache Kafka quorum.
type Observer struct {
	opts      Options
	servers   []string // bootstrap controllers as host:port
	log       *logstore.Log
	dir       string
	loader    *metadataLoader
	snapshots *snapshotGenerator
	state     quorumState
	client    protocol.Client
	// catchUpOffset receives the first high watermark that a leader reports. Startup waits until
	// the image reaches that offset.
	catchUpOffset chan int64
	// knownCommitted is the highest offset known to be committed, in this run or an earlier one.
	knownCommitted int64

	// lastLeader is the leader that a response has last named, or nil. Any goroutine may read it.
	lastLeader atomic.Pointer[leaderAndEpoch]

	leader    leaderTracker
	contact   leaderContact
	forwarder *forwarder
	ctx       context.Context //nolint:containedctx // canceled by stop
	stop      context.CancelFunc
	stopped   chan struct{}
	// err is the error that stopped the observer. Read it only after the stopped channel is closed.
	err error
}

// Limits of the metadata fetch loop.
const (
	observerFetchMaxWait  = 500 * time.Millisecond
	observerFetchMaxBytes = 1 << 20 // size limit of one fetch response
	// observerApplyWait is how long the next fetch waits for the previous response to be applied,
	// so that the fetch offset normally equals the broker's applied offset.
	observerApplyWait = 50 * time.Millisecond
)

// Observe opens the local metadata log and replicates it from the quorum at servers (host:port). It
// returns when the image has caught up with the leader's high watermark at first contact, because
// an older image would mark valid logs as stray.
func Observe(ctx context.Context, opts Options, servers []string) (*Observer, error) {
	opts.warnIfTimeoutsRaised()
	ob, err := newObserver(ctx, opts, servers)
	if err != nil {
		return nil, err
	}
	catchUpOffset := ob.catchUpOffset
	go ob.run(ob.ctx)
	if err := ob.loader.awaitInitialImage(ctx, opts, catchUpOffset); err != nil {
		return nil, errors.Join(fmt.Errorf("finding the active controller at %v: %w", servers, err), ob.Close())
	}
	return ob, nil
}

// newObserver opens the local metadata log without starting to fetch.
func newObserver(ctx context.Context, opts Options, servers []string) (*Observer, error) {
	dir := filepath.Join(opts.Dir, metadataLogName)
	log, inspection, err := openObserverLog(ctx, opts, dir)
	if isDamaged(err) {
		// The controllers have all the data. Appends are not synced, so a power failure can corrupt
		// the log at any position.
		if err := quarantineLog(opts, err); err != nil {
			return nil, err
		}
		log, inspection, err = openObserverLog(ctx, opts, dir)
	}
	if err != nil {
		return nil, err
	}

	ob := &Observer{
		opts:    opts,
		servers: servers,
		log:     log,
		dir:     dir,
		state:   inspection.state,
		loader:  newMetadataLoader(log, inspection.image, inspection.snapshot.id.EndOffset),
		client: protocol.Client{
			ID:                "raft-client-" + strconv.Itoa(int(opts.NodeID)),
			NegotiateVersions: true,
			Dial:              opts.dialController(),
		},
		stopped: make(chan struct{}),
	}

	ob.loader.reportReplay(opts.OnUpdate)
	ob.forwarder = &forwarder{
		opts:     opts,
		leader:   &ob.leader,
		channels: newControllerChannels(opts),
		applied:  &ob.loader.applied,
		image:    ob.Image,
	}
	ob.state.version = 1
	ob.catchUpOffset = make(chan int64, 1)
	ob.snapshots = &snapshotGenerator{
		opts:               opts,
		dir:                dir,
		log:                log,
		publisher:          ob.loader.publisher,
		written:            make(chan snapshotResult, 1),
		bytesSinceSnapshot: inspection.bytes,
		// An observer has no raft entries.
		index:   func(int64) (uint64, bool) { return 0, true },
		compact: func(uint64) {},
	}
	ob.snapshots.latest.Store(&inspection.snapshot.id)
	// The log is not synced, so it may end below the saved high watermark.
	ob.knownCommitted = min(ob.loadHighWatermark(), log.LogEndOffset())
	ob.ctx, ob.stop = context.WithCancel(context.Background())
	return ob, nil
}

// openObserverLog inspects and opens an observer's log.
func openObserverLog(ctx context.Context, opts Options, dir string) (*logstore.Log, *Inspection, error) {
	inspection, err := inspectLogDir(opts, dir)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the local metadata log: %w", err)
	}
	inspection.image.ClusterID = opts.ClusterID
	if err := errors.Join(opts.FS.MkdirAll(dir, 0o755), removePartialFiles(opts.FS, dir)); err != nil {
		return nil, nil, fmt.Errorf("opening the local metadata log: %w", err)
	}
	log, err := openMetadataLog(ctx, opts, dir)
	if err != nil {
		return nil, nil, fmt.Errorf("opening the local metadata log: %w", err)
	}
	if inspection.endOffset < inspection.snapshot.id.EndOffset {
		if err := log.TruncateFullyAndStartAt(inspection.snapshot.id.EndOffset); err != nil {
			return nil, nil, errors.Join(err, log.Close())
		}
	}
	return log, inspection, nil
}

// Image returns the latest committed metadata image.
func (ob *Observer) Image() *metadata.Image { return ob.loader.publisher.Image() }

// Leader returns the node ID and epoch of the active controller. The ID is -1 before the first
// contact and while [Observer.IsLeaderless] is true.
func (ob *Observer) Leader() (id, epoch int32) {
	l := ob.lastLeader.Load()
	switch {
	case l == nil:
		return -1, 0
	case ob.IsLeaderless():
		return -1, l.epoch
	}
	return l.id, l.epoch
}

// Subscribe adds a metadata subscriber. See [Controller.Subscribe].
func (ob *Observer) Subscribe(name string, s metadata.Subscriber) {
	ob.loader.subscribe(name, s)
}

// Close stops fetching and closes the log. It also returns any error that stopped the observer
// earlier.
func (ob *Observer) Close() error {
	ob.stop()
	<-ob.stopped
	return ob.err
}

// run runs the loader and the fetch loop until ctx is canceled or either fails, and then closes the
// connections and the log. It releases Close before it calls Options.Fatal.
func (ob *Observer) run(ctx context.Context) {
	var wg sync.WaitGroup
	failed := make(chan error, 2)
	stopOnError := func(err error) {
		if err != nil {
			failed <- err
			ob.stop()
		}
	}
	wg.Go(func() { stopOnError(ob.loader.run()) })
	wg.Go(func() {
		stopOnError(ob.fetchLoop(ctx))
		close(ob.loader.finished)
	})

	wg.Wait()
	ob.client.Close()
	ob.forwarder.channels.close()
	closeErr := ob.log.Close()
	var cause error
	select {
	case cause = <-failed:
	default:
	}
	ob.err = errors.Join(cause, closeErr)
	if cause != nil {
		ob.opts.Logger.Error("metadata log replication failed permanently", "error", cause)
	}
	close(ob.stopped)
	if cause != nil && ob.opts.Fatal != nil {
		ob.opts.Fatal(cause)
	}
}

// fetchLoop fetches until ctx is canceled. An error is fatal.
func (ob *Observer) fetchLoop(ctx context.Context) error {
	stopTimer := ob.snapshots.startTimer()
	defer stopTimer()
	nextServer := 0
	for ctx.Err() == nil {
		if ob.client.Address == "" {
			ob.client.Close() // Drop the connection to the previous server.
			ob.client.Address = ob.servers[nextServer%len(ob.servers)]
			nextServer++
		}

		backoff, err := ob.fetch(ctx)
		if err != nil {
			return errors.Join(err, ob.snapshots.waitForWrite())
		}
		if err := ob.pollSnapshots(); err != nil {
			return err
		}
		if backoff > 0 {
			clock.Sleep(ctx, ob.opts.Clock, backoff)
		}
	}
	return ob.snapshots.waitForWrite()
}

// pollSnapshots completes or starts a snapshot between two fetches.
func (ob *Observer) pollSnapshots() error {
	select {
	case done := <-ob.snapshots.written:
		return ob.snapshots.onWritten(done)
	case <-ob.snapshots.timer.C():
		ob.snapshots.onTimer()
	default:
		ob.snapshots.maybeSnapshotBySize()
	}
	return nil
}

// fetch performs one fetch and returns the backoff before the next.
func (ob *Observer) fetch(ctx context.Context) (backoff time.Duration, err error) {
	attemptCtx, cancel := context.WithTimeout(ctx, ob.opts.observerFetchTimeout())
	defer cancel()
	resp, err := ob.client.Do(attemptCtx, ob.buildFetchRequest())
	if ctx.Err() == nil {
		ob.contact.recordFetch(ob.opts, time.Now(), err == nil && isServedByLeader(resp))
	}
	backoff, err = ob.handleFetchResponse(ctx, resp, err)
	if err == nil && backoff == 0 {
		end, _ := ob.loader.committed.get()
		ob.loader.applied.wait(ctx, ob.opts.Clock, end, observerApplyWait)
	}
	return backoff, err
}

// handleFetchResponse processes a fetch response or transport error and returns the backoff before
// the next fetch.
func (ob *Observer) handleFetchResponse(
	ctx context.Context, rawResp kmsg.Response, err error,
) (backoff time.Duration, _ error) {
	if err != nil {
		if ctx.Err() == nil {
			ob.opts.Logger.Debug("metadata fetch failed", "error", err)
		}
		ob.client.Address = "" // Try the next bootstrap server.
		return ob.opts.retryBackoff(), nil
	}
	resp := rawResp.(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		ob.opts.Logger.Warn("controller rejected the metadata fetch",
			"controller", ob.client.Address, "error", kerr.ErrorForCode(resp.ErrorCode))
		ob.client.Address = ""
		return time.Second, nil
	}
	return ob.handlePartitionResponse(ctx, resp, &resp.Topics[0].Partitions[0])
}

func (ob *Observer) buildFetchRequest() *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 18
	req.ClusterID = &ob.opts.ClusterID
	req.ReplicaState.ID = ob.opts.NodeID
	req.MaxWaitMillis = int32(observerFetchMaxWait.Milliseconds())
	req.MinBytes = 0
	req.MaxBytes = observerFetchMaxBytes

	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch = ob.state.leaderEpoch
	p.FetchOffset = ob.log.LogEndOffset()
	p.LastFetchedEpoch = ob.lastEpoch()
	p.ReplicaDirectoryID = ob.opts.DirectoryID
	p.HighWatermark = -1
	if hw, _ := ob.loader.committed.get(); hw > 0 {
		p.HighWatermark = hw
	}
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: metadataTopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

// lastEpoch returns the leader epoch of the last batch, or of the snapshot if the log is empty.
func (ob *Observer) lastEpoch() int32 {
	if epoch := ob.log.LatestEpoch(); epoch >= 0 {
		return epoch
	}
	return ob.snapshots.latest.Load().Epoch
}

// handlePartitionResponse switches leader, installs a snapshot, truncates or appends, as the
// response requires.
func (ob *Observer) handlePartitionResponse(
	ctx context.Context, resp *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition,
) (backoff time.Duration, err error) {
	redirected, err := ob.updateLeader(resp, p)
	switch {
	case err != nil || redirected:
		return 0, err
	case p.ErrorCode != 0:
		ob.client.Address = "" // Try the next bootstrap server.
		return ob.opts.retryBackoff(), nil
	case p.SnapshotID.EndOffset >= 0:
		return ob.fetchAndInstallSnapshot(ctx, p.SnapshotID)
	case p.DivergingEpoch.EndOffset >= 0:
		return 0, ob.truncate(p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset)
	}

	if len(p.RecordBatches) > 0 {
		opts := logstore.AppendOptions{Origin: logstore.OriginReplication, Contiguous: true}
		if _, err := ob.log.AppendWithOptions(opts, p.RecordBatches, ob.state.leaderEpoch, -1); err != nil {
			return 0, fmt.Errorf("appending to the local metadata log: %w", err)
		}
		ob.snapshots.bytesSinceSnapshot += int64(len(p.RecordBatches))
	}

	if p.HighWatermark < 0 {
		return 0, nil // A new leader has not yet established its high watermark.
	}
	end := min(ob.log.LogEndOffset(), p.HighWatermark)
	ob.log.SetHighWatermark(end)
	ob.loader.committed.advance(end)
	ob.saveHighWatermark(end)
	if ob.catchUpOffset != nil {
		ob.catchUpOffset <- p.HighWatermark
		ob.catchUpOffset = nil
	}
	return 0, nil
}

// highWatermarkFile holds an observer's high watermark, so that it recognizes a conflicting history
// after a restart. It is not synced, because a missing or older value only weakens that check.
const highWatermarkFile = "high-watermark"

func (ob *Observer) loadHighWatermark() int64 {
	data, _ := ob.opts.FS.ReadFile(filepath.Join(ob.dir, highWatermarkFile))
	offset, _ := strconv.ParseInt(string(data), 10, 64)
	return offset
}

func (ob *Observer) saveHighWatermark(offset int64) {
	if offset <= ob.knownCommitted {
		return
	}
	ob.knownCommitted = offset
	f, err := ob.opts.FS.OpenFile(filepath.Join(ob.dir, highWatermarkFile), os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%020d", offset), 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		ob.opts.Logger.Debug("failed to save the metadata high watermark", "error", err)
	}
}

// updateLeader records the leader reported in a response, unless that is unknown or from an earlier
// epoch. redirected is true if the fetch must be repeated with a new address or epoch. A successful
// response that names the known leader never redirects.
func (ob *Observer) updateLeader(
	resp *kmsg.FetchResponse, p *kmsg.FetchResponseTopicPartition,
) (redirected bool, err error) {
	leader := p.CurrentLeader
	if leader.LeaderID < 0 || leader.LeaderEpoch < ob.state.leaderEpoch {
		return false, nil
	}

	address := ob.client.Address
	i := slices.IndexFunc(resp.Brokers, func(b kmsg.FetchResponseBroker) bool { return b.NodeID == leader.LeaderID })
	if i >= 0 {
		address = net.JoinHostPort(resp.Brokers[i].Host, strconv.Itoa(int(resp.Brokers[i].Port)))
	}
	// The configured address takes precedence. In a cloned cluster, the metadata has the original's
	// addresses (docs/design/quorum.md).
	address = cmp.Or(ob.opts.staticAddress(leader.LeaderID), address)
	ob.leader.set(leader.LeaderID, address)
	ob.lastLeader.Store(&leaderAndEpoch{id: leader.LeaderID, epoch: leader.LeaderEpoch})

	isKnownLeader := leader.LeaderEpoch == ob.state.leaderEpoch && leader.LeaderID == ob.state.leaderID
	if isKnownLeader && p.ErrorCode == 0 {
		return false, nil
	}
	if !isKnownLeader {
		ob.state.leaderID = leader.LeaderID
		ob.state.leaderEpoch = leader.LeaderEpoch
		ob.state.votedID = -1
		ob.opts.Logger.Info("following the active controller",
			"controller", leader.LeaderID, "address", address, "leaderEpoch", leader.LeaderEpoch)
		if err := ob.state.write(ob.opts.FS, ob.dir); err != nil {
			return false, err
		}
	}

	if address != ob.client.Address { // Another controller redirected this observer to the leader.
		ob.client.Close()
		ob.client.Address = address
		return true, nil
	}
	// The address is right. If the fetch failed, repeat it only if the leader or epoch is new.
	return !isKnownLeader && p.ErrorCode != 0, nil
}

// truncate truncates the log to the offset at which it diverges from the leader's, whose given
// epoch ends at end. It returns an error rather than remove committed records.
func (ob *Observer) truncate(epoch int32, end int64) error {
	localEpoch, localEnd := ob.log.EndOffsetForEpoch(epoch)
	if localEpoch == epoch {
		end = min(end, localEnd)
	} else {
		end = localEnd
	}

	committed, _ := ob.loader.committed.get()
	committed = max(committed, ob.knownCommitted)
	if end < committed {
		return historyConflictError(ob.dir, fmt.Sprintf(
			"the leader's log diverges at offset %d, below the high watermark %d", end, committed))
	}
	ob.opts.Logger.Info("truncating the local metadata log", "offset", end)
	if err := ob.log.Truncate(end, logstore.Discard); err != nil {
		return fmt.Errorf("truncating the local metadata log: %w", err)
	}
	return nil
}
