package initialusers

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// testNode is a node with its cluster's metadata. Its users are written as "name:password".
type testNode struct {
	Options
	t     *testing.T
	image *metadata.Image
}

func newTestNode(t *testing.T, configs map[string]string) *testNode {
	props := map[string]string{
		"node.id": "1", "process.roles": "broker,controller", "listeners": "SASL_PLAINTEXT://localhost:9092",
		"security.inter.broker.protocol": "SASL_PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN",
		"sasl.mechanism.inter.broker.protocol":                        "SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": "S required username=node password=pw;",
	}
	maps.Copy(props, configs)
	values, err := config.FromProperties(props)
	require.NoError(t, err)
	n := &testNode{t: t, image: metadata.Empty("")}
	n.Options = Options{
		Config: values, IsOnlyVoter: true, FS: vfs.OS(), MetadataDir: t.TempDir(), Request: n.alter,
		Image: func() *metadata.Image { return n.image },
	}
	n.apply(&metadata.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 21})
	return n
}

func (n *testNode) apply(record metadata.Record) {
	var err error
	n.image, _, err = metadata.Apply(n.image, []metadata.Record{record}, metadata.Position{})
	require.NoError(n.t, err)
}

func (n *testNode) alter(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	alter, ok := req.(*kmsg.AlterUserSCRAMCredentialsRequest)
	if !ok {
		return n.alterACLs(req), nil
	}
	for _, u := range alter.Upsertions {
		n.apply(metadata.NewScramCredential(u.Name, u.Mechanism, u.Salt, u.SaltedPassword, u.Iterations))
	}
	for _, d := range alter.Deletions {
		n.apply(&metadata.RemoveUserScramCredentialRecord{Name: d.Name, Mechanism: d.Mechanism})
	}
	return req.ResponseKind(), nil
}

func scramUsers(users, options string) (texts []string) {
	for user := range strings.FieldsSeq(users) {
		name, password, _ := strings.Cut(user, ":")
		for _, mechanism := range []string{security.ScramSHA256, security.ScramSHA512} {
			texts = append(texts, mechanism+"=[name="+name+",password="+password+options+"]")
		}
	}
	return texts
}

// run performs one step of a scenario, and returns the log.
func (n *testNode) run(step string) string {
	var log strings.Builder
	n.Logger = slog.New(slog.NewTextHandler(&log, nil))
	switch action, users, _ := strings.Cut(step, " "); action {
	case "logins":
		n.Users, n.Logins = nil, scramUsers(users, "")
		require.NoError(n.t, Reconcile(n.t.Context(), n.Options))
	case "add-scram":
		n.Users, n.Logins = scramUsers(users, ""), nil
		require.NoError(n.t, Reconcile(n.t.Context(), n.Options))
	case "delete":
		for _, mechanism := range []int8{metadata.ScramSHA256, metadata.ScramSHA512} {
			n.apply(&metadata.RemoveUserScramCredentialRecord{Name: users, Mechanism: mechanism})
		}
	default: // A client sets a password, or an earlier release has stored that of its settings.
		options := map[string]string{"set": ",salt=c2FsdA==", "earlier": ""}[action]
		for _, text := range scramUsers(users, options) {
			credential, err := security.ParseScramUser(text)
			require.NoError(n.t, err)
			n.apply(credential)
		}
	}
	return log.String()
}

// working returns the logins that work with some mechanism, and requires that they work with both.
func (n *testNode) working() string {
	var logins []string
	for c := range n.image.ScramCredentials() {
		for _, password := range []string{"1", "2", "3"} {
			if login := c.Name + ":" + password; security.MatchesScramUser(scramUsers(login, "")[c.Mechanism-1], c) {
				logins = append(logins, login)
			}
		}
	}
	slices.Sort(logins)
	distinct := slices.Compact(slices.Clone(logins))
	require.Len(n.t, logins, 2*len(distinct))
	return strings.Join(distinct, " ")
}

func TestReconcileAppliesOnlyChangesOfTheSettings(t *testing.T) {
	const overridden, released = "do not work", "remain"
	for _, c := range []struct{ steps, want, warning string }{
		{"logins a:1 b:1; logins a:2", "a:2", ""},
		{"logins a:1; logins", "", ""},
		{"logins a:1; logins; logins a:1", "a:1", ""},
		{"logins a:1; set b:2; logins", "b:2", ""},
		{"logins a:1; set a:2; logins a:1; logins a:1", "a:2", overridden},
		{"logins a:1; set a:2; logins a:1; logins a:3", "a:3", ""},
		{"logins a:1; set a:2; logins", "a:2", released},
		{"logins a:1; delete a; logins a:1; logins a:1", "", overridden},
		{"logins a:1; delete a; logins a:2", "a:2", ""},
		{"logins a:1; set b:2; logins a:1 b:1", "a:1 b:1", ""},
		{"logins node:1; logins", "node:1", ""},

		{"earlier a:1 b:1; add-scram a:1 b:1; add-scram a:2", "a:2", ""},
		{"earlier a:1; add-scram a:1; add-scram", "a:1", ""},
		{"earlier a:1; add-scram a:1; add-scram; delete a; add-scram a:1", "", overridden},

		// The data is from an earlier release.
		{"earlier a:1 b:1; logins a:2 c:1", "a:2 b:1 c:1", ""},
		{"earlier a:1 b:1; logins a:1 b:1; logins a:1", "a:1", ""},
		{"set a:2; logins a:1; logins a:1", "a:2", overridden},
		{"earlier a:1; add-scram a:1 b:1; add-scram a:1 b:1", "a:1", overridden},
		{"earlier a:1; add-scram a:1 b:1; add-scram a:1 b:2", "a:1 b:2", ""},
	} {
		t.Run(c.steps, func(t *testing.T) {
			n, log := newTestNode(t, nil), ""
			for step := range strings.SplitSeq(c.steps, "; ") {
				log = n.run(step)
			}
			require.Equal(t, c.want, n.working())
			require.Equal(t, c.warning != "", strings.Contains(log, "WARN"), log)
			require.Contains(t, log, c.warning)
		})
	}
}

func TestReconcileCreatesInitialUsersOnExistingDataOnlyIfNobodyCanLogIn(t *testing.T) {
	onlyScram := func() *testNode {
		return newTestNode(t, map[string]string{"sasl.enabled.mechanisms": "SCRAM-SHA-512"})
	}
	n := onlyScram()
	require.Contains(t, n.run("add-scram"), "restart it with --add-scram")
	require.NoFileExists(t, filepath.Join(n.MetadataDir, historyFile))
	require.NotContains(t, n.run("add-scram a:1"), "WARN")
	require.Equal(t, "a:1", n.working())
	n.run("delete a")
	require.Contains(t, n.run("add-scram a:1"), "configure a different password")
	require.Empty(t, n.working())

	withVoters, withBroker := onlyScram(), onlyScram()
	withVoters.IsOnlyVoter = false
	withBroker.apply(&metadata.RegisterBrokerRecord{BrokerID: 2})
	for _, n := range []*testNode{withVoters, withBroker} {
		require.Contains(t, n.run("add-scram a:1"), "before SASL")
		require.Empty(t, n.working())
	}

	n = newTestNode(t, map[string]string{
		"sasl.enabled.mechanisms": "SCRAM-SHA-512",
		"listeners":               "SASL_PLAINTEXT://localhost:9092,PLAINTEXT://localhost:9094",
	})
	require.Contains(t, n.run("add-scram a:1"), "never created")
	require.Empty(t, n.working())
	n.Config = onlyScram().Config
	n.run("add-scram a:1")
	require.Equal(t, "a:1", n.working())
}

func TestReconcileFailsIfOldPasswordMayStillWork(t *testing.T) {
	n := newTestNode(t, nil)
	n.run("logins a:1")
	denied := n.Options
	denied.Logins = nil
	denied.Request = func(context.Context, kmsg.Request) (kmsg.Response, error) {
		return &kmsg.AlterUserSCRAMCredentialsResponse{Results: []kmsg.AlterUserSCRAMCredentialsResponseResult{
			{User: "a", ErrorCode: kerr.ClusterAuthorizationFailed.Code},
		}}, nil
	}
	require.ErrorContains(t, Reconcile(t.Context(), denied), "super.users")
	n.run("logins")
	require.Empty(t, n.working(), "the next start must repeat the deletion")

	require.NoError(t, os.WriteFile(filepath.Join(n.MetadataDir, historyFile), []byte(`{"a":`), 0o600))
	err := Reconcile(t.Context(), n.Options)
	require.ErrorContains(t, err, historyFile+" is damaged")
	require.ErrorContains(t, err, "minikafka acl list", "without the file, a start repeats deleted grants")
}
