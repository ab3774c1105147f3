package console

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"

	"minikafka/admin"
	"minikafka/internal/lib/units"
)

// This file finds and deletes the topics and groups that nobody uses.

// selectByLastWrite applies the parameter idle, and reads the last writes if the order needs them all.
func (c *clusterClient) selectByLastWrite(
	ctx context.Context, q url.Values, all []*admin.Topic,
) ([]*admin.Topic, error) {
	if !q.Has("idle") {
		if q.Get("sort") == "lastWrite" {
			c.FillLastWrites(ctx, all)
		}
		return all, nil
	}
	d, err := units.ParseDuration(q.Get("idle"))
	if err != nil || d <= 0 {
		return nil, httpErrorf(http.StatusBadRequest,
			"invalid idle=%.40s: must be a duration such as 30d", q.Get("idle"))
	}
	idle, _ := c.SelectIdle(ctx, all, d)
	return idle, nil
}

// lastWriteOrder sorts a topic that was never written to as the oldest, and an unknown last write as the newest.
func lastWriteOrder(t *admin.Topic) int64 {
	if t.LastWrite == nil || !t.LastWrite.IsKnown {
		return math.MaxInt64
	}
	return t.LastWrite.Time.UnixMilli()
}

// handleTopicGroups returns the first groups of every topic. It describes all groups, so a list of topics
// does not wait for it.
func handleTopicGroups(ctx context.Context, c *clusterClient, _ *http.Request) (any, error) {
	const maxGroupsPerTopic = 4
	all, err := c.TopicSummaries(ctx, "", true)
	if err != nil {
		return nil, err
	}
	groups := c.GroupsOfTopics(ctx, all, math.MaxInt)
	for topic, list := range groups.ByTopic {
		groups.ByTopic[topic] = list[:min(len(list), maxGroupsPerTopic)]
	}
	return groups, nil
}

type deleteMatchingRequest struct {
	Pattern string `json:"pattern"`
	DryRun  bool   `json:"dryRun"`
	// Names is the result of a dry run. A deletion needs it, so that its caller has seen the matches.
	Names []string `json:"names"`
}

// deleteMatching returns the handler that deletes by a pattern.
func deleteMatching(deleter admin.PatternDeleter) handlerFunc {
	return func(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
		var req deleteMatchingRequest
		if err := decodeJSONBody(r, &req); err != nil {
			return nil, err
		}
		pattern, err := admin.CompileNamePattern(req.Pattern)
		if err != nil {
			return nil, err
		}
		plan, err := deleter.Plan(c.Cluster, ctx, []*regexp.Regexp{pattern})
		switch {
		case err != nil || req.DryRun:
			return plan, err
		case req.Names == nil:
			return nil, httpErrorf(http.StatusBadRequest, "the request must have the names that dryRun returns")
		case !slices.Equal(req.Names, plan.Names):
			return nil, changedError("the pattern now matches other %ss", deleter.Kind)
		}
		if err := c.confirm(r, plan.Effects); err != nil {
			return nil, err
		}
		deleted := 0
		var failure error
		err = deleter.Delete(ctx, c.Cluster, plan.Names, func(_ string, err error) {
			if failure = cmp.Or(failure, err); err == nil {
				deleted++
			}
		})
		if err = errors.Join(err, failure); err != nil {
			return nil, admin.Errorf(err, "deleted %d of %d %ss; %v", deleted, len(plan.Names), deleter.Kind, err)
		}
		return plan, nil
	}
}
