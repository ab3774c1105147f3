package mirror

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
	"minikafka/replication"
)

// settleTime exceeds the longest backoff and the interval between checks of a diverged log.
const settleTime = 5 * time.Second

// newCopiedHarness returns a harness whose only partition has copied five batches.
func newCopiedHarness(t *testing.T, configs ...string) (*harness, *sourceLog) {
	h := newHarness(t, 1, configs...)
	h.source[0].elect()
	h.produce(h.source[0], 5, 0)
	h.run(time.Second)
	h.requireCopied(0)
	return h, h.source[0]
}

func TestCopyHasLocalLeaderEpochAndProducerID(t *testing.T) {
	h, source := newCopiedHarness(t)
	copied := h.localBatches(0)[0]
	require.Equal(t, [2]int32{1, 0}, [2]int32{source.batches[0].LeaderEpoch(), copied.LeaderEpoch()})
	require.Equal(t, int64(3|mirrorspec.ReturnedProducerFlag), copied.ProducerID(), "the mask gives the issuable ID 3")
}

func TestDivergenceKeepsLocalRecords(t *testing.T) {
	for name, change := range map[string]func(*harness, *sourceLog){
		"shorter":               func(_ *harness, l *sourceLog) { l.truncate(2); l.elect() },
		"shorter by one offset": func(h *harness, l *sourceLog) { l.truncate(4); h.startEpoch() },
		"regrown in a new epoch": func(h *harness, l *sourceLog) {
			l.truncate(2)
			l.elect()
			h.produce(l, 9, 0)
		},
		"regrown in the same epoch while unreachable": func(h *harness, l *sourceLog) {
			h.unreachable = true
			h.run(time.Second)
			l.truncate(2)
			h.produce(l, 9, 0)
			h.unreachable = false
		},
		"regrown during a local election": func(h *harness, l *sourceLog) {
			l.truncate(2)
			h.produce(l, 9, 0)
			h.startEpoch()
		},
		"replaced together with the mirror's secret": func(h *harness, l *sourceLog) {
			l.truncate(2)
			h.produce(l, 9, 0)
			h.apply(&metadata.ConfigRecord{
				ResourceType: metadata.ResourceBroker,
				Name:         mirrorspec.SecretKey("dr"),
				Value:        new("{}"),
			})
		},
		"restored from a backup with a lower epoch": func(h *harness, l *sourceLog) {
			*l = sourceLog{}
			h.produce(l, 9, 0)
		},
	} {
		for _, version := range []int16{11, fetchByIDVersion} {
			t.Run(fmt.Sprint(name, " v", version), func(t *testing.T) {
				h, source := newCopiedHarness(t)
				h.maxFetchVersion = version
				before := h.localBatches(0)
				change(h, source)
				h.run(settleTime)
				require.Equal(t, mirrorspec.Diverged, h.partitionStatus(0).Failure)
				// The failure must outlast the source's retention.
				h.produce(source, 9, 0)
				source.start = source.end - 1
				h.run(settleTime)
				require.Equal(t, mirrorspec.Diverged, h.partitionStatus(0).Failure)
				require.Equal(t, before, h.localBatches(0))
				require.Equal(t, 1, strings.Count(h.logs.String(), "mirroring failed"))
			})
		}
	}
}

func TestDivergenceClearsIfSourceHasLastBatchAgain(t *testing.T) {
	h, source := newCopiedHarness(t)
	h.source[0] = &sourceLog{epochEnds: []int64{0}} // A deposed leader that lacks the records.
	h.run(time.Second)
	require.Equal(t, mirrorspec.Diverged, h.partitionStatus(0).Failure)
	h.source[0] = source
	h.produce(source, 1, 0)
	h.run(settleTime)
	h.requireCopied(0)
	require.Contains(t, h.logs.String(), "mirroring resumed")
}

func TestRecordedDivergenceOutlastsLeaderAndSourceRetention(t *testing.T) {
	for _, isDiverged := range []bool{true, false} {
		h, source := newCopiedHarness(t)
		before := h.localBatches(0)
		if h.produce(source, 9, 0); isDiverged {
			source.start = source.end - 1
		}
		spec := mirrorspec.Topic{
			Mirror:        "dr",
			SourceTopic:   "t",
			SourceTopicID: sourceID,
			DivergedEnds:  []int64{5},
		}.WithState(mirrorspec.Mirroring, h.clock.Now())
		h.startEpoch(topicConfig(mirrorspec.TopicKey, spec.Encode()[mirrorspec.TopicKey]))
		if h.run(settleTime); isDiverged {
			require.Equal(t, mirrorspec.Diverged, h.partitionStatus(0).Failure)
			require.Equal(t, before, h.localBatches(0))
		} else {
			h.requireCopied(0)
		}
	}
}

func TestLaggingSourceHighWatermarkIsNotDivergence(t *testing.T) {
	h, source := newCopiedHarness(t)
	source.elect()
	source.unsynced = 3
	h.startEpoch()
	h.run(settleTime)
	status := h.partitionStatus(0)
	require.Empty(t, status.Failure)
	require.EqualValues(t, -1, status.LastFetchAgeMs, "the logs have not been compared")
	source.unsynced = 0
	h.run(settleTime)
	h.requireCopied(0)
}

func TestCompactedLastBatchIsUnverified(t *testing.T) {
	h, source := newCopiedHarness(t, "cleanup.policy", "compact")
	h.produce(source, 3, 0)
	source.compact(4, 6)
	h.startEpoch()
	h.run(time.Second)
	h.requireCopied(0)
	require.True(t, h.partitionStatus(0).Unverified)
}

func TestCopiedOffsetIncludesTrailingGap(t *testing.T) {
	h, source := newCopiedHarness(t, "cleanup.policy", "compact")
	h.produce(source, 3, 0)
	source.compact(5, 8)
	h.run(time.Second)
	h.requireCopied(0)
	require.EqualValues(t, 5, h.partitionStatus(0).LogEndOffset)
}

func TestCompactedCopyIsStaleAfterDeleteRetention(t *testing.T) {
	for _, c := range []struct {
		outage    time.Duration
		compacted bool
		want      mirrorspec.Failure
	}{{2 * time.Hour, true, mirrorspec.Stale}, {2 * time.Hour, false, ""}, {time.Minute, true, ""}} {
		for _, paused := range []bool{false, true} {
			h, source := newCopiedHarness(t, "cleanup.policy", "compact", "delete.retention.ms", "3600000")
			if h.unreachable = true; paused {
				h.startEpoch(h.stateRecord(mirrorspec.Paused))
			}
			h.run(time.Second)
			h.clock.Advance(c.outage)
			if h.produce(source, 3, 0); c.compacted {
				source.compact(5, 7)
			}
			if h.unreachable = false; paused {
				h.startEpoch(h.stateRecord(mirrorspec.Mirroring))
			}
			h.run(settleTime)
			status := h.partitionStatus(0)
			require.Equal(t, c.want, status.Failure, "%+v", c)
			require.Equal(t, c.want != "", status.LogEndOffset == 5)
		}
	}
}

func TestUninterruptedCopyIsStaleAfterShortDeleteRetention(t *testing.T) {
	start := time.Unix(1e9, 0)
	for lag, want := range map[time.Duration]mirrorspec.Failure{time.Second: "", 6 * time.Second: mirrorspec.Stale} {
		m, log := newCopyMachine(start), logRange{0, 5}
		m.onApplied(start, log, 5, 0)
		isApplied := m.onFetch(start.Add(lag), log, fetchResult{
			highWatermark: 9, divergingEnd: -1, hasBatch: true, baseOffset: 8,
			compacted: true, deleteRetention: 5 * time.Second, logExpired: true,
		})
		require.Equal(t, want, m.failure)
		require.Equal(t, want == "", isApplied)
	}
}

func TestIdleCompactedCopyIsNotStale(t *testing.T) {
	h, source := newCopiedHarness(t, "cleanup.policy", "compact", "delete.retention.ms", "3600000")
	h.clock.Advance(2 * time.Hour)
	h.run(time.Second)
	h.produce(source, 3, 0)
	source.compact(5, 7)
	h.run(time.Second)
	h.requireCopied(0)
}

func TestEmptySourceLogSetsOffsetsAbove32Bits(t *testing.T) {
	h := newHarness(t, 1)
	source := h.source[0]
	source.start, source.end = 1<<33, 1<<33
	h.run(time.Second)
	status := h.partitionStatus(0)
	require.Equal(t, [3]int64{1 << 33, 1 << 33, 0}, [3]int64{
		status.LogStartOffset, status.HighWatermark, status.SkippedOffsets,
	})
	h.produce(source, 2, 0)
	h.run(time.Second)
	h.requireCopied(0)
}

func TestInvalidSourceBatchIsNeverAppended(t *testing.T) {
	for failure, position := range map[mirrorspec.Failure]int{
		"":                           protocol.BatchHeaderSize + 3,
		mirrorspec.UnsupportedFormat: 16,
	} {
		h := newHarness(t, 2)
		h.produce(h.source[0], 3, 0)
		h.produce(h.source[1], 3, 0)
		h.source[0].batches[1][position] ^= 3
		h.run(settleTime)
		status := h.partitionStatus(0)
		require.Equal(t, failure, status.Failure)
		require.NotEmpty(t, status.Error)
		require.EqualValues(t, 1, status.LogEndOffset)
		h.requireCopied(1)
	}
}

func TestSourceErrorsAreRetriedAndLoggedOnce(t *testing.T) {
	h, source := newCopiedHarness(t)
	source.errorCode, h.requests = kerr.TopicAuthorizationFailed.Code, nil
	h.run(time.Minute)
	require.Contains(t, h.partitionStatus(0).Error, "allow Describe and Read")
	require.Empty(t, h.partitionStatus(0).Failure)
	require.Less(t, len(h.requests), 140, "one Fetch and one Metadata request per second")
	require.Equal(t, 1, strings.Count(h.logs.String(), "mirroring is interrupted"))
	source.errorCode = 0
	h.run(settleTime)
	h.requireCopied(0)
}

func TestRateLimitIsSharedFairly(t *testing.T) {
	const rate, seconds = 20_000, 10
	h := newHarness(t, 3)
	h.setRate(rate)
	for _, l := range h.source {
		h.produce(l, 200, 1000)
	}
	h.run(seconds * time.Second)
	// The limit also counts the partial batch at the end of each response.
	require.InEpsilon(t, rate*seconds*0.9, h.Status().Mirrors[0].Bytes, 0.1)
	require.InDelta(t, h.partitionStatus(0).LogEndOffset, h.partitionStatus(2).LogEndOffset, 5)
	h.setRate(0)
	h.run(time.Second)
	h.requireCopied(2)
}

func TestResponseOfPreviousEpochIsNotAppended(t *testing.T) {
	h, source := newCopiedHarness(t)
	h.produce(source, 1, 0)
	tasks, _ := h.Poll()
	require.IsType(t, &kmsg.FetchRequest{}, tasks[0].Request)
	h.startEpoch(h.stateRecord(mirrorspec.Stopping))
	h.run(time.Second)
	tasks[0].Complete(h.serve(tasks[0].Request))
	status := h.partitionStatus(0)
	require.True(t, status.Settled)
	require.Equal(t, [2]int64{5, 5}, [2]int64{status.Cut, status.LogEndOffset})
}

func TestCopyIgnoresLocalMarkersAndRetention(t *testing.T) {
	h, _ := newCopiedHarness(t, "retention.ms", "1", "retention.bytes", "1")
	p := h.replicas.Partition("t", 0)
	marker := protocol.AppendMarker(nil, 7, 0, protocol.Marker{Commit: true}, h.clock.Now().UnixMilli())
	result, err := p.Append(replication.AppendRequest{Batch: marker, Acks: -1, Internal: true})
	require.NoError(t, err)
	done, err := p.CheckCommitted(result.LastOffset, result.LeaderEpoch)
	require.True(t, done)
	require.NoError(t, err)
	require.NoError(t, p.Log().DeleteOldSegments())
	require.Len(t, h.localBatches(0), 5)

	h.startEpoch(h.stateRecord(mirrorspec.Stopped))
	require.NoError(t, p.Log().DeleteOldSegments())
	require.Empty(t, h.localBatches(0))
	require.Empty(t, h.Status().Topics)
}

func TestInvalidConfigKeepsTopicReadOnly(t *testing.T) {
	for name, record := range map[string]metadata.Record{
		"unknown state": topicConfig(mirrorspec.TopicKey, `{"state":"future","sinceMs":1}`),
		"missing mirror": &metadata.ConfigRecord{
			ResourceType: metadata.ResourceBroker,
			Name:         mirrorspec.MirrorKey("dr"),
		},
		"invalid secret": &metadata.ConfigRecord{
			ResourceType: metadata.ResourceBroker,
			Name:         mirrorspec.SecretKey("dr"),
			Value:        new(`{"ssl":"hunter2"}`),
		},
	} {
		h, source := newCopiedHarness(t)
		h.startEpoch(record)
		h.requests = nil
		h.run(time.Second)
		require.Equal(t, mirrorspec.InvalidConfig, h.partitionStatus(0).Failure, name)
		require.Empty(t, h.requests, name)
		require.NotContains(t, fmt.Sprint(h.Status())+h.logs.String(), "hunter2")
		_, err := h.replicas.Partition("t", 0).Append(replication.AppendRequest{Batch: source.batches[0]})
		require.ErrorIs(t, err, replication.ErrReadOnly, name)
	}
}

func TestManagerIsIdleWithoutMirroringPartitions(t *testing.T) {
	h, _ := newCopiedHarness(t)
	h.startEpoch(h.stateRecord(mirrorspec.Paused))
	h.run(time.Second)
	tasks, next := h.Poll()
	require.Empty(t, tasks)
	require.Zero(t, next)
	require.Empty(t, h.sources["dr"].fetchers)
}

// The model applies random operations to the source and to the local leader. Local records must never
// change, and may disappear only below the source's log start offset. The copy must converge unless
// the source lost a copied record, and must then fail without appending.
func TestCopyMatchesSourceUnderRandomOperations(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runModel(t *testing.T, random *rand.Rand) {
	h := newHarness(t, 2)
	h.maxFetchVersion = 11 + int16(random.IntN(3))
	h.setRate(int64(random.IntN(2)) * 2000)
	h.run(time.Second)
	// A divergence is detectable only while the source has the compared offset, so a run either
	// truncates the source or removes its old records.
	truncates := random.IntN(2) == 0
	seen, divergedAt := [2]map[int64]protocol.Batch{}, [2]int64{}
	for range 60 {
		i := random.IntN(2)
		l := h.source[i]
		offset := l.start + random.Int64N(l.end-l.start+1)
		switch op := random.IntN(10); {
		case op < 4:
			h.produce(l, 1+random.IntN(4), 0)
		case op == 4:
			h.unreachable = !h.unreachable
		case op == 5:
			h.startEpoch()
		case op == 6:
			l.elect()
		case op == 7 && truncates:
			if end := h.replicas.Partition("t", int32(i)).Log().LogEndOffset(); offset < end {
				divergedAt[i] = end
			}
			l.truncate(offset)
			l.elect()
		case op == 8 && !truncates:
			l.start = offset
		case op == 9 && !truncates:
			l.compact(offset, offset+3)
		}
		h.run(time.Duration(random.IntN(600)) * time.Millisecond)
		current := h.localBatches(int32(i))
		maps.DeleteFunc(seen[i], func(offset int64, _ protocol.Batch) bool { return offset < l.start })
		for offset, b := range seen[i] {
			require.Equal(t, b, current[offset])
		}
		seen[i] = current
	}
	h.unreachable = false
	h.run(2 * settleTime)
	for i, end := range divergedAt {
		if status := h.partitionStatus(i); end == 0 {
			h.requireCopied(int32(i))
		} else {
			require.Equal(t, mirrorspec.Diverged, status.Failure)
			require.Equal(t, end, status.LogEndOffset)
		}
	}
}

func TestCopyFollowsOnlyReleasedDeletions(t *testing.T) {
	h := newHarness(t, 1)
	h.holdsDeletions = true
	h.setRate(0)
	source := h.source[0]
	h.produce(source, 3, 0)
	h.run(time.Second)
	source.start = 2
	for _, step := range []struct{ released, logStart int64 }{{0, 0}, {1, 1}, {3, 2}} {
		require.NoError(t, h.replicas.Partition("t", 0).ReleaseCopied(step.released))
		h.run(time.Second)
		require.Equal(t, step.logStart, h.partitionStatus(0).LogStartOffset)
	}
}

func TestCopiedProducerIDIsIssuableOnlyInOpenLocalTransaction(t *testing.T) {
	const id int64 = 7
	const flagged = id | mirrorspec.ReturnedProducerFlag
	marker := func(producerID int64) protocol.Batch {
		return protocol.AppendMarker(nil, producerID, 0, protocol.Marker{}, 0)
	}
	for _, sourceID := range []int64{id, flagged} {
		m := producerIDMapper{inherited: map[int64]int64{mirrorspec.ProducerKey(id): id}}
		require.EqualValues(t, id, m.localID(marker(sourceID)), "the marker ends the open transaction")
		require.EqualValues(t, flagged, m.localID(marker(sourceID)))
	}
}

func TestLagFollowsSourceWhileRestartIsHeld(t *testing.T) {
	h := newHarness(t, 1)
	h.holdsDeletions = true
	h.setRate(0)
	source := h.source[0]
	h.produce(source, 1, 0)
	h.run(time.Second)
	h.produce(source, 2, 0)
	source.start = 2
	h.run(time.Second)
	h.produce(source, 5, 0)
	h.run(2 * recheckInterval)
	status := h.partitionStatus(0)
	require.True(t, status.AwaitsRelease)
	require.EqualValues(t, 7, status.Lag())
	require.NoError(t, h.replicas.Partition("t", 0).ReleaseCopied(2))
	h.run(time.Second)
	h.requireCopied(0)
}

func TestLagIncludesRecordsThatCannotBeAppended(t *testing.T) {
	h := newHarness(t, 1)
	source := h.source[0]
	h.produce(source, 1, 0)
	h.run(settleTime)
	h.produce(source, 3, 0)
	source.batches[1][protocol.BatchHeaderSize+3] ^= 3
	h.run(settleTime)
	status := h.partitionStatus(0)
	require.NotEmpty(t, status.Error)
	require.EqualValues(t, 3, status.Lag())
}
