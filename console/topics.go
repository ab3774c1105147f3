package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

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
	if err := admin.ExpandUnits(t.Configs); err != nil {
		return nil, err
	}
	created, err := c.CreateTopic(ctx, t.Partitions, t.ReplicationFactor, t.Configs, t.Name)
	if err != nil {
		return nil, admin.MutationError(err, created.ErrMessage)
	}
	t.Partitions, t.ReplicationFactor = c.CreatedLayout(ctx, created, t.Partitions, t.ReplicationFactor)
	return t, nil
}

// findUserTopic returns the topic in the request's path, or an error if it is missing or internal.
func (c *clusterClient) findUserTopic(ctx context.Context, r *http.Request) (kadm.TopicDetail, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	return t, cmp.Or(err, c.GuardRecords(ctx, t.Topic))
}

func handleDeleteTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := c.confirm(r, c.TopicDeletionEffects(ctx, t.Topic)); err != nil {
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
	var effects admin.Effects
	if int(req.Partitions) > len(t.Partitions) { // Otherwise the request fails.
		effects = c.GrowthEffects(ctx, t.Topic)
	}
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	return req, admin.MutationError(c.GrowTopic(ctx, t.Topic, int(req.Partitions)), "")
}

type replicaChangesResponse struct {
	Partitions []planner.Move `json:"partitions"`
	Done       bool           `json:"done"` // Done is true if the change has been requested.
	// Warning is set if the change leaves partitions in fewer racks than possible.
	Warning string `json:"warning,omitempty"`
}

func newReplicaChangesResponse(topic string, plan planner.Plan, done bool) replicaChangesResponse {
	return replicaChangesResponse{append([]planner.Move{}, plan.Moves...), done, balance.RackWarning(topic, plan)}
}

func handleSetReplicationFactor(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		ReplicationFactor int  `json:"replicationFactor"`
		DryRun            bool `json:"dryRun"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	b := balance.New(c.raw)
	topic := r.PathValue("topic")
	if err := c.GuardReplicationFactor(ctx, topic, req.ReplicationFactor); err != nil {
		return nil, err
	}
	if req.DryRun {
		_, plan, err := b.CheckReplicationFactor(ctx, topic, req.ReplicationFactor)
		return newReplicaChangesResponse(topic, plan, false), admin.MutationError(err, "")
	}
	if err := c.confirm(r, c.ReplicationFactorEffects(ctx, topic, req.ReplicationFactor)); err != nil {
		return nil, err
	}
	plan, requests, err := b.RequestReplicationFactor(ctx, topic, req.ReplicationFactor, 0)
	switch {
	case admin.IsAuthorizationError(err):
		return nil, httpErrorf(http.StatusForbidden, "%v", err) // Keep the names of the missing ACLs.
	case errors.Is(err, balance.ErrPaused):
		return nil, httpErrorf(http.StatusConflict, "%v", err)
	case err != nil:
		return nil, admin.MutationError(err, "")
	case len(requests) > 0:
		// Copying outlasts the HTTP request, and the cluster may have no other executor.
		err = c.background.start(c.raw, func(ctx context.Context, client *kgo.Client) {
			if err := balance.New(client).AwaitFactorChanges(ctx, nil, requests...); err != nil && ctx.Err() == nil {
				c.background.logger.Warn("failed to change the replication factor", "topic", topic, "error", err)
			}
		})
	}
	return newReplicaChangesResponse(topic, plan, true), err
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
	hasOffsets := len(req.Offsets) > 0
	hasExactlyOne := (req.Before != "") != hasOffsets
	hasStrayPartitions := hasOffsets && len(req.Partitions) > 0
	if !hasExactlyOne || hasStrayPartitions {
		return nil, httpErrorf(http.StatusBadRequest,
			"the request must have either before (with optional partitions) or offsets")
	}
	before, err := resolvePosition("before", req.Before, time.Now())
	if err != nil {
		return nil, err
	}
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	plan := req.Offsets
	if req.Before != "" {
		plan, err = c.PlanRecordDeletion(ctx, t.Topic, req.Partitions, before)
	}
	if slices.ContainsFunc(plan, func(change admin.OffsetChange) bool { return change.Topic != t.Topic }) {
		return nil, httpErrorf(http.StatusBadRequest, "every entry of offsets must have the topic %s", t.Topic)
	}
	if err == nil && len(plan) > 0 && (req.DryRun || isSet(r, "check")) {
		err = admin.MutationError(c.dryRun().ApplyRecordDeletion(ctx, plan), "")
	}
	if err != nil || req.DryRun {
		return offsetChangesResponse{plan, false}, err
	}
	if err := c.confirm(r, admin.RecordDeletionEffects(plan)); err != nil {
		return nil, err
	}
	return offsetChangesResponse{plan, true}, admin.MutationError(c.ApplyRecordDeletion(ctx, plan), "")
}

func handleElectLeaders(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct {
		Topic   string `json:"topic"` // If empty, all topics are included.
		Unclean bool   `json:"unclean"`
		// Offline, if not nil, holds the offline partitions of Topic that the caller has seen.
		Offline []int32 `json:"offline"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	if err := c.checkTopicID(ctx, req.Topic, r.URL.Query().Get("topicId")); err != nil {
		return nil, err
	}
	var effects admin.Effects
	if req.Unclean {
		if err := c.checkOffline(ctx, req.Topic, req.Offline); err != nil {
			return nil, err
		}
		effects = c.UncleanElectionEffects(ctx, req.Topic)
	}
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	election, err := c.RunElection(ctx, req.Topic, req.Unclean)
	return election, admin.MutationError(err, "")
}

// checkOffline returns an error if seen is not nil and lacks an offline partition of the topic.
func (c *clusterClient) checkOffline(ctx context.Context, topic string, seen []int32) error {
	if seen == nil {
		return nil
	}
	t, err := c.FindTopic(ctx, topic)
	for _, p := range t.Partitions.Sorted() {
		if p.Leader < 0 && !slices.Contains(seen, p.Partition) {
			return changedError("%s-%d is now offline too", topic, p.Partition)
		}
	}
	return err
}
