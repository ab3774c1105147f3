package balance

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient"
)

// This file wraps the Kafka requests. They go to a chosen broker, which kadm cannot do.

// requestTimeout bounds each request.
const requestTimeout = 8 * time.Second

func send[R kmsg.Response](ctx context.Context, to kmsg.Requestor, req kmsg.Request) (resp R, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	type result struct {
		resp kmsg.Response
		err  error
	}
	// The client ignores ctx while it waits for the handshake with a paused broker.
	done := make(chan result, 1)
	go func() {
		resp, err := to.Request(ctx, req)
		done <- result{resp, err}
	}()
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	if r.err != nil {
		return resp, fmt.Errorf("%s request failed: %w", kmsg.NameForKey(req.Key()), r.err)
	}
	return r.resp.(R), nil
}

// sendToLiveBrokers sends a request to each live broker concurrently. Each of these brokers has an
// entry in one of the results.
func sendToLiveBrokers[R kmsg.Response](ctx context.Context, client *kgo.Client, o *observation, build func(id int32) kmsg.Request) (map[int32]R, map[int32]error) {
	responses, errs := map[int32]R{}, map[int32]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range o.Brokers {
		if b.Fenced {
			continue
		}
		wg.Go(func() {
			resp, err := send[R](ctx, retrying{client.Broker(int(b.ID))}, build(b.ID))
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[b.ID] = err
			} else {
				responses[b.ID] = resp
			}
		})
	}
	wg.Wait()
	return responses, errs
}

// retrying sends a failed request once more, because a restart of the broker closed the connection.
type retrying struct{ broker *kgo.Broker }

func (r retrying) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := r.broker.Request(ctx, req)
	if err != nil && ctx.Err() == nil {
		return r.broker.Request(ctx, req)
	}
	return resp, err
}

// responseError returns nil if code is 0, and otherwise an error that wraps the *kerr.Error.
func responseError(action string, code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil {
		return nil
	}
	if message != nil {
		err = admin.WithoutErrorCode(kclient.WithMessage(err, *message))
	}
	return fmt.Errorf("failed to %s: %w", action, err)
}

type reassignment = kmsg.ListPartitionReassignmentsResponseTopicPartition

func listReassignments(ctx context.Context, to kmsg.Requestor) (map[partitionKey]reassignment, error) {
	resp, err := send[*kmsg.ListPartitionReassignmentsResponse](ctx, to, kmsg.NewPtrListPartitionReassignmentsRequest())
	if err != nil {
		return nil, err
	}
	running := map[partitionKey]reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			running[partitionKey{t.Topic, p.Partition}] = p
		}
	}
	return running, responseError("list the partition reassignments", resp.ErrorCode, resp.ErrorMessage)
}

func describeCluster(ctx context.Context, to kmsg.Requestor) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers, req.IncludeClusterAuthorizedOperations = true, true
	resp, err := send[*kmsg.DescribeClusterResponse](ctx, to, req)
	if err != nil {
		return nil, err
	}
	return resp, responseError("describe the cluster", resp.ErrorCode, resp.ErrorMessage)
}

// reassign sets the partitions' target replicas, or cancels their reassignment if the list is nil.
// It returns the errors of the rejected partitions. Unless allowFactorChange is set, the controller
// rejects a target that was planned from stale metadata with extra replicas (KIP-860).
func reassign(ctx context.Context, to kmsg.Requestor, targets map[partitionKey][]int32, allowFactorChange bool) (map[partitionKey]error, error) {
	rejected := map[partitionKey]error{}
	if len(targets) == 0 {
		return rejected, nil
	}
	byTopic := map[string][]kmsg.AlterPartitionAssignmentsRequestTopicPartition{}
	for key, replicas := range targets {
		byTopic[key.topic] = append(byTopic[key.topic], kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: key.partition, Replicas: replicas})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.AllowReplicationFactorChange = allowFactorChange
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, err := send[*kmsg.AlterPartitionAssignmentsResponse](ctx, to, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := responseError("reassign the partition", p.ErrorCode, p.ErrorMessage); err != nil {
				rejected[partitionKey{t.Topic, p.Partition}] = err
			}
		}
	}
	return rejected, responseError("reassign partitions", resp.ErrorCode, resp.ErrorMessage)
}

// electPreferred runs preferred leader elections and returns the errors of those that failed.
func electPreferred(ctx context.Context, to kmsg.Requestor, keys []partitionKey) (map[partitionKey]error, error) {
	failed := map[partitionKey]error{}
	if len(keys) == 0 {
		return failed, nil // An empty request would mean all partitions.
	}
	byTopic := map[string][]int32{}
	for _, key := range keys {
		byTopic[key.topic] = append(byTopic[key.topic], key.partition)
	}
	req := kmsg.NewPtrElectLeadersRequest()
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, err := send[*kmsg.ElectLeadersResponse](ctx, to, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 && p.ErrorCode != kerr.ElectionNotNeeded.Code {
				failed[partitionKey{t.Topic, p.Partition}] = responseError("elect the preferred leader", p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	return failed, responseError("elect leaders", resp.ErrorCode, nil)
}

// alterLogDir moves a replica to dir. If the broker has no such replica yet, it will create it there.
func alterLogDir(ctx context.Context, broker kmsg.Requestor, key partitionKey, dir string) error {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: key.topic, Partitions: []int32{key.partition}}},
	}}
	resp, err := send[*kmsg.AlterReplicaLogDirsResponse](ctx, broker, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != kerr.ReplicaNotAvailable.Code {
				err = responseError("move the replica to "+dir, p.ErrorCode, nil)
			}
		}
	}
	return err
}

// configOps holds config changes by resource name.
type configOps map[string][]kmsg.IncrementalAlterConfigsRequestResourceConfig

func (ops configOps) add(resource, name string, op kmsg.IncrementalAlterConfigOp, value *string) {
	ops[resource] = append(ops[resource], kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: op, Value: value})
}

// set sets a config, or deletes it if value is nil.
func (ops configOps) set(resource, name string, value *string) {
	if value == nil {
		ops.add(resource, name, kmsg.IncrementalAlterConfigOpDelete, nil)
	} else {
		ops.add(resource, name, kmsg.IncrementalAlterConfigOpSet, value)
	}
}

// alterConfigs applies or validates the changes. It ignores topics that no longer exist.
func alterConfigs(ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, ops configOps, validateOnly bool) error {
	if len(ops) == 0 {
		return nil
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = validateOnly
	for name, configs := range ops {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name, Configs: configs})
	}
	resp, err := send[*kmsg.IncrementalAlterConfigsResponse](ctx, to, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if r.ErrorCode != 0 && r.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			return responseError("alter the configs of "+describeResource(kind, r.ResourceName), r.ErrorCode, r.ErrorMessage)
		}
	}
	return nil
}

func describeResource(kind kmsg.ConfigResourceType, name string) string {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		return "topic " + name
	case name == defaultBroker:
		return "the default broker"
	}
	return "broker " + name
}

// defaultBroker is the resource name of the cluster-wide default broker configs.
const defaultBroker = ""

func newDescribeConfigsRequest(kind kmsg.ConfigResourceType, resources, names []string) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, r := range resources {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: r, ConfigNames: names})
	}
	return req
}

// configValues holds, by resource and config name, the dynamic configs that are set on the resource
// itself. A value is nil if the broker treats it as sensitive.
type configValues map[string]map[string]*string

// dynamicConfigs selects values by their source: an inherited value must not be restored as the
// resource's own. The result has no entry for a topic that does not exist.
func dynamicConfigs(resp *kmsg.DescribeConfigsResponse) (configValues, error) {
	values := configValues{}
	for _, r := range resp.Resources {
		if r.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			continue
		}
		if r.ErrorCode != 0 {
			return nil, responseError("describe the configs of "+describeResource(r.ResourceType, r.ResourceName), r.ErrorCode, r.ErrorMessage)
		}
		source := kmsg.ConfigSourceDynamicBrokerConfig
		if r.ResourceType == kmsg.ConfigResourceTypeTopic {
			source = kmsg.ConfigSourceDynamicTopicConfig
		} else if r.ResourceName == defaultBroker {
			source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		values[r.ResourceName] = map[string]*string{}
		for i := range r.Configs {
			if c := &r.Configs[i]; c.Source == source {
				values[r.ResourceName][c.Name] = c.Value
			}
		}
	}
	return values, nil
}

func describeConfigs(ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, resources []string, names ...string) (configValues, error) {
	if len(resources) == 0 {
		return configValues{}, nil
	}
	resp, err := send[*kmsg.DescribeConfigsResponse](ctx, to, newDescribeConfigsRequest(kind, resources, names))
	if err != nil {
		return nil, err
	}
	return dynamicConfigs(resp)
}
