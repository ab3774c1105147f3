package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
)

// errUnsupported reports a broker without mirroring, such as Apache Kafka.
var errUnsupported = admin.Errorf(admin.ErrRejected,
	"the cluster does not support mirror topics: all of its brokers must run Mini Kafka")

// leaderReport is a leader's status of a partition, with the topic state that it has applied.
type leaderReport struct {
	mirrorspec.PartitionStatus
	mirror  string
	state   mirrorspec.State
	sinceMs int64
}

// leaderReports holds the status of the partitions of read-only topics.
type leaderReports map[topicPartition]*leaderReport

// readReports merges the status of all brokers. It fails only if no broker responds.
func (c *cluster) readReports(ctx context.Context) (leaderReports, error) {
	reports, err := c.readReportsOnce(ctx, c.shortTimeout())
	if errors.Is(err, errBrokersTimedOut) && ctx.Err() == nil {
		// There is no other result to delay, and a brief stall must not fail a switch-over.
		return c.readReportsOnce(ctx, requestTimeout)
	}
	return reports, err
}

// errBrokersTimedOut reports that the timeout of a request to all brokers expired without a response.
var errBrokersTimedOut = errors.New("no broker has responded")

func (c *cluster) readReportsOnce(ctx context.Context, timeout time.Duration) (leaderReports, error) {
	start := time.Now()
	var mu sync.Mutex
	reports := leaderReports{}
	errs, err := c.forEachBroker(ctx, timeout, func(ctx context.Context, _ int32, broker kmsg.Requestor) error {
		status, err := readBrokerStatus(ctx, broker)
		mu.Lock()
		defer mu.Unlock()
		reports.add(status)
		return err
	})
	responded := false
	for _, id := range slices.Sorted(maps.Keys(errs)) {
		if errors.Is(errs[id], errUnsupported) {
			return nil, errs[id]
		}
		err = cmp.Or(err, errs[id])
		responded = responded || errs[id] == nil
	}
	if !responded && len(errs) > 0 && time.Since(start) >= timeout {
		return nil, fmt.Errorf("%w: %w", errBrokersTimedOut, err)
	}
	if !responded {
		return nil, cmp.Or(err, errors.New("no broker is running"))
	}
	return reports, nil
}

// readBrokerStatus returns errUnsupported if the broker reports no status.
func readBrokerStatus(ctx context.Context, broker kmsg.Requestor) (mirrorspec.Status, error) {
	status, ok, err := kclient.CallExtension(ctx, broker, privatetag.MirrorStatus, privatetag.Empty{})
	if ok || err != nil {
		return status, explainDescribeDenial(err)
	}
	return status, errUnsupported
}

// checkSupportsMirrors returns an error unless the brokers and the active controller run Mini Kafka.
// Apache Kafka's controller would store a mirror with its credentials, and then reject the topics.
// Unlike Mini Kafka's, it accepts an invalid definition.
func (c *cluster) checkSupportsMirrors(ctx context.Context, name string) error {
	if _, err := c.readReports(ctx); err != nil {
		return err
	}
	err := c.writeDefinition(ctx, name, new(mirrorspec.Mirror), nil, true)
	switch {
	case err == nil:
		return admin.Errorf(admin.ErrRejected,
			"the cluster does not support mirror topics: its controllers must run Mini Kafka")
	case errors.Is(err, kerr.InvalidConfig):
		return nil
	}
	return err
}

func (rs leaderReports) add(status mirrorspec.Status) {
	for _, t := range status.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if tp := (topicPartition{t.Topic, p.Partition}); rs[tp] == nil || rs[tp].LeaderEpoch < p.LeaderEpoch {
				rs[tp] = &leaderReport{*p, t.Mirror, t.State, t.SinceMs}
			}
		}
	}
}

// current returns the report on a partition of t, or nil unless its leader has applied t's state.
func (rs leaderReports) current(t *topic, partition int32) *leaderReport {
	if r := rs[topicPartition{t.name, partition}]; r != nil && r.state == t.spec.State && r.sinceMs == t.spec.SinceMs {
		return r
	}
	return nil
}

// divergedEnds returns the new value of t.spec.DivergedEnds. A partition keeps its entry until its
// leader has fetched successfully.
func (rs leaderReports) divergedEnds(t *topic) (ends []int64) {
	for _, tp := range t.partitions() {
		end := t.spec.DivergedEnd(tp.partition)
		switch r := rs.current(t, tp.partition); {
		case r == nil:
		case r.Failure == mirrorspec.Diverged:
			end = r.LogEndOffset
		case r.Failure == "" && r.LastFetchAgeMs >= 0:
			end = 0
		}
		if end > 0 {
			ends = append(append(ends, make([]int64, int(tp.partition)-len(ends))...), end)
		}
	}
	return ends
}

// firstPending describes the first partition of the topics for which check returns a condition. It
// returns "" if there is none.
func (rs leaderReports) firstPending(topics []*topic, check func(*topic, *leaderReport) string) string {
	first, count := "", 0
	for _, t := range topics {
		for _, tp := range t.partitions() {
			pending := "to have a leader in state " + t.spec.State.String()
			r := rs.current(t, tp.partition)
			if r != nil {
				pending = check(t, r)
			}
			if pending == "" {
				continue
			}
			count++
			if count > 1 {
				continue
			}
			first = fmt.Sprintf("partition %s %s", tp, pending)
			if r != nil && r.Error != "" {
				first += " (" + r.Error + ")"
			}
		}
	}
	if count > 1 {
		return fmt.Sprintf("%s, and for %d more", first, count-1)
	}
	return first
}

// awaitReports waits until check returns "" for every partition of the topics.
func (a *Admin) awaitReports(ctx context.Context, topics []*topic, check func(*topic, *leaderReport) string) error {
	if len(topics) == 0 {
		return nil
	}
	return a.await(ctx, func() (string, error) {
		reports, err := a.local.readReports(ctx)
		return reports.firstPending(topics, check), err
	})
}

// checkSettled is the condition for leaving the states Stopping, Frozen and Truncating.
func checkSettled(t *topic, r *leaderReport) string {
	switch {
	case r.Settled:
		return ""
	case t.spec.State == mirrorspec.Frozen && r.LastStableOffset < r.HighWatermark:
		return fmt.Sprintf("to complete the transaction at offset %d", r.LastStableOffset)
	}
	return "to be replicated to min.insync.replicas and to all in-sync replicas"
}

// checkCopied returns the unmet condition for the partition to have all records below the source
// offset end.
func (r *leaderReport) checkCopied(end int64) string {
	switch {
	case r.state != mirrorspec.Mirroring:
		return "to be resumed"
	case r.Failure != "":
		return "to recover from the failure " + string(r.Failure)
	case r.AwaitsRelease:
		return "to delete its records, as the source has; it keeps them for --delete-delay and until the other partitions have caught up"
	case r.LastFetchAgeMs < 0, r.Error != "": // Until the logs are compared again, an offset can name other records.
		return "to be fetched from the source"
	case max(r.CopiedOffset, r.HighWatermark) < end:
		return "to copy " + humanize.Count(end-max(r.CopiedOffset, r.HighWatermark), "offset")
	}
	return ""
}

// checkStableOrHeld is like checkStable, but accepts a partition that awaits the release of its records.
func (r *leaderReport) checkStableOrHeld(end int64) string {
	if r.AwaitsRelease {
		return ""
	}
	return r.checkStable(end)
}

// isUnavailable reports whether a partition of t cannot be copied now.
func (rs leaderReports) isUnavailable(t *topic) bool {
	return slices.ContainsFunc(t.partitions(), func(tp topicPartition) bool {
		r := rs.current(t, tp.partition)
		return r == nil || r.state != mirrorspec.Mirroring || r.Error != ""
	})
}

// lastForcedDeletion returns the last time at which a leader of the topics deleted records that were
// not released, or the zero time.
func (rs leaderReports) lastForcedDeletion(topics []*topic) (last time.Time) {
	for _, t := range topics {
		for _, tp := range t.partitions() {
			if r := rs[tp]; r != nil && r.ForcedDeletionMs > max(0, last.UnixMilli()) {
				last = time.UnixMilli(r.ForcedDeletionMs)
			}
		}
	}
	return last
}

// checkStable is like checkCopied, but also requires the markers of the transactions below end.
func (r *leaderReport) checkStable(end int64) string {
	if pending := r.checkCopied(end); pending != "" {
		return pending
	}
	if r.LastStableOffset < min(end, r.HighWatermark) {
		return fmt.Sprintf("to receive the marker of the transaction at offset %d", r.LastStableOffset)
	}
	return ""
}
