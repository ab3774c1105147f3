package fsm

import (
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Config resource types beside those of package metadata.
const (
	resourceClientMetrics int8 = 16
	resourceGroup         int8 = 32
)

// maxConfigValueBytes is Kafka's limit of one value.
const maxConfigValueBytes = 32767

// incrementalAlterConfigs changes resources, each alone: one that is refused does not hinder the others.
// What a broker checks before it forwards (twice, null, BROKER values) is handlers'.
func (m *Machine) incrementalAlterConfigs(v View, req *kmsg.IncrementalAlterConfigsRequest) ([]metadata.Record, *kmsg.IncrementalAlterConfigsResponse) {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	var records []metadata.Record
	for i := range req.Resources {
		r := &req.Resources[i]
		resource := metadata.Resource{Type: int8(r.ResourceType), Name: r.ResourceName}
		answer := kmsg.NewIncrementalAlterConfigsResponseResource()
		answer.ResourceType, answer.ResourceName = r.ResourceType, r.ResourceName
		next, touched, refused := incremented(v, resource, r.Configs)
		if refused == nil {
			var made []metadata.Record
			made, refused = alterResource(v, resource, next, touched)
			records = append(records, made...)
		}
		if refused != nil {
			answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
		}
		resp.Resources = append(resp.Resources, answer)
	}
	if req.ValidateOnly {
		return nil, resp
	}
	return keepEligible(v.Image, records), resp
}

// alterConfigs replaces the whole set of each resource's dynamic configs.
func (m *Machine) alterConfigs(v View, req *kmsg.AlterConfigsRequest) ([]metadata.Record, *kmsg.AlterConfigsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	var records []metadata.Record
	for i := range req.Resources {
		r := &req.Resources[i]
		resource := metadata.Resource{Type: int8(r.ResourceType), Name: r.ResourceName}
		next, touched := map[string]string{}, []string{}
		for _, c := range r.Configs {
			if c.Value != nil {
				next[c.Name] = *c.Value
				touched = append(touched, c.Name)
			}
		}
		if old, ok := v.Image.Configs(resource)[configMinISR]; ok && isClusterDefault(resource) && elr(v.Image) && next[configMinISR] == "" {
			next[configMinISR] = old // with ELR the cluster has one, always
		}
		answer := kmsg.NewAlterConfigsResponseResource()
		answer.ResourceType, answer.ResourceName = r.ResourceType, r.ResourceName
		made, refused := alterResource(v, resource, next, touched)
		if refused != nil {
			answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
		}
		records = append(records, made...)
		resp.Resources = append(resp.Resources, answer)
	}
	if req.ValidateOnly {
		return nil, resp
	}
	return keepEligible(v.Image, records), resp
}

func isClusterDefault(r metadata.Resource) bool {
	return r.Type == metadata.ResourceBroker && r.Name == ""
}

// incremented is the set that the operations make of the present one, and the names they touch.
func incremented(v View, resource metadata.Resource, ops []kmsg.IncrementalAlterConfigsRequestResourceConfig) (
	next map[string]string, touched []string, refused *refusal,
) {
	next = map[string]string{}
	maps.Copy(next, v.Image.Configs(resource))
	for _, op := range ops {
		value := ""
		if op.Value != nil {
			value = *op.Value
		}
		touched = append(touched, op.Name)
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			next[op.Name] = value
		case kmsg.IncrementalAlterConfigOpDelete:
			delete(next, op.Name)
		case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			row := config.Lookup(scopeOf(resource.Type), op.Name)
			if row == nil || row.Type != config.List {
				return nil, nil, protocol.Refuse(kerr.InvalidConfig, "Can't %s to key %s because its type is not LIST.", op.Op, op.Name)
			}
			present, ok := next[op.Name]
			if !ok {
				present, _ = row.Default()
			}
			if op.Op == kmsg.IncrementalAlterConfigOpAppend {
				next[op.Name] = config.AppendToList(present, value)
			} else {
				next[op.Name] = config.SubtractFromList(present, value)
			}
		default:
			return nil, nil, protocol.Refuse(kerr.InvalidRequest, "Unknown operations type %d", op.Op)
		}
	}
	return next, touched, nil
}

func scopeOf(resourceType int8) config.Scope {
	switch resourceType {
	case metadata.ResourceTopic:
		return config.TopicScope
	case resourceGroup:
		return config.GroupScope
	case resourceClientMetrics:
		return config.ClientMetricsScope
	}
	return config.BrokerScope
}

// alterResource checks a resource's whole next set and makes the records that lead there. A broker's
// touched values are written even when they are the same: that makes it load key stores anew.
func alterResource(v View, resource metadata.Resource, next map[string]string, touched []string) ([]metadata.Record, *refusal) {
	if r := checkResource(resource); r != nil {
		return nil, r
	}
	present := v.Image.Configs(resource)
	if r := checkMinISR(v.Image, resource, present, next); r != nil {
		return nil, r
	}
	if r := checkConfigs(v, resource, next); r != nil {
		return nil, r
	}
	if r := checkExists(v, resource); r != nil { // Kafka looks at the values first
		return nil, r
	}
	records := configChanges(resource, present, next)
	if resource.Type == metadata.ResourceBroker {
		for _, name := range touched {
			if old, had := present[name]; had && next[name] == old {
				records = append(records, &metadata.ConfigRecord{ResourceType: resource.Type, ResourceName: resource.Name, Name: name, Value: &old})
			}
		}
	}
	if elr(v.Image) && present[configMinISR] != next[configMinISR] {
		switch resource.Type {
		case metadata.ResourceTopic:
			records = append(records, &metadata.ClearElrRecord{TopicName: resource.Name})
		case metadata.ResourceBroker:
			records = append(records, &metadata.ClearElrRecord{})
		}
	}
	return records, nil
}

// keepEligible adds to a change of min.insync.replicas the replicas from which it takes nothing: where too few are in sync after it, too, no
// leader can have gone on without them. Kafka forgets them, and a partition that nobody leads then waits for ever.
func keepEligible(image *metadata.Image, change []metadata.Record) []metadata.Record {
	if !slices.ContainsFunc(change, func(r metadata.Record) bool { return r.Key() == metadata.KeyClearElr }) {
		return change
	}
	after, _, err := metadata.Apply(image, change, metadata.Position{})
	if err != nil {
		return change // it is refused
	}
	for _, t := range clearedTopics(after, change) {
		before, least := image.TopicByID(t.ID), minISR(after, t.Name)
		for i := range t.Partitions {
			p := &before.Partitions[i]
			if p.PartitionEpoch != t.Partitions[i].PartitionEpoch && len(p.ISR) < min(least, len(p.Replicas)) {
				change = append(change, &metadata.PartitionChangeRecord{
					TopicID: t.ID, PartitionID: int32(i), EligibleLeaderReplicas: p.ELR, LastKnownELR: p.LastKnownELR,
				})
			}
		}
	}
	return change
}

// clearedTopics are those whose eligible replicas a change has forgotten.
func clearedTopics(after *metadata.Image, change []metadata.Record) (topics []*metadata.Topic) {
	for _, r := range change {
		switch r, ok := r.(*metadata.ClearElrRecord); {
		case !ok:
		case r.TopicName == "": // a broker's min.insync.replicas counts for all
			return slices.Collect(sortedTopics(after))
		default:
			topics = append(topics, after.TopicByName(r.TopicName))
		}
	}
	return topics
}

// configChanges are the records from one set to another, by name.
func configChanges(r metadata.Resource, present, next map[string]string) (records []metadata.Record) {
	names := slices.Collect(maps.Keys(next))
	for name := range present {
		if _, ok := next[name]; !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		rec := &metadata.ConfigRecord{ResourceType: r.Type, ResourceName: r.Name, Name: name}
		if value, ok := next[name]; ok {
			if old, had := present[name]; had && old == value {
				continue
			}
			rec.Value = &value
		}
		records = append(records, rec)
	}
	return records
}

// checkResource: is it one that can have configs?
func checkResource(r metadata.Resource) *refusal {
	switch r.Type {
	case metadata.ResourceTopic:
		if r.Name == "" {
			return protocol.Refuse(kerr.InvalidRequest, "Default topic resources are not allowed.")
		}
	case metadata.ResourceBroker:
		if _, err := strconv.ParseInt(r.Name, 10, 32); err != nil && r.Name != "" {
			return protocol.Refuse(kerr.InvalidRequest, "Invalid broker name %s", r.Name)
		}
	case resourceGroup:
		if r.Name == "" {
			return protocol.Refuse(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
	case resourceClientMetrics:
		if r.Name == "" {
			return protocol.Refuse(kerr.InvalidRequest, "Subscription name can't be empty")
		}
	default:
		return protocol.Refuse(kerr.InvalidRequest, "Unsupported resource type %d", r.Type)
	}
	return nil
}

// checkExists: is there such a topic or broker? Groups and subscriptions need not exist.
func checkExists(v View, r metadata.Resource) *refusal {
	switch r.Type {
	case metadata.ResourceTopic:
		if v.Image.TopicByName(r.Name) == nil {
			return protocol.Refuse(kerr.UnknownTopicOrPartition, "The topic '%s' does not exist.", r.Name)
		}
	case metadata.ResourceBroker:
		id, err := strconv.ParseInt(r.Name, 10, 32)
		if err == nil && v.Image.Broker(int32(id)) == nil {
			return protocol.Refuse(kerr.BrokerIDNotRegistered, "No broker with id %d found.", id)
		}
	}
	return nil
}

// checkMinISR: with eligible leader replicas, min.insync.replicas is the cluster's or a topic's, and the
// cluster's cannot be taken away.
func checkMinISR(image *metadata.Image, r metadata.Resource, present, next map[string]string) *refusal {
	if r.Type != metadata.ResourceBroker || !elr(image) || present[configMinISR] == next[configMinISR] {
		return nil
	}
	if r.Name != "" {
		return protocol.Refuse(kerr.InvalidConfig, "Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
	}
	if next[configMinISR] == "" {
		return protocol.Refuse(kerr.InvalidConfig, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
	}
	return nil
}

// checkConfigs checks a resource's whole set.
func checkConfigs(v View, r metadata.Resource, next map[string]string) *refusal {
	for _, name := range slices.Sorted(maps.Keys(next)) {
		if len(next[name]) > maxConfigValueBytes {
			return protocol.Refuse(kerr.InvalidConfig, "The configuration value cannot be added because it exceeds the maximum value size of %d bytes.", maxConfigValueBytes)
		}
	}
	var err error
	switch r.Type {
	case metadata.ResourceTopic:
		err = v.Config.ValidateTopic(next)
	case resourceGroup:
		err = v.Config.ValidateGroup(next)
	case resourceClientMetrics:
		err = config.ValidateClientMetrics(next)
	}
	if err == nil {
		return nil
	}
	var known *config.Error
	if errors.As(err, &known) && known.Request {
		return protocol.Refuse(kerr.InvalidRequest, "%s", err)
	}
	return protocol.Refuse(kerr.InvalidConfig, "%s", err)
}

// checkTopicConfigs checks the configs of a topic that is being created.
func checkTopicConfigs(v View, configs map[string]string) *refusal {
	return checkConfigs(v, metadata.Resource{Type: metadata.ResourceTopic}, configs)
}
