package network

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// LatencyHistogram says how many requests took how long, in the buckets of BucketUpperBound.
type LatencyHistogram [LatencyBuckets]int64

func (s LatencyHistogram) Count() (n int64) {
	for _, in := range s {
		n += in
	}
	return n
}

func (s LatencyHistogram) AddScaled(other LatencyHistogram, times int64) LatencyHistogram {
	for i := range s {
		s[i] += times * other[i]
	}
	return s
}

// quantile is between the bounds of the bucket in which it falls, as Prometheus' histogram_quantile has it.
func (s LatencyHistogram) Quantile(q float64) time.Duration {
	left := q * float64(s.Count())
	for i, in := range s {
		if left > float64(in) || in == 0 {
			left -= float64(in)
			continue
		}
		from := time.Duration(0)
		if i > 0 {
			from = BucketUpperBound(i - 1)
		}
		if i == LatencyBuckets-1 {
			return from
		}
		return from + time.Duration(left/float64(in)*float64(BucketUpperBound(i)-from))
	}
	return 0
}

// APIStats are the requests of an API over all connections, of clients' listeners and of controllers'.
type APIStats struct {
	Name              string
	RequestsByVersion [countedVersions]int64
	ErrorCounts       [ErrorCodeSlots]int64
	TotalNanos        int64
	times             [countedKinds]LatencyHistogram
}

// requestTotals are of the APIs that were asked for. As in Apache Kafka, Fetch is there again as FetchConsumer and FetchFollower.
func (s *Server) requestStats() (all []APIStats) {
	add := func(name string, apis ...int16) {
		t := APIStats{Name: name}
		for _, api := range apis {
			t.add(&s.Broker.counts.requests, api)
			t.add(&s.Controller.counts.requests, api)
		}
		if t.RequestsByVersion != [countedVersions]int64{} {
			all = append(all, t)
		}
	}
	for api := range int16(fetchFollower) {
		if api != kmsg.Fetch.Int16() {
			add(protocol.APIName(api), api)
			continue
		}
		add("Fetch", api, fetchFollower)
		add("FetchConsumer", api)
		add("FetchFollower", fetchFollower)
	}
	return all
}

func (t *APIStats) add(r *requestCounts, api int16) {
	for i := range r.stripes {
		s := r.stripes[i].Load()
		if s == nil || s.apis[api].Load() == nil {
			continue
		}
		c := s.apis[api].Load()
		for version := range t.RequestsByVersion {
			t.RequestsByVersion[version] += c.versions[version].Load()
		}
		for code := range t.ErrorCounts {
			t.ErrorCounts[code] += c.codes[code].Load()
		}
		for kind := range t.times {
			for bucket := range t.times[kind] {
				t.times[kind][bucket] += c.times[kind][bucket].Load()
			}
		}
		t.TotalNanos += c.nanos.Load()
	}
}

// total is all of the requests' time, until their answers were ready.
func (t *APIStats) TotalTime() LatencyHistogram { return t.times[atOnce].AddScaled(t.times[waited], 1) }

// LocalTime returns the time until the handler returned.
func (t *APIStats) LocalTime() LatencyHistogram { return t.times[atOnce].AddScaled(t.times[local], 1) }

// RemoteTime returns the time that deferred responses waited for records, replicas or group members.
func (t *APIStats) RemoteTime() LatencyHistogram { return t.paddedHistogram(remote) }

// RequestQueueTime returns the time that requests waited for memory.
func (t *APIStats) RequestQueueTime() LatencyHistogram { return t.paddedHistogram(memoryWaitTime) }

// ResponseQueueTime returns the time that responses waited behind earlier responses.
func (t *APIStats) ResponseQueueTime() LatencyHistogram { return t.paddedHistogram(responseQueueTime) }

// ResponseSendTime returns the time spent writing responses.
func (t *APIStats) ResponseSendTime() LatencyHistogram { return t.paddedHistogram(responseSendTime) }

// paddedHistogram returns the histogram of a stage that most requests skip. Requests that skipped
// the stage are counted in the first bucket.
func (t *APIStats) paddedHistogram(stage int) LatencyHistogram {
	s := t.times[stage]
	s[0] += max(0, t.TotalTime().Count()-s.Count())
	return s
}
