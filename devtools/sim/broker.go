package sim

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// clusterID is the cluster's.
const clusterID = "AAAAAAAAQACEAAAAAAAAAA"

// brokerListener is where brokers and clients meet.
const brokerListener = "PLAINTEXT"

// brokerNode is a broker's machine, and the process on it.
type brokerNode struct {
	*machine
	story   *story
	config  *config.Values
	process *process // nil: it is down
	*running
}

// running is what one process of a broker has in memory.
type running struct {
	store         *logstore.Store
	copy          *controller.ObserverSimDriver // of the metadata log
	lifecycle     *lifecycle.Machine
	replicas      *replication.SimDriver // nil until the first image is complete
	handlers      *handlers.Handlers
	*coordinators // nil until it serves

	listens bool // it was unfenced once
	beating bool // a request of the lifecycle is under way
	leaving bool // a clean stop was asked for
	beside  []func()
	writes  []*write
	wake    time.Duration
	hosted  []*hosted // for the checks
	checked int64     // up to where its copy of the metadata was found to be that of the controllers
}

func (b *brokerNode) life() *process { return b.process }

func (b *brokerNode) start() {
	p := &process{world: b.story.world, machine: b.machine}
	p.settle = b.settle
	b.clock.process = p
	b.running = &running{}
	store, err := logstore.Open(context.Background(), logstore.Options{
		FS: b.disk, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Dirs: []string{"/data"}, NodeID: b.id, ClusterID: clusterID,
		DefaultConfig: logstore.Config{RetentionBytes: -1, RetentionMs: -1, IndexIntervalBytes: -1}, RecoveryThreads: 1,
		Cleaner: logstore.CleanerConfig{Disabled: true}, Lazy: true, ManualScheduling: true, OpenFiles: 1000,
	})
	if err != nil {
		b.story.fail("broker %d cannot open its logs: %v", b.id, err)
		return
	}
	b.store = store
	b.copy, err = controller.OpenObserverSimDriver(controller.Options{
		FS: b.disk, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Dir: store.MetadataDir(), NodeID: b.id, ClusterID: clusterID,
		DirectoryID: metadata.UUID(store.MetadataDirID()), Config: b.config,
	}, b.story.controllerAddresses(), b.story.askNow(b.id))
	if err != nil {
		b.story.fail("broker %d cannot open its copy of the metadata: %v", b.id, err)
		return
	}
	b.lifecycle = lifecycle.NewMachine(b.registration(), config.Get(b.config, config.BrokerHeartbeatIntervalMs))
	b.process = p
	b.story.tell("broker %d starts; its last stop was clean: %t", b.id, store.PreviousBrokerEpoch() >= 0)
	p.do(b.follow)
	p.in(tendEvery, b.tend)
}

// kill ends the process; unsynced is what its machine keeps.
func (b *brokerNode) kill(unsynced vfs.Unsynced) {
	b.process.ended = true
	b.process = nil
	b.crash(b.story.world, unsynced)
}

// tendEvery is how often the store writes its checkpoints.
const tendEvery = 5 * time.Second

func (b *brokerNode) tend() {
	b.store.RunDueTasks()
	b.process.in(tendEvery, b.tend)
}

func (b *brokerNode) registration() kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID, req.PreviousBrokerEpoch = 4, b.id, clusterID, b.store.PreviousBrokerEpoch()
	for i := range req.IncarnationID {
		req.IncarnationID[i] = byte(b.story.random.IntN(256))
	}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: brokerListener, Host: "broker", Port: uint16(9092 + b.id)}}
	for _, f := range metadata.SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max})
	}
	for _, d := range b.store.Dirs() {
		req.LogDirs = append(req.LogDirs, d.ID)
	}
	return req
}

// metadataTimeout is when the active controller has not answered a fetch.
const metadataTimeout = 2 * time.Second

// follow fetches the metadata log, for as long as the process lives.
func (b *brokerNode) follow() {
	to, request := b.copy.NextFetch()
	b.story.ask(b.process, b.story.controllerAt(to).id, request, metadataTimeout, func(answer any, err error) {
		resp, _ := answer.(*kmsg.FetchResponse)
		again, err := b.copy.HandleFetchResponse(resp, err)
		if err != nil {
			b.story.fail("broker %d cannot follow the metadata: %v", b.id, err)
			return
		}
		b.story.check.sameMetadata(fmt.Sprint("broker ", b.id), b.copy, b.copy.HighWatermark(), &b.checked)
		if b.replicas == nil && b.copy.CaughtUp() {
			b.serveReplicas()
		}
		b.process.in(again, b.follow)
	})
}

// serveReplicas begins when the metadata is up to date: an old image would call live logs strays.
func (b *brokerNode) serveReplicas() {
	values := func() *config.Values { return b.config }
	b.replicas = replication.NewSimDriver(replication.Options{
		Store: b.store, NodeID: b.id, Clock: b.clock, Logger: slog.New(slog.DiscardHandler), Config: values,
		BrokerEpoch: b.lifecycle.Epoch, Listener: brokerListener,
	})
	b.handlers = &handlers.Handlers{
		NodeID: b.id, ClusterID: clusterID, APIs: handlers.Table, Logger: slog.New(slog.DiscardHandler), Clock: b.clock, Config: values,
		Image: b.copy.Image, Partitions: b.replicas.Manager, Store: b.store, RunAsync: func(f func()) { b.beside = append(b.beside, f) },
		AlwaysTrackIdle: b.id%2 == 0,
	}
	b.copy.Subscribe("partitions", b.replicas.Apply)
	b.copy.Subscribe("life", func(image *metadata.Image, _ *metadata.Delta) { b.lifecycle.ApplyImage(image) })
	b.copy.Subscribe("check", func(image *metadata.Image, _ *metadata.Delta) { b.story.check.host(b, image) })
	b.lifecycle.SetReadyToUnfence()
}

// serve answers other brokers as any of our brokers does, and clients.
func (b *brokerNode) serve(request any, reply func(any)) {
	if !b.listens {
		return
	}
	if w, ok := request.(*write); ok {
		b.write(w, reply)
		return
	}
	if q, ok := request.(question); ok {
		b.hear(q, reply)
		return
	}
	body := request.(kmsg.Request)
	api, _ := handlers.Lookup(body.Key())
	answer := b.handlers.Serve(context.Background(), api, &handlers.Request{Listener: brokerListener}, body)
	switch {
	case answer.Response != nil:
		reply(sent(answer.Response))
	case answer.Delayed != nil:
		answer.Delayed.Start(func(look func() kmsg.Response) {
			if resp := look(); resp != nil {
				reply(sent(resp))
			}
		})
	}
}

// sent is a response as the other side has it: records are bytes, not places in files.
func sent(resp kmsg.Response) kmsg.Response {
	fetched, ok := resp.(*protocol.FetchResponse)
	if !ok {
		return resp
	}
	whole := kmsg.NewPtrFetchResponse()
	whole.Version = fetched.Version
	if err := whole.ReadFrom(fetched.AppendTo(nil)); err != nil {
		panic(err)
	}
	return whole
}

// settle does all that is due, until nothing is.
func (b *brokerNode) settle() {
	next := b.live()
	if b.process == nil {
		return // it was told to stop
	}
	if b.replicas != nil {
		for {
			due, again := b.replicas.Poll()
			for _, x := range due {
				b.exchange(x)
			}
			if next.IsZero() || again.Before(next) {
				next = again
			}
			if len(b.beside) == 0 {
				break
			}
			beside := b.beside
			b.beside = nil
			for _, f := range beside {
				f()
			}
		}
		b.story.check.broker(b)
		b.completeWrites()
		next = b.coordinate(next)
	}
	if next.IsZero() {
		return
	}
	if at := b.story.now + b.clock.until(next); b.wake <= b.story.now || at < b.wake {
		b.wake = at
		b.process.in(at-b.story.now, func() {})
	}
}

// askController sends a request to the active controller, as far as the broker knows it.
func (b *brokerNode) askController(request any, timeout time.Duration, done func(answer any, err error)) {
	if to := b.story.controllerAt(b.copy.LeaderAddress()); to != nil {
		b.story.ask(b.process, to.id, request, timeout, done)
		return
	}
	b.process.in(50*time.Millisecond, func() { done(nil, errNotActive) })
}

func (b *brokerNode) exchange(x *replication.SimRequest) {
	life := b.running
	done := func(answer any, err error) {
		resp, _ := answer.(kmsg.Response)
		take := func() {
			if next := x.OnResponse(resp, err); next != nil {
				b.exchange(next)
			}
		}
		if b.slow > 0 && b.running == life {
			b.process.in(b.slow, take)
			return
		}
		take()
	}
	if x.Leader == replication.ToController {
		b.askController(x.Request, x.Timeout, done)
		return
	}
	b.story.ask(b.process, x.Leader, x.Request, x.Timeout, done)
}

// live does the next step of the broker's life under the controller, and says when another is due.
func (b *brokerNode) live() (next time.Time) {
	if b.lifecycle.State() == lifecycle.BrokerShuttingDown {
		b.leave()
		return next
	}
	if b.beating || b.replicas == nil {
		return next
	}
	if due := b.lifecycle.NextRequestTime(); due.After(b.clock.Now()) {
		return due
	}
	b.beating = true
	b.askController(b.lifecycle.NextRequest(), metadataTimeout, func(answer any, err error) {
		b.beating = false
		resp, _ := answer.(kmsg.Response)
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && err == nil && r.ErrorCode == 0 {
			b.store.SetBrokerEpoch(r.BrokerEpoch)
			b.store.RunDueTasks()
		}
		_ = b.lifecycle.HandleResponse(b.clock.Now(), resp, err) // it is tried again
		b.listens = b.listens || b.lifecycle.State() == lifecycle.BrokerRunning
	})
	return next
}

// stop asks for a clean stop: others lead the broker's partitions before it ends. When the controller is silent, it ends
// all the same.
func (b *brokerNode) stop() {
	b.leaving = true
	b.process.do(b.lifecycle.BeginControlledShutdown)
	if b.process != nil {
		b.process.in(5*time.Second, b.leave)
	}
}

// leave ends the process after a clean stop, or because another has its place; after a while there is a new one.
func (b *brokerNode) leave() {
	epoch := b.lifecycle.Epoch()
	if b.lifecycle.Replaced() {
		b.story.tell("broker %d ends: another process took its place", b.id)
	}
	if err := b.store.Close(epoch); err != nil {
		b.story.fail("broker %d cannot close its logs: %v", b.id, err)
	}
	b.story.tell("broker %d has stopped", b.id)
	b.kill(vfs.KeepAll)
	b.story.vanish(b, epoch)
	b.story.after(b.story.between(30*time.Millisecond, 5*time.Second), b.start)
}
