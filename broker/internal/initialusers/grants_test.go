package initialusers

import (
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

func recordOf(a acl) *metadata.AccessControlEntryRecord {
	return &metadata.AccessControlEntryRecord{
		ID: metadata.UUID(protocol.NewUUID()), ResourceType: int8(a.ResourceType), ResourceName: a.ResourceName,
		PatternType: int8(a.ResourcePatternType), Principal: a.Principal, Host: a.Host,
		Operation: int8(a.Operation), PermissionType: int8(a.PermissionType),
	}
}

func (n *testNode) deleteACLs(matches func(*metadata.AccessControlEntryRecord) bool) {
	for _, r := range slices.Collect(n.image.ACLs()) {
		if matches(r) {
			n.apply(&metadata.RemoveAccessControlEntryRecord{ID: r.ID})
		}
	}
}

func (n *testNode) alterACLs(req kmsg.Request) kmsg.Response {
	if create, ok := req.(*kmsg.CreateACLsRequest); ok {
		for _, a := range create.Creations {
			if !storedBindings(n.image)[bindingOf(a)] {
				n.apply(recordOf(a))
			}
		}
		return &kmsg.CreateACLsResponse{Results: make([]kmsg.CreateACLsResponseResult, len(create.Creations))}
	}
	filters := req.(*kmsg.DeleteACLsRequest).Filters
	for _, f := range filters {
		n.deleteACLs(func(r *metadata.AccessControlEntryRecord) bool {
			return r.Principal == *f.Principal && r.ResourceType == int8(f.ResourceType) &&
				r.ResourceName == *f.ResourceName && r.Operation == int8(f.Operation)
		})
	}
	return &kmsg.DeleteACLsResponse{Results: make([]kmsg.DeleteACLsResponseResult, len(filters))}
}

// authorizerConfigs holds the configs of a node by its default access.
var authorizerConfigs = map[string]map[string]string{
	"none":  nil,
	"deny":  {"authorizer.class.name": security.StandardAuthorizer},
	"allow": {"authorizer.class.name": security.StandardAuthorizer, config.AllowEveryoneIfNoACLFound: "true"},
}

// start starts the node as the development mode does with users, and returns the log.
func (n *testNode) start(defaultAccess, users string) string {
	props := config.DevDefaults(n.MetadataDir)
	maps.Copy(props, authorizerConfigs[defaultAccess])
	values, _, err := config.Load(config.Sources{Defaults: props, IsDevelopment: true})
	require.NoError(n.t, err)
	n.Config, n.GrantedLogins = values, nil
	for i, user := range strings.Fields(users) {
		if name, _, _ := strings.Cut(user, ":"); i > 0 && defaultAccess == "deny" {
			n.GrantedLogins = append(n.GrantedLogins, name)
		}
	}
	return n.run("logins " + users)
}

// authorizer returns one with the node's current configs and ACLs.
func (n *testNode) authorizer() *security.Authorizer {
	var records []metadata.Record
	for r := range n.image.ACLs() {
		records = append(records, r)
	}
	image, delta, err := metadata.Apply(metadata.Empty(""), records, metadata.Position{})
	require.NoError(n.t, err)
	a, err := security.NewAuthorizer(n.Config)
	require.NoError(n.t, err)
	a.OnMetadataUpdate(image, delta)
	return a
}

func topicACL(user, name string, operation kmsg.ACLOperation) acl {
	a := grantOf(user)[0]
	a.ResourceName, a.Operation = name, operation
	return a
}

// readers returns which of the users a, b and c may read the topics t and u.
func (n *testNode) readers() string {
	var reads []string
	authorizer := n.authorizer()
	for _, user := range []string{"a", "b", "c"} {
		client := &security.Client{Principal: "User:" + user, Host: "127.0.0.1"}
		for _, topic := range []string{"t", "u"} {
			if authorizer.Authorize(client, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, topic).Allowed {
				reads = append(reads, user+topic)
			}
		}
	}
	return strings.Join(reads, " ")
}

func TestReconcileGrantsOnceAndRevokesWithTheSetting(t *testing.T) {
	for _, c := range []struct{ steps, want string }{
		{"deny a:1 b:1", "bt bu"},
		{"deny a:1 b:1; revoke b; deny a:1 b:1", ""},
		{"deny a:1 b:1; revoke b; read b; deny a:1 b:2", "bt"},
		{"deny a:1 b:1; revoke b; set b:2; deny a:1 b:1; deny a:1 b:3", ""},
		{"deny a:1 b:1; deny a:1", ""},
		{"deny a:1 b:1; read b; deny a:1", "bt"},
		{"deny a:1 b:1; set b:2; deny a:1", ""},
		{"deny a:1 b:1; deny b:1 a:1", "at au"},
		{"deny a:1 b:1 c:1; revoke b; deny a:1 c:1 b:1", "ct cu"},
		{"deny a:1 b:1; revoke b; deny a:1; deny a:1 b:1", "bt bu"},
		{"deny a:1; read c; deny a:1 b:1", "bt bu ct"},
		{"deny a:1 b:1; revoke b; delete b; deny a:1 b:1", ""},
		{"deny a:1 b:1; revoke b; delete b; deny a:1 b:1; set b:2; deny a:1 b:1", ""},
		{"deny a:1 b:1; revoke b; delete b; deny a:1 b:2", "bt bu"},
		{"deny a:1 b:1; none; none; deny a:1", ""},
		{"deny a:1 b:1; none; deny a:1 b:1", "bt bu"},
		{"deny a:1 b:1; revoke b; none a:1 b:1; deny a:1 b:1", ""},
		{"deny a:1 b:1; allow a:1 b:1", "at au bt bu ct cu"},

		// The resources were open until they had an ACL.
		{"allow a:1 b:1; deny a:1 b:1", "bt bu"},
		{"allow a:1 b:1; read c; deny a:1 b:1; deny a:1 b:1", "bu ct"},
		{"allow a:1 b:1 c:1; read c; deny a:1 b:1 c:1", "bu ct cu"},
		{"allow a:1 b:1; set b:2; deny a:1 b:1", "bt bu"},
		{"allow a:1 b:1; delete b; deny a:1 b:1", ""},

		// A crash leaves the changed metadata with the previous history.
		{"allow a:1 b:1 c:1; read c; crash a:1 b:1 c:1; deny a:1 b:1 c:1", "bu ct cu"},
		{"deny a:1 b:1; crash a:1 b:1 c:1; deny a:1 b:1 c:1", "bt bu ct cu"},
		{"deny a:1 b:1 c:1; crash a:1 b:1; deny a:1 b:1", "bt bu"},
	} {
		t.Run(c.steps, func(t *testing.T) {
			n := newTestNode(t, nil)
			for step := range strings.SplitSeq(c.steps, "; ") {
				switch action, users, _ := strings.Cut(step, " "); action {
				case "none", "deny", "allow":
					n.start(action, users)
				case "crash":
					previous, err := readHistory(n.FS, n.MetadataDir)
					require.NoError(t, err)
					n.start("deny", users)
					require.NoError(t, writeHistory(n.FS, n.MetadataDir, previous))
				case "read":
					n.apply(recordOf(topicACL(users, "t", kmsg.ACLOperationRead)))
				case "revoke":
					n.deleteACLs(func(r *metadata.AccessControlEntryRecord) bool {
						return r.Principal == "User:"+users
					})
				default:
					n.run(step)
				}
			}
			require.Equal(t, c.want, n.readers())
		})
	}
}

func TestFirstStartThatDeniesByDefaultNamesUsersWithoutGrant(t *testing.T) {
	n := newTestNode(t, nil)
	n.start("allow", "a:1 b:1 removed:1")
	n.run("set c:1")
	require.Regexp(t, `WARN .*denied by default.* users=\[c\]`, n.start("deny", "a:1 b:1"))
	require.Empty(t, n.start("deny", "a:1 b:1"))
}

func TestNodeWithNewDirectoriesRestoresNoDeletedGrant(t *testing.T) {
	for dirID, want := range map[metadata.UUID]string{{1}: "bt bu", {2}: ""} {
		n := newTestNode(t, nil)
		n.MetadataDirID = dirID
		n.apply(&metadata.RegisterBrokerRecord{BrokerID: 1, LogDirs: []metadata.UUID{{1}}})
		n.apply(&metadata.RegisterBrokerRecord{BrokerID: 2})
		for range 2 {
			n.start("deny", "a:1 b:1")
			require.Equal(t, want, n.readers())
		}
	}
}

func TestGrantOnOpenDataOpensNothingAndOverridesNoACL(t *testing.T) {
	operations := operationsOf(kmsg.ACLResourceTypeTopic)
	topics := []string{"a", "ab", "abc", "abcd", "b", "bc", "open"}
	open, closed := newTestNode(t, authorizerConfigs["allow"]), newTestNode(t, authorizerConfigs["deny"])
	for seed := range (testtier.Size{CI: 200, Endurance: 100_000}).Get(t) {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		pick := func(values ...string) string { return values[r.IntN(len(values))] }
		n := new(*open)
		n.Request = n.alter
		for range r.IntN(5) {
			a := topicACL(pick("b", "b", "c", "*"), pick("a", "ab", "abc", "b", "a", "ab", "*"), kmsg.ACLOperationAll)
			a.Host = pick("*", "*", "*", "*", "10.0.0.1")
			if r.IntN(4) > 0 {
				a.Operation = operations[r.IntN(len(operations))]
			}
			if r.IntN(3) == 0 && a.ResourceName != "*" {
				a.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
			}
			if r.IntN(4) == 0 {
				a.PermissionType = kmsg.ACLPermissionTypeDeny
			}
			n.apply(recordOf(a))
		}
		before, stored := n.authorizer(), storedBindings(n.image)

		var p plan
		planGrantOfOpenResources(&p, "b", stored)
		n.Config = closed.Config
		require.NoError(t, changeACLs(t.Context(), n.Options, &p))
		var log strings.Builder
		logPlan(slog.New(slog.NewTextHandler(&log, nil)), &p)
		isRestricted := strings.Contains(log.String(), "fewer than the usual ACLs")

		after := n.authorizer()
		for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
			client := &security.Client{Principal: "User:b", Host: host}
			for _, topic := range topics {
				for _, operation := range operations {
					was := before.Authorize(client, operation, kmsg.ACLResourceTypeTopic, topic)
					want := was.Allowed && (was.Entry != nil || !isRestricted)
					if after.Authorize(client, operation, kmsg.ACLResourceTypeTopic, topic).Allowed != want {
						t.Fatalf("seed %d: %s %s from %s: want %t with %v", seed, operation, topic, host, want, stored)
					}
				}
			}
		}
	}
}
