package web

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/admin/balance"
	"minikafka/admin/balance/planner"
)

type topicSpec struct {
	Name string `json:"name"`
	// Partitions is the partition count, or 0 to use the broker's num.partitions.
	Partitions int32 `json:"partitions"`
	// ReplicationFactor is the replica count, or 0 to use the broker's default.replication.factor.
	ReplicationFactor int16              `json:"replicationFactor"`
	Configs           map[string]*string `json:"configs"`
}

func handleCreateTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var t topicSpec
	if err := decodeJSONBody(r, &t); err != nil {
		return nil, err
	}
	if t.Partitions == 0 {
		t.Partitions = -1
	}
	if t.ReplicationFactor == 0 {
		t.ReplicationFactor = -1
	}
	created, err := c.CreateTopic(ctx, t.Partitions, t.ReplicationFactor, expandUnits(t.Configs), t.Name)
	if err != nil {
		return nil, admin.MutationError(err, created.ErrMessage)
	}
	return topicSpec{t.Name, created.NumPartitions, created.ReplicationFactor, t.Configs}, nil
}

// findUserTopic returns the topic in the request's path, or an error if it is missing or internal.
func (c *clusterClient) findUserTopic(ctx context.Context, r *http.Request) (kadm.TopicDetail, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	return t, cmp.Or(err, admin.CheckNotInternal(t.Topic))
}

func handleDeleteTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	deleted, err := c.DeleteTopic(ctx, t.Topic)
	return resourceNameResponse{t.Topic}, admin.MutationError(err, deleted.ErrMessage)
}

// handleAddPartitions rejects internal topics, whose partition count locates their records.
func handleAddPartitions(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		Partitions int32 `json:"partitions"` // The new total.
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	return req, admin.MutationError(c.GrowTopic(ctx, t.Topic, int(req.Partitions)), "")
}

type replicaChangesResponse struct {
	Partitions []planner.Move `json:"partitions"`
	Done       bool           `json:"done"` // Done is true if the reassignment has started.
}

func handleSetReplicationFactor(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		ReplicationFactor int  `json:"replicationFactor"`
		DryRun            bool `json:"dryRun"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	plan, err := balance.ChangeReplicationFactor(ctx, c.raw, r.PathValue("topic"), req.ReplicationFactor, req.DryRun)
	return replicaChangesResponse{append([]planner.Move{}, plan.Moves...), !req.DryRun}, admin.MutationError(err, "")
}

type deleteRecordsRequest struct {
	Before     string  `json:"before"` // A position, such as "newest" or a timestamp.
	Partitions []int32 `json:"partitions"`
	DryRun     bool    `json:"dryRun"`
	// Offsets, instead of the other fields, applies the result of a dry run. Records that were
	// produced since the dry run are kept.
	Offsets []admin.OffsetChange `json:"offsets"`
}

func handleDeleteRecords(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req deleteRecordsRequest
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	if (req.Before == "") == (len(req.Offsets) == 0) || len(req.Offsets) > 0 && len(req.Partitions) > 0 {
		return nil, httpErrorf(http.StatusBadRequest, "the request must have either before (with optional partitions) or offsets")
	}
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	plan := req.Offsets
	if req.Before != "" {
		plan, err = c.PlanRecordDeletion(ctx, t.Topic, req.Partitions, req.Before)
	}
	if slices.ContainsFunc(plan, func(change admin.OffsetChange) bool { return change.Topic != t.Topic }) {
		return nil, httpErrorf(http.StatusBadRequest, "every entry of offsets must have the topic %s", t.Topic)
	}
	if err == nil && !req.DryRun {
		err = admin.MutationError(c.ApplyRecordDeletion(ctx, plan), "")
	}
	return offsetChangesResponse{plan, !req.DryRun}, err
}

func handleElectLeaders(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		Topic   string `json:"topic"` // If empty, all topics are included.
		Unclean bool   `json:"unclean"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	election, err := c.RunElection(ctx, req.Topic, req.Unclean)
	return election, admin.MutationError(err, "")
}
