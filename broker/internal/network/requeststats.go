package network

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// LatencyHistogram counts requests per latency bucket. See BucketUpperBound for the bounds.
type LatencyHistogram [LatencyBuckets]int64

// Count returns the total number of requests in the histogram.
func (s LatencyHistogram) Count() (n int64) {
	for _, count := range s {
		n += count
	}
	return n
}

// AddScaled returns s + factor*other, bucket by bucket. A factor of -1 subtracts.
func (s LatencyHistogram) AddScaled(other LatencyHistogram, factor int64) LatencyHistogram {
	for i := range s {
		s[i] += factor * other[i]
	}
	return s
}

// Quantile estimates the q-quantile by linear interpolation within a bucket, like Prometheus's
// histogram_quantile. It returns 0 for an empty histogram.
func (s LatencyHistogram) Quantile(q float64) time.Duration {
	remaining := q * float64(s.Count())
	for i, count := range s {
		if remaining > float64(count) || count == 0 {
			remaining -= float64(count)
			continue
		}
		lower := time.Duration(0)
		if i > 0 {
			lower = BucketUpperBound(i - 1)
		}
		if i == LatencyBuckets-1 {
			return lower
		}
		return lower + time.Duration(remaining/float64(count)*float64(BucketUpperBound(i)-lower))
	}
	return 0
}

// APIStats holds the cumulative request statistics of one API across broker and controller
// listeners.
type APIStats struct {
	Name              string
	RequestsByVersion [apiVersionSlots]int64
	// ErrorCounts is indexed by error code + 1.
	ErrorCounts [ErrorCodeSlots]int64
	TotalNanos  int64
	times       [requestStageCount]LatencyHistogram
}

// requestStats returns the statistics of every API that has received a request. As in Apache Kafka,
// Fetch is also broken down into FetchConsumer and FetchFollower.
func (s *Server) requestStats() (all []APIStats) {
	add := func(name string, apis ...int16) {
		t := APIStats{Name: name}
		for _, api := range apis {
			t.addCounters(&s.Broker.counts.requests, api)
			t.addCounters(&s.Controller.counts.requests, api)
		}
		if t.RequestsByVersion != [apiVersionSlots]int64{} {
			all = append(all, t)
		}
	}
	for api := range int16(followerFetchPseudoAPIKey) {
		if api != kmsg.Fetch.Int16() {
			add(protocol.APIName(api), api)
			continue
		}
		add("Fetch", api, followerFetchPseudoAPIKey)
		add("FetchConsumer", api)
		add("FetchFollower", followerFetchPseudoAPIKey)
	}
	return all
}

func (t *APIStats) addCounters(r *requestCounters, api int16) {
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
		for stage := range t.times {
			for bucket := range t.times[stage] {
				t.times[stage][bucket] += c.times[stage][bucket].Load()
			}
		}
		t.TotalNanos += c.nanos.Load()
	}
}

// TotalTime returns the time from receiving a request until its response was encoded.
func (t *APIStats) TotalTime() LatencyHistogram {
	return t.times[immediateTotalTime].AddScaled(t.times[deferredTotalTime], 1)
}

// LocalTime returns the time until the handler returned.
func (t *APIStats) LocalTime() LatencyHistogram {
	return t.times[immediateTotalTime].AddScaled(t.times[deferredLocalTime], 1)
}

// RemoteTime returns the time that deferred responses waited for records, replicas or group
// members.
func (t *APIStats) RemoteTime() LatencyHistogram {
	return t.stageHistogramForAllRequests(deferredRemoteTime)
}

// RequestQueueTime returns the time that requests waited for memory.
func (t *APIStats) RequestQueueTime() LatencyHistogram {
	return t.stageHistogramForAllRequests(memoryWaitTime)
}

// ResponseQueueTime returns the time that responses waited behind earlier responses.
func (t *APIStats) ResponseQueueTime() LatencyHistogram {
	return t.stageHistogramForAllRequests(responseQueueTime)
}

// ResponseSendTime returns the time spent writing responses.
func (t *APIStats) ResponseSendTime() LatencyHistogram {
	return t.stageHistogramForAllRequests(responseSendTime)
}

// stageHistogramForAllRequests returns the histogram of a stage that most requests skip. Requests
// that skipped the stage are counted in the first bucket.
func (t *APIStats) stageHistogramForAllRequests(stage int) LatencyHistogram {
	s := t.times[stage]
	s[0] += max(0, t.TotalTime().Count()-s.Count())
	return s
}
