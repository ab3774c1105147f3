package config

import (
	"flag"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/kafkaversion"
)

//go:generate go test -count=1 -vet=off -run AreCurrent . -update

var update = flag.Bool("update", false, "regenerate unimplemented_gen.go and docs/reference/configs.md")

// kafkaDefinition is one line of testdata/configs.tsv.
type kafkaDefinition struct{ kind, name, typ, def, valid, importance, mode string }

func loadKafkaDefinitions(t *testing.T) (defs []kafkaDefinition, synonyms map[string]string) {
	t.Helper()
	text, err := os.ReadFile("testdata/configs.tsv")
	require.NoError(t, err)
	synonyms = map[string]string{}
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		switch {
		case strings.HasPrefix(line, "#"), f[0] == "quota": // Quotas are not resource configs.
		case f[0] == "synonym":
			synonyms[f[1]] = f[2]
		default:
			f = append(f, "", "")
			defs = append(defs, kafkaDefinition{f[0], f[1], f[2], f[3], f[4], f[5], f[6]})
		}
	}
	require.Len(t, synonyms, 31)
	require.Greater(t, len(defs), 400)
	return defs, synonyms
}

var scopes = map[string]Scope{
	"broker": BrokerScope, "topic": TopicScope, "group": GroupScope, "client-metrics": ClientMetricsScope,
}

// TestDefinitionsMatchKafka compares each config's name, type, default, validator and update mode
// with Kafka's.
func TestDefinitionsMatchKafka(t *testing.T) {
	defs, synonyms := loadKafkaDefinitions(t)
	seen := map[Scope]int{}
	for _, k := range defs {
		r := Lookup(scopes[k.kind], k.name)
		require.NotNil(t, r, "%s %s: missing definition", k.kind, k.name)
		seen[r.Scope]++
		require.Equal(t, k.typ, r.Type.String(), k.name)
		if r == FlushMessages.def || r == FlushMessages.def.topic { // Apache Kafka does not flush by default.
			require.Equal(t, NeverFlush, k.def)
			k.def = "1"
		}
		require.Equal(t, k.def, formatKafkaDefault(r), k.name)
		valid := ""
		if r.Validator != nil {
			valid = r.Validator.String()
		}
		require.Equal(t, k.valid, valid, k.name)
		if k.kind == "broker" {
			require.Equal(t, k.mode, r.Mode.String(), k.name)
		}
		if k.kind == "topic" && synonyms[k.name] != "" {
			require.NotEmpty(t, r.Synonyms(), k.name)
			require.Equal(t, synonyms[k.name], r.Synonyms()[0].Name)
		} else if k.kind == "topic" {
			require.Empty(t, r.Synonyms(), k.name)
		}
	}
	for s, n := range seen {
		require.Len(t, Definitions(s), n, "found a definition that Kafka does not have")
	}
}

// formatKafkaDefault formats a default value in the notation of configs.tsv.
func formatKafkaDefault(r *Definition) string {
	text, ok := r.Default()
	switch {
	case r.defaultValue == required:
		return "REQUIRED"
	case !ok:
		return "null"
	case r.Type == List && text == "":
		return "[]"
	case r.Type == List:
		return "[" + strings.Join(strings.Split(text, ","), ", ") + "]"
	case r.Type == Class:
		return "class " + text
	}
	return text
}

func TestEveryDefaultParses(t *testing.T) {
	for s := BrokerScope; s <= ClientMetricsScope; s++ {
		for _, r := range Definitions(s) {
			if text, ok := r.Default(); ok {
				_, err := r.Parse(text)
				require.NoError(t, err, r.Name)
				require.Equal(t, text, r.Canonical(text), r.Name)
			}
		}
	}
}

func TestDeclaredAndTopicConfigsAreDocumented(t *testing.T) {
	for _, r := range slices.Concat(declaredConfigs, Definitions(TopicScope)) {
		require.NotEmpty(t, r.Doc, r.Name)
		require.True(t, strings.HasSuffix(r.Doc, "."), r.Name)
	}
}

// TestEveryImplementedConfigKeyIsUsed fails if no other package references an exported key, because
// that config would claim an effect that it does not have. Implement the config or mark it
// unimplemented.
func TestEveryImplementedConfigKeyIsUsed(t *testing.T) {
	read := map[string]bool{}
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	skipped := []string{
		filepath.Join(root, "config"),
		// A build or a running broker may delete directories in these during the walk.
		filepath.Join(root, "bin"), filepath.Join(root, "minikafka-data"),
	}
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := strings.HasPrefix(d.Name(), ".") && path != root
		if d.IsDir() && (hidden || slices.Contains(skipped, path)) {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
			collectConfigReferences(t, path, read)
		}
		return nil
	}))
	var unread []string
	for _, name := range exportedKeys(t) {
		if !read[name] {
			unread = append(unread, name)
		}
	}
	require.Empty(t, unread, "unused config keys")
}

// collectConfigReferences adds X to read for each config.X expression in a source file.
func collectConfigReferences(t *testing.T, path string, read map[string]bool) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	require.NoError(t, err)
	if !slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool {
		return i.Path.Value == `"minikafka/config"`
	}) {
		return
	}
	file, err = parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if p, ok := s.X.(*ast.Ident); ok && p.Name == "config" {
				read[s.Sel.Name] = true
			}
		}
		return true
	})
}

// exportedKeys returns the names of the exported variables that a key constructor initializes.
func exportedKeys(t *testing.T) (names []string) {
	t.Helper()
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, path := range files {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		require.NoError(t, err)
		for _, d := range file.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}
			for _, s := range g.Specs {
				if v, ok := s.(*ast.ValueSpec); ok && v.Names[0].IsExported() && isKeyDeclaration(v) {
					names = append(names, v.Names[0].Name)
				}
			}
		}
	}
	return names
}

var keyConstructors = []string{
	"boolKey", "shortKey", "intKey", "longKey", "durationKey", "doubleKey", "stringKey", "listKey", "passwordKey",
}

func isKeyDeclaration(v *ast.ValueSpec) bool {
	if len(v.Values) != 1 {
		return false
	}
	call, ok := v.Values[0].(*ast.CallExpr)
	if !ok {
		return false
	}
	fn, ok := call.Fun.(*ast.Ident)
	return ok && slices.Contains(keyConstructors, fn.Name)
}

// TestUnimplementedConfigsAreCurrent checks or regenerates unimplemented_gen.go, which defines
// every Kafka config that has no typed key.
func TestUnimplementedConfigsAreCurrent(t *testing.T) {
	defs, _ := loadKafkaDefinitions(t)
	isDeclared := map[Scope]map[string]bool{BrokerScope: {}, TopicScope: {}}
	for _, r := range declaredConfigs {
		isDeclared[r.Scope][r.Name] = true
		if r.topic != nil {
			isDeclared[TopicScope][r.topic.Name] = true
		}
	}
	var b strings.Builder
	b.WriteString(
		"// Code generated by go test ./config -run TestUnimplementedConfigsAreCurrent -update; DO NOT EDIT.\n\n" +
			"package config\n\n" +
			"// generatedConfigs defines the configs in testdata/configs.tsv that have no typed Key.\n" +
			"var generatedConfigs = []Definition{\n")
	for _, k := range defs {
		if !isDeclared[scopes[k.kind]][k.name] {
			b.WriteString("\t" + definitionGoSource(t, k) + ",\n")
		}
	}
	b.WriteString("}\n")
	source, err := format.Source([]byte(b.String()))
	require.NoError(t, err)
	checkGeneratedFile(t, "unimplemented_gen.go", string(source))
}

// checkGeneratedFile verifies that a file has the expected contents. With -update, it rewrites the
// file first.
func checkGeneratedFile(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	if want != string(have) {
		t.Errorf("%s is stale: run go test ./config -update twice (the second run uses the regenerated definitions)",
			path)
	}
}

// TestDocsAreCurrent checks docs/reference/configs.md, or regenerates it with -update.
func TestDocsAreCurrent(t *testing.T) {
	var b strings.Builder
	b.WriteString("<!-- Generated by go test ./config -run TestDocsAreCurrent -update; do not edit. -->\n" +
		"# Configuration reference\n\n" +
		"This page lists the configs of Apache Kafka " + kafkaversion.Full + ", " +
		"with their types, defaults, valid values and update modes. " +
		"In decreasing order of precedence, values come from topic configs, per-broker dynamic configs, cluster-wide dynamic defaults, " +
		"`--override`, `KAFKA_*` environment variables, server.properties and the built-in defaults.\n\n" +
		"Without arguments, `minikafka` starts with these properties:\n\n```\n")
	dev := DevDefaults("DATA_DIR")
	for _, name := range slices.Sorted(maps.Keys(dev)) {
		b.WriteString(name + "=" + dev[name] + "\n")
	}
	b.WriteString("```\n")
	b.WriteString("\nA configuration file drops some of them. Every config is **applied**, **irrelevant** (accepted, but without effect) or " +
		"**rejected** (only the default and the listed values are accepted). See [Configuration](../operations/configuration.md).\n")
	for _, support := range []Support{Applied, Rejected, Irrelevant} {
		for _, part := range []struct {
			title string
			scope Scope
		}{
			{"Topic", TopicScope},
			{"Broker", BrokerScope},
			{"Group", GroupScope},
			{"Client metrics", ClientMetricsScope},
		} {
			heading := fmt.Sprintf("\n## %s configs: %s\n\n", part.title, support)
			for _, r := range Definitions(part.scope) {
				if r.Support == support {
					b.WriteString(heading + definitionMarkdown(r))
					heading = ""
				}
			}
		}
	}
	b.WriteString("\n## Topic configs for schema validation\n\nThese are Confluent's, and Apache Kafka lacks them. " +
		"DescribeConfigs lists them only if they are set. " +
		"See [Reject records without a schema](../guides/schema-registry.md#reject-records-without-a-schema).\n\n")
	for _, r := range declaredConfigs {
		if strings.HasPrefix(r.Name, "confluent.") {
			b.WriteString(definitionMarkdown(r))
		}
	}
	b.WriteString("\n## Broker configs specific to Mini Kafka\n\n")
	for _, r := range declaredConfigs {
		if strings.HasPrefix(r.Name, extensionPrefix) {
			b.WriteString(definitionMarkdown(r))
		}
	}
	checkGeneratedFile(t, "../docs/reference/configs.md", b.String())
}

func definitionMarkdown(r *Definition) string {
	line := fmt.Sprintf("- `%s` (%s", r.Name, strings.ToLower(r.Type.String()))
	if text, ok := r.Default(); ok && text != "" {
		line += ", default " + text
	}
	if r.defaultValue == required {
		line += ", required"
	}
	if r.Validator != nil && r.Validator.String() != "" {
		line += ", " + r.Validator.String()
	}
	if r.Scope == BrokerScope {
		line += ", " + r.Mode.String()
	}
	line += ")"
	if len(r.Synonyms()) > 0 {
		line += ", broker default `" + r.Synonyms()[0].Name + "`"
	}
	if r.Doc != "" {
		line += ": " + r.Doc
	}
	if r.Support != Applied {
		line += fmt.Sprintf(" *%s: %s.*", r.Support, r.Reason)
	}
	if values := r.accepted; len(values) > 0 {
		line += " Also accepted: `" + strings.Join(values, "`, `") + "`."
	}
	return line + "\n"
}

func definitionGoSource(t *testing.T, k kafkaDefinition) string {
	t.Helper()
	types := map[string]string{
		"BOOLEAN": "Boolean", "STRING": "String", "INT": "Int", "SHORT": "Short", "LONG": "Long",
		"DOUBLE": "Double", "LIST": "List", "CLASS": "Class", "PASSWORD": "PasswordText",
	}
	def := fmt.Sprintf("%q", k.def)
	switch {
	case k.def == "null":
		def = "null"
	case k.def == "REQUIRED":
		def = "required"
	case k.typ == "LIST":
		def = fmt.Sprintf("%q", strings.ReplaceAll(strings.Trim(k.def, "[]"), ", ", ","))
	case k.typ == "CLASS":
		def = fmt.Sprintf("%q", strings.TrimPrefix(k.def, "class "))
	}
	switch k.kind {
	case "broker":
		modes := map[string]string{"read-only": "ReadOnly", "per-broker": "PerBroker", "cluster-wide": "ClusterWide"}
		return fmt.Sprintf("unimplementedBrokerConfig(%q, %s, %s, %s, %s)",
			k.name, types[k.typ], def, modes[k.mode], validatorGoSource(t, k))
	case "group":
		return fmt.Sprintf("groupConfig(%q, %s, %s, %s)", k.name, types[k.typ], def, validatorGoSource(t, k))
	case "client-metrics":
		return fmt.Sprintf("clientMetricsConfig(%q, %s, %s, %s)", k.name, types[k.typ], def, validatorGoSource(t, k))
	}
	t.Fatalf("topic config %s must be declared manually so that it has a description", k.name)
	return ""
}

// nonEmptyListConfigs reject an empty list in Kafka 4.4.0's ConfigDef, although their validator
// descriptions do not show it.
var nonEmptyListConfigs = []string{
	"group.consumer.assignors", "group.share.assignors", "group.streams.assignors",
	"group.coordinator.rebalance.protocols",
}

var rangePattern = regexp.MustCompile(`^\[(-?[0-9]+),\.\.\.(?:,(-?[0-9]+))?\]$`)

func validatorGoSource(t *testing.T, k kafkaDefinition) string {
	t.Helper()
	values := ""
	if strings.HasSuffix(k.valid, "]") {
		for i, v := range strings.Split(strings.Trim(k.valid[strings.Index(k.valid, "["):], "[]"), ", ") {
			if i > 0 {
				values += ", "
			}
			values += fmt.Sprintf("%q", v)
		}
	}
	requireNonEmpty := slices.Contains(nonEmptyListConfigs, k.name)
	switch r := rangePattern.FindStringSubmatch(k.valid); {
	case r != nil && r[2] == "":
		return "Range{" + r[1] + ", unbounded}"
	case r != nil:
		return "Range{" + r[1] + ", " + r[2] + "}"
	case k.typ == "LIST" && values != "":
		return fmt.Sprintf("ListOf{Values: []string{%s}, NonEmpty: %v}", values, requireNonEmpty)
	case k.typ == "LIST":
		return fmt.Sprintf("ListOf{NonEmpty: %v, Description: %q}", requireNonEmpty, k.valid)
	case k.name == "share.auto.offset.reset":
		return "offsetResetValidator{}"
	case strings.HasPrefix(k.valid, "(case insensitive) "):
		return fmt.Sprintf("OneOf{Values: []string{%s}, IgnoreCase: true}", values)
	case values != "":
		return fmt.Sprintf("OneOf{Values: []string{%s}}", values)
	case k.valid == "non-empty string":
		return "nonEmptyValidator{}"
	case k.valid == "non-null string":
		return "nonNullValidator{}"
	case k.valid == "":
		return "nil"
	}
	t.Fatalf("%s: no validator for %q", k.name, k.valid)
	return ""
}
