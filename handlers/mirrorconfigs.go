package handlers

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file authorizes and describes the configs that store the state of mirroring. The
// controller validates their values.

// authorizeMirrorState returns an error unless the client may set the mirror state of topics. The
// state makes the brokers read any source topic with the mirror's credentials, so permissions on
// the local topic are not sufficient.
func (r *Request) authorizeMirrorState() *apiError {
	if r.authorizeCluster(opAlterConfigs) {
		return nil
	}
	return protocol.NewAPIError(
		kerr.ClusterAuthorizationFailed, "Changing %s needs the AlterConfigs ACL on the cluster.", mirrorspec.TopicKey,
	)
}

// changesMirrorState reports whether a is an operation on the mirror state of a topic.
func (a *configAlteration) changesMirrorState() bool {
	return a.kind == kmsg.ConfigResourceTypeTopic &&
		slices.ContainsFunc(a.changes, func(c configChange) bool { return mirrorspec.IsTopicKey(c.key) })
}

func hasMirrorState(t *kmsg.CreateTopicsRequestTopic) bool {
	return slices.ContainsFunc(t.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool {
		return mirrorspec.IsTopicKey(c.Name)
	})
}

// isMirrorClient reports whether the client acts for a mirror and is authorized to do so.
func (r *Request) isMirrorClient() bool {
	return strings.HasPrefix(r.ClientID, mirrorspec.ClientIDPrefix) && r.authorizeCluster(opAlterConfigs)
}

// serveMirrorRelease releases copied records and returns the first error code. It continues after
// an error, so that one partition does not hold back the others.
func serveMirrorRelease(c *extensionCall, releases mirrorspec.Releases) (code int32, _ bool) {
	for name, offsets := range releases {
		topic, topicErr := c.r.authorizedTopic(opDelete, c.h.Image(), name)
		for partition, offset := range offsets {
			err := checkPartitionExists(topic, topicErr, partition)
			if err == nil {
				err = c.h.releaseCopied(name, partition, offset)
			}
			partitionCode := c.h.errorCodeFor(err, kmsg.DeleteRecords, c.resp.GetVersion())
			if code == 0 {
				code = int32(partitionCode)
			}
		}
	}
	return code, true
}

func (h *Handlers) releaseCopied(topic string, partition int32, offset int64) error {
	p := h.Partitions.Partition(topic, partition)
	if p == nil {
		return replication.ErrNotLeader
	}
	return p.ReleaseCopied(offset)
}

func rejectMirrorRelease(c *extensionCall, err *apiError) {
	privatetag.MirrorRelease.Response().Set(unknownTags(c.resp), int32(err.Code.Code))
}

// authorizePartitionCreation returns an error unless the client may add partitions to topic. Only a
// mirror's own client may add them to a read-only topic, because each needs a source partition.
func (h *Handlers) authorizePartitionCreation(r *Request, topic string) *apiError {
	switch {
	case !r.Authorize(opAlter, resourceTopic, topic):
		return &apiError{Code: kerr.TopicAuthorizationFailed}
	case fsm.TopicRestore(h.Image(), topic) != nil:
		return protocol.NewAPIError(kerr.PolicyViolation,
			"Topic %s is being restored; add partitions afterwards.", topic)
	case !fsm.IsTopicReadOnly(h.Image(), topic) || r.isMirrorClient():
		return nil
	}
	return protocol.NewAPIError(
		kerr.PolicyViolation,
		"Topic %s is read-only because of mirroring; add partitions to its source topic instead.",
		topic,
	)
}

// describeMirrorConfigs returns the mirror configs that a DescribeConfigs resource requests by
// name.
func (h *Handlers) describeMirrorConfigs(r *kmsg.DescribeConfigsRequestResource) []config.Entry {
	if len(r.ConfigNames) == 0 {
		return nil
	}
	resource := toConfigResource(*r)
	switch {
	case resource.Type == metadata.ResourceTopic:
		return config.DescribeMirrorConfigs(config.TopicScope, h.Image().Configs(resource), r.ConfigNames)
	case resource == metadata.Resource{Type: metadata.ResourceBroker}:
		return config.DescribeMirrorConfigs(config.BrokerScope, h.Image().Configs(resource), r.ConfigNames)
	}
	return nil
}

func serveMirrorStatus(c *extensionCall, _ privatetag.Empty) (mirrorspec.Status, bool) {
	return c.h.Sources.MirrorStatus(), true
}
