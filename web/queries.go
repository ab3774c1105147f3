package web

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"minikafka/admin"
)

type overviewResponse struct {
	*admin.Overview
	// ReadOnlyReason explains why the caller cannot make changes. It is empty if the caller can.
	ReadOnlyReason string `json:"readOnly"`
}

func overview(ctx context.Context, c *clusterClient, _ *http.Request) (any, error) {
	o, err := c.Overview(ctx)
	return overviewResponse{o, admin.ErrorMessage(c.fixed)}, err
}

func describeBroker(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	id, err := strconv.ParseInt(r.PathValue("broker"), 10, 32)
	if err != nil {
		return nil, problemf(http.StatusBadRequest, "%q is not a broker's id", r.PathValue("broker"))
	}
	return c.Broker(ctx, int32(id))
}

// listTopics: ?filter=a part of the name&sort=name|partitions|trouble&internal=true.
func listTopics(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := pageOf(q)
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
	items := cut(p, all)
	return list[*admin.Topic]{len(all), items}, c.FillTopicSizes(ctx, items)
}

func describeTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.Topic(ctx, r.PathValue("topic"))
}

// listGroups: ?filter=a part of the name&state=Stable.
func listGroups(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	q := r.URL.Query()
	p, err := pageOf(q)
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
	items := cut(p, all)
	return list[admin.Group]{len(all), items}, c.FillGroupLag(ctx, items)
}

func describeGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	return c.Group(ctx, r.PathValue("group"))
}

// maxFindings are told; more have the same cause, as a rule.
const maxFindings = 20

type findings struct {
	Findings []admin.Finding `json:"findings"` // empty: nothing is seen that holds anybody up
}

func newFindings(all []admin.Finding) findings {
	return findings{append([]admin.Finding{}, all[:min(maxFindings, len(all))]...)}
}

func whyTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.WhyTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	return newFindings(all), nil
}

func whyGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	g, err := c.Group(ctx, r.PathValue("group"))
	if err != nil {
		return nil, err
	}
	all, err := c.WhyGroup(ctx, g)
	return newFindings(all), err
}
