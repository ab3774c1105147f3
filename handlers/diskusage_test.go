package handlers

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/privatetag"
)

func TestLossReportNamesOnlyGroupsThatPrincipalMayDescribe(t *testing.T) {
	n := newTestBroker(t)
	authorizer, err := security.NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": security.StandardAuthorizer,
	}))
	require.NoError(t, err)
	n.Authorizer = authorizer
	n.Audit = security.NewAuditLogger(slog.New(slog.DiscardHandler), time.Now)
	allowDescribe := func(id byte, resourceType kmsg.ACLResourceType, name string) metadata.Record {
		return &metadata.AccessControlEntryRecord{
			ID: metadata.UUID{id}, ResourceType: int8(resourceType), ResourceName: name,
			PatternType: int8(kmsg.ACLResourcePatternTypeLiteral), Principal: "User:alice", Host: "*",
			Operation: int8(opDescribe), PermissionType: int8(kmsg.ACLPermissionTypeAllow),
		}
	}
	image, delta, err := metadata.NewReplayer(metadata.Empty("c")).ApplyBatch([]metadata.Record{
		allowDescribe(1, resourceCluster, clusterResourceName),
		allowDescribe(2, resourceGroup, "visible"),
	}, metadata.Position{Offset: 1, Epoch: 1})
	require.NoError(t, err)
	authorizer.OnMetadataUpdate(image, delta)
	for _, group := range []string{"visible", "secret"} {
		loss := diskusage.GroupLoss{Topic: "t", Group: group, Committed: 1}
		require.NoError(t, n.Partitions.Partition("t", 0).Log().ReportGroupLoss(loss))
	}

	req := &kmsg.DescribeLogDirsRequest{Version: 4}
	privatetag.DiskUsage.Request().Set(&req.UnknownTags, privatetag.Empty{})
	api, _ := Lookup(req.Key())
	resp := n.Serve(t.Context(), api, &Request{Principal: "User:alice"}, req).Response.(*kmsg.DescribeLogDirsResponse)
	usage, _, err := privatetag.DiskUsage.Response().Get(&resp.Dirs[0].UnknownTags)
	require.NoError(t, err)
	require.Len(t, usage.GroupLosses, 2)
	require.Equal(t, "visible", usage.GroupLosses[0].Group)
	require.NotContains(t, fmt.Sprint(usage), "secret")
}
