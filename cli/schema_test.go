package cli

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/testutil/testport"
)

// withSchemaRegistry is a property that serves the schema registry on a free port of each broker.
const withSchemaRegistry = "minikafka.schema.registry.listeners=127.0.0.1:0"

const orderSchema = `{"type":"record","name":"Order","fields":[{"name":"total","type":"int"}]}`

func TestRecordsRoundTripInEachFormat(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.run(`"long"`, "schema", "register", "id", "-")
	s.run(`syntax = "proto3"; message Money { int32 total = 1; }`, "schema", "register", "money", "-")
	for topic, c := range map[string]struct {
		text          string
		register, use []string
	}{
		"AVRO": {text: `{"type":"record","name":"O","fields":[{"name":"price","type":` + orderSchema + `}]}`},
		"JSON": {text: `{"type":"object","properties":{"price":{"type":"object"}}}`},
		"PROTOBUF": {
			`syntax = "proto3"; import "m.proto"; message First {} message O { Money price = 1; }`,
			[]string{"--reference", "m.proto=money"}, []string{"--message", "O"},
		},
	} {
		s.run("", "topic", "create", topic)
		require.Contains(t, s.run(c.text, append([]string{"schema", "register", topic, "-"}, c.register...)...),
			"Registered")
		produce := append([]string{"produce", topic, "-K", "=", "-Z", "--schema", topic + "@1", "--key-schema", "id"},
			c.use...)
		require.Empty(t, s.run("1={\"price\":{\"total\":5}}\n2={\"price\":{\"total\":50}}\n3=", produce...))
		require.Regexp(t, `^record 1: failed to encode with \w+ version 1: .*price`,
			s.run(`4={"price":"x"}`, produce...))
		require.Regexp(t, `^{.*"key":2,"keyFormat":"AVRO","keySchemaId":1,"value":{"price":{"total":50}},`+
			`"valueFormat":"`+topic+`","valueSchemaId":\d(,"valueMessage":"O")?}\n$`,
			s.run("", "consume", topic, "--decode", "--field",
				"price.total>9"))
		require.Equal(t, "3 -1", s.run("", "consume", topic, "--decode", "--key", "3", "-f", "%k %S"))

		// Filtered output stays raw, and the copy decodes although its topic has no subject.
		s.run(s.run("", "consume", topic, "--search", `"TOTAL":5}`), "produce", "dead-"+topic, "--json")
		require.Equal(t, `{"price":{"total":5}}`+"\n", s.run("", "consume", "dead-"+topic, "--decode", "-o", "value"))
		s.run(s.run("", "consume", topic, "--decode"), "produce", "copy-"+topic, "--json")
		require.Equal(t, s.run("", "consume", topic, "-f", "%k %S %s"),
			s.run("", "consume", "copy-"+topic, "-f", "%k %S %s"))
	}
	require.Equal(t, "2", s.run("", "consume", "AVRO", "--share-group", "g", "--from-beginning", "-n", "1", "--decode",
		"--field", "price.total=50", "-f", "%k", "--allow-data-loss"))
	require.Regexp(t, `cannot delete money version 1: PROTOBUF version 1 refers to it\nstatus 1`,
		s.run("", "schema", "delete", "money", "--dry-run"))
	require.Regexp(t, `^id\n.*money\n:4\n`, strings.NewReplacer("AVRO\n", "", "JSON\n", "", "PROTOBUF\n", "").Replace(
		s.run("", "__complete", "schema", "show", "")))
}

func TestSchemaCommandsExitWithDocumentedStatus(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.run(orderSchema, "schema", "register", "orders-value", "-")
	const hyphenated = `{"type":"record","name":"shop-db.Value","fields":[]}`
	for _, c := range [][3]string{
		{orderSchema, "schema register orders-value -", `^The schema is already registered as orders-value version 1`},
		{orderSchema, "schema check new - -o yaml", `(?s)^compatible: true.*first: true\n$`},
		{`"nope"`, "schema check new -", `nope.*\nstatus 1`},
		{`"int"`, "schema check orders-value - -o json", `(?s)"compatible": false.*status 5`},
		{`"int"`, "schema register orders-value -", `(?s)level BACKWARD\):\n- .*status 5`},
		{`"int"`, "schema register s - --reference a=missing", `(?s)reference a.*status 4`},
		{`"int"`, "schema register .. -", `invalid subject.*\nstatus 2`},
		{"", "schema show orders-valu", `did you mean orders-value\?\nstatus 4`},
		{"", "schema show orders-value --version 2", `status 4`},
		{"", "schema show --id 1", `^Schema 1 \(AVRO\)\nUsed by orders-value version 1\n{\n`},
		{"", "schema diff orders-value", `no version before 1\nstatus 4`},
		{"", "schema config --compatibility sideways", `status 2`},
		{"", "schema config --unset", `status 2`},
		{"", "schema config orders-value", `is BACKWARD \(inherited\)`},
		{hyphenated, "schema register db -", `config db --validate-new-schemas false\nstatus 1`},
		{"", "schema config db --validate-new-schemas false --normalize maybe", `true, false\nstatus 2`},
		{"", "schema config db", `^The compatibility level of db is BACKWARD \(inherited\).\n$`},
		{"", "schema config db --validate-new-schemas false", `\nThe config validateNewSchemas of db is false.\n$`},
		{hyphenated, "schema check db -", `^The schema is valid`},
		{"", "schema config db --validate-new-schemas=", `\(inherited\).\n$`},
		{"", "schema config --normalize TRUE --compatibility-group major", `Group of the registry is major.\n.*true`},
		{"", "schema config db --alias orders-value -o json", `(?s)"alias": "orders-value".*"normalize": true`},
		{"", "schema show db", `schema 1 \(AVRO\)`},
		{"", "schema config --normalize= --compatibility-group=", `^The compatibility level .* BACKWARD.\n$`},
		{"", "schema config db --unset --compatibility NONE", `status 2`},
		{"", "schema config db --unset normalize", `status 2`},
		{"", "schema config db --compatibility=", `status 2`},
		{"", "schema config db --alias=", `^The compatibility level of db is BACKWARD \(inherited\).\n$`},
		{"", "schema mode orders-value --set import", `mode orders-value --set IMPORT --force\nstatus 1`},
		{"", "schema mode orders-value --set IMPORT --force", `is IMPORT.\n$`},
		{"", "schema mode orders-value --unset", `is READWRITE \(inherited\)`},
		{"", "schema delete orders-value --version=", `status 2`},
		{"", "schema delete orders-value --permanent", `--allow-data-loss\n.*\nstatus 1`},
		{"", "schema delete orders-value --dry-run", `^Would soft-delete 1 version`},
		{"", "schema delete orders-value --version latest", `^Soft-deleted 1 version`},
		{"", "schema delete orders-value", `already soft-deleted.*\nstatus 4`},
		{"", "schema list -o json", `^\[\]\n$`},
		{"", "schema list --deleted", `orders-value +AVRO +1 \(deleted\) +1`},
		{"", "schema show orders-value", `Version 1 \(deleted\)`},
		{"", "schema delete orders-value --permanent --allow-data-loss", `^Permanently deleted 1 version`},
		{"", "schema show --id 1", `status 4`},
		{"", "schema list --schema-registry http://127.0.0.1:1", testport.RefusedText() + `\nstatus 3`},
		{"", "schema import --from http://127.0.0.1:1", `Nothing was changed\nstatus 3`},
		{"", "produce orders {} --schema=", `status 2`},
	} {
		require.Regexp(t, c[2], s.run(c[0], strings.Fields(c[1])...), c[1])
	}
}

func TestBrokersRegisterSchemasOfStateFileAtStartup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"order.avsc": orderSchema,
		"state.yaml": "version: 1\nschemas: {orders-value: {file: order.avsc, compatibility: FULL}}",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	cluster := starter().StartCluster(t, 3, withSchemaRegistry, "minikafka.apply.source="+dir)
	s := newTestCLI(t, cluster.Node(2).Addr)
	require.Contains(t, s.run("", "schema", "show", "orders-value"), "level FULL.\nVersions: 1\n")
	require.Equal(t, "No differences.\n", s.run("", "diff", "-f", dir))
}

// noticeWriter calls notify for each write.
type noticeWriter struct{ notify func(string) }

func (w noticeWriter) Write(p []byte) (int, error) {
	w.notify(string(p))
	return len(p), nil
}

func TestConsumeNeverSkipsRecordsDuringRegistryOutage(t *testing.T) {
	target, err := url.Parse(startBroker(t, withSchemaRegistry).SchemaRegistryURL())
	require.NoError(t, err)
	var isDown atomic.Bool
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	s := startBrokerAndCLI(t)
	require.Regexp(t, `(?s)no built-in schema registry.*--schema-registry URL\nstatus 3`, s.run("", "schema", "list"))
	t.Setenv(registryURLEnvVar, server.URL)
	require.Contains(t, s.run(orderSchema, "schema", "register", "o", "-", "-b", "127.0.0.1:1"), "Registered")
	s.run("", "produce", "orders", `{"total":1}`)
	s.run("", "produce", "orders", `{"total":2}`, `{"total":3}`, "--schema", "o")

	isDown.Store(true)
	require.NotContains(t, s.run("", "consume", "orders"), "registry")
	require.Regexp(t, `(?s)"offset":2,.*"valueSchemaId":1,"valueError":".*unavailable.*failed to decode 2 records.*status 3`,
		s.run("", "consume", "orders", "--decode"))
	filter := []string{"consume", "orders", "--field", "total", "-f", "%o,", "--group", "g", "--allow-data-loss"}
	require.Regexp(t, `^0,failed to filter orders-0 at offset 1 .*\nstatus 3`, s.run("", filter...))

	// The group resumes at that record, and waits for the registry.
	var out bytes.Buffer
	root := s.newRootCommand()
	root.SetOut(&out)
	root.SetErr(noticeWriter{func(text string) {
		if strings.Contains(text, "waiting for the schema registry") {
			isDown.Store(false)
		}
	}})
	root.SetArgs(append(filter, "--follow", "-n", "2"))
	require.NoError(t, root.ExecuteContext(context.WithoutCancel(t.Context())))
	require.Equal(t, "1,2,", out.String())
}

func TestRegistryCredentialsStayWithTheirURL(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AppData", t.TempDir())
	s := newTestCLIFromEnv(t, "")
	s.run("", "profile", "create", "p", "-b", "kafka", "--schema-registry", "https://a:secret@one",
		"-X", "bearer.auth.token=secret", "-X", "schema.registry.basic.auth.user.info=a:secret",
		"-X", "schema.registry.ssl.keystore.password=secret")
	shown := s.run("", "profile", "show", "p")
	require.Contains(t, shown, "schema.registry.url=https://one\n")
	require.NotContains(t, shown, "secret")
	load := func(registry string) properties.Properties {
		props, _, err := (&commonFlags{profile: "p", registry: registry}).clientConfig()
		require.NoError(t, err)
		return props
	}
	require.Equal(t, "secret", load("https://one")[schema.TokenProperty])
	require.Equal(t, properties.Properties{"bootstrap.servers": "kafka:9092", schema.URLProperty: "http://one"},
		load("http://one"))

	props := properties.Properties{schema.URLProperty: "${env:PROD}", schema.TokenProperty: "secret"}
	mergeProperties(props, properties.Properties{schema.URLProperty: "${env:PROD}"})
	require.Contains(t, props, schema.TokenProperty)
	mergeProperties(props, properties.Properties{schema.URLProperty: "${env:DEV}"})
	require.NotContains(t, props, schema.TokenProperty)

	for _, name := range []string{schema.UserInfoProperty, schema.TokenProperty} {
		props = properties.Properties{schema.BearerSourceProperty: schema.InheritOAuth}
		mergeProperties(props, properties.Properties{name: "a:b"})
		require.Equal(t, properties.Properties{name: "a:b"}, props, "the later login applies")
	}
}

func TestUnusableRegistrySettingsAffectOnlySchemas(t *testing.T) {
	t.Parallel()
	denying := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer denying.Close()
	s := startBrokerAndCLI(t)
	s.run("", "produce", "t", "text")
	file := filepath.Join(t.TempDir(), "client.properties")
	run := func(stdin, command string) string {
		return s.run(stdin, append(strings.Fields(command), "--command-config", file)...)
	}
	const url = "schema.registry.url="
	for _, text := range []string{
		url + "mock://x", url + "{{ SR_URL }}", url + denying.URL,
		url + "https://r\nschema.registry.ssl.truststore.location=/missing",
		url + "https://r\nbasic.auth.credentials.source=CUSTOM",
		url + "${file:/missing:url}\nconfig.providers=file\n" +
			"config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		const state = "version: 1\ntopics: {t: {}}\n"
		require.Equal(t, "No changes.\n", run(state, "apply -f -"), text)
		require.Equal(t, "No differences.\n", run(state, "diff -f -"), text)
		require.Equal(t, "text\n", run("", "consume t --decode --search text -o value"), text)
		require.NotContains(t, run("", "export --kinds topics"), "status", text)
		require.Regexp(t, `(?s)\n# Incomplete: .*the schemas.*\n  t:.*status 3`, run("", "export"), text)
		require.Contains(t, run(state+"schemas: {s: {compatibility: NONE}}", "diff -f -"),
			"cannot manage schemas", text)
		require.Regexp(t, `status [12]`, run("", "schema list"), text)
	}
	require.Contains(t, s.run("", "export", "--kinds", "topics", "--schema-registry", "mock://x"), "status 2")
}

func TestSchemasTopicIsInternalOnlyWithRegistry(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	require.Contains(t, s.run("", "topic", "create", "_schemas"), "is internal")
	s.run(orderSchema, "schema", "register", "o", "-")
	require.NotContains(t, s.run("", "topic", "list"), "_schemas")
	require.NotContains(t, s.run("", "__complete", "consume", ""), "_schemas")
	for _, command := range []string{
		"topic delete _schemas", "topic purge _schemas", "produce _schemas x",
		"topic alter _schemas --config max.message.bytes=100",
	} {
		require.Contains(t, s.run("", strings.Fields(command)...), "is internal and holds the schemas", command)
	}
	require.Contains(t, s.run("", "produce", "_schemas", "x", "--key", "k", "--force"),
		"belongs to the built-in schema")

	s = startBrokerAndCLI(t)
	require.Contains(t, s.run("", "topic", "create", "_schemas"), "Created")
	require.Contains(t, s.run("", "topic", "list"), "_schemas")
}

func TestImportRecoversLostIDsOfDivergedRegistry(t *testing.T) {
	t.Parallel()
	source := startBroker(t, withSchemaRegistry)
	run := func(b, stdin, command string) string {
		return newTestCLI(t, b).run(stdin, strings.Fields(command)...)
	}
	const referrer = `{"type":"record","name":"R","fields":[{"name":"order","type":"Order"}]}`
	run(source.Addr, `"int"`, "schema register common -")
	run(source.Addr, orderSchema, "schema register late -")
	run(source.Addr, referrer, "schema register lost - --reference Order=late")
	run(source.Addr, "", "schema config common --compatibility NONE")
	require.Contains(t, run(source.Addr, "", "export --kinds schemas"), "# Schema IDs are not exported")
	file := filepath.Join(t.TempDir(), "saved.jsonl")
	require.NoError(t, os.WriteFile(file, []byte(run(source.Addr, "", "consume _schemas")), 0o600))
	for _, from := range []string{"--from " + source.SchemaRegistryURL(), "--from-file " + file} {
		// As after a failover, a producer has registered a lost schema again under a much higher ID.
		b := startBroker(t, withSchemaRegistry)
		run(b.Addr, `"int"`, "schema register common -")
		run(b.Addr, "", "schema mode late --set IMPORT")
		body := `{"id":1000,"version":1,"schema":` + strconv.Quote(orderSchema) + `}`
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			b.SchemaRegistryURL()+"/subjects/late/versions", strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
		run(b.Addr, "", "schema mode late --set READWRITE")

		require.Contains(t, run(b.Addr, "", "schema import --from "+source.SchemaRegistryURL()), "use --recover-ids")
		require.Regexp(t, `^Copied 2 of the source's 3 versions.*\nSubject late .* late.recovered`,
			run(b.Addr, "", "schema import --recover-ids "+from))
		require.Regexp(t, `^Copied 0 .*\nThe registry's mode is READWRITE`,
			run(b.Addr, "", "schema import --recover-ids "+from))
		require.Regexp(t, `common +AVRO +1 +1\nlate +AVRO +1 +1000\nlate.recovered +AVRO +1 +2\nlost +AVRO +1 +3\n$`,
			run(b.Addr, "", "schema list"))
		require.Contains(t, run(b.Addr, "", "schema config common"), "inherited")
		run(b.Addr, "", "topic create t")
		require.Empty(t, run(b.Addr, `{"order":{"total":1}}`, "produce t --schema lost"))
	}
}

func TestExportOfUnparsableInheritedSchemaHasNoDifferences(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const state = "version: 1\nschemas: {bad: {versions: [{version: 1, type: avro, schema: '\"nosuchtype\"'}]}}"
	require.Regexp(t, `(?s)nosuchtype.*status 1`, s.run(state, "diff", "-f", "-"), "this registry lacks it")
	inherited := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(map[string]string{
			"/contexts": `["."]`, "/subjects": `["bad"]`, "/config/bad": `{}`,
			"/subjects/bad": `{"subject":"bad","version":1,"id":3,"schema":"\"nosuchtype\""}`,
		}[r.URL.Path]))
	}))
	defer inherited.Close()
	require.Equal(t, "No differences.\n", s.run(state, "diff", "-f", "-", "--schema-registry", inherited.URL))
}

func TestSchemaCommandsFindRegisteredReferences(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	for name, c := range map[string]struct{ part, whole string }{
		"common/fare.proto": {
			`syntax = "proto3"; message Fare {}`,
			`syntax = "proto3"; import "common/fare.proto"; message R { Fare f = 1; }`,
		},
		"a.Fare": {
			`{"type":"record","name":"a.Fare","fields":[]}`,
			`{"type":"record","name":"a.R","fields":[{"name":"f","type":"Fare"}]}`,
		},
		"fare.json": {`{"type":"object","$defs":{"a":{}}}`, `{"properties":{"f":{"$ref":"fare.json#/$defs/a"}}}`},
	} {
		require.Regexp(t, `add a reference.*\nstatus 1`, s.run(c.whole, "schema", "register", "by-name-"+name, "-"))

		// The subject's latest version shows where the reference is.
		s.run(c.part, "schema", "register", "part-"+name, "-")
		s.run(c.whole, "schema", "register", "whole-"+name, "-", "--reference", name+"=part-"+name)
		require.Contains(t, s.run(c.whole, "schema", "check", "whole-"+name, "-"), "already registered")

		s.run(c.part, "schema", "register", name, "-")
		require.Contains(t, s.run(c.whole, "schema", "register", "by-name-"+name, "-"), "Registered")
		require.Contains(t, s.run("", "schema", "show", "by-name-"+name), "Reference "+name+": "+name+" version 1")
	}
}
