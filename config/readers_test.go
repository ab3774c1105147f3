package config

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// This file checks the config table against the source code of the packages that run in a node.
// The analysis is syntactic: it matches functions by name.

var (
	// currentConfigExpr matches the expressions that yield the configuration with dynamic changes.
	currentConfigExpr = regexp.MustCompile(
		`^values\(\)$|\.[cC]onfig\(\)$|currentConfig\.Load\(\)$|\.(WithDynamic|ApplyStored)\(.*\)$`)
	// staticConfigExpr matches the fields that hold the configuration that the node started with.
	staticConfigExpr = regexp.MustCompile(`(^|\.)(o|opts)\.(Static)?Config$`)
	// startupFunc matches the functions that run once, apart from the closures that they create.
	startupFunc = regexp.MustCompile(`^([nN]ew|[oO]pen|[sS]tart|[iI]nit|[bB]ind)([A-Z]|$)`)
)

// funcSummary describes how a function or closure uses configs.
type funcSummary struct {
	name       string
	seesUpdate bool     // It obtains the current configuration after startup.
	takesValue bool     // It has a *config.Values parameter.
	takesKey   bool     // It is a closure with a config.Key parameter.
	keys       []string // Key variables that it uses, other than on the static configuration.
	callees    []string // Functions that it calls without passing the static configuration.
}

// configReads maps the name of each key variable that files use to whether some use sees dynamic
// changes.
func configReads(files []*ast.File) map[string]bool {
	reads := map[string]bool{}
	var funcs []*funcSummary
	for _, file := range files {
		for _, d := range file.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Body != nil {
				funcs = append(funcs, summarizeFunc(fn, file.Name.Name == "config", reads)...)
			}
		}
	}
	called := map[string]bool{}
	for changed := true; changed; {
		changed = false
		for _, f := range funcs {
			if f.takesValue && called[f.name] && !f.seesUpdate {
				f.seesUpdate, changed = true, true
			}
			for _, name := range f.callees {
				if f.seesUpdate && !called[name] {
					called[name], changed = true, true
				}
			}
			for _, key := range f.keys {
				reads[key] = reads[key] || f.seesUpdate
			}
		}
	}
	return reads
}

// summarizeFunc returns the summaries of fn and, if fn runs at startup, of its closures. It adds
// the keys that fn uses to reads.
func summarizeFunc(fn *ast.FuncDecl, inConfig bool, reads map[string]bool) []*funcSummary {
	signature := types.ExprString(fn.Type)
	if fn.Recv != nil {
		signature += types.ExprString(fn.Recv.List[0].Type)
	}
	isStartup := startupFunc.MatchString(fn.Name.Name)
	// The controller's View holds the configuration of the current metadata image.
	outer := &funcSummary{
		name:       fn.Name.Name,
		takesValue: strings.Contains(signature, "Values"),
		seesUpdate: strings.Contains(signature, "v View"),
	}
	// The broker calls this function through broker.Options after each change.
	outer.seesUpdate = outer.seesUpdate || fn.Name.Name == "dynamicTasks"
	all := []*funcSummary{outer}
	var visit func(f *funcSummary, root ast.Node, static bool)
	visit = func(f *funcSummary, root ast.Node, static bool) {
		ast.Inspect(root, func(n ast.Node) bool {
			if lit, ok := n.(*ast.FuncLit); ok && isStartup && f == outer {
				// A closure that takes a key reads the keys that the enclosing function passes to it.
				takesKey := strings.Contains(types.ExprString(lit.Type), "config.Key[")
				all = append(all, &funcSummary{takesKey: takesKey})
				visit(all[len(all)-1], lit.Body, false)
				return false
			}
			if call, ok := n.(*ast.CallExpr); ok && n != root {
				passesStatic := f.addCall(call, isStartup && f == outer)
				reader := f
				i := slices.IndexFunc(all, func(s *funcSummary) bool { return s.takesKey })
				if i >= 0 && isIdent(call.Fun) {
					reader = all[i]
				}
				visit(reader, call, passesStatic)
				return false
			}
			if key := keyVariable(n, inConfig); key != "" {
				reads[key] = false
				if !static {
					f.keys = append(f.keys, key)
				}
			}
			return true
		})
	}
	visit(outer, fn.Body, false)
	return all
}

// addCall records a call and reports whether it passes the static configuration.
func (f *funcSummary) addCall(call *ast.CallExpr, atStartup bool) bool {
	f.seesUpdate = f.seesUpdate || !atStartup && currentConfigExpr.MatchString(types.ExprString(call))
	if slices.ContainsFunc(call.Args, func(e ast.Expr) bool {
		return staticConfigExpr.MatchString(types.ExprString(e))
	}) {
		return true
	}
	name := types.ExprString(call.Fun)
	f.callees = append(f.callees, name[strings.LastIndexByte(name, '.')+1:])
	return false
}

func isIdent(e ast.Expr) bool {
	_, ok := e.(*ast.Ident)
	return ok
}

func keyVariable(n ast.Node, inConfig bool) string {
	if id, ok := n.(*ast.Ident); ok && inConfig {
		return id.Name
	}
	if s, ok := n.(*ast.SelectorExpr); ok && types.ExprString(s.X) == "config" {
		return s.Sel.Name
	}
	return ""
}

// parseNodeSources parses the non-test files of the packages that run in a node. It omits the code
// that only validates or describes configs, which is not an effect.
func parseNodeSources(t *testing.T) (files []*ast.File) {
	t.Helper()
	skipped := []string{"validate.go", "dynamic.go", "dynamiclisteners.go", "describe.go", "reconfigure.go"}
	for _, dir := range []string{
		"config", "broker", "controller", "groupcoord", "handlers", "replication",
		"internal/cli/server", "internal/server",
	} {
		require.NoError(t,
			filepath.WalkDir(filepath.Join("..", dir), func(path string, d fs.DirEntry, err error) error {
				if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") ||
					slices.Contains(skipped, d.Name()) {
					return err
				}
				file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
				files = append(files, file)
				return err
			}))
	}
	return files
}

// keyVariables maps each declared config to the variable that holds its key.
func keyVariables(files []*ast.File) map[string]string {
	variables := map[string]string{}
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				return file.Name.Name == "config"
			}
			if call, ok := spec.Values[0].(*ast.CallExpr); ok && strings.HasSuffix(types.ExprString(call.Fun), "Key") {
				text := strings.NewReplacer(`extensionPrefix + "`, `"`+extensionPrefix, "saslJaasConfig",
					strconv.Quote(saslJaasConfig)).Replace(types.ExprString(call.Args[0]))
				variables[strings.Trim(text, `"`)] = spec.Names[0].Name
			}
			return false
		})
	}
	return variables
}

// readIndirectly reports whether a config is read by name instead of through its key.
func readIndirectly(r *Definition) bool {
	isFallback := slices.ContainsFunc(declaredConfigs, func(other *Definition) bool {
		return slices.Contains(other.fallbacks, r)
	})
	isBound := slices.ContainsFunc(Definitions(GroupScope), func(group *Definition) bool {
		low, high := groupConfigBounds(group.Name)
		return group.Support == Applied && (r == low || r == high)
	})
	return isFallback || isBound || r.Name == saslJaasConfig
}

func TestAppliedConfigsAreReadAndDynamicOnesAreReread(t *testing.T) {
	files := parseNodeSources(t)
	variables, reads := keyVariables(files), configReads(files)
	var unread, readOnce []string
	for _, r := range declaredConfigs {
		seesUpdate, isRead := reads[variables[r.Name]]
		switch {
		case r.Support != Applied || readIndirectly(r):
		case !isRead || variables[r.Name] == "_":
			unread = append(unread, r.Name)
		case r == NumRecoveryThreadsPerDataDir.def: // Logs are recovered only at startup, with the stored value.
		case r == deadLetterAutoCreate.def, r == deadLetterTopicPrefix.def: // Read through accessors.
		case r.Mode != ReadOnly && !seesUpdate && !rejectsDynamicChange(r):
			readOnce = append(readOnce, r.Name)
		}
	}
	require.Empty(t, unread, "these configs are marked as applied, but nothing reads them")
	require.Empty(t, readOnce, "these configs are dynamic, but are read only at startup")
}

// rejectsDynamicChange reports whether a node that uses r rejects a dynamic change to it.
func rejectsDynamicChange(r *Definition) bool {
	static := DevDefaults("/d")
	delete(static, "advertised.listeners")
	static["listeners"], static["security.inter.broker.protocol"] = "SASL_SSL://localhost:9092", "SASL_SSL"
	v := New(static)
	if v.ValidateBroker(nil, false) != nil {
		return false
	}
	_, err := r.Parse("OTHER")
	return err == nil &&
		(r.Name == configProviders.Name() || strings.HasPrefix(r.Name, "sasl.")) &&
		v.ValidateBroker(map[string]string{r.Name: "OTHER"}, false) != nil
}

func TestConfigReadAnalysisFindsStartupOnlyReads(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", `package p
		func NewServer(o Options) {
			_ = config.Get(o.Config(), config.InConstructor)
			_ = func() { _ = config.Get(o.Config(), config.InClosure) }
			once(o.Config())
		}
		func (s *Server) serve() {
			_ = config.Get(s.opts.Config, config.FromStatic)
			each(s.Config())
			once(s.opts.StaticConfig)
		}
		func once(v *config.Values) { _ = config.Get(v, config.PassedAtStartup) }
		func each(v *config.Values) { _ = config.Get(v, config.PassedPerRequest) }`, 0)
	require.NoError(t, err)
	reads := configReads([]*ast.File{file})
	for key, want := range map[string]bool{
		"InConstructor":    false,
		"InClosure":        true,
		"FromStatic":       false,
		"PassedAtStartup":  false,
		"PassedPerRequest": true,
	} {
		require.Contains(t, reads, key)
		require.Equal(t, want, reads[key], key)
	}
}
