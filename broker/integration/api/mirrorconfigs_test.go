package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
)

const (
	frozenTopic = "topic.frozen"
	frozenState = `{"state":"frozen","sinceMs":1}`
)

func setConfigs(
	kind kmsg.ConfigResourceType, name string, configs map[string]string,
) *kmsg.IncrementalAlterConfigsRequest {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for key, value := range configs {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name:  key,
			Value: &value,
		})
	}
	return &kmsg.IncrementalAlterConfigsRequest{
		Version:   1,
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource},
	}
}

func freezeTopic() kmsg.Request {
	return setConfigs(kmsg.ConfigResourceTypeTopic, frozenTopic, map[string]string{mirrorspec.TopicKey: frozenState})
}

func createMirrorTopic() kmsg.Request {
	req := createTopic(sampleTopic, true)
	req.Topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: mirrorspec.TopicKey, Value: new(frozenState)}}
	return req
}

func addPartitionToFrozenTopic() kmsg.Request {
	return &kmsg.CreatePartitionsRequest{
		Version:       3,
		TimeoutMillis: 10_000,
		ValidateOnly:  true,
		Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: frozenTopic, Count: 2}},
	}
}

func releaseTopic(name string) func() kmsg.Request {
	return func() kmsg.Request {
		req := &kmsg.DeleteRecordsRequest{Version: 2}
		privatetag.MirrorRelease.Request().Set(&req.UnknownTags, mirrorspec.Releases{name: {0: 0}})
		return req
	}
}

func isReleaseRejected(resp kmsg.Response) bool {
	code, ok, _ := privatetag.MirrorRelease.Response().Get(&resp.(*kmsg.DeleteRecordsResponse).UnknownTags)
	return !ok || code != 0
}

func isPolicyViolation(resp kmsg.Response) bool {
	return resp.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode == kerr.PolicyViolation.Code
}

func TestOnlyMirrorClientAddsPartitionsToReadOnlyTopic(t *testing.T) {
	t.Parallel()
	m, admin := startPrepared(t)
	require.False(t, isPolicyViolation(mustRequest(t, admin, addPartitionToFrozenTopic())))
	other := m.client(administrator)
	defer other.Close()
	other.ID = "application"
	require.True(t, isPolicyViolation(mustRequest(t, other, addPartitionToFrozenTopic())))
}

func TestMirrorConfigsAreDescribedOnlyByName(t *testing.T) {
	t.Parallel()
	_, admin := startPrepared(t)
	const broker, topic = kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeTopic
	definition := mirrorspec.Mirror{
		BootstrapServers: []string{"127.0.0.1:1"},
		SourceClusterID:  "east",
		Paused:           true,
	}.Encode()
	// The password resembles a reference to a config provider, which other dynamic configs reject.
	secret := mirrorspec.Secret{SASL: &mirrorspec.SASL{
		Mechanism: "PLAIN",
		Username:  "u",
		Password:  "${file:hunter2}",
	}}.Encode()
	resp := mustRequest(t, admin, setConfigs(broker, "", map[string]string{
		"minikafka.mirror.dr":        definition,
		"minikafka.mirror.dr.secret": secret,
	}))
	require.Zero(t, resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)

	describe := func(kind kmsg.ConfigResourceType, name string, keys ...string) map[string]*string {
		resp := mustRequest(t, admin,
			&kmsg.DescribeConfigsRequest{
				Version:         4,
				IncludeSynonyms: true,
				Resources: []kmsg.DescribeConfigsRequestResource{
					{ResourceType: kind, ResourceName: name, ConfigNames: keys},
				},
			}).(*kmsg.DescribeConfigsResponse)
		require.Zero(t, resp.Resources[0].ErrorCode)
		require.NotContains(t, string(resp.AppendTo(nil)), "hunter2")
		values := map[string]*string{}
		for _, c := range resp.Resources[0].Configs {
			values[c.Name] = c.Value
		}
		return values
	}
	for _, all := range []map[string]*string{
		describe(broker, ""), describe(broker, "1"), describe(topic, frozenTopic),
	} {
		for name := range all {
			require.NotContains(t, name, "mirror")
		}
	}
	require.Equal(t, map[string]*string{"minikafka.mirror.dr": &definition},
		describe(broker, "", "minikafka.mirror.dr"))
	require.Equal(t, map[string]*string{
		"minikafka.mirror.dr":        &definition,
		"minikafka.mirror.dr.secret": nil,
	}, describe(broker, "", "minikafka.mirror"))
	require.Empty(t, describe(broker, "1", "minikafka.mirror.dr.secret"))
	require.Equal(t, map[string]*string{mirrorspec.TopicKey: new(frozenState)},
		describe(topic, frozenTopic, mirrorspec.TopicKey))
}
