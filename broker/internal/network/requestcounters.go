package network

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

const (
	countedAPIs, countedVersions, ErrorCodeSlots = 96, 24, 160 // above all that is served
	// fetchFollower is the row of brokers' own Fetch requests, behind all APIs.
	fetchFollower = countedAPIs - 1
	// LatencyBuckets are by powers of two, from 16 µs to 33 s, and one for what takes longer.
	LatencyBuckets, shortestBits = 23, 4
	// countStripes is in how many places requests are counted: connections that are served at once seldom share one.
	countStripes = 16
)

// What of a request's time is counted apart. Where most requests have nothing of a kind, only the others are counted.
const (
	atOnce            = iota // all of it, where the handler returned with the answer
	waited                   // all of it, for other requests: what they wait for is another client's, a replica's, a group's
	local                    // of these, until the handler returned
	remote                   // and from then on
	memoryWaitTime           // until there was memory for a large request
	responseQueueTime        // from the answer to its place among the connection's others
	responseSendTime         // until the client had taken it
	countedKinds
)

// requestCounts counts the requests of all connections. A place is made when the first connection needs it.
type requestCounts struct {
	next    atomic.Uint32
	stripes [countStripes]atomic.Pointer[requestStripe]
}

// stripe is where a new connection counts.
func (r *requestCounts) stripe() *requestStripe {
	at := &r.stripes[r.next.Add(1)%countStripes]
	if at.Load() == nil {
		at.CompareAndSwap(nil, &requestStripe{made: time.Now()})
	}
	return at.Load()
}

// requestStripe has the counts of each API that was asked for. Nil counts nothing.
type requestStripe struct {
	apis [countedAPIs]atomic.Pointer[apiCounts]
	made time.Time
}

type apiCounts struct {
	versions [countedVersions]atomic.Int64
	codes    [ErrorCodeSlots]atomic.Int64 // error codes in answers, from -1 on
	nanos    atomic.Int64                 // of all requests
	times    [countedKinds][LatencyBuckets]atomic.Int64
}

// counted is a request until its answer is sent. Times are by the stripe's clock.
type counted struct {
	api, version int16
	begun        time.Duration
	handled      time.Duration // the handler returned without the answer; 0: with it
	ready        time.Duration // the answer was there
}

func (r *requestStripe) of(api int16) *apiCounts {
	at := &r.apis[api]
	if c := at.Load(); c != nil {
		return c
	}
	at.CompareAndSwap(nil, &apiCounts{})
	return at.Load()
}

// begin counts a request whose API and version are served.
func (r *requestStripe) begin(of *counted) { r.of(of.api).versions[of.version].Add(1) }

// now is the time since the stripe was made: to read that takes half as long as time.Now.
func (r *requestStripe) now() time.Duration {
	if r == nil {
		return 0
	}
	return time.Since(r.made)
}

// end is called when the answer is encoded; nil: the client wants none.
func (r *requestStripe) end(of *counted, resp kmsg.Response) {
	if r == nil {
		return
	}
	of.ready = r.now()
	c := r.of(of.api)
	c.nanos.Add(int64(of.ready - of.begun))
	if of.handled == 0 {
		c.add(atOnce, of.ready-of.begun)
	} else {
		c.add(waited, of.ready-of.begun)
		c.add(local, of.handled-of.begun)
		c.add(remote, of.ready-of.handled)
	}
	if resp != nil {
		fine := protocol.EachErrorCode(resp, of.version, func(code int16) { c.codes[min(max(code+1, 0), ErrorCodeSlots-1)].Add(1) })
		c.codes[1].Add(int64(fine))
	}
}

// took counts one kind of time that is over.
func (r *requestStripe) took(api int16, kind int, took time.Duration) {
	if r != nil {
		r.of(api).add(kind, took)
	}
}

func (c *apiCounts) add(kind int, took time.Duration) {
	c.times[kind][min(max(bits.Len64(uint64(took.Microseconds()))-shortestBits, 0), LatencyBuckets-1)].Add(1)
}

// BucketUpperBound is the upper bound of a bucket, which is not the last.
func BucketUpperBound(i int) time.Duration { return time.Microsecond << (i + shortestBits) }
