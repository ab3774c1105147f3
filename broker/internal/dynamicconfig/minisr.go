package dynamicconfig

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// raiseMinISRTimeout limits how long a starting broker waits for the controller in RaiseUnusedMinISR.
const raiseMinISRTimeout = 30 * time.Second

// RaiseUnusedMinISR replaces a stored min.insync.replicas of 1 with this node's higher static value, if no partition
// is replicated yet. A broker calls it when it first joins a cluster. request reaches the active controller.
//
// A cluster stores the value of its first controller, which overrides the files of all nodes. A cluster that has
// grown from one node would therefore acknowledge records that only one replica has.
func (m *Manager) RaiseUnusedMinISR(
	ctx context.Context, image *metadata.Image, request func(context.Context, kmsg.Request) (kmsg.Response, error),
) {
	static := config.Get(m.opts.Config, config.MinInsyncReplicas)
	if static == 1 || !hasUnusedMinISR(image) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, raiseMinISRTimeout)
	defer cancel()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
			Name:  config.MinInsyncReplicas.Name(),
			Op:    kmsg.IncrementalAlterConfigOpSet,
			Value: new(strconv.Itoa(int(static))),
		}},
	}}
	resp, err := request(ctx, req)
	if err == nil {
		for _, result := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			err = kerr.ErrorForCode(result.ErrorCode)
		}
	}
	if err != nil {
		m.opts.Logger.Error("failed to raise the cluster's min.insync.replicas from 1 to this node's value; "+
			"set it with `minikafka config set`", "value", static, "error", err)
		return
	}
	m.opts.Logger.Info("raised the cluster's min.insync.replicas from 1 to this node's value", "value", static)
}

// hasUnusedMinISR reports whether the cluster has stored min.insync.replicas=1, and has no partition for which another
// value would make a difference. Otherwise an operator may have lowered the value to keep partitions writable.
func hasUnusedMinISR(image *metadata.Image) bool {
	if image.Configs(metadata.Resource{Type: metadata.ResourceBroker})[config.MinInsyncReplicas.Name()] != "1" {
		return false
	}
	for t := range image.Topics() {
		for i := range t.Partitions {
			if len(t.Partitions[i].Replicas) > 1 {
				return false
			}
		}
	}
	return true
}
