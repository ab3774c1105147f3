package handlers

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

var (
	userTopicID     = metadata.UUID{3}
	internalTopicID = metadata.UUID{4}
)

// joinWithSpaces formats values separated by spaces.
func joinWithSpaces(values ...any) string { return strings.TrimSpace(fmt.Sprintln(values...)) }

// newClusterHandlers returns handlers for broker 1. Broker 2 has only the internal listener, 3 is
// fenced and 4 is unregistered. Topic "three" has a partition led by each of them and a leaderless
// one.
func newClusterHandlers(t *testing.T) *Handlers {
	t.Helper()
	rack := "r1"
	client := metadata.Endpoint{Name: "CLIENT", Host: "h", Port: 9092}
	internal := metadata.Endpoint{Name: "INTERNAL", Host: "i", Port: 9093}
	records := []metadata.Record{
		(&metadata.Broker{ID: 1, Endpoints: []metadata.Endpoint{client, internal}, Rack: &rack}).Registration(),
		(&metadata.Broker{ID: 2, Endpoints: []metadata.Endpoint{internal}}).Registration(),
		(&metadata.Broker{ID: 3, Endpoints: []metadata.Endpoint{client, internal}, Fenced: true}).Registration(),
		&metadata.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 33},
		&metadata.FeatureLevelRecord{Name: "group.version", FeatureLevel: 1},
		&metadata.TopicRecord{Name: "three", TopicID: userTopicID},
		&metadata.TopicRecord{Name: "__consumer_offsets", TopicID: internalTopicID},
		&metadata.PartitionRecord{TopicID: internalTopicID, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1},
	}
	for i, leader := range []int32{1, 2, 3, 4, -1} {
		records = append(records, &metadata.PartitionRecord{
			TopicID:     userTopicID,
			PartitionID: int32(i),
			Replicas:    []int32{1, 2, 3},
			ISR:         []int32{1, 2},
			Leader:      leader,
			LeaderEpoch: int32(10 + i),
		})
	}
	image, _, err := metadata.Apply(metadata.Empty("c"), records, metadata.Position{Offset: 77, Epoch: 1})
	require.NoError(t, err)
	static := config.DevDefaults("/data")
	static["auto.create.topics.enable"] = "false"
	values, err := config.FromProperties(static)
	require.NoError(t, err)
	return &Handlers{
		NodeID: 1, ClusterID: "c", APIs: Table, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
		Config: func() *config.Values { return values },
		Image:  func() *metadata.Image { return image },
	}
}

func requestMetadata(
	t *testing.T, version int16, listener string, change func(*kmsg.MetadataRequest),
) *kmsg.MetadataResponse {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = version
	if change != nil {
		change(req)
	}
	resp := newClusterHandlers(t).handleMetadata(t.Context(), &Request{Listener: listener}, req).Response
	return resp.(*kmsg.MetadataResponse)
}

func withTopicNames(names ...string) func(*kmsg.MetadataRequest) {
	return func(r *kmsg.MetadataRequest) {
		for _, n := range names {
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = kmsg.StringPtr(n)
			r.Topics = append(r.Topics, topic)
		}
	}
}

func TestMetadataListsUnfencedBrokersForListener(t *testing.T) {
	resp := requestMetadata(t, 9, "CLIENT", nil)
	require.Len(t, resp.Brokers, 1)
	b := resp.Brokers[0]
	require.Equal(t, "1 h 9092 r1", joinWithSpaces(b.NodeID, b.Host, b.Port, *b.Rack))
	require.EqualValues(t, 1, resp.ControllerID)
	resp = requestMetadata(t, 9, "INTERNAL", nil)
	require.Len(t, resp.Brokers, 2)
	require.Nil(t, resp.Brokers[1].Rack)
	require.EqualValues(t, 9093, resp.Brokers[1].Port)
}

func TestMetadataShowsThisBrokerWhenAllAreFenced(t *testing.T) {
	h := newClusterHandlers(t)
	client := []metadata.Endpoint{{Name: "CLIENT", Host: "h", Port: 9092}}
	image, _, err := metadata.Apply(h.Image(), []metadata.Record{
		(&metadata.Broker{ID: 1, Endpoints: client, Fenced: true}).Registration(),
		(&metadata.Broker{ID: 2, Endpoints: client, Fenced: true}).Registration(),
	}, metadata.Position{Offset: 79, Epoch: 1})
	require.NoError(t, err)
	h.Image = func() *metadata.Image { return image }
	resp := h.handleMetadata(t.Context(), &Request{Listener: "CLIENT"}, kmsg.NewPtrMetadataRequest()).
		Response.(*kmsg.MetadataResponse)
	require.Len(t, resp.Brokers, 1)
	require.EqualValues(t, 1, resp.Brokers[0].NodeID)
}

func TestMetadataErrorCodesForUnavailableLeaders(t *testing.T) {
	for _, c := range []struct {
		version int16
		codes   []int16 // By leader: reachable, missing the listener, fenced, unregistered, none.
	}{{6, []int16{0, 72, 5, 5, 5}}, {5, []int16{0, 5, 5, 5, 5}}, {0, []int16{9, 5, 5, 5, 5}}} {
		resp := requestMetadata(t, c.version, "CLIENT", withTopicNames("three"))
		require.Len(t, resp.Topics, 1)
		var codes []int16
		for i, p := range resp.Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
			require.EqualValues(t, 10+i, p.LeaderEpoch)
			require.Equal(t, []int32{2, 3}, p.OfflineReplicas)
			require.Equal(t, i == 0, p.Leader == 1)
		}
		require.Equal(t, c.codes, codes, "v%d", c.version)
	}
}

func TestMetadataListsReplicasInOfflineDirs(t *testing.T) {
	client := []metadata.Endpoint{{Name: "CLIENT", Host: "h", Port: 9092}}
	id := metadata.UUID{7}
	image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		(&metadata.Broker{ID: 1, Endpoints: client, Directories: []metadata.UUID{{1}}}).Registration(),
		(&metadata.Broker{ID: 2, Endpoints: client, Directories: []metadata.UUID{{2}}}).Registration(),
		&metadata.TopicRecord{Name: "t", TopicID: id},
		&metadata.PartitionRecord{
			TopicID: id, Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1, Directories: []metadata.UUID{{1}, {3}},
		},
	}, metadata.Position{Offset: 3, Epoch: 1})
	require.NoError(t, err)
	h := newClusterHandlers(t)
	h.Image = func() *metadata.Image { return image }
	for _, version := range []int16{0, 12} {
		p := h.newClusterView(&Request{Listener: "CLIENT"}).topicMetadata(image.TopicByID(id), version).Partitions[0]
		require.Equal(t, []int32{2}, p.OfflineReplicas)
		require.Zero(t, p.ErrorCode)
	}
}

func TestMetadataMarksInternalTopics(t *testing.T) {
	resp := requestMetadata(t, 12, "CLIENT", nil)
	require.Len(t, resp.Topics, 2)
	require.True(t, resp.Topics[0].IsInternal)
	require.False(t, resp.Topics[1].IsInternal)
	require.Empty(t,
		requestMetadata(t, 1, "CLIENT", func(r *kmsg.MetadataRequest) { r.Topics = []kmsg.MetadataRequestTopic{} }).
			Topics)
	require.Len(t,
		requestMetadata(t, 0, "CLIENT", func(r *kmsg.MetadataRequest) { r.Topics = []kmsg.MetadataRequestTopic{} }).
			Topics,
		2)
}

func TestMetadataDeduplicatesTopicNames(t *testing.T) {
	resp := requestMetadata(t, 4, "CLIENT", withTopicNames("three", "nope", "three", "a b", ""))
	require.Len(t, resp.Topics, 4)
	for i, code := range []int16{0, 3, 17, 17} {
		require.Equal(t, code, resp.Topics[i].ErrorCode)
	}
}

func TestMetadataByTopicIDRequiresV12(t *testing.T) {
	byID := func(r *kmsg.MetadataRequest) {
		for _, id := range []metadata.UUID{userTopicID, userTopicID, {99}} {
			topic := kmsg.NewMetadataRequestTopic()
			topic.TopicID = id
			r.Topics = append(r.Topics, topic)
		}
	}
	resp := requestMetadata(t, 12, "CLIENT", byID)
	require.Len(t, resp.Topics, 2)
	require.Equal(t, "three", *resp.Topics[0].Topic)
	require.EqualValues(t, 100, resp.Topics[1].ErrorCode)
	require.Nil(t, resp.Topics[1].Topic)
	resp = requestMetadata(t, 11, "CLIENT", byID)
	require.Len(t, resp.Topics, 3)
	require.Empty(t, resp.Brokers)
	require.EqualValues(t, 42, resp.Topics[0].ErrorCode)
	resp = requestMetadata(t, 13, "CLIENT", func(r *kmsg.MetadataRequest) {
		r.Topics = []kmsg.MetadataRequestTopic{{}}
	})
	require.EqualValues(t, -1, resp.ErrorCode)
}

func TestMetadataIncludesAuthorizedOperationsOnRequest(t *testing.T) {
	resp := requestMetadata(t, 9, "CLIENT", withTopicNames("three"))
	require.EqualValues(t, -2147483648, resp.AuthorizedOperations)
	require.EqualValues(t, -2147483648, resp.Topics[0].AuthorizedOperations)
	resp = requestMetadata(t, 9, "CLIENT", func(r *kmsg.MetadataRequest) {
		r.IncludeClusterAuthorizedOperations, r.IncludeTopicAuthorizedOperations = true, true
	})
	require.EqualValues(t, 8096, resp.AuthorizedOperations)
	require.EqualValues(t, 3576, resp.Topics[0].AuthorizedOperations)
}

func TestApiVersionsListsAPIsAndFeatures(t *testing.T) {
	h := newClusterHandlers(t)
	send := func(version int16, change func(*kmsg.ApiVersionsRequest)) *kmsg.ApiVersionsResponse {
		req := kmsg.NewPtrApiVersionsRequest()
		req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion, req.NodeID = version, "n", "1.0", -1
		if change != nil {
			change(req)
		}
		var s ClientSoftware
		resp := h.handleAPIVersions(t.Context(), &Request{Software: &s}, req).Response
		return resp.(*kmsg.ApiVersionsResponse)
	}
	resp := send(4, nil)
	require.Len(t, resp.ApiKeys, len(Table)-2, "all but the telemetry APIs")
	require.Len(t, resp.SupportedFeatures, 7)
	require.Len(t, resp.FinalizedFeatures, 2)
	require.EqualValues(t, 77, resp.FinalizedFeaturesEpoch)
	require.Len(t, send(3, nil).SupportedFeatures, 1, "only metadata.version has a minimum above 0")
	require.Empty(t, send(2, nil).FinalizedFeatures)

	require.EqualValues(t, 42, send(3, func(r *kmsg.ApiVersionsRequest) { r.ClientSoftwareVersion = "1+2" }).ErrorCode)
	require.Zero(t, send(2, func(r *kmsg.ApiVersionsRequest) { r.ClientSoftwareVersion = "1+2" }).ErrorCode)
	identity := func(cluster string, node int32) int16 {
		return send(5, func(r *kmsg.ApiVersionsRequest) {
			if r.NodeID = node; cluster != "" {
				r.ClusterID = &cluster
			}
		}).ErrorCode
	}
	require.Zero(t, identity("c", 1))
	require.Zero(t, identity("", -1))
	require.EqualValues(t, 129, identity("c", 2))
	require.EqualValues(t, 129, identity("d", 1))
	require.EqualValues(t, 42, identity("c", -1))
	require.EqualValues(t, 42, identity("", 1))
}

func TestDescribeClusterIncludesFencedBrokersOnRequest(t *testing.T) {
	h := newClusterHandlers(t)
	for _, fenced := range []bool{false, true} {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version, req.IncludeFencedBrokers = 2, fenced
		r := h.handleDescribeCluster(t.Context(), &Request{Listener: "CLIENT"}, req).Response
		resp := r.(*kmsg.DescribeClusterResponse)
		require.Equal(t, "c", resp.ClusterID)
		if !fenced {
			require.Len(t, resp.Brokers, 1)
			continue
		}
		require.Len(t, resp.Brokers, 2)
		require.True(t, resp.Brokers[1].IsFenced)
	}
}

func TestDescribeTopicPartitionsPagination(t *testing.T) {
	h := newClusterHandlers(t)
	var seen []string
	var next *kmsg.DescribeTopicPartitionsRequestCursor
	for page := range 10 {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.ResponsePartitionLimit, req.Cursor = 2, next
		r := h.handleDescribeTopicPartitions(t.Context(), &Request{Listener: "CLIENT"}, req).Response
		resp := r.(*kmsg.DescribeTopicPartitionsResponse)
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				seen = append(seen, joinWithSpaces(page, *topic.Topic, p.Partition))
			}
		}
		if resp.NextCursor == nil {
			break
		}
		next = &kmsg.DescribeTopicPartitionsRequestCursor{
			Topic:     resp.NextCursor.Topic,
			Partition: resp.NextCursor.Partition,
		}
	}
	require.Equal(t, []string{
		"0 __consumer_offsets 0", "0 three 0", "1 three 1", "1 three 2", "2 three 3", "2 three 4",
	}, seen)
}
