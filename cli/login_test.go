package cli

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/certs"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/testtoken"
)

// startOAuthBroker returns the address of a listener that needs a token of package testtoken.
func startOAuthBroker(t *testing.T) string {
	b := startBroker(t,
		append(testtoken.BrokerConfigs(), "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0")...)
	return b.BoundAddress("SASL_PLAINTEXT").String()
}

func writeClientFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, writePrivateFile(file, text))
	return file
}

func TestEveryToolLogsInWithOAuthAndShowsNoSecret(t *testing.T) {
	useEmptyProfileDirectory(t)
	east, west := startOAuthBroker(t), startOAuthBroker(t)
	issuer, dir := testtoken.Start(t, time.Hour), t.TempDir()
	file, token := writeClientFile(t, issuer.Properties()), testtoken.JWT(time.Now().Add(time.Hour))
	s := newTestCLIFromEnv(t, "")
	var transcript string
	run := func(line string, args ...string) string {
		out := s.run("", append(strings.Fields(line), args...)...)
		transcript += out
		require.NotRegexp(t, `status \d\n$`, out, line)
		return out
	}
	run("profile create east -b "+east+" --command-config", file)
	run("profile create west -b "+west+" -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=OAUTHBEARER -X",
		properties.TokenCommandProperty+"=echo "+token)
	require.Contains(t, run("profile show east")+run("profile show west"), issuer.URL)
	run("produce orders tea --profile east")
	run("copy orders --from east --to west")
	require.Equal(t, "tea\n", run("consume orders -o value --profile west"))
	run("backup create --profile east --url", dir)
	console := s.startConsole("--profile", "east")
	require.Equal(t, "200 OK tea", console(http.MethodGet, "topics/orders/export?format=values", ""))
	transcript += console(http.MethodGet, "session", "")
	require.Len(t, issuer.Grants(), 1, "the clients of a process share a token")

	run("mirror create dr --profile west --prefix east. --from "+east+" --source-config", file)
	require.Equal(t, "tea\n", run("consume east.orders -n 1 --follow --from-beginning -o value --profile west"))
	run("mirror show dr -o json --profile west")
	run("export --profile west")
	run("config show --profile west")

	wrong := writeClientFile(t, strings.ReplaceAll(issuer.Properties(), testtoken.Secret, testtoken.Secret+"x"))
	rejections := s.run("", "topic", "list", "-b", east, "--command-config", wrong) +
		s.run("", "mirror", "create", "other", "--profile", "west", "--from", east, "--source-config", wrong)
	require.Regexp(t, `^(?s)(.*authentication to [^\n]*invalid_client[^\n]*check the client ID){2}`, rejections)
	for _, secret := range []string{testtoken.Secret, token, issuer.Grants()[0].Token} {
		require.NotContains(t, transcript+rejections, secret)
	}
	require.Contains(t,
		s.run("", "topic", "list", "--profile", "west", "-X", properties.TokenCommandProperty+"=echo a.b."),
		"The broker rejected the token")
}

func TestMirrorRenewsItsToken(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.CI)
	issuer := testtoken.Start(t, 4*time.Second)
	source, destination := newTestCLI(t, startOAuthBroker(t)), startBrokerAndCLI(t)
	file := writeClientFile(t, issuer.Properties())
	source.run("", "produce", "orders", "before", "--command-config", file)
	require.Contains(t, destination.run("", "mirror", "create", "dr", "--from", source.broker, "--source-config", file),
		"Created mirror")
	consume := []string{"consume", "orders", "--follow", "--from-beginning", "-o", "value", "-n"}
	require.Equal(t, "before\n", destination.run("", append(consume, "1")...))
	grants := issuer.Grants()
	time.Sleep(time.Until(grants[len(grants)-1].Expiry))
	source.run("", "produce", "orders", "after", "--command-config", file)
	require.Equal(t, "before\nafter\n", destination.run("", append(consume, "2")...))
}

func TestProfileCreateRejectsUnsupportedLoginsAndCommandsFromFiles(t *testing.T) {
	useEmptyProfileDirectory(t)
	s := newTestCLIFromEnv(t, "")
	create := func(line string) string {
		return s.run("", "profile", "create", "prod", "--replace", "--command-config",
			writeClientFile(t, "bootstrap.servers=127.0.0.1:1\nsecurity.protocol=SASL_SSL\n"+line))
	}
	for line, want := range map[string]string{
		"sasl.mechanism=GSSAPI": "Kerberos", "sasl.mechanisms=NTLM": `"NTLM"`,
		properties.TokenCommandProperty + "=echo x": "only a profile may run a command",
	} {
		require.Regexp(t, want+`.*\nstatus 2`, create(line))
		require.Empty(t, profileNames())
	}
	for _, name := range []string{`a\n%s`, `\ %s`, `%s\=echo\ x`, `%s\:echo`, `%s\ echo`} {
		require.Contains(t, create(strings.ReplaceAll(name, "%s", properties.TokenCommandProperty)+"=x"), "Saved")
		props, err := readProfile("prod")
		require.NoError(t, err)
		require.NotContains(t, props, properties.TokenCommandProperty, name)
	}
}

// The test contacts none of the page's addresses, and runs none of its token commands.
func TestProfilesOfConnectGuideLoad(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/connect-to-your-cluster.md")
	require.NoError(t, err)
	useEmptyProfileDirectory(t)
	t.Chdir(t.TempDir())
	ca, err := certs.NewAuthority("ca", time.Now().Add(time.Hour))
	require.NoError(t, err)
	pair, err := ca.Issue([]string{"client"}, time.Now().Add(time.Hour))
	require.NoError(t, err)
	for name, text := range map[string]string{
		"ca.pem": ca.Certificate, "ca.crt": ca.Certificate, "service.cert": pair.Certificate, "service.key": pair.Key,
	} {
		require.NoError(t, writePrivateFile(name, text))
	}
	_, vendors, _ := strings.Cut(strings.ReplaceAll(string(page), "\r", ""), "\n## Profiles\n")
	vendors, _, _ = strings.Cut(vendors, "\n## ")
	examples := regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(vendors, -1)
	require.GreaterOrEqual(t, len(examples), strings.Count(vendors, "\n### "))
	require.NotEmpty(t, examples)
	s := newTestCLIFromEnv(t, "")
	for _, example := range examples {
		args := []string{"profile", "create", "prod", "--command-config", writeClientFile(t, example[2])}
		if example[1] == "sh" {
			args = nil
			for _, word := range regexp.MustCompile(`'[^']*'|[^\s\\]+`).FindAllString(example[2], -1)[1:] {
				args = append(args, strings.Trim(word, "'"))
			}
		}
		require.Contains(t, s.run("", append(args, "--replace")...), "Saved profile", example[2])
		props, err := readProfile(args[2])
		require.NoError(t, err)
		for name := range props {
			_, known := lookupProperty(name)
			require.True(t, known, name)
		}
		client, err := props.NewClient()
		require.NoError(t, err, example[2])
		client.Close()
		if props[schema.URLProperty] != "" {
			_, err = schema.New(props)
			require.NoError(t, err, example[2])
		}
	}
}

func TestReadOnlyProfileAllowsEveryCommandThatOnlyReads(t *testing.T) {
	useEmptyProfileDirectory(t)
	b := startBroker(t, withSchemaRegistry)
	b.Seed("orders", "tea", "milk")
	s, dir := newTestCLIFromEnv(t, ""), t.TempDir()
	state := filepath.Join(dir, "state.yaml")
	s.run("", "profile", "create", "admin", "-b", b.Addr)
	s.run("", "profile", "create", "reader", "-b", b.Addr, "--read-only")
	run := func(profile, line string) string {
		return s.run(orderSchema, strings.Fields(strings.ReplaceAll(line, "DIR", dir)+" --profile "+profile)...)
	}
	run("admin", "schema register orders-value -")
	run("admin", "consume orders --group billing -n 1")
	run("admin", "user create alice")
	describe := func() string {
		return run("admin", "export") + run("admin", "topic list") + run("admin", "consume orders") +
			run("admin", "group reset billing --to latest --dry-run")
	}
	before := describe()
	require.NoError(t, writePrivateFile(state,
		strings.ReplaceAll(run("admin", "export --kinds topics"), "orders", "other")))

	status := regexp.MustCompile(`status \d\n$`)
	for _, line := range []string{
		"backup create --url DIR/backups", "backup restore latest --url DIR/backups --topic orders --as new --dry-run",
		"backup adopt --dry-run", "schema config", "schema mode orders-value", "schema list",
		"perf consume orders -n 1", "cluster losses acknowledge --dry-run",
		"schema delete orders-value --dry-run", "diff -f DIR/state.yaml", "apply -f DIR/state.yaml --dry-run",
		"cluster balance --dry-run", "cluster balance --plan DIR/plan.json", "cluster quorum", "cluster losses",
		"cluster check-restart 1", "cluster autoscale --min 1 --max 2 --dry-run",
		"broker decommission 1 --dry-run", "broker stray list", "broker stray delete --dry-run", "doctor",
		"topic alter orders -p 3 -c retention.ms=100d --dry-run", "topic delete orders --dry-run",
		"topic purge orders --dry-run", "topic trim orders --before 1 --dry-run",
		"config set log.retention.ms=100d --dry-run", "quota set --user alice producer_byte_rate=1000 --dry-run",
		"group delete billing --dry-run", "group reset billing --to earliest --dry-run", "group show billing",
		"group delete-offsets billing --topic orders --dry-run", "user delete alice --dry-run", "user list",
		"lock list", "lock show nightly", "lock break nightly --dry-run", "log-level list", "mirror list", "quota list",
		"transaction list", "transaction find-hanging", "acl list",
	} {
		got := run("reader", line)
		assert.NotRegexp(t, `read-only|request key|does not support|status 2`, got, line)
		assert.Equal(t, status.FindString(run("admin", line)), status.FindString(got), "%s: %s", line, got)
	}
	for _, line := range []string{
		"schema config --compatibility NONE", "schema mode --set READONLY", "perf consume", "cluster balance",
		"backup restore latest --url DIR/backups", "topic delete orders --dry-run=false",
	} {
		assert.Contains(t, run("reader", line), "can write, but "+properties.ErrReadOnly.Error(), line)
	}
	require.Equal(t, before, describe())
}

func TestReplacedProfileStaysReadOnly(t *testing.T) {
	useEmptyProfileDirectory(t)
	s := newTestCLIFromEnv(t, "")
	run := func(line string) string { return s.run("", strings.Fields(line)...) }
	const replace = "profile create prod --replace -b 127.0.0.1:1"
	run(replace + " --read-only")
	require.Contains(t, run(replace), "stays read-only")
	require.Contains(t, run("consume orders --group g --profile prod"), "omit --group, or use another profile")
	require.Contains(t, run("console --allow-writes --profile prod"), "omit --allow-writes, or use another profile")

	for _, source := range []string{"", " --profile prod"} {
		run(replace + " --read-only")
		require.Contains(t, run(replace+" --read-only=false"+source), "Saved profile")
		require.Equal(t, "bootstrap.servers=127.0.0.1:1\n", run("profile show prod"))
	}
}
