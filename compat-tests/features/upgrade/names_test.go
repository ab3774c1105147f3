package upgrade

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// nameReader collects the public names of a source tree, each as "KIND: NAME".
type nameReader struct {
	*testing.T
	root  string
	names []string
}

// publicNames returns the sorted names of a source tree and its binary. It reads no written documentation.
func publicNames(t *testing.T, root, binary string) []string {
	r := &nameReader{T: t, root: root}
	r.readCommand(binary, nil)
	r.readConfigs()
	r.readMetrics()
	r.readRoutes()
	for _, dir := range []string{"brokertest", "brokertest/mirrortest", "lock"} {
		r.readGo(dir)
	}
	r.readPython()
	r.readNode()
	r.readJava()
	slices.Sort(r.names)
	return slices.Compact(r.names)
}

func (r *nameReader) add(kind, name string) { r.names = append(r.names, kind+": "+name) }

func (r *nameReader) glob(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(r.root, pattern))
	require.NoError(r, err)
	require.NotEmpty(r, paths, "no file matches %s", pattern)
	return paths
}

// lines returns the lines of the files that match a pattern.
func (r *nameReader) lines(pattern string) (lines []string) {
	for _, path := range r.glob(pattern) {
		lines = append(lines, strings.Split(readFile(r.T, path), "\n")...)
	}
	return lines
}

// matches returns the first group of each match in text.
func matches(pattern *regexp.Regexp, text string) (groups []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z][-a-z]*) `)
	helpFlags   = regexp.MustCompile(`(?m)^  (-\w, --[-\w.]+|    --[-\w.]+)`)
)

// readCommand reads the help of a command and of its subcommands.
func (r *nameReader) readCommand(binary string, path []string) {
	command := strings.Join(path, " ")
	out, err := exec.Command(binary, slices.Concat(path, []string{"--help"})...).CombinedOutput()
	if len(path) == 0 && strings.Contains(string(out), "help --all") {
		out, err = exec.Command(binary, "help", "--all").CombinedOutput()
	}
	require.NotEmpty(r, out, "minikafka %s --help: %v", command, err)
	_, help, hasUsage := strings.Cut(string(out), "\nUsage:\n")
	if !hasUsage { // The command imitates a tool of Apache Kafka, which lists only its flags and then fails.
		help = "Flags:\n" + strings.ReplaceAll(string(out), "\n\n", "\n")
	}
	for section := range strings.SplitSeq(help, "\n\n") {
		heading, body, _ := strings.Cut(section, "\n")
		switch {
		case !strings.HasSuffix(heading, ":"), heading == "Examples:":
		case heading == "Aliases:":
			for _, alias := range strings.Split(strings.TrimSpace(body), ", ") {
				r.add("command", strings.Join(append(slices.Clone(path[:len(path)-1]), alias), " "))
			}
		case strings.HasSuffix(heading, "Flags:"):
			for _, flag := range strings.Fields(strings.Join(matches(helpFlags, body), " ")) {
				r.add("flag", strings.TrimSpace(command+" "+strings.TrimSuffix(flag, ",")))
			}
		default:
			for _, name := range matches(helpCommand, body) {
				r.add("command", strings.TrimSpace(command+" "+name))
				r.readCommand(binary, append(slices.Clone(path), name))
			}
		}
	}
}

var (
	configHeading = regexp.MustCompile(`^## (.* config)s\b`)
	configEntry   = regexp.MustCompile("^- `([^`]+)` \\(")
	metricRow     = regexp.MustCompile("^\\| `(\\w+)` \\|")
)

// readConfigs reads the generated page. A config that becomes rejected counts as removed.
func (r *nameReader) readConfigs() {
	kind, isRejected := "", false
	for _, line := range r.lines("docs/reference/configs.md") {
		for _, heading := range matches(configHeading, line) {
			kind, isRejected = strings.ToLower(heading), strings.HasSuffix(line, "rejected")
		}
		if name := matches(configEntry, line); name != nil && !isRejected {
			r.add(kind, name[0])
		}
	}
}

func (r *nameReader) readMetrics() {
	for _, line := range r.lines("docs/reference/metrics.md") {
		for _, name := range matches(metricRow, line) {
			r.add("metric", name)
		}
	}
}

// dirsWithoutRoutes have no code of the product.
var dirsWithoutRoutes = []string{
	"bench", "bin", "compat-tests", "course", "devtools", "docs", "examples", "node_modules", "testdata", "testutil",
}

// readRoutes searches all packages, so that moving one removes no route.
func (r *nameReader) readRoutes() {
	require.NoError(r, filepath.WalkDir(r.root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == r.root:
			return err
		case entry.IsDir() && (slices.Contains(dirsWithoutRoutes, entry.Name()) || entry.Name()[0] == '.'):
			return filepath.SkipDir
		case isGoSource(path) && strings.Contains(readFile(r.T, path), `"net/http"`):
			r.readRoutesOf(r.parse(token.NewFileSet(), path))
		}
		return nil
	}))
}

func isGoSource(path string) bool {
	return strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
}

func (r *nameReader) parse(files *token.FileSet, path string) *ast.File {
	file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
	require.NoError(r, err)
	return file
}

var (
	routePattern   = regexp.MustCompile(`^([A-Z]+ )?/(\S*[^/\s])?$`)
	routeParameter = regexp.MustCompile(`\{[^}]*\}`)
)

// readRoutesOf finds the arguments of Handle and HandleFunc, the keys of handler tables, and the schema
// registry's entries with a method and a path.
func (r *nameReader) readRoutesOf(file *ast.File) {
	constants := stringConstants{}
	add := func(route string) {
		if routePattern.MatchString(route) && !strings.HasPrefix(route, "/debug/") {
			r.add("route", routeParameter.ReplaceAllString(route, "{}"))
		}
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ValueSpec:
			for i, value := range node.Values {
				constants[node.Names[i].Name] = constants.evaluate(value)
			}
		case *ast.CallExpr:
			f, isMethod := node.Fun.(*ast.SelectorExpr)
			if isMethod && strings.HasPrefix(f.Sel.Name, "Handle") && len(node.Args) == 2 {
				add(constants.evaluate(node.Args[0]))
			}
		case *ast.KeyValueExpr:
			if _, isLiteral := node.Value.(*ast.BasicLit); !isLiteral { // A handler is never a literal.
				add(constants.evaluate(node.Key))
			}
		case *ast.CompositeLit:
			add(constants.field(node, "method") + " " + constants.field(node, "path"))
		}
		return true
	})
}

// stringConstants holds the values of a file's constants by name.
type stringConstants map[string]string

// evaluate returns the value of a string expression. A part that is not a constant becomes a line break,
// which no route has.
func (c stringConstants) evaluate(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.BasicLit:
		if value, err := strconv.Unquote(expr.Value); err == nil {
			return value
		}
	case *ast.Ident:
		if value, isKnown := c[expr.Name]; isKnown {
			return value
		}
	case *ast.BinaryExpr:
		return c.evaluate(expr.X) + c.evaluate(expr.Y)
	case *ast.SelectorExpr:
		if method, isMethod := strings.CutPrefix(expr.Sel.Name, "Method"); isMethod {
			return strings.ToUpper(method)
		}
	}
	return "\n"
}

func (c stringConstants) field(literal *ast.CompositeLit, name string) string {
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			if key, ok := pair.Key.(*ast.Ident); ok && key.Name == name {
				return c.evaluate(pair.Value)
			}
		}
	}
	return ""
}

func (r *nameReader) readGo(dir string) {
	positions := token.NewFileSet()
	var files []*ast.File
	for _, path := range r.glob(dir + "/*.go") {
		if isGoSource(path) {
			files = append(files, r.parse(positions, path))
		}
	}
	pkg, err := doc.NewFromFiles(positions, files, dir)
	require.NoError(r, err)
	add := func(names ...string) {
		for _, name := range names {
			r.add("Go", pkg.Name+"."+name)
		}
	}
	functions, values := pkg.Funcs, slices.Concat(pkg.Consts, pkg.Vars)
	for _, typ := range pkg.Types {
		functions, values = append(functions, typ.Funcs...), slices.Concat(values, typ.Consts, typ.Vars)
		add(typ.Name)
		for _, member := range goMembers(typ) {
			add(typ.Name + "." + member)
		}
	}
	for _, function := range functions {
		add(function.Name)
	}
	for _, value := range values {
		add(value.Names...)
	}
}

func goMembers(typ *doc.Type) (names []string) {
	for _, method := range typ.Methods {
		names = append(names, method.Name)
	}
	if structure, ok := typ.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType); ok {
		for _, field := range structure.Fields.List {
			for _, name := range field.Names {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

var (
	pythonExport  = regexp.MustCompile(`(?m)^    "(\w+)",$`)
	pythonFixture = regexp.MustCompile(`@pytest\.fixture.*\ndef ([a-z]\w*)`)
	pythonScope   = regexp.MustCompile(`^(?:class|def) (\w+)`)
	pythonMember  = regexp.MustCompile(`^    (?:def |async def )?([a-z]\w*)(?:\(|: )`)
)

func (r *nameReader) readPython() {
	const dir = "packaging/python/minikafka/"
	exports := matches(pythonExport, readFile(r.T, filepath.Join(r.root, dir, "__init__.py")))
	lines := r.lines(dir + "*.py")
	for _, name := range slices.Concat(exports, matches(pythonFixture, strings.Join(lines, "\n"))) {
		r.add("Python", name)
	}
	class := ""
	for _, line := range lines {
		if scope := matches(pythonScope, line); scope != nil {
			class = ""
			if strings.HasPrefix(line, "class") && slices.Contains(exports, scope[0]) {
				class = scope[0]
			}
		}
		if member := matches(pythonMember, line); member != nil && class != "" {
			r.add("Python", class+"."+member[0])
		}
	}
}

var (
	nodeExport = regexp.MustCompile(`^export \w+ (\w+)`)
	nodeMember = regexp.MustCompile(`^  (?:readonly |static |get )*(\w+)[?(<:]`)
)

func (r *nameReader) readNode() {
	typ := ""
	for _, line := range r.lines("packaging/node/*.d.ts") {
		for _, name := range matches(nodeExport, line) {
			typ = name
			r.add("Node.js", name)
		}
		for _, member := range matches(nodeMember, line) {
			r.add("Node.js", typ+"."+member)
		}
	}
}

var (
	javaType      = regexp.MustCompile(`^(|    )(public )?(?:\w+ )*(?:class|enum|record|@?interface) (\w+)`)
	javaMethod    = regexp.MustCompile(`^(    |        )public [^=(]* (\w+)\(`)
	javaAttribute = regexp.MustCompile(`^(    )\S+ (\w+)\(\) default `)
)

func (r *nameReader) readJava() {
	// publicTypes is keyed by the indentation of the members. A type that is not public has an empty name.
	publicTypes := map[string]string{}
	previous := ""
	for _, line := range r.lines("packaging/java/src/main/java/minikafka/*/*.java") {
		if typ := javaType.FindStringSubmatch(line); typ != nil {
			indentation, isPublic, name := typ[1], typ[2] != "", typ[3]
			publicTypes[indentation+"    "] = ""
			if isPublic && (indentation == "" || publicTypes[indentation] != "") {
				publicTypes[indentation+"    "] = name
				r.add("Java", name)
			}
		}
		for _, pattern := range []*regexp.Regexp{javaMethod, javaAttribute} {
			// A method that overrides another one is for the framework.
			member := pattern.FindStringSubmatch(line)
			if member != nil && publicTypes[member[1]] != "" && !strings.Contains(previous, "@Override") {
				r.add("Java", publicTypes[member[1]]+"."+member[2])
			}
		}
		previous = line
	}
}
