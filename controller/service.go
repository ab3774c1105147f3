package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/metadata"
)

// Options say what a controller stands on.
type Options struct {
	FS          vfs.FS
	Clock       clock.Clock
	Logger      *slog.Logger
	Dir         string // the metadata log dir; the log is Dir/__cluster_metadata-0
	NodeID      int32
	NoBroker    bool // the node is a controller alone
	ClusterID   string
	DirectoryID metadata.UUID // of Dir
	// LogDirectoryIDs are all log dirs of this node, for placement and registration.
	LogDirectoryIDs []metadata.UUID
	Config          *config.Values // static; dynamic broker configs are in the image
	// Standalone: a new node begins a quorum, also where controller.quorum.bootstrap.servers names others.
	Standalone bool
	// Initial are the voters of a new cluster; none: they find each other, or this node is the only one.
	Initial []metadata.KRaftVoter
	// Predecessors are log directories of controllers that a new node takes the place of.
	Predecessors []string
	// Features are levels, by name, that a new cluster begins with instead of Kafka's defaults.
	Features map[string]int16
	// Credentials are users' that a new cluster begins with.
	Credentials []*metadata.UserScramCredentialRecord
	// Inspected is what Inspect found in Dir; nil: Open looks itself.
	Inspected *Inspection
	// Dial connects to other nodes; nil: by TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// DialController connects to another controller's listener, as that wants it; nil: Dial does.
	DialController func(ctx context.Context, network, address string) (net.Conn, error)
	// Endpoints are where this controller listens.
	Endpoints []metadata.Endpoint
	// Serve is called once, as soon as other nodes may ask: several voters have to hear each other to begin.
	Serve func(*Controller)
	// Fatal is called once when the quorum cannot go on (an fsync error): the process must end.
	Fatal func(error)
	// ask answers at once what others are asked by goroutines that Steps do not have; nil: there are goroutines.
	ask func(address string, req kmsg.Request) (kmsg.Response, error)
}

// beside runs f on a goroutine of its own, or at once where there are none.
func (o Options) beside(f func()) {
	if o.ask != nil {
		f()
		return
	}
	go f()
}

// dial connects to another node, and says nothing.
func (o Options) dial(ctx context.Context, address string) (net.Conn, error) {
	if o.Dial != nil {
		return o.Dial(ctx, "tcp", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (o Options) dialController() func(ctx context.Context, network, address string) (net.Conn, error) {
	if o.DialController != nil {
		return o.DialController
	}
	return o.Dial
}

// Bounds of the active part. Whoever comes when the queue is full waits, at most until its deadline.
const (
	queueLength   = 1024
	maxGroupSize  = 512     // changes that share one batch and one fdatasync
	maxGroupBytes = 1 << 20 // of their records; what is left up to maxBatchBytes is for the last one
	maxBatchBytes = 8 << 20 // of one batch, Kafka's limit in the metadata log
	// recordsPerEntry bounds an entry of a change that is divided, like Kafka's.
	recordsPerEntry = 10_000
)

// Errors of a change as a whole. They wrap the *kerr.Error that clients are told, as do those that are
// not exported.
var (
	// ErrClosed: the controller is closed, or failed.
	ErrClosed = fmt.Errorf("%w: the controller is closed", kerr.NotController)
	// ErrTimedOut: not committed in time; it may be committed later.
	ErrTimedOut = fmt.Errorf("%w: the change was not committed in time", kerr.RequestTimedOut)

	errNotLeader = fmt.Errorf("%w: this node does not lead the metadata quorum", kerr.NotController)
	errTooLarge  = fmt.Errorf("%w: the change has too many records for one batch", kerr.PolicyViolation)
)

// Controller runs the quorum and answers the requests that change metadata. Answers come back only
// when the change is committed and every subscriber has applied it.
//
// It has three parts with a goroutine each: active decides, replica stores, applier publishes. Where there are several
// controllers, the active part is there only as long as this one leads.
type Controller struct {
	o         Options
	machine   *fsm.Machine
	active    *active // of the only voter
	replica   *replica
	applier   *applier
	joins     bool // a quorum of several
	feed      *feed
	bootstrap []metadata.Record // what the log of a new cluster begins with
	named     voters            // of controller.quorum.voters, without their directories: a new quorum is made of them

	presence presence
	voices   voices
	forming  forming
	way      *forwarder // to the active controller, for this node's broker; nil: it is always here

	queue     chan *change
	quit      chan struct{} // closed by Close
	failed    chan struct{} // closed when a part cannot go on
	ended     chan struct{} // closed when all parts have ended
	closeOnce sync.Once
	failOnce  sync.Once
	err       error // why it ended; read after failed or ended
}

// run runs the parts until Close, or until one fails. They end in the order in which a change passes them, so that
// what is in work is answered. Requests that wait are told of the end first, then the process.
func (c *Controller) run() {
	var parts sync.WaitGroup
	parts.Go(func() {
		if c.active != nil {
			c.active.run(c.quit)
		} else {
			c.reign()
		}
		close(c.replica.batches)
	})
	parts.Go(func() {
		c.fail(c.replica.run())
		close(c.applier.finished)
	})
	parts.Go(func() { c.fail(c.applier.run()) })
	if c.joins {
		parts.Go(c.keepPlace)
	}
	parts.Wait()
	closeErr := c.replica.log.Close()
	failure := c.err
	c.err = errors.Join(c.err, closeErr)
	close(c.ended)
	if failure != nil && c.o.Fatal != nil {
		c.o.Fatal(failure)
	}
}

// fail ends all parts when err is not nil. The process must end then: what is on disk is not known any more.
func (c *Controller) fail(err error) {
	if err == nil {
		return
	}
	c.failOnce.Do(func() {
		c.replica.counts.errors.Add(1)
		c.o.Logger.Error("the metadata quorum cannot go on", "error", err)
		c.err = err
		close(c.failed)
	})
}

// Image is the newest committed image.
func (c *Controller) Image() *metadata.Image { return c.applier.publisher.Image() }

// Subscribe adds a subscriber and calls it at once with the present image (delta: everything). A
// subscriber must not wait for the controller: it would wait for itself.
func (c *Controller) Subscribe(name string, s metadata.Subscriber) {
	c.applier.subscribe(name, s)
}

// commit runs a change through the active part. Only ctx bounds the wait.
func (c *Controller) commit(ctx context.Context, decide func(fsm.View) ([]metadata.Record, error)) error {
	return c.submit(ctx, &change{decide: decide, done: make(chan error, 1)}, 0)
}

func (c *Controller) submit(ctx context.Context, t *change, timeout time.Duration) error {
	var expired <-chan time.Time
	if timeout > 0 {
		steady := clock.Steady(c.o.Clock)
		timer := steady.NewTimer(timeout)
		defer timer.Stop()
		expired, t.deadline = timer.C(), steady.Now().Add(timeout)
	}
	select {
	case <-c.ended:
		return c.endedError()
	default:
	}
	select {
	case c.queue <- t:
	case <-ctx.Done():
		return ctx.Err()
	case <-expired:
		return ErrTimedOut
	case <-c.ended:
		return c.endedError()
	}
	defer t.giveUp()
	select {
	case err := <-t.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-expired:
		return ErrTimedOut
	case <-c.ended:
	}
	select { // it may have been answered just before the end
	case err := <-t.done:
		return err
	default:
		return c.endedError()
	}
}

func (c *Controller) endedError() error {
	if c.err != nil {
		return fmt.Errorf("%w: %w", ErrClosed, c.err)
	}
	return ErrClosed
}

// Close ends the controller after what is in flight, and closes the log.
func (c *Controller) Close() error {
	c.closeOnce.Do(func() { close(c.quit) })
	<-c.ended
	return c.err
}
