package handlers

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/security"
)

func TestEveryAPIDeclaresRequiredACLs(t *testing.T) {
	for _, table := range [][]API{Table, ControllerTable} {
		for _, a := range table {
			require.NotEmpty(t, a.RequiredACLs, kmsg.NameForKey(a.Key))
		}
	}
}

func TestServeRejectsAPIWithoutDeclaredACLs(t *testing.T) {
	entry := newAPI(kmsg.ApiVersions, 0, 5, maxShortListElements, (*Handlers).handleAPIVersions)
	result := (&Handlers{}).Serve(context.Background(), entry, &Request{}, kmsg.NewPtrApiVersionsRequest())
	require.Nil(t, result.Response)
	require.ErrorIs(t, result.CloseErr, errNoRequiredACLs)
}

// A client with an invalid topic name retries indefinitely and could flood the audit log.
func TestAutoCreateOfInvalidTopicIsNotAudited(t *testing.T) {
	h := newAdminHandlers(t, nil)
	authorizer, err := security.NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": security.StandardAuthorizer,
		"super.users":           "User:a",
	}))
	require.NoError(t, err)
	var log strings.Builder
	h.Authorizer, h.Audit = authorizer, security.NewAuditLogger(slog.New(slog.NewTextHandler(&log, nil)), time.Now)
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation = 9, true
	name := "no topic"
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	entry, _ := Lookup(kmsg.Metadata.Int16())
	for user, code := range map[string]*kerr.Error{
		"User:a": kerr.InvalidTopicException,
		"User:b": kerr.TopicAuthorizationFailed,
	} {
		result := h.Serve(t.Context(), entry, &Request{Principal: user}, req).Response.(*kmsg.MetadataResponse)
		require.Equal(t, code.Code, result.Topics[0].ErrorCode, user)
	}
	require.NotContains(t, log.String(), "msg=Allowed")
}
