package recordwriter

import "time"

// maxCatchUp is how far a pacer may fall behind and still make up for it. It covers a late timer, but keeps a pause
// of the input from ending in a burst.
const maxCatchUp = 50 * time.Millisecond

// pacer spaces records evenly. The zero value does not limit them.
type pacer struct {
	interval time.Duration
	next     time.Time // When the next record is due.
}

func newPacer(perSecond float64) pacer {
	const maxInterval = 1 << 62 // It fits a Duration.
	if perSecond <= 0 {
		return pacer{}
	}
	return pacer{interval: time.Duration(min(float64(time.Second)/perSecond, maxInterval))}
}

// reserve returns the time until the next record is due.
func (p *pacer) reserve(clock func() time.Time) time.Duration {
	if p.interval == 0 {
		return 0
	}
	now := clock()
	if now.Sub(p.next) > maxCatchUp {
		p.next = now
	}
	delay := p.next.Sub(now)
	p.next = p.next.Add(p.interval)
	return delay
}
