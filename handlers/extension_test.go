package handlers

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/privatetag"
)

// The outcomes of a request, other than a top-level error code or the value of the response's tag.
const (
	outcomeServed  = "served"
	outcomeOmitted = "no tag and no error"
)

// extensionSample is a valid request of an extension, and the outcomes of its variants. Clients of other versions
// depend on the outcomes.
type extensionSample struct {
	value     string
	denied    string // The outcome for a principal without ACLs.
	oversized string // The outcome if value is padded with spaces beyond the limit.
}

type extensionID struct {
	api          kmsg.Key
	tag          uint32
	isController bool
}

func extensionSamples() map[extensionID]extensionSample {
	const (
		denied  = "CLUSTER_AUTHORIZATION_FAILED"
		invalid = "INVALID_REQUEST"
	)
	cluster := func(tag uint32) extensionID { return extensionID{api: kmsg.DescribeCluster, tag: tag} }
	public := extensionSample{"", outcomeServed, outcomeServed}
	return map[extensionID]extensionSample{
		{api: kmsg.ApiVersions, tag: uint32(privatetag.WallClock)}:      public,
		{api: kmsg.ApiVersions, tag: uint32(privatetag.HealthSnapshot)}: {"", outcomeOmitted, outcomeServed},

		cluster(uint32(privatetag.History)):                {"{}", denied, invalid},
		cluster(uint32(privatetag.GroupReports)):           {"{}", outcomeServed, outcomeOmitted},
		cluster(uint32(privatetag.ExemptsAdding)):          public,
		cluster(uint32(privatetag.DevelopmentBroker)):      public,
		cluster(uint32(privatetag.NodePrincipals)):         {"", outcomeOmitted, outcomeServed},
		cluster(uint32(privatetag.JAASUsers)):              {"{}", outcomeOmitted, outcomeOmitted},
		cluster(uint32(privatetag.OfflineCoordinators)):    public,
		cluster(uint32(privatetag.HealthSnapshot)):         {"", outcomeOmitted, outcomeServed},
		cluster(uint32(privatetag.SchemaRegistryCall)):     {`{"forwarded":true}` + "\n", denied, invalid},
		cluster(uint32(privatetag.SchemaRegistryURL)):      public,
		cluster(uint32(privatetag.SchemaRegistryExcluded)): public,
		cluster(uint32(privatetag.MirrorStatus)):           {"", denied, outcomeServed},

		{kmsg.DescribeCluster, uint32(privatetag.ControllerHealth), true}: {"", denied, outcomeServed},
		{api: kmsg.AlterReplicaLogDirs, tag: uint32(privatetag.DeleteStrayLogs)}: {
			`["a"]`, "the principal needs the Alter ACL on the cluster", "invalid list of stray logs",
		},
		{api: kmsg.DescribeGroups, tag: uint32(privatetag.DisconnectedMembers)}: {
			"g", outcomeOmitted, outcomeOmitted,
		},
		{api: kmsg.DeleteRecords, tag: uint32(privatetag.MirrorRelease)}: {
			`{"t":{"0":0}}`, "\x00\x00\x00\x1f", "\x00\x00\x00\x2a", // The error codes 31 and 42.
		},
	}
}

// sendExtension sends value to a node that has only the extension e, and returns the outcome. User:admin is the only
// principal with permissions. The handlers of the API and of the extension are replaced.
func sendExtension(t *testing.T, e extension, principal string, value []byte) string {
	t.Helper()
	h := newAdminHandlers(t, nil)
	authorizer, err := security.NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": security.StandardAuthorizer,
		"super.users":           "User:admin",
	}))
	require.NoError(t, err)
	h.Authorizer, h.Audit = authorizer, security.NewAuditLogger(slog.New(slog.DiscardHandler), time.Now)
	api, ok := Lookup(e.api.Int16())
	if e.listeners == controllerListeners {
		h.Quorum = struct{ Quorum }{}
		api, ok = LookupController(e.api.Int16())
	}
	require.True(t, ok)
	api.handle = func(_ *Handlers, _ context.Context, _ *Request, body kmsg.Request) Result {
		return Result{Response: body.ResponseKind()}
	}
	isServed := false
	e.handler.serve, e.isEnabled = func(*extensionCall) { isServed = true }, nil
	defer func(table []extension) { extensions = table }(extensions)
	extensions = []extension{e}

	req := e.api.Request()
	req.SetVersion(api.Max)
	require.True(t, req.IsFlexible(), "the API has no tagged fields")
	unknownTags(req).Set(e.handler.tag, value)
	result := h.Serve(t.Context(), api, &Request{Principal: principal}, req)
	if result.Async != nil {
		result.Response = result.Async(t.Context())
	}
	if isServed {
		return outcomeServed
	}
	if rejection, found := privatetag.Find(unknownTags(result.Response), e.handler.tag); found {
		return string(rejection)
	}
	if code := messageField(result.Response, "ErrorCode"); code.IsValid() && !code.IsZero() {
		return errorName(int16(code.Int()))
	}
	return outcomeOmitted
}

func TestEveryExtensionEnforcesItsACLAndSizeLimit(t *testing.T) {
	samples := extensionSamples()
	for _, e := range extensions {
		id := extensionID{e.api, e.handler.tag, e.listeners == controllerListeners}
		t.Run(fmt.Sprint(e.api.Name(), "/", id.tag), func(t *testing.T) {
			sample, ok := samples[id]
			require.True(t, ok, "the extension is listed twice, or extensionSamples lacks it")
			delete(samples, id)
			padded := func(size int) []byte {
				return append([]byte(sample.value), bytes.Repeat([]byte{' '}, size-len(sample.value))...)
			}
			limit := e.maxBytes
			if limit == anySize {
				limit = 1 << 20
			}
			require.Equal(t, outcomeServed, sendExtension(t, e, "User:admin", padded(limit)))
			require.Equal(t, sample.oversized, sendExtension(t, e, "User:admin", padded(limit+1)))
			require.Equal(t, sample.denied, sendExtension(t, e, "User:other", []byte(sample.value)))
			if e.maxBytes == anySize {
				require.Equal(t, outcomeServed, sendExtension(t, e, "User:admin", []byte("{")),
					"a request that is parsed needs a size limit")
			}
		})
	}
	require.Empty(t, samples, "samples without an extension")
}

func TestExtensionWithoutACLDeniesSuperUsers(t *testing.T) {
	e := extension{api: kmsg.DescribeCluster, handler: serveTag(privatetag.History, serveHistory), maxBytes: 2}
	require.Equal(t, "CLUSTER_AUTHORIZATION_FAILED", sendExtension(t, e, "User:admin", []byte("{}")))
}

func TestExtensionsAreNotServedForAnotherEndpointType(t *testing.T) {
	h := newClusterHandlers(t)
	defer func(table []extension) { extensions = table }(extensions)
	api, _ := Lookup(kmsg.DescribeCluster.Int16())
	for _, isExclusive := range []bool{false, true} {
		extensions = []extension{{
			api: kmsg.DescribeCluster, handler: serveTag(privatetag.ExemptsAdding, serveExemptsAdding),
			acl: noExtensionACL(), isExclusive: isExclusive,
		}}
		req := &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 2}
		privatetag.ExemptsAdding.Request().Set(&req.UnknownTags, privatetag.Empty{})
		resp := h.Serve(t.Context(), api, &Request{}, req).Response.(*kmsg.DescribeClusterResponse)
		require.Equal(t, "MISMATCHED_ENDPOINT_TYPE", errorName(resp.ErrorCode))
		require.Zero(t, resp.UnknownTags.Len())
	}
}
