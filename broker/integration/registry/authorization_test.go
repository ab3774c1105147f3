package registry

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/internal/kclient"
	"minikafka/internal/server/schemaregistry"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/testutil/testcluster"
)

const authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// grants maps each user of a securedCluster to its only ACL, which is on the topic "t" or on the cluster.
var grants = map[string]struct {
	op        kmsg.ACLOperation
	isCluster bool
}{
	"describe": {op: kmsg.ACLOperationDescribe}, "write": {op: kmsg.ACLOperationWrite},
	"delete": {op: kmsg.ACLOperationDelete}, "configure": {op: kmsg.ACLOperationAlterConfigs},
	"monitor": {kmsg.ACLOperationDescribe, true}, "operator": {kmsg.ACLOperationAlterConfigs, true},
}

// securedCluster has two brokers that require SASL. Each password is the user's name.
type securedCluster struct {
	*testcluster.Cluster
	t      *testing.T
	leader int
}

func startSecuredCluster(t *testing.T) *securedCluster {
	t.Parallel()
	jaas := `PlainLoginModule required username="admin" password="admin"`
	for _, user := range append(slices.Collect(maps.Keys(grants)), "admin", "nobody", "elsewhere") {
		jaas += fmt.Sprintf(` user_%s=%[1]q`, user)
	}
	s := &securedCluster{t: t, Cluster: starter().StartCluster(t, 2, enabled, authorizer,
		"super.users=User:admin;User:ANONYMOUS", "inter.broker.listener.name=PLAINTEXT",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+jaas+";")}
	req := kmsg.NewPtrCreateACLsRequest()
	allow := func(user, host string, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			Principal: "User:" + user, Host: host, Operation: op, ResourceType: kind, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	for user, grant := range grants {
		if grant.isCluster {
			allow(user, "127.0.0.1", grant.op, kmsg.ACLResourceTypeCluster, "kafka-cluster")
		} else {
			allow(user, "127.0.0.1", grant.op, kmsg.ACLResourceTypeTopic, "t")
		}
	}
	allow("elsewhere", "192.0.2.1", kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic, "t")
	admin := s.kafka(1, "admin")
	_, err := req.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	s.as(1, "admin").register("t-value", numbered(1))
	// A broker that knows the topic also has the ACLs.
	s.as(2, "admin").ok("GET /schemas/ids/1", "")
	metadata, err := kadm.NewClient(s.kafka(1, "admin")).Metadata(t.Context(), "_schemas")
	require.NoError(t, err)
	s.leader = int(metadata.Topics["_schemas"].Partitions[0].Leader)
	require.Positive(t, s.leader)
	return s
}

func (s *securedCluster) kafka(id int, user string) *kgo.Client {
	return newKafkaClient(s.t, s.Node(id).Addr, kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()))
}

func (s *securedCluster) as(id int, user string) client {
	c := newClient(s.t, s.Node(id))
	c.prepare = func(r *http.Request) { r.SetBasicAuth(user, user) }
	return c
}

// paths returns a client of the user for each way to reach the leader.
func (s *securedCluster) paths(user string) map[string]client {
	follower := 3 - s.leader
	return map[string]client{
		"direct": s.as(s.leader, user), "forwarded": s.as(follower, user),
		"Kafka":            overKafka(s.t, s.kafka(s.leader, user).SeedBrokers()[0]),
		"Kafka, forwarded": overKafka(s.t, s.kafka(follower, user).SeedBrokers()[0]),
	}
}

func TestEveryRouteNeedsItsACL(t *testing.T) {
	s := startSecuredCluster(t)
	admin := s.as(s.leader, "admin")
	const readers, everyone = "describe write delete", "*"
	// filtered marks a route that succeeds for everyone, but names the subject only to its readers.
	const filtered = "filtered"
	level, mode := `{"compatibility":"NONE"}`, `{"mode":"READWRITE"}`
	routes := map[string]struct{ users, body string }{
		"GET /schemas/ids/{id}":          {users: readers},
		"GET /schemas/ids/{id}/schema":   {users: readers},
		"GET /schemas/ids/{id}/subjects": {users: readers},
		"GET /schemas/ids/{id}/versions": {users: readers},
		"GET /schemas/guids/{guid}":      {users: readers},
		"GET /schemas/guids/{guid}/ids":  {users: readers},
		"GET /schemas":                   {users: filtered},
		"GET /subjects":                  {users: filtered},
		"GET /contexts":                  {users: filtered},

		"POST /subjects/{subject}":                                  {readers, numbered(1)},
		"GET /subjects/{subject}/metadata":                          {users: readers},
		"GET /subjects/{subject}/versions":                          {users: readers},
		"GET /subjects/{subject}/versions/{version}":                {users: readers},
		"GET /subjects/{subject}/versions/{version}/schema":         {users: readers},
		"GET /subjects/{subject}/versions/{version}/referencedby":   {users: readers},
		"POST /compatibility/subjects/{subject}/versions":           {readers, numbered(1)},
		"POST /compatibility/subjects/{subject}/versions/{version}": {readers, numbered(1)},
		"POST /subjects/{subject}/versions":                         {"write", numbered(1)},
		"DELETE /subjects/{subject}":                                {users: "delete"},
		"DELETE /subjects/{subject}/versions/{version}":             {users: "delete"},

		"DELETE /contexts/{context}":  {users: "operator"},
		"POST /minikafka/accept-loss": {users: "operator"},

		"GET /config": {users: "monitor operator"}, "PUT /config": {"operator", level},
		"DELETE /config": {users: "operator"},
		"GET /mode":      {users: "monitor operator"}, "PUT /mode": {"operator", mode},
		"DELETE /mode":        {users: "operator"},
		"GET /config/{scope}": {users: readers + " configure"}, "PUT /config/{scope}": {"configure", level},
		"GET /mode/{scope}": {users: readers + " configure"}, "PUT /mode/{scope}": {"configure", mode},
		"DELETE /config/{scope}": {users: "configure"}, "DELETE /mode/{scope}": {users: "configure"},

		"GET /": {users: everyone}, "POST /": {users: everyone}, "GET /schemas/types": {users: everyone},
		"GET /v1/metadata/id": {users: everyone}, "GET /v1/metadata/version": {users: everyone},
	}
	require.ElementsMatch(t, schemaregistry.PublicRoutes(), slices.Collect(maps.Keys(routes)))
	restore := func() {
		admin.register("t-value", numbered(1))
		admin.ok("PUT /config/t-value", level)
		admin.ok("PUT /mode/t-value", mode)
	}
	restore()
	admin.register(":.t-value:t-key", numbered(1))
	parameters := strings.NewReplacer("{id}", "1", "{subject}", "t-value", "{scope}", "t-value", "{version}", "latest",
		"{context}", ".empty", "{guid}", decodeVersion(admin.ok("GET /schemas/ids/1", "")).GUID)
	for _, user := range append(slices.Collect(maps.Keys(grants)), "nobody", "elsewhere") {
		for path, c := range s.paths(user) {
			for route, want := range routes {
				r, name := c.do(parameters.Replace(route), want.body), fmt.Sprint(route, " as ", user, ", ", path)
				switch {
				case want.users == filtered:
					assert.Equal(t, http.StatusOK, r.status, name)
					assert.Equal(t, strings.Contains(readers, user), strings.Contains(r.body, "t-value"), name)
				case want.users == everyone || strings.Contains(want.users, user):
					assert.Equal(t, http.StatusOK, r.status, "%s: %s", name, r.body)
				default:
					assert.Equal(t, 40301, r.code(), "%s: %s", name, r.body)
				}
				if strings.HasPrefix(route, "DELETE") && r.status == http.StatusOK {
					restore()
				}
			}
		}
	}
	for route := range routes {
		newClient(t, s.Node(1)).fails(401, parameters.Replace(route), "")
	}
}

func TestACLsCannotBeEvaded(t *testing.T) {
	s := startSecuredCluster(t)
	follower := 3 - s.leader
	admin, writer := s.as(follower, "admin"), s.as(follower, "write")
	secret := admin.register("secret", request(record("Secret")))
	shared := admin.register("shared", request(record("Shared")))
	using := func(name string) string {
		return request(record("U", `{"name":"a","type":"`+name+`"}`), referenceTo(name, strings.ToLower(name), 1))
	}
	writer.fails(40301, "POST /subjects/t-key/versions", using("Secret"))
	writer.fails(40301, "POST /subjects/t-key/versions", using("Missing"))
	writer.fails(40301, "POST /compatibility/subjects/t-key/versions", using("Secret"))
	require.NotContains(t, writer.fails(40301, fmt.Sprint("GET /schemas/ids/", secret), ""), "secret")
	writer.fails(40301, "GET /subjects/missing/versions/1", "")
	writer.fails(40301, "POST /subjects/:.x:secret/versions", numbered(1))

	// A readable schema makes its references readable, but not usable for new schemas.
	id := admin.register("t-key", using("Shared"))
	writer.ok("GET /subjects/shared/versions/1", "")
	writer.ok(fmt.Sprint("GET /schemas/ids/", shared), "")
	writer.expect(fmt.Sprintf("GET /schemas/ids/%d/subjects", shared), "", `[]`)
	admin.register("shared", request(record("Shared", optionalField)))
	writer.fails(40301, "GET /subjects/shared/versions/latest", "")
	require.Equal(t, id, writer.register("t-key", using("Shared")))
	writer.fails(40301, "POST /subjects/t/versions", using("Shared"))

	s.as(follower, "configure").ok("PUT /config/t", `{"alias":"secret"}`)
	writer.fails(40301, "GET /subjects/t/versions/1", "")
	writer.fails(40301, "POST /subjects/t/versions", numbered(2))
	s.as(follower, "configure").fails(40301, "PUT /mode/t-key?force=true", `{"mode":"IMPORT"}`)
	s.as(follower, "configure").fails(40301, "PUT /config/:.t:", `{"compatibility":"NONE"}`)

	admin.ok("PUT /mode/:.i:", `{"mode":"IMPORT"}`)
	writer.fails(40301, "POST /subjects/:.i:t-key/versions", request(`"int"`, `"id":2147483647`))
	writer.register(":.i:t-key", request(`"int"`, `"id":5`))
	guidOf := func(id int) string {
		return `"guid":` + quote(decodeVersion(admin.ok(fmt.Sprint("GET /schemas/ids/", id), "")).GUID)
	}
	writer.fails(40301, "POST /subjects/:.i:t-key/versions", request(`"long"`, `"id":6`, guidOf(secret)))
	writer.register(":.i:t-key", request(record("R1"), `"id":7`, guidOf(1)))

	// Only a node may name another principal, or send an internal request.
	kafka := s.kafka(s.leader, "write").SeedBrokers()[0]
	call := func(req *registryspec.Request) (*registryspec.Response, error) {
		resp, err := kclient.NewRegistryCall(req).RequestWith(t.Context(), kafka)
		require.NoError(t, err)
		return kclient.ParseRegistryResponse(resp)
	}
	forged := &registryspec.Request{Method: "GET", URI: "/subjects/secret/versions", Principal: "User:admin"}
	resp, err := call(forged)
	require.NoError(t, err)
	require.Equal(t, http.StatusForbidden, resp.Status)
	forged.Forwarded = true
	_, err = call(forged)
	require.ErrorIs(t, err, kerr.ClusterAuthorizationFailed)
	resp, err = call(&registryspec.Request{Method: "REPLACE", URI: "/"})
	require.NoError(t, err)
	require.Equal(t, http.StatusMethodNotAllowed, resp.Status)

	// The cache of an outage has both schemas, and checks the ACLs itself.
	s.KillNode(s.leader)
	require.Equal(t, http.StatusOK, admin.try(fmt.Sprint("GET /schemas/ids/", secret), "").status)
	require.Equal(t, http.StatusOK, writer.try(fmt.Sprint("GET /schemas/ids/", shared), "").status)
	require.NotEqual(t, http.StatusOK, writer.try(fmt.Sprint("GET /schemas/ids/", secret), "").status)
}

func TestProducerFindsOnlyTheImportsOfItsSchemas(t *testing.T) {
	s := startSecuredCluster(t)
	admin := s.as(s.leader, "admin")
	file := func(text string, members ...string) string {
		return request(`syntax = "proto3"; `+text, append(members, asProtobuf)...)
	}
	money := func(fields string) string {
		return file(`import "unit.proto"; message Money { Unit unit = 1; `+fields+`}`,
			referenceTo("unit.proto", "unit.proto", 1))
	}
	order := func(fields string, version int) string {
		return file(`import "money.proto"; message Order { Money total = 1; `+fields+`}`,
			referenceTo("money.proto", "money.proto", version))
	}
	imports := map[string]string{"unit.proto": file(`message Unit {}`), "money.proto": money("")}
	ids := map[string]int{"unit.proto": admin.register("unit.proto", imports["unit.proto"])}
	ids["money.proto"] = admin.register("money.proto", imports["money.proto"])
	writer, reader := s.as(3-s.leader, "write"), s.as(3-s.leader, "describe")
	denial := writer.fails(40301, "POST /subjects/money.proto", money(""))
	admin.register("t-key", order("", 1))

	for path, c := range s.paths("write") {
		for subject, body := range imports {
			want := versionBody{ID: ids[subject], Version: 1}
			assert.Equal(t, want, idAndVersion(c.ok("POST /subjects/"+subject, body)), path)
			assert.Equal(t, want, idAndVersion(c.ok("POST /subjects/"+subject+"/versions", body)), path)
			assert.Equal(t, want, idAndVersion(c.ok("GET /subjects/"+subject+"/versions/latest", "")), path)
		}
	}
	reader.ok("POST /subjects/money.proto", money(""))
	reader.fails(40301, "POST /subjects/money.proto/versions", money(""))
	s.as(s.leader, "nobody").fails(40301, "POST /subjects/money.proto", money(""))

	// The response does not show whether the subject has another schema.
	admin.register("money.proto", money("int64 secret = 2;"))
	for _, guess := range []string{money("int64 secret = 2;"), money("int64 wrong = 2;")} {
		require.Equal(t, denial, writer.fails(40301, "POST /subjects/money.proto?deleted=true", guess))
		writer.fails(40301, "POST /subjects/money.proto/versions", guess)
		writer.fails(40301, "POST /compatibility/subjects/money.proto/versions/1", guess)
	}
	writer.fails(40301, "GET /subjects/money.proto/versions/latest", "")
	admin.expect("GET /subjects/money.proto/versions", "", `[1,2]`)

	// A new version can keep its subject's references, but not add one.
	writer.register("t-key", order("string note = 2;", 1))
	writer.fails(40301, "POST /subjects/t-key/versions", order("string note = 2;", 2))
}

func TestNodesNeedNoFurtherACL(t *testing.T) {
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 1, enabled, authorizer, "allow.everyone.if.no.acl.found=true",
		"offsets.topic.replication.factor=1")
	created, err := kadm.NewClient(newKafkaClient(t, cluster.Node(1).Addr)).CreateACLs(t.Context(),
		kadm.NewACLs().Clusters().Allow("User:ANONYMOUS").AllowHosts("*").Operations(kadm.OpClusterAction,
			kadm.OpCreate))
	require.NoError(t, err)
	require.NoError(t, created[0].Err)
	c := newClient(t, cluster.Node(1))
	require.Equal(t, 1, c.register("s", numbered(1)))
	c.fails(40301, "PUT /config", `{"compatibility":"NONE"}`)
}
