package server

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/admin"
	"minikafka/internal/testutil/testtier"
)

const (
	allMechanisms = "PLAIN SCRAM-SHA-256 SCRAM-SHA-512 "
	noLoginDelay  = "--override=connection.failed.authentication.delay.ms=0"
	allowEveryone = "--override=allow.everyone.if.no.acl.found=true"
)

// acceptedMechanisms returns the names of the mechanisms with which a password logs in.
func (r *devRun) acceptedMechanisms(user, password string) (names string) {
	auth := scram.Auth{User: user, Pass: password}
	for _, m := range []sasl.Mechanism{
		plain.Auth{User: user, Pass: password}.AsMechanism(), auth.AsSha256Mechanism(), auth.AsSha512Mechanism(),
	} {
		client := r.client(kgo.SASL(m))
		if err := client.Ping(r.t.Context()); err == nil {
			names += m.Name() + " "
		} else {
			require.ErrorIs(r.t, err, kerr.SaslAuthenticationFailed)
		}
		client.Close()
	}
	return names
}

func (r *devRun) logIn(user, password string) *admin.Cluster {
	return admin.NewCluster(r.client(kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism())))
}

func TestDevUserHasOnePassword(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	args := []string{noLoginDelay, "--user=root:1", "--user=deleted:1", "--user=changed:1", "--user=half:1"}
	r := startDev(t, dir, args...)
	root, deleted := r.logIn("root", "1"), r.logIn("deleted", "1")
	_, err := deleted.Users(ctx)
	require.NoError(t, err)

	require.NoError(t, root.DeleteUser(ctx, "deleted"))
	for _, user := range []string{"changed", "created"} {
		_, err = root.SetPassword(ctx, user, "2")
		require.NoError(t, err)
	}
	// Kafka's tools change one mechanism at a time.
	_, err = root.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: "half", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "2"},
	})
	require.NoError(t, err)
	_, err = deleted.Users(ctx)
	require.Error(t, err, "an open PLAIN connection must end")

	check := func() {
		for _, user := range []string{"deleted", "changed", "half"} {
			require.Empty(t, r.acceptedMechanisms(user, "1"), user)
		}
		require.Equal(t, allMechanisms, r.acceptedMechanisms("changed", "2"))
		require.Equal(t, allMechanisms, r.acceptedMechanisms("created", "2"))
		require.Equal(t, "PLAIN SCRAM-SHA-256 ", r.acceptedMechanisms("half", "2"))
	}
	check()
	r.stop()
	r = startDev(t, dir, args...)
	check()
}

func TestDevRestartRevokesReplacedAndRemovedPasswords(t *testing.T) {
	t.Parallel()
	for _, nodes := range []string{"1", "4"} {
		t.Run(nodes, func(t *testing.T) {
			if nodes != "1" {
				testtier.Require(t, testtier.CI)
			}
			dir := t.TempDir()
			startDev(t, dir, "--nodes="+nodes, "--user=alice:1", "--user=bob:1").stop()
			r := startDev(t, dir, noLoginDelay, "--user=alice:2")
			require.Empty(t, r.acceptedMechanisms("alice", "1"))
			require.Empty(t, r.acceptedMechanisms("bob", "1"))
			require.Equal(t, allMechanisms, r.acceptedMechanisms("alice", "2"))
			r.stop()

			users, err := admin.NewCluster(startDev(t, dir).client()).Users(t.Context())
			require.NoError(t, err)
			require.Empty(t, users, "a server that opens this data must not get the users")
		})
	}
}

func TestDevSetsPasswordsInDataOfEarlierRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startDev(t, dir, "--user=alice:1", "--user=bob:1").stop()
	require.NoError(t, os.Remove(filepath.Join(dir, ".configured-users")))
	r := startDev(t, dir, "--user=alice:2")
	require.Equal(t, allMechanisms, r.acceptedMechanisms("alice", "2"))
	require.Equal(t, allMechanisms, r.acceptedMechanisms("bob", "1"))
}

func TestDevThatAllowsEveryoneEnforcesACLsOnceAResourceHasOne(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	r := startDev(t, t.TempDir(), "--topic=orders", "--topic=other", "--user=alice:1", "--user=bob:1", "--user=eve:1",
		allowEveryone, "--override=super.users=User:alice")
	awaitTopics := func(user string, want ...string) {
		t.Helper()
		c := r.logIn(user, "1")
		require.Eventually(t, func() bool {
			topics, err := c.ListTopics(ctx)
			return err == nil && slices.Equal(want, topics.Names())
		}, time.Minute, 10*time.Millisecond, user)
	}
	awaitTopics("eve", "orders", "other")

	alice := r.logIn("alice", "1")
	_, err := alice.CreateACL(ctx, admin.ACL{
		Principal: "User:bob", PermissionType: "allow", Operation: "read", ResourceType: "topic",
		ResourceName: "orders",
	})
	require.NoError(t, err)
	awaitTopics("eve", "other")
	awaitTopics("bob", "orders", "other")
	awaitTopics("alice", "orders", "other")

	// Without the topic's only ACL, both users would see it.
	require.NoError(t, alice.DeleteUser(ctx, "bob"))
	_, err = alice.SetPassword(ctx, "bob", "1")
	require.NoError(t, err)
	awaitTopics("bob", "other")
	awaitTopics("eve", "other")
}

func TestDevKeepsConfiguredAuthorizerRules(t *testing.T) {
	t.Parallel()
	r := startDev(t, t.TempDir(), "--user=alice:1", "--user=root:1", "--override=super.users=User:root",
		"--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	require.NotContains(t, r.banner, "super user")
	_, err := r.logIn("alice", "1").Users(t.Context())
	require.ErrorIs(t, err, kerr.ClusterAuthorizationFailed)
	_, err = r.logIn("root", "1").Users(t.Context())
	require.NoError(t, err)
}

func TestDevBannerNamesNoDisabledMechanism(t *testing.T) {
	t.Parallel()
	require.Contains(t, startDev(t, t.TempDir(), "--user=root:1").banner, "SCRAM-SHA-512")
	r := startDev(t, t.TempDir(), "--user=root:1", "--override=sasl.enabled.mechanisms=PLAIN")
	require.NotContains(t, r.banner, "SCRAM")
}
