package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/catchup"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordreader"
)

// This file collects the input of package catchup.

const (
	// A forecast reads the first headOffsets offsets, up to about headBytes, of the maxHeads partitions with most lag.
	maxHeads    = 32
	headOffsets = 200
	headBytes   = 16 << 10
)

// AddTrends marks the selected groups of an analysis that fall behind, and returns the rates of those with lag, from
// the brokers' samples and the analysis. It sends no request without lag.
func (c *Cluster) AddTrends(
	ctx context.Context, a *explain.Analysis, s explain.Selector,
) map[catchup.Key]catchup.Rates {
	trends := map[catchup.Key]catchup.Rates{}
	for key, samples := range c.readLagSamples(ctx, findGroupsWithLag(a.Snapshot, s)) {
		if !showsCurrentLag(samples, a.Topics[key.Topic].Partitions) {
			continue
		}
		if current, ok := sampleSnapshot(a.Snapshot, key); ok { // As in ForecastLag, so that both agree.
			samples = catchup.WithCurrent(samples, current)
		}
		trends[key] = catchup.Estimate(samples)
		if trends[key].Trend == catchup.FallingBehind {
			a.MarkFallingBehind(key.Group, key.Topic, trends[key].Clause())
		}
	}
	return trends
}

// sampleSnapshot returns the sample of a group in a topic that a broker would take at the time of a snapshot.
func sampleSnapshot(s *activity.Snapshot, key catchup.Key) (sample catchup.Sample, ok bool) {
	topic := s.Topics[key.Topic]
	index := slices.IndexFunc(s.Groups, func(g activity.Group) bool { return g.Name == key.Group && g.Unknown == "" })
	if index < 0 || len(topic.Logs) < int(topic.Partitions) {
		return sample, false
	}
	g := &s.Groups[index]
	isAssigned := map[int32]bool{}
	for _, m := range g.Members {
		for _, t := range m.Assigned {
			for _, id := range t.Partitions {
				isAssigned[id] = isAssigned[id] || t.Topic == key.Topic
			}
		}
	}
	sample = catchup.Sample{TimeMs: s.Now.UnixMilli(), IsEmpty: len(g.Members) == 0}
	for id, log := range topic.Logs {
		position, hasCommit := g.Offsets[key.Topic][id]
		if !hasCommit {
			position = log.Start
		}
		lag := max(log.HighWatermark-position-g.Finished[key.Topic][id], 0)
		if hasCommit || isAssigned[id] || lag > 0 {
			sample.AddPartition(log.HighWatermark, lag, hasCommit)
		}
	}
	return sample, true
}

// showsCurrentLag reports whether a series ends with a recent lag of the whole group. Each broker samples the share
// partitions that it coordinates, so the sum lacks those of a broker that is down.
func showsCurrentLag(samples []catchup.Sample, partitions int32) bool {
	const maxAge = 30 * time.Second // The samples of a deleted group remain for a while.
	if len(samples) == 0 {
		return false
	}
	last := samples[len(samples)-1]
	isComplete := !last.IsPartial || last.Partitions == partitions
	mayReadOnlySome := last.IsEmpty && last.Uncommitted > 0 // Its consumers choose their partitions.
	return isComplete && !mayReadOnlySome && last.Lag > 0 && time.Since(time.UnixMilli(last.TimeMs)) < maxAge
}

// findGroupsWithLag returns the selected groups that have committed in a selected topic, and have not reached its end.
func findGroupsWithLag(snapshot *activity.Snapshot, s explain.Selector) (names []string) {
	for i := range snapshot.Groups {
		g := &snapshot.Groups[i]
		hasLag := false
		for topic, offsets := range g.Offsets {
			for id, log := range snapshot.Topics[topic].Logs {
				isBehind := offsets[id]+g.Finished[topic][id] < log.HighWatermark
				hasLag = hasLag || (isBehind && (s.Topic == "" || s.Topic == topic))
			}
		}
		if hasLag && (s.Group == "" || s.Group == g.Name) {
			names = append(names, g.Name)
		}
	}
	return names
}

// SampleLag adds the offsets of v to polls, and returns the rates that polls then shows for the topics with lag.
func (v *GroupDetail) SampleLag(polls *catchup.Store) (all []catchup.Rates) {
	polls.Add(v.readAt.UnixMilli(), v.currentSamples())
	for _, samples := range polls.Series(v.ownsSeries) {
		all = append(all, catchup.Estimate(samples))
	}
	return all
}

func (v *GroupDetail) ownsSeries(key catchup.Key) bool { return key.Group == v.Name }

// currentSamples returns a sample for each topic in which the lag is known. It covers the partitions that a
// broker's sample does.
func (v *GroupDetail) currentSamples() map[catchup.Key]catchup.Sample {
	samples := map[catchup.Key]catchup.Sample{}
	for _, o := range v.Offsets {
		if o.Committed >= 0 || o.Member != "" || o.Lag > 0 {
			key := catchup.Key{Group: v.Name, Topic: o.Topic}
			sample := samples[key]
			sample.TimeMs, sample.IsEmpty = v.readAt.UnixMilli(), v.MemberCount == 0
			sample.AddPartition(o.HighWatermark, o.Lag, o.Committed >= 0)
			samples[key] = sample
		}
	}
	for _, o := range v.Offsets {
		if o.Lag < 0 {
			delete(samples, catchup.Key{Group: v.Name, Topic: o.Topic})
		}
	}
	return samples
}

// ForecastLag returns a forecast for each topic in which g, a result of VisibleGroup, has lag, the largest first.
// It sends no request without lag, and never waits for commits. polls holds the caller's earlier views of the group,
// which apply if the brokers' samples show no trend; g is added to it. What cannot be read is unknown in the result.
func (c *Cluster) ForecastLag(ctx context.Context, g *GroupDetail, polls *catchup.Store) []catchup.Forecast {
	forecasts := []catchup.Forecast{}
	g.SampleLag(polls)
	inputs := g.forecastInputs()
	if len(inputs) == 0 {
		return forecasts
	}
	ctx, cancel := context.WithTimeout(ctx, SampleTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var recorded map[catchup.Key][]catchup.Sample
	var brokers []int32
	if g.Type != ShareGroupType {
		brokers = []int32{g.Coordinator}
	}
	wg.Go(func() { recorded = c.readLagSamples(ctx, []string{g.Name}, brokers...) })
	reader, release := c.Unrecorded()
	defer release()
	details := reader.readWaitingRecords(ctx, g, inputs)
	wg.Wait()

	polled := polls.Series(g.ownsSeries)
	for key, current := range g.currentSamples() {
		if in := inputs[key.Topic]; in != nil {
			in.Samples = chooseSamples(catchup.WithCurrent(recorded[key], current),
				catchup.WithCurrent(polled[key], current))
		}
	}
	reader.findOldTimestamps(ctx, details, inputs)
	for _, in := range inputs {
		forecasts = append(forecasts, catchup.Predict(in))
	}
	slices.SortFunc(forecasts, func(a, b catchup.Forecast) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Topic, b.Topic))
	})
	for _, o := range g.Offsets {
		if o.Lag >= 0 {
			continue
		}
		if i := slices.IndexFunc(forecasts, func(f catchup.Forecast) bool { return f.Topic == o.Topic }); i >= 0 {
			forecasts[i].Lag = -1
		}
	}
	return forecasts
}

// chooseSamples returns the series that shows a trend, or else the one that covers more time.
func chooseSamples(recorded, polled []catchup.Sample) []catchup.Sample {
	a, b := catchup.Estimate(recorded), catchup.Estimate(polled)
	hasTrend := func(r catchup.Rates) bool { return r.Trend != catchup.Unknown }
	switch {
	case hasTrend(a) && !hasTrend(b):
		return recorded
	case hasTrend(b) && !hasTrend(a), b.WindowSeconds > a.WindowSeconds:
		return polled
	}
	return recorded
}

// forecastInputs returns the offsets of the topics in which v has lag, by topic.
func (v *GroupDetail) forecastInputs() map[string]*catchup.Input {
	inputs := map[string]*catchup.Input{}
	for _, o := range v.Offsets {
		if o.Lag > 0 && inputs[o.Topic] == nil && !topics.IsLockToken(v.Name, o.Topic) {
			inputs[o.Topic] = &catchup.Input{
				Key: catchup.Key{Group: v.Name, Topic: o.Topic}, Now: v.readAt, IsRetentionUnknown: true,
			}
		}
	}
	for _, o := range v.Offsets {
		if in := inputs[o.Topic]; in != nil && o.Lag >= 0 {
			p := catchup.Partition{ID: o.Partition, Lag: o.Lag, HasCommit: o.Committed >= 0}
			if p.HasCommit && o.LogStartOffset >= 0 {
				p.Deleted = max(o.Lag-(o.HighWatermark-o.LogStartOffset), 0)
			}
			in.Partitions = append(in.Partitions, p)
		}
	}
	return inputs
}

// readWaitingRecords adds the first waiting records and the retention to inputs, and returns their topics.
// It asks for the principal's operations first, so that a missing permission is not logged as a denial.
func (c *Cluster) readWaitingRecords(
	ctx context.Context, g *GroupDetail, inputs map[string]*catchup.Input,
) kadm.TopicDetails {
	m, err := c.Metadata(kadm.WithAuthorizedOps(ctx), slices.Collect(maps.Keys(inputs))...)
	if err != nil {
		return nil
	}
	allowing := func(op kadm.ACLOperation) kadm.TopicDetails {
		allowed := maps.Clone(m.Topics)
		maps.DeleteFunc(allowed, func(name string, t kadm.TopicDetail) bool {
			return inputs[name] == nil || !slices.Contains(t.AuthorizedOperations, op)
		})
		return allowed
	}
	var wg sync.WaitGroup
	wg.Go(func() { c.readRetention(ctx, allowing(kadm.OpDescribeConfigs), inputs) })
	heads := c.readHeads(ctx, allowing(kadm.OpRead), g)
	wg.Wait()
	for topic, in := range inputs {
		for i := range in.Partitions {
			in.Partitions[i].Head = heads[partitionKey{topic, in.Partitions[i].ID}]
		}
	}
	return m.Topics
}

// readHeads returns the first waiting records of the partitions with most lag, as far as it can read them.
func (c *Cluster) readHeads(
	ctx context.Context, readable kadm.TopicDetails, g *GroupDetail,
) map[partitionKey]*catchup.Head {
	offsets := slices.DeleteFunc(slices.Clone(g.Offsets), func(o GroupOffset) bool {
		isWaiting := o.Lag > 0 && min(o.Committed, o.LogStartOffset) >= 0 && o.LogStartOffset < o.HighWatermark
		// Apache Kafka does not say which offsets a share group has finished.
		isStartUnknown := g.hasFinishedBeyondStart(o) && !o.isSettled
		return !isWaiting || isStartUnknown || !readable.Has(o.Topic)
	})
	slices.SortStableFunc(offsets, func(a, b GroupOffset) int { return cmp.Compare(b.Lag, a.Lag) })
	offsets = offsets[:min(len(offsets), maxHeads)]
	ranges := make([]recordreader.Range, len(offsets))
	for i, o := range offsets {
		start := max(o.Committed, o.LogStartOffset)
		ranges[i] = recordreader.Range{
			Topic: o.Topic, Partition: o.Partition, Start: start, End: min(start+headOffsets, o.HighWatermark),
		}
	}
	reader := recordreader.Reader{
		Client: c.raw, Topics: readable, ReadCommitted: true, Inspect: true, RequestTimeout: SampleTimeout,
		Limits: recordreader.Limits{FetchBytes: FetchMaxBytes, RangeBytes: headBytes, BatchBytes: maxSampledBatchBytes},
	}
	heads := map[partitionKey]*catchup.Head{}
	head := &catchup.Head{Keys: map[string]int{}}
	for chunk, err := range reader.Read(ctx, ranges) {
		if err != nil {
			break
		}
		addToHead(head, chunk)
		if !chunk.IsLast {
			continue
		}
		// A record may follow markers that fill the range.
		if o := &offsets[chunk.Index]; head.Records > 0 || chunk.Next >= o.HighWatermark {
			heads[partitionKey{o.Topic, o.Partition}] = head
		}
		head = &catchup.Head{Keys: map[string]int{}}
	}
	return heads
}

func addToHead(head *catchup.Head, chunk *recordreader.Chunk) {
	const maxKeyBytes = 100 // humanize.Name would make longer keys look alike.
	for i, r := range chunk.Records {
		if r.Attrs.IsControl() || chunk.Transactions[i] == recordreader.Aborted {
			continue
		}
		if head.Records == 0 && r.Timestamp.UnixMilli() > 0 {
			head.Timestamp = r.Timestamp
		}
		head.Records++
		if len(r.Key) > 0 && len(r.Key) <= maxKeyBytes {
			head.Keys[humanize.Name(string(r.Key))]++
		}
	}
}

// readRetention sets the limits of the topics in details.
func (c *Cluster) readRetention(ctx context.Context, details kadm.TopicDetails, inputs map[string]*catchup.Input) {
	var queries []kclient.ConfigQuery
	for name := range details {
		queries = append(queries, kclient.ConfigQuery{
			Resource: kclient.TopicResource(name), Keys: []string{"cleanup.policy", "retention.ms", "retention.bytes"},
		})
	}
	results, _ := kclient.DescribeConfigs(ctx, c.raw, queries...)
	limited, maxBytes := kadm.TopicDetails{}, map[string]int64{}
	for _, r := range results {
		values := r.Values()
		inputs[r.Name].IsRetentionUnknown = r.Err != nil
		if !strings.Contains(values["cleanup.policy"], "delete") {
			continue
		}
		const maxMs = 100 * 365 * 24 * 3600 * 1000 // A longer time means forever, and can overflow a Duration.
		if ms, err := strconv.ParseInt(values["retention.ms"], 10, 64); err == nil && ms >= 0 && ms < maxMs {
			inputs[r.Name].Retention = new(time.Duration(ms) * time.Millisecond)
		}
		if n, err := strconv.ParseInt(values["retention.bytes"], 10, 64); err == nil && n >= 0 {
			limited[r.Name], maxBytes[r.Name] = details[r.Name], n
		}
	}
	if len(limited) == 0 {
		return
	}
	stats, _ := c.fetchPartitionStats(ctx, limited)
	for name := range limited {
		setCapacities(inputs[name], stats[name], maxBytes[name])
	}
}

// setCapacities converts retention.bytes to offsets, by the average size of each partition's offsets.
func setCapacities(in *catchup.Input, stats map[int32]*partitionStats, maxBytes int64) {
	const maxCapacity = 1 << 62
	for i := range in.Partitions {
		p := &in.Partitions[i]
		switch s := stats[p.ID]; {
		case s == nil || min(s.bytes, s.logStartOffset, s.highWatermark) < 0:
			in.IsRetentionUnknown = true
		case s.bytes > 0 && s.highWatermark > s.logStartOffset:
			offsets := float64(s.highWatermark-s.logStartOffset) * float64(maxBytes) / float64(s.bytes)
			p.Capacity = int64(min(max(offsets, 1), maxCapacity))
		}
	}
}

// findOldTimestamps sets HasOldTimestamps for the topics that have grown although none of their records has a
// recent timestamp, as during a replay.
func (c *Cluster) findOldTimestamps(ctx context.Context, details kadm.TopicDetails, inputs map[string]*catchup.Input) {
	suspects := kadm.TopicDetails{}
	var recent time.Time
	for name, in := range inputs {
		recent = in.Now.Add(-catchup.Window - catchup.ClockTolerance)
		hasOldHead := slices.ContainsFunc(in.Partitions, func(p catchup.Partition) bool {
			return p.Head != nil && p.Head.Records > 0 && p.Head.Timestamp.Before(recent)
		})
		if rate := catchup.Estimate(in.Samples).In; hasOldHead && rate != nil && *rate > 0 {
			suspects[name] = details[name]
		}
	}
	for name, offsets := range c.ListOffsetsAt(ctx, suspects, recent) {
		isComplete := len(offsets) == len(details[name].Partitions)
		inputs[name].HasOldTimestamps = isComplete && slices.Max(slices.Collect(maps.Values(offsets))) < 0
	}
}

// Unrecorded returns a Cluster whose requests the brokers do not take for those of a reader. If no such client can
// be created, it returns c. The caller must call release.
func (c *Cluster) Unrecorded() (_ *Cluster, release func()) {
	if id, _ := c.raw.OptValue(kgo.ClientID).(string); activity.IsOwnClient(id) {
		return c, func() {}
	}
	client, err := c.newUnrecordedClient()
	if err != nil {
		return c, func() {}
	}
	return NewCluster(client), client.Close
}

// newUnrecordedClient returns a client with its own connections, and an ID that the brokers do not take for a reader.
func (c *Cluster) newUnrecordedClient() (*kgo.Client, error) {
	return kgo.NewClient(append(slices.Clone(c.raw.Opts()), kgo.ClientID("minikafka-task-sample"))...)
}
