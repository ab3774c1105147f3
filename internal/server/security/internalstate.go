package security

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/topics"
)

// This file holds the authorization rule for internal state (docs/design/security.md). The brokers keep the state
// of their background tasks in ordinary topics and groups, and act on it with their own principal.
// A client that Kafka's rules allow to change such a resource must therefore also be a cluster
// administrator, or have an ACL that names the resource. The rule only ever denies.

// ClusterResourceName is the name of the cluster resource in ACLs.
const ClusterResourceName = "kafka-cluster"

// isInternalState reports whether every resource whose name starts with name holds internal state.
// It applies to the name of a resource, and to the literal name or the prefix in an ACL.
func isInternalState(resourceType kmsg.ACLResourceType, name string) bool {
	switch resourceType { //nolint:exhaustive // other resource types hold no internal state
	case kmsg.ACLResourceTypeTopic:
		return topics.HasProjectPrefix(name)
	case kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId:
		return topics.IsTaskLockGroup(name)
	}
	return false
}

// changesInternalState reports whether the rule applies to an operation. It lists the harmless
// operations, so that any other is restricted. READ on a group permits joining it and committing.
func changesInternalState(op kmsg.ACLOperation, resourceType kmsg.ACLResourceType, name string) bool {
	if !isInternalState(resourceType, name) {
		return false
	}
	describes := op == kmsg.ACLOperationDescribe || op == kmsg.ACLOperationDescribeConfigs
	readsTopic := op == kmsg.ACLOperationRead && resourceType == kmsg.ACLResourceTypeTopic
	return !describes && !readsTopic
}

// restrictInternalState returns the decision for a change of internal state that Kafka's rules
// allow with the decision allowed. f holds the ACLs of the resource.
func (a *Authorizer) restrictInternalState(c *Client, f *aclMatch, allowed Decision) Decision {
	switch {
	case f.deny != nil:
		return Decision{Entry: f.deny}
	case f.allowInternal != nil:
		return Decision{Allowed: true, Entry: f.allowInternal}
	case a.isClusterAdministrator(c):
		return allowed
	}
	return Decision{InternalState: true}
}

// isClusterAdministrator reports whether a client may alter the cluster or its configs, or act as a
// node. CREATE and IDEMPOTENT_WRITE do not count, because applications commonly have them.
func (a *Authorizer) isClusterAdministrator(c *Client) bool {
	for _, op := range [...]kmsg.ACLOperation{
		kmsg.ACLOperationClusterAction, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs,
	} {
		if a.Authorize(c, op, kmsg.ACLResourceTypeCluster, ClusterResourceName).Allowed {
			return true
		}
	}
	return false
}

// AuthorizeTopicByCluster checks whether a client's permission for op on the cluster lets it perform
// op on a topic. As in Kafka, CREATE and DELETE on the cluster cover all topics regardless of their
// ACLs. For internal state they count only as a wildcard ACL.
func (a *Authorizer) AuthorizeTopicByCluster(c *Client, op kmsg.ACLOperation, topic string) Decision {
	d := a.Authorize(c, op, kmsg.ACLResourceTypeCluster, ClusterResourceName)
	if !d.Allowed || d.SuperUser || !changesInternalState(op, kmsg.ACLResourceTypeTopic, topic) {
		return d
	}
	f := a.acls.Load().match(c, op, kmsg.ACLResourceTypeTopic, topic)
	return a.restrictInternalState(c, &f, d)
}
