package handlers

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

func TestEnvelopeReturnsNotControllerWhenInactive(t *testing.T) {
	h := newHandlersWithController(t)
	h.APIs, h.Quorum = ControllerTable, h.Controller.(*controller.Controller)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version, create.TimeoutMillis, create.Topics = 7, 5000, []kmsg.CreateTopicsRequestTopic{newTestTopic("t", 1)}
	forward := func() *kmsg.EnvelopeResponse {
		req := kmsg.NewPtrEnvelopeRequest()
		req.RequestData = kmsg.NewRequestFormatter().AppendRequest(nil, create, 1)[4:]
		req.RequestPrincipal, req.ClientHostAddress = []byte("\x00\x00\x05User\x06alice\x00\x00"), []byte{127, 0, 0, 1}
		return h.handleEnvelope(t.Context(), &Request{}, req).Response.(*kmsg.EnvelopeResponse)
	}
	first := forward()
	require.Zero(t, first.ErrorCode)
	require.NotEmpty(t, first.ResponseData)
	require.Zero(t, forward().ErrorCode, "TOPIC_ALREADY_EXISTS belongs in the inner response")

	require.NoError(t, h.Controller.(*controller.Controller).Close())
	last := forward()
	require.Equal(t, kerr.NotController.Code, last.ErrorCode)
	require.Empty(t, last.ResponseData)
}

// Client quotas must not throttle heartbeats, ISR changes or raft votes.
func TestControllerListenerIsExemptFromRequestQuota(t *testing.T) {
	h := newHandlersWithController(t)
	h.APIs, h.Quorum, h.Quotas = ControllerTable, h.Controller.(*controller.Controller),
		security.NewQuotas(config.New(nil))
	image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{&metadata.ClientQuotaRecord{
		Entity: []metadata.QuotaEntity{{EntityType: metadata.QuotaUser}}, QuotaKey: "request_percentage", Value: 1e-9,
	}}, metadata.Position{})
	require.NoError(t, err)
	h.Quotas.OnMetadataUpdate(image, delta)
	for _, req := range []kmsg.Request{
		kmsg.NewPtrEnvelopeRequest(), kmsg.NewPtrBrokerHeartbeatRequest(), kmsg.NewPtrAlterPartitionRequest(),
	} {
		api, _ := LookupController(req.Key())
		require.Zero(t, h.Serve(t.Context(), api, &Request{Principal: security.Anonymous}, req).Throttle, "%T", req)
	}
}
