package fsm

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
)

const (
	mirrorKey, secretKey = "minikafka.mirror.dr", "minikafka.mirror.dr.secret"
	mirrorValue          = `{"bootstrapServers":["east:9092"],"sourceClusterId":"east"}`
	secretValue          = `{"sasl":{"mechanism":"PLAIN","username":"u","password":"hunter2"}}`
)

// mirrorScenario sends requests to a state machine and applies their records.
type mirrorScenario struct {
	*scenario
	t *testing.T
}

// newMirrorScenario returns a cluster with one active broker and the mirror "dr".
func newMirrorScenario(t *testing.T) mirrorScenario {
	s := mirrorScenario{newScenario(t), t}
	require.NoError(t, s.register(1, metadata.BrokerFeatures()))
	s.apply(t, []metadata.Record{&metadata.BrokerRegistrationChangeRecord{
		BrokerID:    1,
		BrokerEpoch: s.image.Broker(1).Epoch,
		Fenced:      metadata.ChangeUnfence,
	}})
	require.NoError(t, s.alter(metadata.ResourceBroker, "", map[string]string{
		mirrorKey: mirrorValue,
		secretKey: secretValue,
	}))
	return s
}

func (s mirrorScenario) register(id int32, features []metadata.FeatureRange) error {
	req := &kmsg.BrokerRegistrationRequest{Version: 1, BrokerID: id, ClusterID: "cluster"}
	for _, f := range features {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: f.Max,
		})
	}
	records, resp := s.machine.registerBroker(s.view(), req)
	s.apply(s.t, records)
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (s mirrorScenario) create(topic string, configs map[string]string) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 2, ReplicationFactor: 1}
	for name, value := range configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	records, resp := s.machine.createTopics(s.view(), &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{
		t,
	}})
	s.apply(s.t, records)
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func (s mirrorScenario) alter(resourceType int8, name string, set map[string]string, remove ...string) error {
	r := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceType(resourceType),
		ResourceName: name,
	}
	for key, value := range set {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	for _, key := range remove {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: key,
			Op:   kmsg.IncrementalAlterConfigOpDelete,
		})
	}
	records, resp := s.machine.incrementalAlterConfigs(s.view(),
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
			r,
		}})
	s.apply(s.t, records)
	if message := resp.Resources[0].ErrorMessage; message != nil {
		require.NotContains(s.t, *message, "hunter2")
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func mirrorState(state mirrorspec.State) map[string]string {
	return mirrorspec.Topic{Mirror: "dr", SourceTopic: "orders"}.WithState(state, time.UnixMilli(1)).Encode()
}

func TestMirrorTransitionBumpsLeaderEpochs(t *testing.T) {
	s := newMirrorScenario(t)
	require.NoError(t, s.create("orders", mirrorState(mirrorspec.Mirroring)))
	for i, step := range []struct {
		set       map[string]string
		remove    []string
		wantErr   error
		wantEpoch int32
	}{
		{set: mirrorState(mirrorspec.Mirroring)},
		{set: map[string]string{"retention.ms": "1"}},
		{set: mirrorState(mirrorspec.Stopped), wantErr: kerr.InvalidConfig},
		{remove: []string{mirrorspec.TopicKey}, wantErr: kerr.InvalidConfig},
		{set: map[string]string{mirrorspec.TopicKey: "{"}, wantErr: kerr.InvalidConfig},
		{set: map[string]string{mirrorspec.TopicKey + ".2": "x"}, wantErr: kerr.InvalidConfig},
		{set: mirrorState(mirrorspec.Paused), wantEpoch: 1},
		{set: mirrorState(mirrorspec.Stopping), wantEpoch: 2},
		{set: mirrorState(mirrorspec.Stopped), wantEpoch: 3},
		{set: mirrorState(mirrorspec.Mirroring), wantErr: kerr.InvalidConfig, wantEpoch: 3},
		{remove: []string{mirrorspec.TopicKey}, wantEpoch: 4},
	} {
		require.Equal(t, step.wantErr, s.alter(metadata.ResourceTopic, "orders", step.set, step.remove...), "step %d",
			i)
		for _, p := range s.image.TopicByName("orders").Partitions {
			require.Equal(t, []int32{1, step.wantEpoch}, []int32{p.Leader, p.LeaderEpoch}, "step %d", i)
		}
	}
}

func TestMirrorStateSpansSeveralConfigs(t *testing.T) {
	s := newMirrorScenario(t)
	require.NoError(t, s.create("orders", nil))
	long := mirrorspec.Topic{
		State:       mirrorspec.Truncating,
		SinceMs:     1,
		Mirror:      "dr",
		SourceTopic: "orders",
		Cuts:        slices.Repeat([]int64{1 << 60}, 2000),
	}
	require.Len(t, long.Encode(), 2)
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", long.Encode()))
	short := long.WithState(mirrorspec.Mirroring, s.now).Encode()
	require.ErrorIs(t, s.alter(metadata.ResourceTopic, "orders", short), kerr.InvalidConfig)
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", short, mirrorspec.TopicKey+".1"))
}

func TestMirrorConfigsAreValidated(t *testing.T) {
	s := newMirrorScenario(t)
	for _, set := range []map[string]string{
		{mirrorKey: "{}"},
		{"minikafka.mirror.a.b": mirrorValue},
		{secretKey: `{"hunter2":1}`},
		{"minikafka.mirror.other.secret": secretValue},
	} {
		require.ErrorIs(t, s.alter(metadata.ResourceBroker, "", set), kerr.InvalidConfig, set)
	}
	require.ErrorIs(t, s.alter(metadata.ResourceBroker, "1", map[string]string{mirrorKey: mirrorValue}),
		kerr.InvalidConfig)
	require.ErrorIs(t, s.create("orders", mirrorState(mirrorspec.Stopped)), kerr.InvalidConfig)
	require.ErrorIs(t, s.create("__consumer_offsets", mirrorState(mirrorspec.Mirroring)), kerr.InvalidConfig)

	require.NoError(t, s.create("orders", mirrorState(mirrorspec.Mirroring)))
	require.ErrorIs(t, s.alter(metadata.ResourceBroker, "", nil, mirrorKey, secretKey), kerr.PolicyViolation)
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", mirrorState(mirrorspec.Stopping)))
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", mirrorState(mirrorspec.Stopped)))
	require.ErrorIs(t, s.alter(metadata.ResourceBroker, "", nil, mirrorKey), kerr.InvalidConfig)
	require.NoError(t, s.alter(metadata.ResourceBroker, "", nil, mirrorKey, secretKey))
	require.ErrorIs(t, s.create("prices", mirrorState(mirrorspec.Mirroring)), kerr.InvalidConfig)
}

func TestRestoreNeedsBrokersThatEnforceIt(t *testing.T) {
	restoring := mirrorspec.Topic{
		State: mirrorspec.Restoring, SinceMs: 1,
		Restore: &mirrorspec.Restore{ID: "id", Starts: []int64{0, 0}, Ends: []int64{1, 1}},
	}
	s := newMirrorScenario(t)
	require.NoError(t, s.create("orders", restoring.Encode()))
	require.ErrorIs(t, s.register(2, metadata.SupportedFeatures()), kerr.UnsupportedVersion)
	stopped := restoring.WithState(mirrorspec.Stopped, s.now)
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", stopped.Encode()))
	require.NoError(t, s.register(2, metadata.SupportedFeatures()))
	require.ErrorIs(t, s.create("prices", restoring.Encode()), kerr.PolicyViolation)
}

func TestLegacyAlterConfigsRetainsMirrorConfigs(t *testing.T) {
	s := newMirrorScenario(t)
	require.NoError(t, s.create("orders", mirrorState(mirrorspec.Mirroring)))
	for resource, key := range map[metadata.Resource]string{
		{Type: metadata.ResourceBroker}: mirrorKey, {Type: metadata.ResourceTopic, Name: "orders"}: mirrorspec.TopicKey,
	} {
		before := maps.Clone(s.image.Configs(resource))
		req := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceType(resource.Type),
			ResourceName: resource.Name,
		}}}
		records, resp := s.machine.alterConfigs(s.view(), req)
		s.apply(t, records)
		require.Zero(t, resp.Resources[0].ErrorCode)
		require.Equal(t, before, s.image.Configs(resource))

		req.Resources[0].Configs = []kmsg.AlterConfigsRequestResourceConfig{{Name: key, Value: new(before[key] + " ")}}
		records, resp = s.machine.alterConfigs(s.view(), req)
		require.Empty(t, records)
		require.Equal(t, kerr.InvalidConfig.Code, resp.Resources[0].ErrorCode)
	}
}

func TestBrokerWithoutMirrorFeatureExcludesReadOnlyTopics(t *testing.T) {
	s := newMirrorScenario(t)
	require.NoError(t, s.create("orders", nil))
	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", mirrorState(mirrorspec.Frozen)))
	require.ErrorIs(t, s.register(2, metadata.SupportedFeatures()), kerr.UnsupportedVersion)
	require.NoError(t, s.register(3, metadata.BrokerFeatures()))

	require.NoError(t, s.alter(metadata.ResourceTopic, "orders", nil, mirrorspec.TopicKey))
	require.NoError(t, s.register(2, metadata.SupportedFeatures()))
	require.ErrorIs(t, s.alter(metadata.ResourceTopic, "orders", mirrorState(mirrorspec.Frozen)), kerr.PolicyViolation)
	require.ErrorIs(t, s.create("prices", mirrorState(mirrorspec.Mirroring)), kerr.PolicyViolation)
	require.ErrorIs(t, s.alter(metadata.ResourceBroker, "", map[string]string{"minikafka.mirror.other": mirrorValue}),
		kerr.PolicyViolation)
}

func TestStoredSecretDoesNotFollowNewAddress(t *testing.T) {
	s := newMirrorScenario(t)
	const moved = `{"bootstrapServers":["other:9092"],"sourceClusterId":"east"}`
	require.ErrorIs(t, s.alter(metadata.ResourceBroker, "", map[string]string{mirrorKey: moved}), kerr.InvalidConfig)
	require.NoError(t, s.alter(metadata.ResourceBroker, "", map[string]string{
		mirrorKey: `{"bootstrapServers":["east:9092"],"sourceClusterId":"east","paused":true}`,
	}))
	require.NoError(t, s.alter(metadata.ResourceBroker, "", map[string]string{
		mirrorKey: moved,
		secretKey: secretValue,
	}))
	require.NoError(t, s.alter(metadata.ResourceBroker, "", map[string]string{mirrorKey: mirrorValue}, secretKey))
	require.NoError(t, s.alter(metadata.ResourceBroker, "", map[string]string{mirrorKey: moved}))
}
