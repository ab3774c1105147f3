package testapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

const (
	// controllerTimeout is the timeout of CreateTopics and DeleteTopics requests.
	controllerTimeout = 10 * time.Second
	// exclusiveTimeout is a generous limit for a reset, snapshot or restore.
	exclusiveTimeout = time.Minute
)

// runExclusive runs a reset, snapshot or restore, one at a time and to completion. It skips the
// operation if ctx has ended while it waited, since the caller may have started another test.
func (k *Kit) runExclusive(ctx context.Context, do func(context.Context, node) error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	n, err := k.anyBroker()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exclusiveTimeout)
	defer cancel()
	return do(ctx, n)
}

// Reset removes all faults and topics, then recreates the initial topics. Deleting the internal
// topics also removes all groups and transactions. It returns when every running node has applied the
// changes.
func (k *Kit) Reset(ctx context.Context) error {
	return k.runExclusive(ctx, func(ctx context.Context, n node) error {
		k.Faults.clear()
		defer k.clearActivity()
		if err := k.deleteAllTopics(ctx, n); err != nil {
			return err
		}
		for _, running := range k.runningNodes() {
			if err := running.CreateInitialTopics(ctx); err != nil {
				return err
			}
		}
		return n.replaceSchemas(ctx, nil)
	})
}

// clearActivity restarts the history of all nodes. That also removes the errors that the reset or
// restore has caused in running clients.
func (k *Kit) clearActivity() {
	for _, r := range k.allNodes() {
		r.Activity.Clear(k.deletedAt)
		r.isRestarted.Store(false)
	}
}

// hasRegistryTopic reports whether the schema registry is enabled and protects its topic. The test API then changes
// the schemas through the registry, which never issues an ID again: clients cache them between tests.
func hasRegistryTopic(image *metadata.Image) bool {
	return fsm.CheckSchemasDeletion(image, image.TopicByName(topics.Schemas)) != nil
}

// replaceSchemas replaces the registry's contents by a result of schemaregistry.Service.Export, or by nothing.
func (n node) replaceSchemas(ctx context.Context, state []byte) error {
	switch {
	case !hasRegistryTopic(n.Cluster.Image()) && state == nil:
		return nil
	case n.Registry == nil:
		return conflictError("this broker does not link the schema registry; send the request to another broker")
	}
	if err := n.Registry.Replace(ctx, state); err != nil {
		return fmt.Errorf("replacing the schemas: %w", err)
	}
	return nil
}

// deleteAllTopics deletes every topic but the registry's, and clears the handlers' record of recently deleted topics.
func (k *Kit) deleteAllTopics(ctx context.Context, n node) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version, req.TimeoutMillis = 6, int32(controllerTimeout.Milliseconds())
	image := n.Cluster.Image()
	for t := range image.Topics() {
		if t.Name == topics.Schemas && hasRegistryTopic(image) {
			continue
		}
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.TopicID = t.ID
		req.Topics = append(req.Topics, topic)
	}
	resp, err := n.Cluster.Request(ctx, req)
	if err != nil {
		return fmt.Errorf("deleting all topics: %w", err)
	}
	for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
		// The topic may have been deleted concurrently.
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicID) {
			return fmt.Errorf("deleting topic %s: %w", metadata.UUID(t.TopicID), err)
		}
	}
	for _, node := range k.runningNodes() {
		isKnown := func(t kmsg.DeleteTopicsRequestTopic) bool {
			return node.Cluster.Image().TopicByID(t.TopicID) != nil
		}
		for slices.ContainsFunc(req.Topics, isKnown) {
			if ctx.Err() != nil {
				return fmt.Errorf("node %d still has the deleted topics: %w", node.ID, ctx.Err())
			}
			time.Sleep(time.Millisecond)
		}
		if node.Handlers != nil {
			node.Handlers.ClearDeletedTopics()
		}
	}
	k.deletedAt = time.Now()
	return nil
}
