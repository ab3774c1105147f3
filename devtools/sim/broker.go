package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/internal/server/lifecycle"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/minisr"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/replication/mirror"
)

const clusterID = "AAAAAAAAQACEAAAAAAAAAA"

// brokerListener is the listener name for client and inter-broker requests.
const brokerListener = "PLAINTEXT"

// brokerNode is a simulated broker: its host and its current process.
type brokerNode struct {
	// repeatedAssignments collects the result of one CheckReplicas, which is sent in one request.
	repeatedAssignments []replication.DirAssignment

	*host
	scenario *scenario
	config   *config.Values
	process  *process // process is nil while the broker is down.
	*brokerState
}

// brokerState is the in-memory state of one broker process. A restart discards it.
type brokerState struct {
	store *logstore.Store
	// observer replicates the metadata log from the controllers.
	observer  *controller.ObserverSimDriver
	lifecycle *lifecycle.Machine
	// replicas drives the replica manager. It is nil until the metadata has caught up.
	replicas      *replication.SimDriver
	handlers      *handlers.Handlers
	*coordinators // The coordinators are nil until the broker is unfenced.
	// mirrors is nil until the broker is unfenced, and always in a scenario with one site.
	mirrors *mirror.Manager
	scans   map[*replication.Partition]*logScan

	// listening is set once the broker is first unfenced and accepts requests.
	listening         bool
	heartbeatInFlight bool // a registration or heartbeat is in flight
	shuttingDown      bool // controlled shutdown was requested
	staysDown         bool // the broker does not restart after its shutdown
	flushScheduled    bool // scheduleFlush has a pending event
	moveStepScheduled bool // scheduleDirMoveStep has a pending event
	asyncTasks        []func()
	pendingProduces   []*produceRequest
	nextWakeup        time.Duration
	// replicaHistory keeps a recreated topic from adopting the log of the deleted one.
	replicaHistory *replication.ReplicaHistory
	// trackedReplicas holds the invariant checker's view of each local replica.
	trackedReplicas []*trackedReplica
	// verifiedOffset is the offset up to which the checker has verified the metadata log.
	verifiedOffset int64

	journalFiles []*journalFile
	// interruptedDisk is what a power failure during the current event leaves of the disk, or nil.
	interruptedDisk *vfstest.Mem
	// durableLogs is what the next process must find after a power failure in a durable scenario.
	durableLogs []durableLog
}

func (b *brokerNode) currentProcess() *process { return b.process }

func (b *brokerNode) start() {
	p := &process{scheduler: b.scenario.scheduler, host: b.host}
	p.afterEvent = b.runPendingWork
	b.clock.process = p
	previous := b.brokerState
	b.brokerState = &brokerState{}
	store, err := logstore.Open(context.Background(), logstore.Options{
		FS:               journalWatcher{b.disk, b},
		Clock:            b.clock,
		Logger:           slog.New(slog.DiscardHandler),
		Dirs:             b.logDirs(),
		NodeID:           b.id,
		ClusterID:        clusterID,
		DefaultConfig:    logstore.Config{RetentionBytes: -1, RetentionMs: -1, IndexIntervalBytes: -1},
		RecoveryThreads:  1,
		Cleaner:          logstore.CleanerConfig{Disabled: true},
		Lazy:             true,
		ManualScheduling: true,
		ManualFlushes:    true,
		JournalBytes:     b.scenario.randomJournalBytes(),
		OpenFiles:        1000,
	})
	if err != nil {
		b.scenario.failf("broker %d failed to open its logs: %v", b.id, err)
		return
	}
	b.store = store
	if previous != nil {
		b.checkDurableLogs(previous.durableLogs)
	}
	b.replicaHistory = replication.NewReplicaHistory(store, b.id)
	b.observer, err = controller.OpenObserverSimDriver(controller.Options{
		FS:          b.disk,
		Clock:       b.clock,
		Logger:      slog.New(slog.DiscardHandler),
		Dir:         store.MetadataDir(),
		NodeID:      b.id,
		ClusterID:   clusterID,
		DirectoryID: metadata.UUID(store.MetadataDirID()),
		Config:      b.config,
		OnUpdate:    b.replicaHistory.Apply,
	}, b.scenario.controllerAddresses(), b.scenario.syncRequester(b.id))
	if err != nil {
		b.scenario.failf("broker %d failed to open its metadata log: %v", b.id, err)
		return
	}
	b.lifecycle = lifecycle.NewMachine(
		b.newRegistrationRequest(), config.Get(b.config, config.BrokerHeartbeatIntervalMs),
	)
	b.process = p
	b.scenario.tracef("broker %d started; previous shutdown clean: %t", b.id, store.PreviousBrokerEpoch() >= 0)
	p.execute(b.fetchMetadata)
	p.schedule(storeTaskInterval, b.runStoreTasks)
}

// kill terminates the process. unsynced selects which unflushed writes survive.
func (b *brokerNode) kill(unsynced vfstest.Unsynced) {
	if b.scenario.durable && unsynced != vfstest.KeepAll && b.interruptedDisk == nil {
		b.durableLogs = b.readDurableLogs()
	}
	b.process.exited = true
	b.process = nil
	b.crash(b.scenario.scheduler, unsynced)
}

// openReplica returns the broker's replica of a partition if its log is open and online, and otherwise nil. A power
// failure can leave a gap in the log, which is then offline until refetched.
func (b *brokerNode) openReplica(id partitionID) *replication.Partition {
	p, _ := b.replicas.Lookup(id.name, id.partition)
	if p == nil || p.NeedsLogOpen() || p.TopicID() != id.topic || p.Log() == nil || p.Log().CheckOnline() != nil {
		return nil
	}
	return p
}

// storeTaskInterval is the interval between runs of the store's tasks, such as checkpointing.
const storeTaskInterval = 5 * time.Second

func (b *brokerNode) runStoreTasks() {
	b.store.RunDueTasks()
	if b.replicas != nil {
		b.replicas.CheckReplicas()
		b.sendDirAssignments(b.repeatedAssignments, false)
		b.repeatedAssignments = nil
	}
	b.process.schedule(storeTaskInterval, b.runStoreTasks)
}

// sendDirAssignments sends an AssignReplicasToDirs request. If retry is true, it repeats the
// request until it succeeds.
func (b *brokerNode) sendDirAssignments(assignments []replication.DirAssignment, retry bool) {
	if len(assignments) == 0 {
		return
	}
	slices.SortFunc(assignments, func(x, y replication.DirAssignment) int {
		return cmp.Or(bytes.Compare(x.Topic[:], y.Topic[:]), cmp.Compare(x.Partition, y.Partition))
	})
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = b.id, brokerEpoch(b.observer.Image(), b.id)
	for _, a := range assignments {
		req.Directories = append(req.Directories, kmsg.AssignReplicasToDirsRequestDirectory{
			ID: a.Directory, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
				TopicID:    a.Topic,
				Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: a.Partition}},
			}},
		})
	}
	b.sendToController(req, controllerRequestTimeout, func(response any, _ error) {
		if resp, ok := response.(*kmsg.AssignReplicasToDirsResponse); retry && (!ok || resp.ErrorCode != 0) {
			b.process.schedule(time.Second, func() { b.sendDirAssignments(assignments, retry) })
		}
	})
}

func (b *brokerNode) newRegistrationRequest() kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.PreviousBrokerEpoch = 4, b.id, clusterID,
		b.store.PreviousBrokerEpoch()
	for i := range req.IncarnationID {
		req.IncarnationID[i] = byte(b.scenario.random.IntN(256))
	}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{
		Name: brokerListener,
		Host: "broker",
		Port: uint16(9092 + b.id),
	}}
	for _, f := range metadata.BrokerFeatures() {
		if f.Name == minisr.Feature && b.scenario.seed < minProvisionalELRSeed {
			continue
		}
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: f.Max,
		})
	}
	for _, d := range b.store.Dirs() {
		req.LogDirs = append(req.LogDirs, d.ID)
	}
	return req
}

// controllerRequestTimeout applies to metadata fetches, registrations and heartbeats.
const controllerRequestTimeout = 2 * time.Second

// fetchMetadata fetches the metadata log repeatedly until the process exits.
func (b *brokerNode) fetchMetadata() {
	to, request := b.observer.NextFetch()
	b.scenario.sendRequest(b.process, b.scenario.controllerAt(to).id, request, controllerRequestTimeout,
		func(response any, err error) {
			resp, _ := response.(*kmsg.FetchResponse)
			backoff, err := b.observer.HandleFetchResponse(resp, err)
			if err != nil {
				b.scenario.failf("broker %d failed to replicate metadata: %v", b.id, err)
				return
			}
			b.scenario.checker.checkMetadataLog(fmt.Sprint("broker ", b.id), b.observer, b.observer.HighWatermark(),
				&b.verifiedOffset)
			if b.replicas == nil && b.observer.CaughtUp() {
				b.startReplication()
			}
			b.process.schedule(backoff, b.fetchMetadata)
		})
}

// startReplication starts the replica manager and request handlers. The metadata must have caught
// up, because a stale image would mark live logs as stray.
func (b *brokerNode) startReplication() {
	values := func() *config.Values { return b.config }
	b.replicas = replication.NewSimDriver(replication.Options{
		Store: b.store, NodeID: b.id, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Config: values,
		BrokerEpoch: b.lifecycle.Epoch, Listener: brokerListener, OnReport: b.lifecycle.SetReport,
		ControllerIgnoresLogs: b.lifecycle.ControllerIgnoresLogs, ReplicaHistory: b.replicaHistory,
		AssignDirs: func(assignments []replication.DirAssignment) {
			if assignments[0].IsRepeated {
				b.repeatedAssignments = append(b.repeatedAssignments, assignments...)
				return
			}
			b.sendDirAssignments(assignments, true)
		},
	})
	b.handlers = &handlers.Handlers{
		NodeID:          b.id,
		ClusterID:       clusterID,
		APIs:            handlers.Table,
		Logger:          slog.New(slog.DiscardHandler),
		Clock:           b.clock,
		Config:          values,
		Image:           b.observer.Image,
		Partitions:      b.replicas.Manager,
		Store:           b.store,
		RunAsync:        func(f func()) { b.asyncTasks = append(b.asyncTasks, f) },
		AlwaysTrackIdle: b.id%2 == 0,
	}
	b.observer.Subscribe("partitions", b.replicas.Apply)
	b.observer.Subscribe("lifecycle", func(image *metadata.Image, _ *metadata.Delta) { b.lifecycle.ApplyImage(image) })
	b.observer.Subscribe("check", func(image *metadata.Image, _ *metadata.Delta) {
		b.scenario.checker.trackReplicas(b, image)
	})
	b.lifecycle.SetReadyToUnfence()
}

// serve handles simulated client requests directly and passes inter-broker requests to the
// production handlers.
func (b *brokerNode) serve(request any, reply func(any)) {
	if !b.listening {
		return
	}
	if produce, ok := request.(*produceRequest); ok {
		b.handleProduce(produce, reply)
		return
	}
	if req, ok := request.(coordinatorRequest); ok {
		b.handleCoordinatorRequest(req, reply)
		return
	}
	body := request.(kmsg.Request)
	api, _ := handlers.Lookup(body.Key())
	result := b.handlers.Serve(context.Background(), api, &handlers.Request{Listener: brokerListener}, body)
	switch {
	case result.Response != nil:
		reply(materializeResponse(result.Response))
	case result.Delayed != nil:
		result.Delayed.Start(func(tryComplete func() kmsg.Response) {
			if resp := tryComplete(); resp != nil {
				reply(materializeResponse(resp))
			}
		})
	}
}

// materializeResponse encodes and decodes a fetch response, so that it holds record bytes instead
// of file references. Other responses are returned unchanged.
func materializeResponse(resp kmsg.Response) kmsg.Response {
	fetched, ok := resp.(*protocol.FetchResponse)
	if !ok {
		return resp
	}
	decoded := kmsg.NewPtrFetchResponse()
	decoded.Version = fetched.Version
	if err := decoded.ReadFrom(fetched.AppendTo(nil)); err != nil {
		panic(err)
	}
	return decoded
}

// runPendingWork runs all due work, checks the invariants and schedules the next wakeup.
func (b *brokerNode) runPendingWork() {
	next := b.stepLifecycle()
	if b.process == nil {
		return // The lifecycle step shut the broker down.
	}
	if b.replicas != nil {
		next = b.pollMirrors(next)
		for {
			due, nextPoll := b.replicas.Poll()
			for _, x := range due {
				b.sendReplicationRequest(x)
			}
			if next.IsZero() || nextPoll.Before(next) {
				next = nextPoll
			}
			if len(b.asyncTasks) == 0 {
				break
			}
			tasks := b.asyncTasks
			b.asyncTasks = nil
			for _, f := range tasks {
				f()
			}
		}
		b.scenario.checker.checkReplicas(b)
		b.scanMirroredLogs()
		b.completeProduces()
		next = b.pollCoordinators(next)
		b.scheduleFlush()
		b.scheduleDirMoveStep()
	}
	if next.IsZero() {
		return
	}
	if at := b.scenario.now + b.clock.until(next); b.nextWakeup <= b.scenario.now || at < b.nextWakeup {
		b.nextWakeup = at
		b.process.schedule(at-b.scenario.now, func() {})
	}
}

// sendToController sends a request to the last known active controller.
func (b *brokerNode) sendToController(request any, timeout time.Duration, done func(response any, err error)) {
	if to := b.scenario.controllerAt(b.observer.LeaderAddress()); to != nil {
		b.scenario.sendRequest(b.process, to.id, request, timeout, done)
		return
	}
	b.process.schedule(50*time.Millisecond, func() { done(nil, errNoActiveController) })
}

func (b *brokerNode) sendReplicationRequest(x *replication.SimRequest) {
	incarnation := b.brokerState
	done := func(response any, err error) {
		resp, _ := response.(kmsg.Response)
		handleResponse := func() {
			if next := x.OnResponse(resp, err); next != nil {
				b.sendReplicationRequest(next)
			}
		}
		if b.extraDiskLatency > 0 && b.brokerState == incarnation {
			b.process.schedule(b.extraDiskLatency, handleResponse)
			return
		}
		handleResponse()
	}
	if x.Leader == replication.ToController {
		b.sendToController(x.Request, x.Timeout, done)
		return
	}
	b.scenario.sendRequest(b.process, x.Leader, x.Request, x.Timeout, done)
}

// stepLifecycle sends a registration or heartbeat if one is due. It returns the time of the next
// step, or the zero time if none is scheduled.
func (b *brokerNode) stepLifecycle() (next time.Time) {
	if b.lifecycle.State() == lifecycle.BrokerShuttingDown {
		b.exitAndRestart()
		return next
	}
	if b.heartbeatInFlight || b.replicas == nil {
		return next
	}
	if due := b.lifecycle.NextRequestTime(); due.After(b.clock.Now()) {
		return due
	}
	b.heartbeatInFlight = true
	b.sendToController(b.lifecycle.NextRequest(), controllerRequestTimeout, func(response any, err error) {
		b.heartbeatInFlight = false
		resp, _ := response.(kmsg.Response)
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && err == nil && r.ErrorCode == 0 {
			b.store.SetBrokerEpoch(r.BrokerEpoch)
			b.store.RunDueTasks()
		}
		_ = b.lifecycle.HandleResponse(b.clock.Now(), resp, err) // The lifecycle retries on error.
		b.listening = b.listening || b.lifecycle.State() == lifecycle.BrokerRunning
	})
	return next
}

// controlledShutdownTimeout is the time after which a broker exits even without the controller's approval.
const controlledShutdownTimeout = 5 * time.Second

// beginControlledShutdown asks the controller to move leadership off the broker.
func (b *brokerNode) beginControlledShutdown() {
	b.shuttingDown = true
	b.process.execute(b.lifecycle.BeginControlledShutdown)
	if b.process != nil {
		b.process.schedule(controlledShutdownTimeout, b.exitAndRestart)
	}
}

// exitAndRestart closes the logs, exits the process and schedules a restart. It runs after a
// controlled shutdown or when another incarnation has replaced this one.
func (b *brokerNode) exitAndRestart() {
	epoch := b.lifecycle.Epoch()
	if b.lifecycle.Replaced() {
		b.scenario.tracef("broker %d exiting: replaced by another incarnation", b.id)
	}
	if err := b.store.Close(epoch); err != nil {
		b.scenario.failf("broker %d failed to close its logs: %v", b.id, err)
	}
	b.scenario.tracef("broker %d shut down", b.id)
	b.kill(vfstest.KeepAll)
	b.scenario.reportBrokerExit(b, epoch)
	if !b.staysDown {
		b.scenario.after(b.scenario.randomDuration(30*time.Millisecond, 5*time.Second), b.start)
	}
}
