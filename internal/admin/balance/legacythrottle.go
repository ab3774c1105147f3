package balance

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

// Earlier versions of minikafka apply set throttles themselves, and recorded that in the throttled
// replica lists as entries for a partition that cannot exist. The executor removes the throttles
// that such a version left behind.
const (
	// legacyRatePrefix followed by a broker ID records that apply set that broker's own rate.
	legacyRatePrefix = "2147483647:"
	// legacyOwnerEntry records that apply set the list itself.
	legacyOwnerEntry = legacyRatePrefix + "2147483647"

	// legacyCheckInterval is the time between checks, each of which reads the configs of all topics.
	legacyCheckInterval = time.Minute
)

// HasLegacyThrottle reports whether a topic's own configs have a throttled replica list that an
// earlier version of minikafka apply set.
func HasLegacyThrottle(configs map[string]string) bool {
	return slices.ContainsFunc(replicaConfigs(), func(name string) bool {
		return slices.Contains(splitList(configs[name]), legacyOwnerEntry)
	})
}

// legacyRemoval holds the changes that remove legacy throttles.
type legacyRemoval struct {
	brokers map[int32]configOps
	topics  configOps
}

func (l legacyRemoval) isEmpty() bool { return len(l.brokers)+len(l.topics) == 0 }

// planLegacyRemoval returns the changes that remove the legacy throttles in the topics' configs.
//
// A broker's own config cannot be changed while it is down. The list then keeps the entry for that
// rate, but no replica, so that it throttles nothing and a later check removes the rate.
func planLegacyRemoval(topics configValues, isLive func(int32) bool) legacyRemoval {
	removal := legacyRemoval{brokers: map[int32]configOps{}, topics: configOps{}}
	rateOf := map[string]string{leaderReplicasConfig: leaderRateConfig, followerReplicasConfig: followerRateConfig}
	for _, name := range replicaConfigs() {
		rates := map[int32]bool{}
		for topic, configs := range topics {
			if configs[name] == nil || !slices.Contains(splitList(*configs[name]), legacyOwnerEntry) {
				continue
			}
			entries := splitList(*configs[name])
			kept := []string{legacyOwnerEntry}
			for _, id := range legacyRateBrokers(entries) {
				if isLive(id) {
					rates[id] = true
				} else {
					kept = append(kept, legacyRatePrefix+brokerName(id))
				}
			}
			if len(kept) == 1 {
				removal.topics.set(topic, name, nil)
			} else if len(kept) < len(entries) {
				removal.topics.set(topic, name, new(strings.Join(kept, ",")))
			}
		}
		for id := range rates {
			if removal.brokers[id] == nil {
				removal.brokers[id] = configOps{}
			}
			removal.brokers[id].set(brokerName(id), rateOf[name], nil)
		}
	}
	return removal
}

// legacyRateBrokers returns the brokers whose rate is recorded in a throttled replica list.
func legacyRateBrokers(entries []string) (ids []int32) {
	for _, entry := range entries {
		text, isRate := strings.CutPrefix(entry, legacyRatePrefix)
		if id, err := strconv.ParseInt(text, 10, 32); isRate && entry != legacyOwnerEntry && err == nil {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

// findLegacyThrottles returns the changes that can be made now. There are none while any partition
// is being reassigned, because that may depend on the rates. It skips the topics whose configs the
// principal may not describe.
func (b *Balancer) findLegacyThrottles(ctx context.Context, o *observation) (legacyRemoval, error) {
	for _, p := range o.partitions {
		if len(p.Adding)+len(p.Removing) > 0 {
			return legacyRemoval{}, nil
		}
	}
	var queries []kclient.ConfigQuery
	for _, name := range slices.Sorted(maps.Keys(o.topicIDs)) {
		queries = append(queries, kclient.ConfigQuery{Resource: kclient.TopicResource(name), Keys: replicaConfigs()})
	}
	results, err := kclient.DescribeConfigs(ctx, toBroker(b.client, o.source), queries...)
	if err != nil {
		return legacyRemoval{}, err
	}
	topics := configValues{}
	for _, r := range results {
		if r.Err == nil {
			topics[r.Name] = r.Overrides()
		}
	}
	return planLegacyRemoval(topics, o.isLive), nil
}

// RemoveLegacyThrottles removes the throttles of earlier versions of minikafka apply whose
// reassignments are complete. If another process is the executor, it leaves them to that process.
func (b *Balancer) RemoveLegacyThrottles(ctx context.Context) error {
	o, err := b.collector.collect(ctx)
	if err != nil {
		return err
	}
	if removal, err := b.findLegacyThrottles(ctx, o); err != nil || removal.isEmpty() {
		return err
	}
	if err := b.checkPermissions(ctx, nil); err != nil {
		return err
	}
	return b.drive(ctx, true, nil, func(*journal) (bool, error) { return true, nil })
}

// removeLegacyThrottles is the last step of a round. A failure is only logged, because it must not
// stop the moves of a principal that may not alter other topics.
func (r *round) removeLegacyThrottles(ctx context.Context) {
	// While the executor overrides a broker's rate, it would later restore the legacy value.
	if !r.report.Clean || r.now.Sub(r.legacyCheckedAt) < legacyCheckInterval {
		return
	}
	r.legacyCheckedAt = r.now
	removal, err := r.findLegacyThrottles(ctx, r.observation)
	// The rates are removed first, because the lists are the only record of them.
	for id, ops := range removal.brokers {
		if err == nil {
			err = r.alterConfigs(ctx, toBroker(r.client, id), kmsg.ConfigResourceTypeBroker, ops)
		}
	}
	if err == nil {
		err = r.alterConfigs(ctx, r.source(), kmsg.ConfigResourceTypeTopic, removal.topics)
	}
	if err != nil {
		r.logger.Warn("failed to remove the throttles of an earlier version of apply; retrying", "error", err)
	} else if !removal.isEmpty() {
		r.logger.Info("removed the throttles of an earlier version of apply", "topics", len(removal.topics))
	}
}
