package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/vfs"
	"minikafka/metadata"
)

// firstController is the node id of the first controller; others have the next ones. None is a broker.
const firstController int32 = 100

// quorumListener is the name of the controllers' listener.
const quorumListener = "CONTROLLER"

// controllerNode is the machine of a controller, and the process on it.
type controllerNode struct {
	*machine
	story   *story
	config  *config.Values
	process *process // nil: it is down

	steps   *controller.SimDriver
	storing bool
	waiting []*waitingFetch
	wake    time.Duration // when it looks at the sessions next; 0: never
	stands  controller.QuorumStatus
	checked int64 // up to where its log was found to be that of the others

	// writes is after how many more changes of its disk its power fails; 0: it does not.
	writes int
	left   *vfs.Mem // what that left of the disk
}

// waitingFetch is a broker's fetch of the metadata log that waits for something new.
type waitingFetch struct {
	request *kmsg.FetchRequest
	reply   func(any)
	over    bool
}

func hostOf(id int32) string { return fmt.Sprintf("node%d", id) }

func addressOf(id int32) string { return net.JoinHostPort(hostOf(id), "9093") }

// directoryOf is the id of a controller's directory.
func directoryOf(id int32) metadata.UUID { return metadata.UUID{byte(id)} }

func (c *controllerNode) life() *process { return c.process }

func (c *controllerNode) start() {
	p := &process{world: c.story.world, machine: c.machine}
	p.settle = c.settle
	c.clock.process, c.storing, c.waiting, c.wake, c.checked, c.writes, c.left = p, false, nil, 0, 0, 0, nil
	o := controller.Options{
		FS: vfs.Faulty(c.disk, c.mayWrite), Clock: c.clock, Logger: slog.New(slog.DiscardHandler), Dir: "/data", NodeID: c.id, ClusterID: clusterID,
		DirectoryID: directoryOf(c.id), LogDirectoryIDs: []metadata.UUID{directoryOf(c.id)}, Config: c.config,
		Endpoints: []metadata.Endpoint{{Name: quorumListener, Host: hostOf(c.id), Port: 9093}},
	}
	var err error
	if c.story.several() {
		c.steps, err = controller.JoinSimDriver(o, c.story.random, directoryOf, c.story.askNow(c.id))
	} else {
		c.steps, err = controller.OpenSimDriver(o, c.story.random)
	}
	if err != nil {
		c.story.fail("controller %d cannot start: %v", c.id, err)
		return
	}
	c.process = p
	c.stands = controller.QuorumStatus{}
	c.story.tell("controller %d is up: metadata to offset %d", c.id, c.steps.Image().Offset)
	p.do(func() {})
	if c.story.several() {
		p.in(c.story.between(0, controller.TickInterval), c.tick)
	}
}

// tick is late now and then: else all would stand for election at once, as raft's own chance is none here.
func (c *controllerNode) tick() {
	if !c.story.happens(150) {
		c.must(c.steps.Tick())
	}
	if c.process != nil {
		c.process.in(time.Duration(float64(controller.TickInterval)/c.clock.rate), c.tick)
	}
}

// must ends the story when a controller cannot go on, unless its power has failed.
func (c *controllerNode) must(err error) {
	switch {
	case c.left != nil:
		disk := c.left
		c.kill(vfs.KeepAll)
		c.disk = disk
		c.story.after(c.story.between(10*time.Millisecond, 10*time.Second), c.start)
	case err != nil:
		c.story.fail("controller %d cannot go on: %v", c.id, err)
	}
}

// mayWrite is a vfs.FaultRule.
func (c *controllerNode) mayWrite(op vfs.Op, name string, _ int) error {
	if c.left != nil {
		return fs.ErrClosed
	}
	if c.writes == 0 || op == vfs.OpOpen || op == vfs.OpRead {
		return nil
	}
	if c.writes--; c.writes > 0 {
		return nil
	}
	c.story.tell("controller %d loses its power before it can %s %s", c.id, op, name)
	unsynced := []vfs.Unsynced{vfs.KeepNone, vfs.KeepRandom, vfs.KeepAll}[c.story.random.IntN(3)]
	c.left = c.disk.CrashClone(vfs.CrashOptions{Unsynced: unsynced, Seed: c.story.random.Uint64()})
	return fs.ErrClosed
}

// kill ends the process; all that it answered is on disk, even if the machine loses its power.
func (c *controllerNode) kill(unsynced vfs.Unsynced) {
	c.process.ended = true
	c.process = nil
	c.crash(c.story.world, unsynced)
}

// said is what another controller says.
type said []byte

func (c *controllerNode) serve(request any, reply func(any)) {
	switch r := request.(type) {
	case said:
		c.must(c.steps.Deliver(r))
	case *kmsg.FetchRequest:
		own := *r
		c.fetch(&waitingFetch{request: &own, reply: reply})
	case kmsg.Request:
		c.steps.Submit(r, func(resp kmsg.Response) { reply(resp) })
	}
}

// fetch answers when there is something new, or the time of the request is over.
func (c *controllerNode) fetch(f *waitingFetch) {
	wait := time.Duration(f.request.MaxWaitMillis) * time.Millisecond
	f.request.MaxWaitMillis = 0
	if c.tryFetch(f) {
		return
	}
	c.waiting = append(c.waiting, f)
	c.process.in(wait, func() {
		f.over = true
		c.tryWaiting()
	})
}

func (c *controllerNode) tryFetch(f *waitingFetch) bool {
	resp := c.steps.Fetch(f.request, quorumListener)
	if resp.ErrorCode == 0 && !f.over {
		asked, p := &f.request.Topics[0].Partitions[0], &resp.Topics[0].Partitions[0]
		if p.ErrorCode == 0 && len(p.RecordBatches) == 0 && p.DivergingEpoch.EndOffset < 0 && p.SnapshotID.EndOffset < 0 && p.HighWatermark <= asked.HighWatermark {
			return false
		}
	}
	f.reply(resp)
	return true
}

func (c *controllerNode) tryWaiting() {
	waiting := c.waiting
	c.waiting = nil
	for _, f := range waiting {
		if !c.tryFetch(f) {
			c.waiting = append(c.waiting, f)
		}
	}
}

// settle speaks to the other controllers, stores what is decided, and watches the sessions.
func (c *controllerNode) settle() {
	if c.left != nil {
		c.must(nil)
		return
	}
	for _, s := range c.steps.DrainMessages() {
		c.story.tellController(c, s)
	}
	if c.steps.CanFlush() && !c.storing {
		c.storing = true
		c.process.in(c.diskTime(), func() {
			c.storing = false
			c.must(c.steps.Flush())
		})
	}
	if next := c.steps.FenceExpiredBrokers(); !next.IsZero() {
		if at := c.story.now + c.clock.until(next); c.wake <= c.story.now || at < c.wake {
			c.wake = at
			c.process.in(at-c.story.now, func() {})
		}
	}
	if stands := c.steps.QuorumStatus(); stands != c.stands {
		if c.stands = stands; stands.Active && stands.Leader == c.id {
			c.story.check.reigns(c)
		}
		c.story.check.sameMetadata(fmt.Sprint("controller ", c.id), c.steps, stands.HighWatermark, &c.checked)
		c.tryWaiting()
	}
	if image := c.steps.Image(); c.story.seen == nil || image.Offset > c.story.seen.Offset {
		c.story.check.metadata(c.story.seen, image)
		c.story.seen = image
		c.story.published(image)
	}
}

// diskTime is how long its disk takes for something small.
func (c *controllerNode) diskTime() time.Duration {
	return c.story.between(100*time.Microsecond, 3*time.Millisecond) + c.slow
}

// What follows is between controllers, or about all of them.

func (s *story) several() bool { return len(s.controllers) > 1 }

// someController is drawn by lot. It may be down.
func (s *story) someController() *controllerNode {
	return s.controllers[s.random.IntN(len(s.controllers))]
}

// controllerAt is the one with an address; nil: there is none.
func (s *story) controllerAt(address string) *controllerNode {
	for _, c := range s.controllers {
		if addressOf(c.id) == address {
			return c
		}
	}
	return nil
}

// activeController is the one that says that it is; if nobody does, anybody.
func (s *story) activeController() *controllerNode {
	found := s.someController()
	for _, c := range s.controllers {
		if c.process != nil && c.stands.Active && (!found.stands.Active || found.process == nil || c.stands.Epoch > found.stands.Epoch) {
			found = c
		}
	}
	return found
}

// tellController brings what one controller says to another, whose disk it needs.
func (s *story) tellController(from *controllerNode, words controller.PeerMessage) {
	to := s.controllerAt(words.To)
	s.carry(way{from.id, to.id}, func() {
		if to.process != nil {
			to.process.in(to.diskTime(), func() { to.serve(said(words.Content), nil) })
		}
	}, func() {})
}

var errNotActive = errors.New("no active controller")

// askNow brings parts of snapshots, at once or not at all.
func (s *story) askNow(from int32) func(address string, req kmsg.Request) (kmsg.Response, error) {
	return func(address string, req kmsg.Request) (kmsg.Response, error) {
		to := s.controllerAt(address)
		_, there := s.cut[way{from, to.id}]
		_, back := s.cut[way{to.id, from}]
		if there || back || to.process == nil || to.process.stopped || s.fate(way{from, to.id}).happens(20) {
			return nil, errRefused
		}
		return to.steps.FetchSnapshot(req.(*kmsg.FetchSnapshotRequest), quorumListener), nil
	}
}

// vanished has the active controller see that a broker's process is gone, as its connection ended.
func (s *story) vanished(id int32, epoch int64, ended bool) {
	for _, c := range s.controllers {
		s.carry(way{id, c.id}, func() {
			if c.process != nil {
				c.process.do(func() { c.steps.NotifyBrokerDisconnect(id, epoch, ended) })
			}
		}, func() {})
	}
}

// bereave has the other controllers see that one's process is gone.
func (s *story) bereave(gone *controllerNode) {
	for _, c := range s.controllers {
		if c != gone {
			s.carry(way{gone.id, c.id}, func() {
				if c.process != nil {
					c.process.do(func() { c.must(c.steps.NotifyVoterExit(gone.id)) })
				}
			}, func() {})
		}
	}
}

// quorumConfig names all controllers.
func quorumConfig(id int32, count int) *config.Values {
	p := config.DevDefaults("/data")
	var voters []string
	for i := range int32(count) {
		voters = append(voters, fmt.Sprintf("%d@%s", firstController+i, addressOf(firstController+i)))
	}
	p["node.id"], p["process.roles"], p["min.insync.replicas"] = fmt.Sprint(id), "controller", "2"
	p["listeners"], p["controller.listener.names"] = quorumListener+"://"+addressOf(id), quorumListener
	p["controller.quorum.voters"] = strings.Join(voters, ",")
	p["metadata.log.max.record.bytes.between.snapshots"] = "500"
	return config.New(p)
}
