package api

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testcluster"
	"minikafka/protocol"
)

// internalPrefixes returns the prefix that makes a name internal, by resource type.
func internalPrefixes() map[kmsg.ACLResourceType]string {
	return map[kmsg.ACLResourceType]string{
		kmsg.ACLResourceTypeTopic:           "__minikafka_",
		kmsg.ACLResourceTypeGroup:           "minikafka.lock.minikafka.",
		kmsg.ACLResourceTypeTransactionalId: "minikafka.lock.minikafka.",
	}
}

func isChange(n handlers.RequiredACL) bool {
	readsTopic := n.Operation == kmsg.ACLOperationRead && n.ResourceType == kmsg.ACLResourceTypeTopic
	return !readsTopic && n.Operation != kmsg.ACLOperationDescribe && n.Operation != kmsg.ACLOperationDescribeConfigs
}

// wildcardClient has All on every topic, group and transactional ID, and further ACLs.
type wildcardClient struct {
	name      string
	cluster   []kmsg.ACLOperation
	named     kmsg.ACLPermissionType // The type of its ACLs on the internal prefixes, or 0 for none.
	mayChange bool
}

func wildcardClients() []wildcardClient {
	type ops = []kmsg.ACLOperation
	return []wildcardClient{
		{name: "no cluster ACL"},
		{name: "an application's cluster ACLs", cluster: ops{
			kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationIdempotentWrite,
			kmsg.ACLOperationCreate, kmsg.ACLOperationDelete,
		}},
		{name: "All on the cluster and a Deny", cluster: ops{kmsg.ACLOperationAll}, named: kmsg.ACLPermissionTypeDeny},
		{name: "named ACLs", named: kmsg.ACLPermissionTypeAllow, mayChange: true},
		{name: "Alter on the cluster", cluster: ops{kmsg.ACLOperationAlter}, mayChange: true},
		{name: "AlterConfigs on the cluster", cluster: ops{kmsg.ACLOperationAlterConfigs}, mayChange: true},
		{name: "ClusterAction", cluster: ops{kmsg.ACLOperationClusterAction}, mayChange: true},
	}
}

func (c wildcardClient) acls(host string) (acls []kmsg.CreateACLsRequestCreation) {
	for resourceType, prefix := range internalPrefixes() {
		all := aclOn(resourceType)(kmsg.ACLOperationAll)
		acls = append(acls, allowACL(all, host, wildcardResource))
		if c.named != 0 {
			named := allowACL(all, host)
			named.ResourceName = prefix
			named.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
			named.PermissionType = c.named
			acls = append(acls, named)
		}
	}
	for _, op := range c.cluster {
		acls = append(acls, allowACL(aclOn(kmsg.ACLResourceTypeCluster)(op), host))
	}
	return acls
}

// startWithWildcardClients returns an administrator, and a connection for each of wildcardClients.
func startWithWildcardClients(t *testing.T) (admin *protocol.Client, clients []*protocol.Client) {
	t.Helper()
	m, admin := startPrepared(t)
	create := &kmsg.CreateACLsRequest{Version: 3}
	create.Creations = wildcardClient{cluster: []kmsg.ACLOperation{kmsg.ACLOperationAll}}.acls(administrator)
	for i, c := range wildcardClients() {
		host := fmt.Sprintf("10.0.0.%d", i)
		create.Creations = append(create.Creations, c.acls(host)...)
		clients = append(clients, m.client(host))
		t.Cleanup(clients[i].Close)
	}
	for _, result := range mustRequest(t, admin, create).(*kmsg.CreateACLsResponse).Results {
		require.Zero(t, result.ErrorCode, "%v", result.ErrorMessage)
	}
	return admin, clients
}

// isDeniedOnInternalState sends the sample request with its resource renamed to an internal one. named
// is false if the request does not name that resource.
func (s *sample) isDeniedOnInternalState(t *testing.T, admin, client *protocol.Client) (denied, named bool) {
	t.Helper()
	from := resourceName(s.need.ResourceType)
	if s.name != "" {
		from = s.name
	}
	to := internalPrefixes()[s.need.ResourceType] + from
	var renamed []kmsg.Request
	rename := func(req kmsg.Request) kmsg.Request {
		named = replaceString(reflect.ValueOf(req), from, to) || named
		renamed = append(renamed, req)
		return req
	}
	internal := *s
	if s.before != nil {
		rename(s.before)
	}
	internal.request = func() kmsg.Request { return rename(s.request()) }
	if s.requestByID != nil {
		internal.requestByID = func(id [16]byte) kmsg.Request { return rename(s.requestByID(id)) }
	}
	denied = internal.isDenied(t, admin, client)
	for _, req := range renamed { // Samples share their requests.
		replaceString(reflect.ValueOf(req), to, from)
	}
	return denied, named
}

// requireInternalStateRule checks one ACL that an API declares against every client.
func requireInternalStateRule(
	t *testing.T, api handlers.API, need handlers.RequiredACL, admin *protocol.Client, clients []*protocol.Client,
) {
	t.Helper()
	all := samples()
	i := slices.IndexFunc(all, func(s sample) bool { return s.key.Int16() == api.Key && s.need == need })
	require.GreaterOrEqual(t, i, 0, "no sample request")
	alsoChanges := slices.ContainsFunc(api.RequiredACLs, func(n handlers.RequiredACL) bool {
		return n.ResourceType == need.ResourceType && isChange(n)
	})
	for j, c := range wildcardClients() {
		denied, named := all[i].isDeniedOnInternalState(t, admin, clients[j])
		switch {
		case isChange(need):
			require.True(t, named, "the sample request must name its resource")
			require.Equal(t, !c.mayChange, denied, c.name)
		case !alsoChanges && c.named != kmsg.ACLPermissionTypeDeny:
			require.False(t, denied, "%s: reading needs no further ACL", c.name)
		}
	}
}

// A handler can check only the ACLs that its table entry declares, so this covers every API.
func TestWildcardACLsCannotChangeInternalStateThroughAnyAPI(t *testing.T) {
	t.Parallel()
	admin, clients := startWithWildcardClients(t)
	mustRequest(t, admin, createTopic(internalPrefixes()[kmsg.ACLResourceTypeTopic]+sampleTopic, false))
	for _, api := range handlers.Table {
		for _, need := range api.RequiredACLs {
			// An idempotent producer needs Write on any topic, and names none.
			anyTopic := api.Key == kmsg.InitProducerID.Int16() && need.ResourceType == kmsg.ACLResourceTypeTopic
			if internalPrefixes()[need.ResourceType] == "" || anyTopic {
				continue
			}
			t.Run(fmt.Sprint(kmsg.NameForKey(api.Key), "/", need.Operation, "/", need.ResourceType),
				func(t *testing.T) {
					requireInternalStateRule(t, api, need, admin, clients)
				})
		}
	}
}

func TestWildcardACLsCannotChangeInternalStateIndirectly(t *testing.T) {
	t.Parallel()
	admin, clients := startWithWildcardClients(t)
	create := func(c *protocol.Client, name string) kmsg.CreateTopicsResponseTopic {
		return mustRequest(t, c, createTopic(name, false)).(*kmsg.CreateTopicsResponse).Topics[0]
	}
	id := create(admin, "__minikafka_state").TopicID
	produceByID := produce(false).(*kmsg.ProduceRequest)
	produceByID.Version = 13
	produceByID.Topics[0].TopicID = id
	for i, c := range wildcardClients() {
		if c.mayChange {
			continue
		}
		for name, req := range map[string]kmsg.Request{
			"produce by topic ID": produceByID,
			"delete by topic ID": &kmsg.DeleteTopicsRequest{
				Version:       6,
				TimeoutMillis: 10_000,
				Topics:        []kmsg.DeleteTopicsRequestTopic{{TopicID: id}},
			},
			"auto-create": metadataRequest(9, "__minikafka_locks"),
		} {
			require.True(t, hasAuthorizationError(reflect.ValueOf(mustRequest(t, clients[i], req))), "%s: %s", c.name,
				name)
		}
	}
	require.Equal(t, kerr.TopicAuthorizationFailed.Code, create(clients[0], "__minikafka.locks").ErrorCode,
		"a colliding name would prevent the creation of the lock topic")
	deadLetters := setConfigs(kmsg.ConfigResourceTypeGroupConfig, sampleShareGroup,
		map[string]string{"errors.deadletterqueue.topic.name": "__minikafka_state"})
	require.Equal(t, kerr.InvalidConfig.Code,
		mustRequest(t, clients[0], deadLetters).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)

	for name, req := range map[string]kmsg.Request{
		"a user's lock": commitOffset("minikafka.lock.nightly", 0),
		"Kafka's internal topic": setConfigs(kmsg.ConfigResourceTypeTopic, "__consumer_offsets",
			map[string]string{"segment.ms": "86400000"}),
	} {
		require.False(t, hasAuthorizationError(reflect.ValueOf(mustRequest(t, clients[0], req))), name)
	}
}

// A regex subscription only reads, which needs no further ACL. It must not bypass a Deny, create a topic or
// enter the group of a task's lock.
func TestRegexSubscriptionCannotChangeInternalState(t *testing.T) {
	t.Parallel()
	admin, clients := startWithWildcardClients(t)
	create := func(name string) [16]byte {
		return mustRequest(t, admin, createTopic(name, false)).(*kmsg.CreateTopicsResponse).Topics[0].TopicID
	}
	state := create("__minikafka_state")
	orders := create("orders")
	join := func(group string) *kmsg.ConsumerGroupHeartbeatRequest {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version = 1
		req.Group = group
		req.MemberID = "m"
		req.RebalanceTimeoutMillis = 60_000
		req.SubscribedTopicRegex = new("orders|__minikafka_state|__minikafka_locks")
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		return req
	}
	for i, c := range wildcardClients() {
		if c.mayChange {
			continue
		}
		send := func(req kmsg.Request) *kmsg.ConsumerGroupHeartbeatResponse {
			return mustRequest(t, clients[i], req).(*kmsg.ConsumerGroupHeartbeatResponse)
		}
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, send(join("minikafka.lock.minikafka.apply")).ErrorCode)
		req := join(fmt.Sprint("regex-", i))
		var assigned [][16]byte
		for deadline := time.Now().Add(time.Minute); len(assigned) == 0; time.Sleep(10 * time.Millisecond) {
			require.True(t, time.Now().Before(deadline), "no assignment")
			resp := send(req)
			require.Zero(t, resp.ErrorCode)
			req.MemberEpoch = resp.MemberEpoch
			for j := 0; resp.Assignment != nil && j < len(resp.Assignment.Topics); j++ {
				assigned = append(assigned, resp.Assignment.Topics[j].TopicID)
			}
		}
		require.Contains(t, assigned, orders, c.name)
		require.Equal(t, c.named != kmsg.ACLPermissionTypeDeny, slices.Contains(assigned, state), c.name)
	}
	require.NotZero(t, create("__minikafka_locks"), "the subscription must not have created the topic")
}

// A mirror state would make an internal topic read-only, or fill it with the records of another cluster.
func TestMirrorConfigsCannotReachInternalState(t *testing.T) {
	t.Parallel()
	admin, clients := startWithWildcardClients(t)
	mustRequest(t, admin, createTopic("__minikafka_state", false))
	alter := func(c *protocol.Client, kind kmsg.ConfigResourceType, name, key, value string) error {
		resp := mustRequest(t, c, setConfigs(kind, name, map[string]string{key: value}))
		return kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	}
	freeze := func(c *protocol.Client) error {
		return alter(c, kmsg.ConfigResourceTypeTopic, "__minikafka_state", mirrorspec.TopicKey, frozenState)
	}
	createCopy := func(c *protocol.Client) error {
		req := createMirrorTopic().(*kmsg.CreateTopicsRequest)
		req.Topics[0].Topic = "__minikafka_locks"
		return kerr.ErrorForCode(mustRequest(t, c, req).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	require.ErrorIs(t, freeze(admin), kerr.InvalidConfig)
	require.ErrorIs(t, createCopy(admin), kerr.InvalidConfig)
	for i, c := range wildcardClients() {
		require.Error(t, freeze(clients[i]), c.name)
		require.Error(t, createCopy(clients[i]), c.name)
	}
	definition := mirrorspec.Mirror{BootstrapServers: []string{"source:9092"}}
	require.ErrorIs(t,
		alter(clients[0], kmsg.ConfigResourceTypeBroker, "", mirrorspec.MirrorKey("dr"), definition.Encode()),
		kerr.ClusterAuthorizationFailed)
}

func TestControllerAppliesInternalStateRuleToForwardedRequests(t *testing.T) {
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 1, anonymousBrokers...)
	controller := &protocol.Client{ID: "2", Address: c.Node(testcluster.ControllerID).Addr}
	defer controller.Close()
	acls := &kmsg.CreateACLsRequest{Version: 3, Creations: wildcardClient{}.acls("*")}
	for i := range acls.Creations {
		acls.Creations[i].Principal = "User:alice"
	}
	mustRequest(t, controller, acls)
	for topic, want := range map[string]int16{"orders": 0, "__minikafka_state": kerr.TopicAuthorizationFailed.Code} {
		req := createTopic(topic, true)
		envelope := kmsg.NewPtrEnvelopeRequest()
		envelope.RequestPrincipal = []byte("\x00\x00\x05User\x06alice\x00\x00")
		envelope.ClientHostAddress = []byte{10, 0, 0, 1}
		envelope.RequestData = kmsg.NewRequestFormatter().AppendRequest(nil, req, 0)[4:]
		resp, err := protocol.ReadResponse(
			req, mustRequest(t, controller, envelope).(*kmsg.EnvelopeResponse).ResponseData,
		)
		require.NoError(t, err)
		require.Equal(t, want, resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, topic)
	}
}

func TestDeniedChangesAreThrottledAcrossConnections(t *testing.T) {
	t.Parallel()
	m := startWithAuthorizer(t, "allow.everyone.if.no.acl.found=true")
	admin := m.client(administrator)
	defer admin.Close()
	mustRequest(t, admin, &kmsg.CreateACLsRequest{
		Version:   3,
		Creations: wildcardClient{cluster: []kmsg.ACLOperation{kmsg.ACLOperationAll}}.acls(administrator),
	})
	send := func(host string, req kmsg.Request) error {
		client := m.client(host)
		defer client.Close()
		_, err := client.Do(t.Context(), req)
		return err
	}
	deleteGroups := func(n int) kmsg.Request {
		req := &kmsg.DeleteGroupsRequest{Version: 2}
		for i := range n {
			req.Groups = append(req.Groups, fmt.Sprint("group", i))
		}
		return req
	}
	require.NoError(t, send("10.0.0.1", deleteGroups(40_000)))
	require.Error(t, send("10.0.0.2", deleteGroups(1000)), "a new connection from another host")
	require.NoError(t, send("10.0.0.2", deleteGroups(1)), "a small request is handled and audited")
	require.NoError(t, send("10.0.0.2", metadataRequest(9, string(make([]byte, 1000)))), "another API")
	require.NoError(t, send(administrator, deleteGroups(1000)), "a node with the same principal")
}
