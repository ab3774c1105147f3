package apply

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/broker/brokerregistry"
	"minikafka/config"
	"minikafka/internal/testutil/testcluster"
)

const (
	colorSchema = `{"type":"enum","name":"Color","symbols":["RED"%s]}`
	carSchema   = `{"type":"record","name":"Car","fields":[{"name":"color","type":"Color"}%s]}`
)

// schemaCluster applies state files to a broker with a registry.
type schemaCluster struct {
	*testing.T
	client *kgo.Client
	dir    string
}

func startSchemaCluster(t *testing.T) *schemaCluster {
	// The registry rejects a write whose fsyncs take a few seconds. Only the nodes of a cluster can skip them.
	starter := testcluster.WithoutTasksOrFsync()
	starter.SchemaRegistry = brokerregistry.New
	nodes := starter.StartCluster(t, 1, "minikafka.schema.registry.listeners=127.0.0.1:0")
	return &schemaCluster{t, newClient(t, nodes.Node(1).Addr), t.TempDir()}
}

func (c *schemaCluster) write(name, text string) string {
	path := filepath.Join(c.dir, name)
	require.NoError(c, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// apply returns the applied changes and the error, one per line.
func (c *schemaCluster) apply(opts Options, text string) string {
	var lines []string
	spec, err := (&Sources{Names: []string{c.write("state.yaml", text)}}).Load(c.Context())
	if err == nil {
		var result *Result
		result, err = NewReconciler(c.client, opts).Apply(c.Context(), spec)
		for _, change := range result.Applied {
			lines = append(lines, change.String())
		}
	}
	if err != nil {
		require.ErrorIs(c, err, ErrInvalid)
		lines = append(lines, err.Error())
	}
	return strings.ReplaceAll(strings.Join(lines, "\n"), c.dir+string(filepath.Separator), "")
}

func TestSchemasAreValidatedRegisteredAndPruned(t *testing.T) {
	t.Parallel()
	c := startSchemaCluster(t)
	const state = `version: 1
scope: {prefixes: [""]}
schemas:
  cars-value: {file: car.avsc, references: [{name: Color, subject: color}]%s}
  color: {file: color.avsc}
`
	c.write("color.avsc", fmt.Sprintf(colorSchema, ""))
	c.write("car.avsc", fmt.Sprintf(carSchema, ""))
	require.Equal(t, "create schema color (register color.avsc)\ncreate schema cars-value (register car.avsc)",
		c.apply(Options{}, fmt.Sprintf(state, "")))
	require.Empty(t, c.apply(Options{Prune: true}, fmt.Sprintf(state+"topics: {}\n", "")), "_schemas is not pruned")

	// The registry checks the first change. The second needs a reference that it does not have yet.
	before := export(t, c.client)
	c.write("car.avsc", fmt.Sprintf(carSchema, `,{"name":"doors","type":"int"}`))
	for _, symbols := range []string{"", `,"BLUE"`} {
		c.write("color.avsc", fmt.Sprintf(colorSchema, symbols))
		require.Regexp(t, `^state.yaml:4: schema cars-value: the schema is not BACKWARD compatible: .*doors.*`+
			`set compatibility: NONE in the subject's entry`,
			c.apply(Options{}, fmt.Sprintf(state+"topics: {cars: {}}\n", "")))
		require.Equal(t, before, export(t, c.client))
	}
	require.Regexp(t, "not FULL compatible", c.apply(Options{}, fmt.Sprintf(state, ", compatibility: full")))
	require.Equal(t, "update schema cars-value (compatibility: NONE)\n"+
		"update schema color (register color.avsc)\nupdate schema cars-value (register car.avsc)",
		c.apply(Options{}, fmt.Sprintf(state, ", compatibility: none")))

	// Another cluster numbers the versions differently, and the references follow.
	registry := schema.BuiltIn(c.client)
	require.NoError(t, registry.Delete(t.Context(), "cars-value", 1, false))
	require.NoError(t, registry.Delete(t.Context(), "color", 1, false))
	exported, other := export(t, c.client), startSchemaCluster(t)
	require.Empty(t, c.apply(Options{}, exported))
	require.Contains(t, other.apply(Options{}, exported), "create schema cars-value")
	require.Equal(t, strings.ReplaceAll(exported, "version: 2", "version: 1"), export(t, other.client))

	const scoped = "version: 1\nscope: {prefixes: [%s]}\n"
	prune := Options{Prune: true}
	require.Equal(t, "create topic cars", c.apply(prune, fmt.Sprintf(scoped, "c")+"topics: {cars: {}}\n"))
	require.Empty(t, c.apply(prune, fmt.Sprintf(scoped, "c")+"topics: {cars: {}}\nschemas:\n"))
	const onlyKey = `schemas: {cars-key: {schema: '"string"'}}`
	require.Contains(t, c.apply(prune, fmt.Sprintf(scoped, "co")+onlyKey),
		"cannot prune schema color: cars-value version 2 refers to it")
	require.Equal(t, "create schema cars-key (register state.yaml:3)\ndelete schema cars-value\ndelete schema color",
		c.apply(prune, fmt.Sprintf(scoped, "c")+onlyKey))
	_, err := registry.ByID(t.Context(), 4, "")
	require.NoError(t, err, "the records remain decodable")

	for _, scope := range []string{schema.Global, ":.eu:", ":.eu:s"} {
		require.NoError(t, registry.Set(t.Context(), schema.Mode(), scope, schema.ReadOnly, false))
		require.Contains(t, c.apply(Options{}, `{version: 1, schemas: {":.eu:s": {schema: '"int"'}}}`),
			strings.TrimSpace("its mode is READONLY; to allow changes, run: minikafka schema mode "+scope)+
				" --set READWRITE")
	}
}

func TestSchemasFollowTheRegistrysValidation(t *testing.T) {
	t.Parallel()
	c := startSchemaCluster(t)
	const state = `{version: 1, schemas: {s: {schema: '{"type":"record","name":"shop-db.Value","fields":[]}'}}}`
	require.Contains(t, c.apply(Options{}, state), "minikafka schema config s --validate-new-schemas false")
	option := schema.Option("validateNewSchemas")
	require.NoError(t, schema.BuiltIn(c.client).Set(t.Context(), option, schema.Global, "false", false))
	require.Contains(t, c.apply(Options{}, state), "create schema s")
	require.Empty(t, c.apply(Options{}, state))
}

func TestSchemasSectionNeedsRegistry(t *testing.T) {
	t.Parallel()
	c := &schemaCluster{t, newClient(t, startBroker(t).Addr), t.TempDir()}
	require.Contains(t, c.apply(Options{}, "version: 1\nschemas: {s: {compatibility: NONE}}"),
		"state.yaml:1: cannot manage schemas: the cluster has no built-in schema registry")
	_, _, err := Export(t.Context(), c.client, nil, []Kind{Schemas}, "")
	require.ErrorIs(t, err, schema.ErrNoRegistry)
}

func TestInvalidSchemasSectionIsRejectedWithoutCluster(t *testing.T) {
	for section, want := range map[string]string{
		`s: {schema: '"nope"'}`:                                     "schema s: invalid schema",
		`s: {schema: {type: string}}`:                               "schema must be a string",
		`s: {type: avro}`:                                           "needs either file or schema",
		`s: {compatibility: sideways}`:                              "invalid compatibility level",
		`s: {fiel: a.avsc}`:                                         `unknown field "fiel"`,
		`"..": {compatibility: NONE}`:                               "invalid subject",
		`<default>: {schema: '"int"'}`:                              "only the field compatibility",
		`s: {}, ":.:s": {}`:                                         "already defined",
		`s: {file: /etc/hostname}`:                                  "standard input and pipes cannot name files",
		`s: {schema: '"int"', versions: [{}]}`:                      "belongs in an entry",
		`s: {schema: '"int"', references: [{name: a, subject: s}]}`: "form a cycle",
	} {
		source := strings.NewReader("version: 1\nschemas: {" + section + "}")
		_, err := (&Sources{Names: []string{"-"}, Stdin: source}).Load(t.Context())
		require.ErrorIs(t, err, ErrInvalid, section)
		require.ErrorContains(t, err, want, section)
	}
}

func TestRemoteDocumentCannotReadLocalFiles(t *testing.T) {
	local := filepath.Join(t.TempDir(), "secret.json")
	require.NoError(t, os.WriteFile(local, []byte(`{"type":"object","title":"secret"}`), 0o600))
	t.Chdir(filepath.Dir(local))
	var named atomic.Value
	center := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, map[string]string{
			"/team/state":      fmt.Sprintf("version: 1\nschemas: {s: {file: %q}}", named.Load()),
			"/team/sub/a.avsc": `"int"`, "/other.avsc": `"int"`, "/team/password": `"int"`,
		}[r.URL.Path])
	}))
	defer center.Close()
	providers, err := config.NewProviders(map[string]string{
		"config.providers": "c", "config.providers.c.class": "http", "config.providers.c.param.url": center.URL,
	})
	require.NoError(t, err)
	load := func(file string) error {
		named.Store(file)
		_, err := (&Sources{Names: []string{"c:team/state"}, Providers: providers}).Load(t.Context())
		return err
	}
	require.NoError(t, load("sub/a.avsc"))
	require.ErrorIs(t, load("secret.json"), config.ErrRemoteProvider)
	for _, file := range []string{local, "../other.avsc", "password", "file:secret.json", "%2e%2e/other.avsc"} {
		require.ErrorContains(t, load(file), "can name only a file below it", file)
	}
}

func TestOlderSchemaNeverBecomesLatest(t *testing.T) {
	t.Parallel()
	c := startSchemaCluster(t)
	c.write("1.avsc", fmt.Sprintf(colorSchema, ""))
	c.write("2.avsc", fmt.Sprintf(colorSchema, `,"BLUE"`))
	const state = "version: 1\nschemas: {%s: {compatibility: %s, versions: [%s]}}"
	require.Contains(t, c.apply(Options{}, fmt.Sprintf(state, "s", "NONE", "{file: 2.avsc}")), "register 2.avsc")
	require.Regexp(t, "^state.yaml:2: schema s: 2.avsc is registered as version 1, but the earlier entry 1.avsc is not",
		c.apply(Options{}, fmt.Sprintf(state, "s", "NONE", "{file: 1.avsc}, {file: 2.avsc}")))

	// The history of an export can predate its level. The recommended steps copy it.
	const history = "{version: 1, file: 2.avsc}, {version: 2, file: 1.avsc}"
	require.Contains(t, c.apply(Options{}, fmt.Sprintf(state, "t", "FULL", history)), "compatibility: NONE first")
	require.Contains(t, c.apply(Options{}, fmt.Sprintf(state, "t", "NONE", history)), "register 1.avsc")
	require.Equal(t, "update schema t (compatibility: NONE -> FULL)",
		c.apply(Options{}, fmt.Sprintf(state, "t", "FULL", history)))
}

func TestSchemasTopicIsManagedOnlyWithoutRegistry(t *testing.T) {
	t.Parallel()
	const state = "version: 1\ntopics: {_schemas: {}}"
	c := startSchemaCluster(t)
	require.Contains(t, c.apply(Options{}, state), "is internal while the built-in schema registry is enabled")
	c.apply(Options{}, "version: 1\nschemas: {s: {compatibility: NONE}}")
	require.Contains(t, c.apply(Options{}, state), "is internal while the built-in schema registry is enabled")
	require.NotContains(t, export(t, c.client), "_schemas")

	c.client = newClient(t, startBroker(t).Addr)
	require.Equal(t, "create topic _schemas", c.apply(Options{}, state))
	require.Contains(t, export(t, c.client), "_schemas")
}

func TestStateFileNamesOnlyFilesBelowItsDirectory(t *testing.T) {
	c := &schemaCluster{T: t, dir: t.TempDir()}
	require.NoError(t, os.MkdirAll(filepath.Join(c.dir, "state", "..data"), 0o700))
	secret := c.write("secret.json", `{"type":"object"}`)
	c.write("state/..data/a.avsc", `"int"`)
	// Kubernetes mounts the keys of a ConfigMap as such links.
	require.NoError(t, os.Symlink("..data/a.avsc", filepath.Join(c.dir, "state", "a.avsc")))
	require.NoError(t, os.Symlink("../secret.json", filepath.Join(c.dir, "state", "link.json")))
	for _, file := range []string{"a.avsc", secret, "../secret.json", "link.json"} {
		state := c.write("state/s.yaml", fmt.Sprintf("version: 1\nschemas: {s: {file: %q}}", file))
		_, err := (&Sources{Names: []string{state}}).Load(t.Context())
		require.Equal(t, file == "a.avsc", err == nil, "%s: %v", file, err)
	}
}
