package handlers

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/catchup"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/history"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/registryspec"
)

// ExtensionSources holds the components that only extensions use. A controller listener needs only LocalHealth.
type ExtensionSources struct {
	// HealthSnapshot returns this node's view of the cluster's health. It waits for the active
	// controller only until ctx is done, and queries the dedicated controllers if withControllers is true.
	HealthSnapshot func(ctx context.Context, withControllers bool) *health.Snapshot
	// LocalHealth returns a controller's own faults, or nil while it starts.
	LocalHealth func() *health.Node
	// History returns the broker's recent samples or events.
	History func(history.Query) *history.Result
	// LagSamples returns the broker's recent samples of the groups and topics that match.
	LagSamples func(match func(catchup.Key) bool) map[catchup.Key][]catchup.Sample
	// MirrorStatus returns the status of the read-only partitions that this broker leads.
	MirrorStatus func() mirrorspec.Status
	// SchemaRegistryURL returns the base URL of this broker's REST API, or "".
	SchemaRegistryURL func(wildcardHost string) string
}

// extensions lists the administrative extensions, in the order in which they are served.
var extensions = []extension{
	{
		api: kmsg.ApiVersions, handler: serveTag(privatetag.WallClock, serveWallClock),
		acl: noExtensionACL(), maxBytes: anySize, listeners: allListeners,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.History, serveHistory),
		acl: customACL(authorizeHistory, opDescribe).
			filtering(resourceTopic, resourceGroup, resourceTransactionalID),
		maxBytes: history.MaxQueryBytes, isAsync: true,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.GroupReports, serveGroupReports),
		acl: noExtensionACL().filtering(resourceTopic, resourceGroup), maxBytes: maxGroupReportQueryBytes,
		reject: omitResponseTag, isAsync: true,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.ExemptsAdding, serveExemptsAdding),
		acl: noExtensionACL(), maxBytes: anySize,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.DevelopmentBroker, serveDevelopmentBroker),
		acl: noExtensionACL(), maxBytes: anySize,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.NodePrincipals, serveNodePrincipals),
		acl: customACL(authorizeNodePrincipals, opDescribe, opAlter), maxBytes: anySize, reject: omitResponseTag,
	},
	{
		// The response confirms a password, so it needs the permission to set one.
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.JAASUsers, serveJAASUsers),
		acl: customACL(authorizeNodePrincipals, opDescribe, opAlter), maxBytes: maxJAASQueryBytes,
		reject: omitResponseTag, isAsync: true,
	},
	{
		// Every principal may list its groups and transactions, and must know if that list is complete.
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.OfflineCoordinators, serveOfflineCoordinators),
		acl: noExtensionACL(), maxBytes: anySize,
	},
	{
		// The snapshot names topics, as DescribeLogDirs does with the same permission.
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.HealthSnapshot, serveHealthSnapshot),
		acl: clusterACL(opDescribe), maxBytes: anySize, reject: omitResponseTag, isAsync: true,
	},
	{
		// A probe without credentials cannot know whether the listener would reject any other API.
		api: kmsg.ApiVersions, handler: serveTag(privatetag.HealthSnapshot, serveHealthSnapshot),
		acl: customACL(authorizeHealthProbe, opDescribe), maxBytes: anySize, reject: omitResponseTag, isAsync: true,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.ControllerHealth, serveControllerHealth),
		acl: apiClusterACL(opAlter, opClusterAction), maxBytes: anySize, listeners: controllerListeners,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.SchemaRegistryCall, serveRegistryCall),
		acl: customACL(authorizeRegistryCall, opClusterAction), isEnabled: (*metadata.Image).HasSchemaRegistry,
		maxBytes: registryspec.MaxFrameBytes, raisesFrameLimit: true, isExclusive: true, isAsync: true,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.SchemaRegistryURL, serveRegistryURL),
		acl: noExtensionACL(), maxBytes: anySize, isEnabled: (*metadata.Image).HasSchemaRegistry,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.SchemaRegistryExcluded, serveRegistryExcluded),
		acl: noExtensionACL(), maxBytes: anySize, isEnabled: (*metadata.Image).HasSchemaRegistry,
	},
	{
		api: kmsg.DescribeCluster, handler: serveTag(privatetag.MirrorStatus, serveMirrorStatus),
		acl: clusterACL(opDescribeConfigs), maxBytes: anySize,
	},
	{
		api: kmsg.DescribeGroups, handler: serveTag(privatetag.DisconnectedMembers, serveDisconnectedMembers),
		acl: customACL(authorizeDisconnectedMembers), maxBytes: math.MaxInt16, // The longest group ID.
		reject: omitResponseTag, isExclusive: true, isAsync: true,
	},
	{
		// The handler also requires Delete on each topic.
		api: kmsg.DeleteRecords, handler: serveTag(privatetag.MirrorRelease, serveMirrorRelease),
		acl: clusterACL(opAlterConfigs), maxBytes: 2 << 20, reject: rejectMirrorRelease, isExclusive: true,
	},
	{
		api: kmsg.AlterReplicaLogDirs, handler: serveTag(privatetag.DeleteStrayLogs, serveStrayDeletion),
		acl: apiClusterACL(opAlter), maxBytes: 1 << 20, reject: rejectStrayDeletion,
	},
}

// extendedAPIs spares Produce and Fetch requests a search of the table.
var extendedAPIs = func() (isExtended [kmsg.MaxKey + 1]bool) {
	for i := range extensions {
		isExtended[extensions[i].api] = true
	}
	return isExtended
}()

// hasExtensions reports whether the table has an entry for an API key, which may be invalid.
func hasExtensions(key int16) bool { return key >= 0 && key <= kmsg.MaxKey && extendedAPIs[key] }
