package console

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"minikafka/admin"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/spec/catchup"
	"minikafka/lock"
)

type overviewResponse struct {
	*admin.Overview
	// ReadOnlyReason explains why the caller cannot make changes. It is empty if the caller can.
	ReadOnlyReason string `json:"readOnlyReason"`
}

func handleOverview(ctx context.Context, c *clusterClient, _ *http.Request) (any, error) {
	o, err := c.Overview(ctx)
	return overviewResponse{o, admin.ErrorMessage(c.readOnlyErr)}, err
}

func parseBrokerID(r *http.Request) (int32, error) {
	id, err := strconv.ParseInt(r.PathValue("broker"), 10, 32)
	if err != nil || id < 0 {
		return 0, httpErrorf(http.StatusBadRequest, "invalid broker ID %q", r.PathValue("broker"))
	}
	return int32(id), nil
}

func handleDescribeBroker(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	id, err := parseBrokerID(r)
	if err != nil {
		return nil, err
	}
	return c.Broker(ctx, id)
}

// handleListTopics lists topics. The query parameters are filter (a name substring), sort, order,
// internal, idle and lastWrite.
func handleListTopics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	all, err := c.TopicSummaries(ctx, "", q.Get("internal") == "true")
	if err != nil {
		return nil, err
	}
	name := func(t *admin.Topic) string { return t.Name }
	all, err = c.selectByLastWrite(ctx, q, filterItems(q, all, name))
	if err != nil {
		return nil, err
	}
	switch q.Get("sort") { // Other orders need the sizes of one page only.
	case "records":
		c.FillRecordCounts(ctx, all)
	case "bytes":
		c.FillTopicBytes(ctx, all)
	}
	list, err := filterAndPaginate(r, all, name,
		ascendingBy("name", name),
		descendingBy("partitions", func(t *admin.Topic) int { return t.Partitions }),
		descendingBy("replicationFactor", func(t *admin.Topic) int { return t.ReplicationFactor }),
		descendingBy("records", func(t *admin.Topic) int64 { return t.ApproxRecordCount }),
		descendingBy("bytes", func(t *admin.Topic) int64 { return t.Bytes }),
		ascendingBy("lastWrite", lastWriteOrder),
		descendingBy("problems", func(t *admin.Topic) int64 { return int64(t.Offline)<<32 + int64(t.UnderReplicated) }))
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if isSet(r, "lastWrite") && len(list.Items) > 0 && list.Items[0].LastWrite == nil {
		wg.Go(func() { c.FillLastWrites(ctx, list.Items) })
	}
	return list, c.FillTopicSizes(ctx, list.Items)
}

func handleListTopicConsumers(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.TopicConsumers(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	return filterAndPaginate(r, all, groupName, groupSortKeys()...)
}

func handleDescribeQuorum(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	nodes, err := c.Quorum(ctx)
	if err != nil {
		return nil, err
	}
	return paginateIfAsked(r, nodes, "role", func(n admin.QuorumReplica) string { return n.Role })
}

func handleDescribeTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.Topic(ctx, r.PathValue("topic"))
}

func groupName(g admin.Group) string { return g.Name }

func groupSortKeys() []sortKey[admin.Group] {
	return []sortKey[admin.Group]{
		ascendingBy("name", groupName),
		ascendingBy("state", func(g admin.Group) string { return g.State }),
		ascendingBy("type", func(g admin.Group) string { return g.Type + " " + g.Protocol }),
		ascendingBy("coordinator", func(g admin.Group) int32 { return g.Coordinator }),
		descendingBy("members", func(g admin.Group) int { return g.MemberCount }),
		descendingBy("lag", func(g admin.Group) int64 { return g.Lag }),
	}
}

// handleListGroups lists groups. The query parameters are filter (a name substring), state, sort
// and order.
func handleListGroups(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(filterItems(q, all, groupName), func(g admin.Group) bool {
		return q.Has("state") && !strings.EqualFold(g.State, q.Get("state"))
	})
	describeAll := q.Get("sort") == "members" || q.Get("sort") == "lag" // Other orders need one page only.
	if describeAll {
		if err := c.FillGroupLag(ctx, all); err != nil {
			return nil, err
		}
	}
	list, err := filterAndPaginate(r, all, groupName, groupSortKeys()...)
	if err == nil && !describeAll {
		err = c.FillGroupLag(ctx, list.Items)
	}
	return list, err
}

func handleDescribeGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.VisibleGroup(ctx, r.PathValue("group"))
}

// handleGroupForecast returns a forecast for each topic in which a group has lag. It reads the logs.
func (c *Console) handleGroupForecast(ctx context.Context, client *clusterClient, r *http.Request) (any, error) {
	g, err := client.VisibleGroup(ctx, r.PathValue("group"))
	if err != nil {
		return nil, err
	}
	release, err := client.readLimiter.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	forecasts := client.ForecastLag(ctx, g, &c.lagPolls)
	return listResponse[catchup.Forecast]{Items: forecasts, Total: len(forecasts)}, nil
}

// handleListLocks lists distributed locks. The query parameter filter is a name substring.
func handleListLocks(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Locks(ctx)
	if err != nil {
		return nil, err
	}
	name := func(l lock.Status) string { return l.Name }
	return filterAndPaginate(r, all, name,
		ascendingBy("name", name),
		ascendingBy("state", lockState),
		descendingBy("token", func(l lock.Status) int64 { return l.Token }),
		ascendingBy("holder", func(l lock.Status) string {
			if l.Holder == nil {
				return ""
			}
			return l.Holder.ClientID
		}),
		ascendingBy("value", func(l lock.Status) string { return l.Value }),
		descendingBy("waiters", func(l lock.Status) int { return len(l.Waiters) }))
}

func lockState(l lock.Status) string {
	switch {
	case l.Holder != nil:
		return "held"
	case len(l.Waiters) > 0:
		return "acquiring"
	}
	return "free"
}

// maxFindings is the maximum number of problems in a diagnostics response. Further problems usually
// have the same cause.
const maxFindings = 20

// newDiagnosticsResponse limits the findings of a summary, which can concern a topic or group that does not exist.
func newDiagnosticsResponse(summary explain.Summary, err error) (any, error) {
	isExplained := admin.IsNotFound(err) && len(summary.Topics)+len(summary.Findings) > 0
	if err != nil && !isExplained {
		return nil, err
	}
	summary.Findings = summary.Findings[:min(maxFindings, len(summary.Findings))]
	return summary, nil
}

func handleTopicDiagnostics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return newDiagnosticsResponse(c.ExplainTopic(ctx, r.PathValue("topic")))
}

// handleTopicSample returns the facts about a topic's newest records. Unlike the diagnostics, which a page requests
// every few seconds, it reads the logs.
func handleTopicSample(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	sample := c.sampleRecords(ctx, t.Topic)
	c.RecordGaps(sample.Gaps...)
	findings := sample.Findings(func() string { return c.registry.FindValueSubject(ctx, t.Topic) })
	return paginateIfAsked(r, findings, "problem", func(f admin.Finding) string { return f.Problem })
}

func handleShareDelivery(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.ShareDelivery(ctx, r.PathValue("group"))
}

func handleGroupDiagnostics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	_, summary, err := c.ExplainGroup(ctx, r.PathValue("group"))
	return newDiagnosticsResponse(summary, err)
}

func handleListLosses(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	losses, err := c.Losses(ctx)
	if err != nil {
		return nil, err
	}
	return paginateIfAsked(r, losses, "topic", func(l admin.Loss) string { return l.Topic })
}
