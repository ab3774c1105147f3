package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/admin"
	"minikafka/admin/apply"
	"minikafka/internal/testutil/testtier"
	"minikafka/lock"
)

var errForbidden = errors.New("forbidden")

// devUser is a user of a devRun with the password 1. Its methods return the error of one attempt.
type devUser struct {
	*devRun
	name    string
	cluster *admin.Cluster
	browser *http.Client // It has a session of the console.
}

func (r *devRun) newUser(name string) devUser {
	jar, err := cookiejar.New(nil)
	require.NoError(r.t, err)
	u := devUser{r, name, r.logIn(name, "1"), &http.Client{Jar: jar}}
	require.NoError(r.t, u.console("POST session", `{"user":"NAME","password":"1"}`))
	return u
}

// listACLs returns the ACLs as the user root sees them.
func (r *devRun) listACLs() (lines []string) {
	acls, err := r.logIn("root", "1").ACLs(r.t.Context())
	require.NoError(r.t, err)
	for _, acl := range acls {
		lines = append(lines, admin.FormatACL(acl))
	}
	slices.Sort(lines)
	return lines
}

func (u devUser) console(route, body string) error {
	return u.send(u.browser, u.find(`console on (\S+)`)+"/api/v1/", route, body)
}

func (u devUser) registry(route, body string) error {
	address := u.find(`schema registry on http://([^,\s]+)`)
	return u.send(http.DefaultClient, "http://"+u.name+":1@"+address+"/", route, body)
}

// send replaces NAME in route and body with the user's name.
func (u devUser) send(client *http.Client, base, route, body string) error {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "NAME", u.name), " ")
	req, err := http.NewRequestWithContext(u.t.Context(), method, base+path,
		strings.NewReader(strings.ReplaceAll(body, "NAME", u.name)))
	require.NoError(u.t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	require.NoError(u.t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w: %s", errForbidden, text)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return err
}

func (u devUser) newClient(opts ...kgo.Opt) *kgo.Client {
	return u.client(append(opts, kgo.SASL(plain.Auth{User: u.name, Pass: "1"}.AsMechanism()))...)
}

func (u devUser) consume(topic string, opts ...kgo.Opt) error {
	client := u.newClient(append(opts, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(10*time.Millisecond))...)
	defer client.Close()
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Minute)
	defer cancel()
	return client.PollRecords(ctx, 1).Err()
}

func (u devUser) produce(topic string) error {
	return u.newClient().ProduceSync(u.t.Context(), &kgo.Record{Topic: topic}).FirstErr()
}

func (u devUser) produceInTransaction(topic string) error {
	client := u.newClient(kgo.TransactionalID(u.name))
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	return cmp.Or(client.ProduceSync(u.t.Context(), &kgo.Record{Topic: topic}).FirstErr(),
		client.EndTransaction(u.t.Context(), kgo.TryCommit))
}

func (u devUser) takeLock(name string) error {
	held, err := lock.Acquire(u.t.Context(), lock.Options{Name: name, ClientOptions: u.newClient().Opts()})
	if err != nil {
		return err
	}
	return held.Release()
}

func readACL(user, topic string) admin.ACL {
	return admin.ACL{
		Principal: "User:" + user, PermissionType: "allow", Operation: "read", ResourceType: "topic",
		ResourceName: topic,
	}
}

const stringSchema = `{"schema":"\"string\""}`

// devAction is something that the users root, app and guest try.
type devAction struct {
	name string
	// allowed names the users that succeed. With "app*", app does so only in a new directory, because guest's ACL has
	// kept it out of the topic public in an upgraded one.
	allowed string
	try     func(u devUser) error
}

func devActions(ctx context.Context) []devAction {
	errorOf := func(_ any, err error) error { return err }
	console := func(allowed, route, body string) devAction {
		return devAction{"console " + route, allowed, func(u devUser) error { return u.console(route, body) }}
	}
	registry := func(allowed, route, body string) devAction {
		return devAction{"registry " + route, allowed, func(u devUser) error { return u.registry(route, body) }}
	}
	return []devAction{
		{"read public", "root app* guest", func(u devUser) error { return u.consume("public") }},
		{"write public", "root app*", func(u devUser) error { return u.produce("public") }},
		{"read secret", "root app", func(u devUser) error { return u.consume("secret") }},
		{"write secret", "root app", func(u devUser) error { return u.produce("secret") }},
		{"join a group", "root app", func(u devUser) error {
			topic := cmp.Or(map[string]string{"guest": "public"}[u.name], "secret")
			return u.consume(topic, kgo.ConsumerGroup(u.name))
		}},
		{"use a transaction", "root app", func(u devUser) error { return u.produceInTransaction("secret") }},
		{"create a topic", "root app", func(u devUser) error {
			return errorOf(u.cluster.CreateTopic(ctx, 1, 1, nil, u.name))
		}},
		{"take a lock", "root app", func(u devUser) error { return u.takeLock(u.name) }},
		{"take the lock of apply", "root app", func(u devUser) error { return u.takeLock(apply.LockName) }},
		{"take the lock of a task", "root", func(u devUser) error { return u.takeLock("minikafka.balance") }},
		{"list users", "root app", func(u devUser) error { return errorOf(u.cluster.Users(ctx)) }},
		{"set a password", "root", func(u devUser) error { return errorOf(u.cluster.SetPassword(ctx, "other", "2")) }},
		{"delete a user", "root", func(u devUser) error { return u.cluster.DeleteUser(ctx, "other") }},
		{"create an ACL", "root", func(u devUser) error {
			return errorOf(u.cluster.CreateACL(ctx, readACL("other", "secret")))
		}},
		{"delete an ACL", "root", func(u devUser) error {
			return errorOf(u.cluster.DeleteACL(ctx, readACL("other", "secret")))
		}},
		{"change a broker", "root", func(u devUser) error {
			return u.cluster.ChangeBrokerConfigs(ctx, admin.ConfigChange{
				Set: map[string]*string{"max.connections": new("1000")},
			})
		}},

		console("root app* guest", "GET topics/public/messages", ""),
		console("root app", "GET topics/secret/messages", ""),
		console("root app*", "POST topics/public/messages", `{"value":"x"}`),
		console("root app", "POST topics/secret/messages", `{"value":"x"}`),
		console("root app", "POST topics", `{"name":"console-NAME"}`),
		console("root app", "GET acls", ""),
		console("root", "POST users", `{"name":"other","password":"2"}`),
		console("root", "DELETE users/other", ""),
		console("root", "POST acls", `{"principal":"User:other","permissionType":"allow","operation":"all",`+
			`"resourceType":"cluster"}`),
		console("root", "POST quotas", `{"entity":{"user":"other"},"limits":{"producer_byte_rate":1000}}`),
		console("root", "PATCH brokers/1/configs", `{"configs":{"max.connections":"2000"}}`),

		registry("root app*", "POST subjects/public-value/versions", stringSchema),
		registry("root app", "POST subjects/secret-value/versions", stringSchema),
		registry("root app* guest", "GET subjects/public-value/versions/1", ""),
		registry("root app", "GET subjects/secret-value/versions/1", ""),
		registry("root app", "PUT config/secret-value", `{"compatibility":"FULL"}`),
		registry("root app", "GET config", ""),
		registry("root", "PUT config", `{"compatibility":"FULL"}`),
	}
}

func TestDevUsersHaveOnlyWhatTheyWereGranted(t *testing.T) {
	t.Parallel()
	for name, isUpgraded := range map[string]bool{"new": false, "upgraded": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, dir := t.Context(), t.TempDir()
			args := []string{
				"--user=root:1", "--user=app:1", "--topic=public", "--topic=secret",
				"--http=127.0.0.1:0", "--schema-registry-port=0",
			}
			firstArgs := args
			if isUpgraded { // Earlier releases set these configs, and stored the same files as this start does.
				firstArgs = slices.Concat(args, []string{allowEveryone, "--override=super.users=User:root"})
			}
			r := startDev(t, dir, firstArgs...)
			root := r.newUser("root")
			_, err := root.cluster.SetPassword(ctx, "guest", "1")
			require.NoError(t, err)
			_, err = root.cluster.CreateACL(ctx, readACL("guest", "public"))
			require.NoError(t, cmp.Or(err, root.produce("public"), root.produce("secret")))
			if isUpgraded {
				r.stop()
				r = startDev(t, dir, args...)
			}
			require.Contains(t, r.banner, "root is a super user. Other users may do only what an ACL allows.")

			// root goes last, because it deletes what the others try to.
			users := []devUser{r.newUser("guest"), r.newUser("app"), r.newUser("root")}
			for _, action := range devActions(ctx) {
				allowed := strings.Fields(action.allowed)
				for _, u := range users {
					err := action.try(u)
					if slices.Contains(allowed, u.name) || !isUpgraded && slices.Contains(allowed, u.name+"*") {
						require.NoError(t, err, "%s: %s", u.name, action.name)
					} else {
						isDenied := admin.IsAuthorizationError(err) || errors.Is(err, errForbidden)
						require.True(t, isDenied, "%s: %s: %v", u.name, action.name, err)
					}
				}
			}
		})
	}
}

func TestDevRestartKeepsNarrowedACLsOfFurtherUser(t *testing.T) {
	t.Parallel()
	for _, nodes := range []string{"1", "4"} {
		t.Run(nodes, func(t *testing.T) {
			if nodes != "1" {
				testtier.Require(t, testtier.CI)
			}
			dir := t.TempDir()
			args := []string{"--nodes=" + nodes, "--user=root:1", "--user=app:1"}
			r := startDev(t, dir, append(args, "--user=removed:1")...)
			require.Len(t, r.listACLs(), 16)
			all := readACL("app", "*")
			all.Operation = "all"
			_, err := r.logIn("root", "1").DeleteACL(t.Context(), all)
			require.NoError(t, err)
			r.stop()

			if nodes != "1" {
				require.NoError(t, os.RemoveAll(nodeSubdir(dir, 4)))
			}
			require.Equal(t, []string{
				"User:app allow all on group *",
				"User:app allow all on transactional-id *",
				"User:app allow create on topic __minikafka_locks",
				"User:app allow describe on cluster kafka-cluster",
				"User:app allow describe-configs on cluster kafka-cluster",
				"User:app allow read on group minikafka.lock.minikafka.apply",
				"User:app allow write on topic __minikafka_locks",
			}, startDev(t, dir, args...).listACLs())
		})
	}
}

func TestDevGrantsACLsOnlyUnderItsOwnDefault(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]int{
		"super.users=User:root":               8,
		"super.users=User:root; User:app":     0,
		"allow.everyone.if.no.acl.found=true": 0,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer": 0,
	} {
		r := startDev(t, t.TempDir(), "--user=root:1", "--user=app:1", "--override="+setting)
		require.Len(t, r.listACLs(), want, setting)
		r.stop()
	}
}
