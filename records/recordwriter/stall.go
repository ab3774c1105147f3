package recordwriter

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
)

const (
	stallCheckInterval = 100 * time.Millisecond
	// maxCheckDelay limits the time that counts between two checks. A suspended process could not read its responses.
	maxCheckDelay = time.Second
	// leaderCheckInterval is the time between the Metadata requests of a stalled Writer.
	leaderCheckInterval = 500 * time.Millisecond
	// deletionChecks is the number of consecutive Metadata responses that must lack a topic that has stored records.
	// A single broker may not know it yet.
	deletionChecks = 3
)

// ErrConnectionLost is wrapped by the cause of a stall whose requests get no response.
var ErrConnectionLost = errors.New("the connection ended before the response to a request")

// Stall describes records that wait without progress.
type Stall struct {
	Duration time.Duration
	// Cause is the error that is being retried, or nil if none is known.
	Cause error
	// Throttle is the rest of the latest quota delay. It outlives the throttled connection, so a stall may have another
	// cause.
	Throttle time.Duration
}

// StallError is the error for records that have waited for Options.Timeout.
type StallError struct {
	Stall
	Topic string
}

func (e *StallError) Error() string {
	text := fmt.Sprintf("failed to produce to topic %s: no acknowledgement for %v", e.Topic, e.Duration)
	if e.Cause != nil {
		text += fmt.Sprintf(" (%v)", e.Cause)
	}
	if e.Throttle > 0 {
		text += fmt.Sprintf(" (a broker has reported a quota delay, which ends in %v; if that is the cause, "+
			"raise the quota or the client's delivery.timeout.ms)", e.Throttle.Round(time.Millisecond))
	}
	return text
}

// watchForStall fails the Writer if it makes no progress.
func (w *Writer) watchForStall() {
	var isStalled atomic.Bool
	go w.followLeaders(&isStalled)
	var lastStored, lastPieces int64
	var stalled time.Duration
	for last := time.Now(); kclient.Sleep(w.sending, stallCheckInterval); {
		stalled += min(time.Since(last), maxCheckDelay)
		last = time.Now()
		stall, pieces := w.producer.Load().observer.status()
		if stored := w.stored.Load(); stored > lastStored || pieces > lastPieces || stored == w.sent.Load() {
			lastStored, lastPieces, stalled = stored, pieces, 0
		}
		if isStalled.Store(stalled >= leaderCheckInterval); stalled == 0 {
			continue
		}
		if timeout := w.options.Timeout; timeout > 0 && stalled > timeout {
			stall.Duration = timeout
			w.fail(&StallError{stall, w.topic})
		} else if stall.Duration = stalled; w.options.OnStall != nil {
			if err := w.options.OnStall(w.sending, stall); err != nil {
				w.fail(err)
			}
		}
	}
}

// followLeaders requests the metadata while the Writer is stalled. franz-go does so only after an error, and retries
// for a deleted topic as for a new one.
func (w *Writer) followLeaders(isStalled *atomic.Bool) {
	leaders := map[string]bool{} // By address. A former leader has false.
	missing := 0
	for kclient.Sleep(w.sending, leaderCheckInterval) {
		first := w.layout.Load()
		if first == nil || !isStalled.Load() {
			missing = 0
			continue
		}
		l, err := w.lookUp(w.sending, false /* creates */)
		if missing++; !isUnknownTopic(err) {
			missing = 0
		}
		isDeleted, isReplaced := missing >= deletionChecks && w.stored.Load() > 0, err == nil && l.id != first.id
		if isDeleted || isReplaced {
			w.failAsDeleted()
		}
		if err != nil {
			continue
		}
		for _, address := range first.leaders {
			leaders[address] = false
		}
		for address := range leaders {
			leaders[address] = false
		}
		for _, address := range l.leaders {
			leaders[address] = true
		}
		w.producer.Load().leaveFormerLeaders(leaders, l.hasLeaderless)
	}
}

// leaveFormerLeaders ends the waits for brokers that no longer lead. A frozen one neither responds nor closes its
// connection, and a timeout would have to exceed what a quota or a slow disk can take.
func (p *producer) leaveFormerLeaders(leaders map[string]bool, hasLeaderless bool) {
	if stall, _ := p.observer.status(); hasLeaderless && stall.Cause == nil {
		p.observer.setRetried(kerr.LeaderNotAvailable)
	}
	p.shared.ForceMetadataRefresh()
	p.single.ForceMetadataRefresh()
	// The broker may have stored the batches. Only a producer ID keeps their repetition from duplicating records.
	if p.shared.OptValue(kgo.DisableIdempotentWrite) == true {
		return
	}
	isFormer := func(c *observedConn) bool {
		leads, hasLed := leaders[c.address]
		return hasLed && !leads
	}
	for _, c := range p.observer.findConns(isFormer) {
		_ = c.Close()
	}
}
