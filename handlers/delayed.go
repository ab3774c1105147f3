package handlers

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/replication"
)

// Delayed stands for a response that waits for what other connections do. No goroutine waits: whoever does it looks
// whether the response can be made.
type Delayed interface {
	// Begin starts the wait. From now on run is called, on any goroutine but by one at a time, with a function that
	// makes the response, or returns nil while there is none; after a response or a panic no more.
	Begin(run func(look func() kmsg.Response))
	// End has the response made now, with what there is: the connection ends.
	End()
}

// attempt is what a delayed response is made of.
type attempt interface {
	// due says whether a look may bring a response. It takes no lock.
	due() bool
	// attempt makes the response; nil: there is none yet. When the time is over there has to be one.
	attempt(over bool) kmsg.Response
}

// delayed is a response that waits at partitions, until its time is over.
type delayed struct {
	of     attempt
	clock  clock.Clock
	beside func(func()) // Handlers.Beside
	wait   time.Duration
	run    func(look func() kmsg.Response)
	look   func() kmsg.Response // is d.try; made once
	await  *replication.Await
	timer  clock.Timer

	over  atomic.Bool  // the time is over, or the connection
	looks atomic.Int32 // that were asked for since the present one began; stays above 0 after the last
	made  bool         // the response; only who looks
}

// prepare comes before the response is registered anywhere, at so many partitions: nobody looks before all is in place.
func (d *delayed) prepare(run func(look func() kmsg.Response), partitions int) {
	d.run, d.look, d.await = run, d.try, replication.NewAwait(partitions)
	d.looks.Store(1)
}

// begin has the first look.
func (d *delayed) begin() {
	d.timer = d.clock.AfterFunc(d.wait, d.End)
	d.lookWhileWoken()
}

// End implements Delayed.
func (d *delayed) End() {
	d.over.Store(true)
	d.Look()
}

// Due implements replication.Operation.
func (d *delayed) Due() bool { return d.of.due() }

// Wake implements replication.Waiter.
func (d *delayed) Wake() {
	switch {
	case d.looks.Add(1) > 1:
	case d.beside != nil:
		d.beside(d.lookWhileWoken)
	default:
		go d.lookWhileWoken()
	}
}

// Look implements replication.Operation. Where another is at it, that one looks again.
func (d *delayed) Look() {
	if d.looks.Add(1) == 1 {
		d.lookWhileWoken()
	}
}

// lookWhileWoken looks until the response is made, or nothing happened during the last look.
func (d *delayed) lookWhileWoken() {
	for {
		asked := d.looks.Load()
		d.run(d.look)
		if d.made {
			d.await.Close()
			d.timer.Stop()
			return
		}
		if d.looks.CompareAndSwap(asked, 0) {
			return
		}
	}
}

func (d *delayed) try() kmsg.Response {
	d.made = true // also when this panics
	if over := d.over.Load(); over || d.of.due() {
		if resp := d.of.attempt(over); resp != nil {
			return resp
		}
	}
	d.made = false
	return nil
}

// delayedProduce is a Produce with acks=all that waits for replicas.
type delayedProduce struct {
	delayed
	call produceCall
	// committed is how many of the pending partitions are: they are looked at one after the other.
	committed atomic.Int32
}

func (c *produceCall) delayed(wait time.Duration) *delayedProduce {
	d := &delayedProduce{delayed: delayed{clock: clock.Steady(c.h.Clock), beside: c.h.Beside, wait: wait}, call: *c}
	d.of = d
	return d
}

// Begin implements Delayed.
func (d *delayedProduce) Begin(run func(look func() kmsg.Response)) {
	d.prepare(run, len(d.call.pending))
	for i := range d.call.pending {
		d.await.Add(d.call.pending[i].partition, &d.delayed)
	}
	d.begin()
}

func (d *delayedProduce) due() bool {
	p := &d.call.pending[d.committed.Load()]
	return p.partition.MayBeCommitted(p.lastOffset, p.leaderEpoch)
}

func (d *delayedProduce) attempt(over bool) kmsg.Response {
	c := &d.call
	for i := int(d.committed.Load()); i < len(c.pending); i++ {
		p := &c.pending[i]
		done, err := p.partition.Committed(p.lastOffset, p.leaderEpoch)
		switch {
		case !done && !over:
			d.committed.Store(int32(i))
			return nil
		case !done:
			err = context.DeadlineExceeded // the records stay
		}
		if err != nil {
			c.fail(p.answer, err)
		}
	}
	c.endpoints()
	return c.resp
}
