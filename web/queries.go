package web

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"minikafka/admin"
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

func handleDescribeBroker(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	id, err := strconv.ParseInt(r.PathValue("broker"), 10, 32)
	if err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "invalid broker ID %q", r.PathValue("broker"))
	}
	return c.Broker(ctx, int32(id))
}

// handleListTopics lists topics. The query parameters are filter (a name substring), sort (name,
// partitions or problems) and internal.
func handleListTopics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := parsePageParams(q)
	if err != nil {
		return nil, err
	}
	all, err := c.TopicSummaries(ctx, q.Get("filter"), q.Get("internal") == "true")
	if err != nil {
		return nil, err
	}
	if err := admin.SortTopics(all, q.Get("sort")); err != nil {
		return nil, err
	}
	items := paginate(p, all)
	return listResponse[*admin.Topic]{len(all), items}, c.FillTopicSizes(ctx, items)
}

func handleDescribeTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.Topic(ctx, r.PathValue("topic"))
}

// handleListGroups lists groups. The query parameters are filter (a name substring) and state.
func handleListGroups(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := parsePageParams(q)
	if err != nil {
		return nil, err
	}
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(g admin.Group) bool {
		return !strings.Contains(g.Name, q.Get("filter")) || q.Has("state") && !strings.EqualFold(g.State, q.Get("state"))
	})
	items := paginate(p, all)
	return listResponse[admin.Group]{len(all), items}, c.FillGroupLag(ctx, items)
}

func handleDescribeGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.Group(ctx, r.PathValue("group"))
}

// handleListLocks lists distributed locks. The query parameter filter is a name substring.
func handleListLocks(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := parsePageParams(q)
	if err != nil {
		return nil, err
	}
	all, err := c.Locks(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(l lock.Status) bool { return !strings.Contains(l.Name, q.Get("filter")) })
	return listResponse[lock.Status]{len(all), paginate(p, all)}, nil
}

// maxFindings is the maximum number of problems in a diagnostics response. Further problems usually
// have the same cause.
const maxFindings = 20

type diagnosticsResponse struct {
	Findings []admin.Finding `json:"findings"` // Findings is empty if no problem was detected.
}

func newDiagnosticsResponse(all []admin.Finding) diagnosticsResponse {
	return diagnosticsResponse{append([]admin.Finding{}, all[:min(maxFindings, len(all))]...)}
}

func handleTopicDiagnostics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.DiagnoseTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	return newDiagnosticsResponse(all), nil
}

func handleGroupDiagnostics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	g, err := c.Group(ctx, r.PathValue("group"))
	if err != nil {
		return nil, err
	}
	all, err := c.DiagnoseGroup(ctx, g)
	return newDiagnosticsResponse(all), err
}
