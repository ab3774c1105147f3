package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
)

// Gap describes data that a result lacks because part of the cluster is unavailable or has not
// determined it yet. For data that the cluster does not have or does not permit, see Cluster.Omit.
//
// An operation that returns a partial result instead of an error follows two rules. It sets each
// value that it cannot determine to -1, including any total that depends on such a value. And it
// records a Gap in its Cluster, which the CLI and the console add to every result.
type Gap struct {
	// Action, Subject and Cause form the message "failed to ACTION SUBJECT: CAUSE".
	Action, Subject, Cause string
	// OmitsEntries is true if entries may be missing from a list, which the list itself cannot show.
	OmitsEntries bool
}

// Gaps holds the gaps of one result.
type Gaps []Gap

// maxGapSubjects is the number of subjects that one message names.
const maxGapSubjects = 5

// Messages returns one message for each distinct action and cause, sorted. It never returns nil.
func (gaps Gaps) Messages() []string {
	subjects := map[Gap][]string{}
	for _, g := range gaps {
		if g.isOmission() {
			continue
		}
		key := Gap{Action: g.Action, Cause: g.Cause}
		subjects[key] = append(subjects[key], g.Subject)
	}
	messages := []string{}
	for g, all := range subjects {
		slices.SortFunc(all, topics.CompareUserFirst)
		names := humanize.Line(joinFirst(all, maxGapSubjects))
		messages = append(messages, fmt.Sprintf("failed to %s %s: %s", g.Action, names, g.Cause))
	}
	slices.Sort(messages)
	return messages
}

// ListNames formats up to limit names with humanize.Name, joins them with commas, and counts the rest.
func ListNames(names []string, limit int) string {
	formatted := make([]string, len(names))
	for i, name := range names[:min(len(names), limit)] {
		formatted[i] = humanize.Name(name)
	}
	return joinFirst(formatted, limit)
}

// joinFirst is like ListNames for phrases, which it does not quote.
func joinFirst(phrases []string, limit int) string {
	if len(phrases) <= limit {
		return strings.Join(phrases, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(phrases[:limit], ", "), len(phrases)-limit)
}

// OmitEntries reports whether entries may be missing from a list.
func (gaps Gaps) OmitEntries() bool {
	return slices.ContainsFunc(gaps, func(g Gap) bool { return g.OmitsEntries })
}

// EncodeJSON returns the compact JSON encoding of result, with a final newline and without escaping
// HTML. If result is an object, it adds any Messages as the field "incomplete", and Omissions as "leftOut".
func (gaps Gaps) EncodeJSON(result any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(result); err != nil || len(gaps) == 0 || text.Bytes()[0] != '{' {
		return text.Bytes(), err
	}
	text.Truncate(text.Len() - len("}\n"))
	isEmpty := text.Len() == len("{")
	end := text.Len()
	err := encoder.Encode(struct {
		Incomplete []string `json:"incomplete,omitempty"`
		LeftOut    []string `json:"leftOut,omitempty"`
	}{gaps.Messages(), gaps.Omissions()})
	joined := text.Bytes()
	if err != nil || isEmpty {
		return joined[end:], err
	}
	joined[end] = ',' // It replaces the second object's opening brace.
	return joined, nil
}

// gapSet collects the gaps of a Cluster's operations. Duplicates are dropped, so the size of the
// cluster bounds it.
type gapSet struct {
	mu   sync.Mutex
	gaps map[Gap]bool
}

// RecordGaps adds gaps to those that Gaps returns.
func (c *Cluster) RecordGaps(gaps ...Gap) {
	c.gaps.mu.Lock()
	defer c.gaps.mu.Unlock()
	for _, g := range gaps {
		c.gaps.gaps[g] = true
	}
}

// Gaps returns the gaps of all operations since NewCluster or ClearGaps, in no particular order.
func (c *Cluster) Gaps() Gaps {
	c.gaps.mu.Lock()
	defer c.gaps.mu.Unlock()
	return slices.Collect(maps.Keys(c.gaps.gaps))
}

// ClearGaps discards the recorded gaps, before a Cluster is used for another result.
func (c *Cluster) ClearGaps() {
	c.gaps.mu.Lock()
	defer c.gaps.mu.Unlock()
	clear(c.gaps.gaps)
}

// PartitionGap returns the gap for a request about p that was skipped or failed.
func PartitionGap(action string, p kadm.PartitionDetail) Gap {
	g := Gap{Action: action, Subject: fmt.Sprintf("%s-%d", p.Topic, p.Partition), Cause: "no leader"}
	if p.Leader >= 0 {
		g.Cause = fmt.Sprintf("the leader, broker %d, is unreachable or cannot serve requests", p.Leader)
	}
	return g
}

// recordFailure records a gap if err is an outage.
func (c *Cluster) recordFailure(action, subject string, err error) {
	if isOutage(err) {
		c.RecordGaps(Gap{Action: action, Subject: subject, Cause: ErrorMessage(err)})
	}
}

// GroupCoordinatorGaps returns a gap for each partition of __consumer_offsets whose groups ListGroups omits
// without an error.
func (c *Cluster) GroupCoordinatorGaps(ctx context.Context) Gaps {
	return c.coordinatorGaps(ctx, listGroupsAction, topics.ConsumerOffsets)
}

// coordinatorGaps returns a gap for each partition of a coordinator's topic that has no leader, whose log is
// offline, or whose leader does not serve it, as while it waits for an eligible replica after an unclean
// shutdown. ListGroups and ListTransactions can omit the entries of such a partition without an error.
// It returns none if the topic does not exist.
func (c *Cluster) coordinatorGaps(ctx context.Context, action, topic string) (gaps Gaps) {
	t, err := c.FindTopic(ctx, topic)
	switch {
	case IsNotFound(err):
		return nil
	case IsAuthorizationError(err):
		return c.reportedCoordinatorGaps(ctx, action, topic)
	case err != nil:
		return Gaps{{action, topic, ErrorMessage(err), true}}
	}
	causes := map[int32]string{}
	logs, notLed := c.probeLeaders(ctx, kadm.TopicDetails{topic: t})
	for _, l := range logs {
		causes[l.Partition] = l.Reason
	}
	for _, p := range t.Partitions {
		// In epoch 0, the leader of a new topic may not have received the metadata yet. It has no entries.
		isRejected := p.LeaderEpoch > 0 && slices.Contains(notLed, partitionKey{topic, p.Partition})
		if p.Leader < 0 || isRejected || causes[p.Partition] != "" {
			g := PartitionGap(action, p)
			g.Cause = cmp.Or(causes[p.Partition], g.Cause)
			g.OmitsEntries = true
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// reportedCoordinatorGaps returns the coordinatorGaps that the brokers report to any principal. Apache Kafka
// reports none. A broker that does not respond is skipped, because the listing fails on it too.
func (c *Cluster) reportedCoordinatorGaps(ctx context.Context, action, topic string) (gaps Gaps) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil {
		return Gaps{{action, topic, ErrorMessage(err), true}}
	}
	reports, _ := kclient.EachBroker(ctx, c.raw, m.Brokers.NodeIDs(), nodeTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (map[int32]int32, error) {
			leaders, _, err := kclient.CallExtension(ctx, broker, privatetag.OfflineCoordinators, topic)
			return leaders, err
		})
	offline := map[int32]int32{}
	for _, leaders := range reports {
		maps.Copy(offline, leaders)
	}
	for partition, leader := range offline {
		g := PartitionGap(action, kadm.PartitionDetail{Topic: topic, Partition: partition, Leader: leader})
		g.OmitsEntries = true
		gaps = append(gaps, g)
	}
	return gaps
}

// recordCoordinatorGaps records coordinatorGaps in the background, so that an unresponsive broker delays
// a listing only once. The caller must call wait.
func (c *Cluster) recordCoordinatorGaps(ctx context.Context, action, topic string) (wait func()) {
	var wg sync.WaitGroup
	wg.Go(func() { c.RecordGaps(c.coordinatorGaps(ctx, action, topic)...) })
	return wg.Wait
}
