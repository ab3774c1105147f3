package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/security"
	"minikafka/internal/testutil/testcluster"
	"minikafka/protocol"
)

// anonymousBrokers enables the authorizer. Nodes that do not authenticate must be super users.
var anonymousBrokers = []string{"authorizer.class.name=" + security.StandardAuthorizer, "super.users=User:ANONYMOUS"}

func TestClusterWorksWithAuthorizer(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3, anonymousBrokers...)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.ConsumeTopics("t"), kgo.ConsumerGroup("g"),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DefaultProduceTopic("t"))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("a")).FirstErr())
	fetches := client.PollFetches(t.Context())
	require.NoError(t, fetches.Err())
	require.Equal(t, 1, fetches.NumRecords())
	require.NoError(t, client.CommitUncommittedOffsets(t.Context()))
}

// Sends Envelope requests directly to the controller, as a forwarding broker does.
func TestControllerAuthorizesForwardedRequestAsOriginalClient(t *testing.T) {
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 1, anonymousBrokers...)
	controller := &protocol.Client{ID: "2", Address: c.Node(testcluster.ControllerID).Addr}
	defer controller.Close()
	create := func(host byte) error {
		envelope := kmsg.NewPtrEnvelopeRequest()
		envelope.RequestPrincipal = []byte("\x00\x00\x05User\x06alice\x00\x00")
		envelope.ClientHostAddress = []byte{10, 0, 0, host}
		envelope.RequestData = kmsg.NewRequestFormatter().AppendRequest(nil, createTopic("orders", true), 0)[4:]
		wrapped := mustRequest(t, controller, envelope).(*kmsg.EnvelopeResponse)
		require.Zero(t, wrapped.ErrorCode)
		resp, err := protocol.ReadResponse(createTopic("orders", true), wrapped.ResponseData)
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	require.ErrorIs(t, create(1), kerr.TopicAuthorizationFailed)

	broker := &protocol.Client{ID: "admin", Address: c.Node(1).Addr}
	defer broker.Close()
	acl := &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType:        kmsg.ACLResourceTypeTopic,
		ResourceName:        "orders",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal:           "User:alice",
		Host:                "10.0.0.1",
		Operation:           kmsg.ACLOperationCreate,
		PermissionType:      kmsg.ACLPermissionTypeAllow,
	}}}
	require.Zero(t, mustRequest(t, broker, acl).(*kmsg.CreateACLsResponse).Results[0].ErrorCode)
	require.NoError(t, create(1))
	require.ErrorIs(t, create(2), kerr.TopicAuthorizationFailed)
}
