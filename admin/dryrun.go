package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/kclient"
)

// This file repeats the brokers' checks for the dry runs of APIs that have no ValidateOnly field.

// WithDryRun returns a Cluster whose DryRun is set.
func (c *Cluster) WithDryRun() *Cluster {
	preview := *c
	preview.DryRun = true
	return &preview
}

// checkOperation returns denied if a broker has reported the authorized operations (KIP-430) and they lack op.
func checkOperation(authorized []kadm.ACLOperation, op kadm.ACLOperation, denied error) error {
	if len(authorized) > 0 && !slices.Contains(authorized, op) {
		return denied
	}
	return nil
}

// CheckAlterCluster returns an error unless the principal has Alter on the cluster.
func (c *Cluster) CheckAlterCluster(ctx context.Context) error {
	resp, err := kclient.DescribeCluster(ctx, c.raw)
	if kclient.IsUnsupported(err) && c.Omit("the check of the ACLs", err) {
		return nil
	} else if err != nil {
		return err
	}
	authorized := kadm.DecodeACLOperations(resp.ClusterAuthorizedOperations)
	return checkOperation(authorized, kadm.OpAlter, kerr.ClusterAuthorizationFailed)
}

// CheckTopicOperation returns an error unless the topic exists and the principal is authorized for op on it.
// Unlike an attempt of op, it causes no denial in the audit log if the principal may describe the topic.
func (c *Cluster) CheckTopicOperation(ctx context.Context, topic string, op kadm.ACLOperation) error {
	t, err := c.FindTopic(kadm.WithAuthorizedOps(ctx), topic)
	return cmp.Or(err, checkOperation(t.AuthorizedOperations, op, kerr.TopicAuthorizationFailed))
}

// CheckTopicDeletion returns the error with which DeleteTopic would fail.
func (c *Cluster) CheckTopicDeletion(ctx context.Context, topic string) error {
	configs, _ := c.anyBrokerConfigs(ctx) // A deletion does not need the ACL to describe them.
	if configValue(configs, config.DeleteTopicEnable.Name()) == "false" {
		return kerr.TopicDeletionDisabled
	}
	return cmp.Or(c.GuardRecords(ctx, topic), c.CheckTopicOperation(ctx, topic, kadm.OpDelete))
}

// checkGroupDeletion returns the error with which DeleteGroups would fail. It checks the ACLs only
// for a classic group.
func (c *Cluster) checkGroupDeletion(ctx context.Context, name string) error {
	g, err := c.Group(ctx, name)
	if err == nil && len(g.Members) > 0 {
		err = kerr.NonEmptyGroup
	}
	for results := range kclient.DescribeClassicGroups(ctx, c.raw, []string{name}) {
		if classic := results[0].Entry; classic != nil { // The request fails for other group types.
			authorized := kadm.DecodeACLOperations(classic.AuthorizedOperations)
			return cmp.Or(checkOperation(authorized, kadm.OpDelete, kerr.GroupAuthorizationFailed), err)
		}
	}
	return err
}

func (c *Cluster) checkTopicChunk(ctx context.Context, names []string) (map[string]error, error) {
	m, err := c.Metadata(kadm.WithAuthorizedOps(ctx), names...)
	errs := map[string]error{}
	for name, t := range m.Topics {
		errs[name] = checkOperation(t.AuthorizedOperations, kadm.OpDelete, kerr.TopicAuthorizationFailed)
	}
	return errs, err
}

// checkGroupChunk checks only classic groups, as checkGroupDeletion does.
func (c *Cluster) checkGroupChunk(ctx context.Context, names []string) (map[string]error, error) {
	errs := map[string]error{}
	for results := range kclient.DescribeClassicGroups(ctx, c.raw, names) {
		for _, r := range results {
			if r.Entry != nil {
				authorized := kadm.DecodeACLOperations(r.Entry.AuthorizedOperations)
				errs[r.Entry.Group] = checkOperation(authorized, kadm.OpDelete, kerr.GroupAuthorizationFailed)
			}
		}
	}
	return errs, nil
}
