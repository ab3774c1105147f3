package archtest

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// packageSet is a list of package patterns, separated by spaces. A pattern is a directory of the
// module. With the suffix "/...", it also matches the directories below.
type packageSet string

func (s packageSet) contains(pkg string) bool {
	for pattern := range strings.FieldsSeq(string(s)) {
		dir, recursive := strings.CutSuffix(pattern, "/...")
		if pkg == dir || recursive && strings.HasPrefix(pkg, dir+"/") {
			return true
		}
	}
	return false
}

// The package sets that the rules share. Each ends with a space, so that they can be concatenated.
const (
	libraries   = "internal/lib/... "
	definitions = "internal/spec/... " + activity
	activity    = "internal/diagnosis/activity "
	explain     = "internal/diagnosis/explain "

	// A component needs its own edge to the definitions of a feature, so that features do not spread.
	mirrorSpec   = "internal/spec/mirrorspec "
	registrySpec = "internal/spec/registryspec "
	coreSpecs    = "internal/spec/catchup internal/spec/diskusage internal/spec/groupmember " +
		"internal/spec/groupreport " +
		"internal/spec/health internal/spec/history internal/spec/minisr internal/spec/privatetag " +
		"internal/spec/sharestats internal/spec/topics internal/spec/userspec " + activity

	nodeBase    = coreSpecs + "protocol config internal/server/metadata "
	coordinator = "internal/server/coordinator "
	components  = nodeBase + "logstore replication/... controller/... groupcoord/... internal/server/... "

	// recordIO is the part of the record engine that needs no administration code, so a node may use it.
	recordIO = "records/recordreader records/recordwriter "

	// clientSide code reaches a node only through the Kafka protocol.
	clientSide = definitions + explain + "protocol config internal/kclient/... lock admin/... records/... "
	node       = components + definitions + recordIO + "handlers internal/kclient/... "
	embedding  = "broker broker/brokerconsole broker/brokermetrics broker/brokerregistry broker/brokertasks "
)

// aboveInternal are the packages that no rule for product code in internal may allow.
const aboveInternal packageSet = "handlers broker/... brokertest/... admin/... console cli/... cmd/..."

// importRule lists what some packages may import from this module, in addition to the libraries and
// to the other packages of the same rule.
type importRule struct{ packages, mayImport packageSet }

// importRules returns the import policy. The first rule that contains a package applies to it.
// No product code in internal is above the broker; see aboveInternal.
func importRules() []importRule {
	return []importRule{
		{libraries, ""},
		{definitions, ""},
		{explain, definitions},
		{"protocol", ""},
		{"config/...", definitions},

		// The components of a node.
		{"internal/server/metadata", coreSpecs + mirrorSpec + "protocol"},
		{"internal/server/security", nodeBase},
		{"internal/server/telemetry", nodeBase},
		{"logstore/...", coreSpecs + "protocol"},
		{"replication/mirror", nodeBase + mirrorSpec + "logstore replication internal/kclient/fetchsession"},
		{"replication/...", nodeBase + mirrorSpec + "logstore"},
		{"controller/fsm", nodeBase + mirrorSpec},
		{"controller/...", nodeBase + "controller/fsm logstore"},
		{"internal/server/lifecycle", nodeBase + "controller"},
		{coordinator, coreSpecs + "protocol"},
		{"internal/server/txncoord", nodeBase + coordinator},
		{"internal/server/sharecoord", nodeBase + coordinator},
		{"internal/server/sharecoord/sharefetch", nodeBase + "internal/server/sharecoord logstore replication"},
		{"groupcoord/...", nodeBase + coordinator + "internal/server/sharecoord"},
		{"internal/server/schemaregistry internal/server/registryapi",
			nodeBase + coordinator + mirrorSpec + registrySpec + "controller/fsm internal/server/security"},
		{"handlers", node},
		{"broker broker/internal/...", node + explain},
		{"broker/brokerregistry broker/brokermetrics", "internal/server/... broker/internal/metrics"},

		// Clients. They configure TLS and SASL with the same code as a listener.
		{"internal/kclient/properties", definitions + "config internal/server/security"},
		{"internal/kclient/...", definitions + "protocol"},
		{"lock", definitions + "internal/kclient/..."},
		{recordIO, definitions + "protocol internal/kclient/..."},
		{"records/...", clientSide},
		{"admin/...", clientSide},
		{"console", clientSide},

		// Packages that combine a node with clients.
		{"broker/brokertasks", clientSide + "broker internal/server/security"},
		{"broker/brokerconsole", clientSide + "broker internal/server/security console"},
		{"cli/server cli/dumplog",
			components + clientSide + embedding + "cli/... console"},
		{"cli/...", clientSide + "internal/server/security console"},
		{"cmd/minikafka", "cli/..."},

		// No other rule allows internal/testutil, so the binary cannot link it.
		{"internal/testutil/...", clientSide + "broker"},
		{"brokertest/...", clientSide + "broker internal/testutil/..."},
		{"broker/integration/...", ""}, // These packages have only tests.
	}
}

// exemptFromImportPolicy reports whether the file is a test or developer tooling.
func exemptFromImportPolicy(s Source) bool {
	return s.Test || packageSet("devtools/...").contains(s.Package)
}

// ImportViolations returns the imports that violate importRules.
func ImportViolations(sources []Source) []string {
	rules := importRules()
	ruleOf := func(pkg string) int {
		return slices.IndexFunc(rules, func(r importRule) bool { return r.packages.contains(pkg) })
	}
	var violations []string
	for _, s := range sources {
		if exemptFromImportPolicy(s) {
			continue
		}
		rule := ruleOf(s.Package)
		if rule < 0 {
			violations = append(violations,
				fmt.Sprintf("%s: no import rule covers %s; see devtools/archtest/imports.go", s.Path, s.Package))
			continue
		}
		allowed := libraries + rules[rule].mayImport
		for _, pkg := range s.moduleImports() {
			if ruleOf(pkg) != rule && !allowed.contains(pkg) {
				violations = append(violations, fmt.Sprintf("%s: %s may not import %s", s.Path, s.Package, pkg))
			}
		}
	}
	return violations
}

// restrictedLibraries maps an import path prefix to the packages that may import it.
func restrictedLibraries() map[string]packageSet {
	const kafkaClients = "internal/kclient/... admin/... records/... cli/... console lock " +
		"brokertest/... internal/testutil/..."
	return map[string]packageSet{
		"go.etcd.io/raft/v3":                 "controller",
		"github.com/prometheus/":             "broker/brokermetrics",
		"github.com/spf13/cobra":             "cmd/minikafka cli/...",
		"go.yaml.in/yaml/v3":                 "admin/apply cli/...",
		"github.com/HdrHistogram/":           "cli/benchmark",
		"github.com/aws/":                    "internal/lib/objstore internal/lib/awslogin",
		"github.com/twmb/franz-go/pkg/kgo":   kafkaClients + " broker/internal/testapi",
		"github.com/twmb/franz-go/pkg/kadm":  kafkaClients,
		"github.com/twmb/franz-go/pkg/kfake": "",
		// Prevents the linker from removing unused methods, which adds 4 MB.
		"text/template": "",
		// Imports text/template, so a test generates the man pages.
		"github.com/spf13/cobra/doc": "",
	}
}

// LibraryViolations returns the imports of restricted libraries by packages that may not use them.
func LibraryViolations(sources []Source) []string {
	libraries := restrictedLibraries()
	var violations []string
	for _, s := range sources {
		if exemptFromImportPolicy(s) {
			continue
		}
		for _, library := range s.Imports() {
			for prefix, importers := range libraries {
				if strings.HasPrefix(library, prefix) && !importers.contains(s.Package) {
					violations = append(violations,
						fmt.Sprintf("%s: %s may not import %s", s.Path, s.Package, library))
				}
			}
		}
	}
	return violations
}

// coreModules returns the modules that packages broker and brokertest may link. A user's test compiles and links
// each of them, so a feature that needs another module belongs in an optional component (docs/architecture.md).
// The list includes the dependencies of these modules.
func coreModules() []string {
	return []string{
		Module(),
		"github.com/go-jose/go-jose/v4",
		"github.com/klauspost/compress",
		"github.com/pierrec/lz4/v4",
		"github.com/twmb/franz-go",
		"github.com/twmb/franz-go/pkg/kadm",
		"github.com/twmb/franz-go/pkg/kmsg",
		"github.com/xdg-go/scram",
		"github.com/xdg-go/stringprep",
		"go.etcd.io/raft/v3",
		"golang.org/x/crypto",
		"golang.org/x/oauth2",
		"golang.org/x/sync",
		"golang.org/x/sys",
		"golang.org/x/text",
		"google.golang.org/protobuf",
	}
}

// optionalPackages are the packages of the optional components, which broker and brokertest must not link.
const optionalPackages packageSet = "admin/... cli/... console internal/lib/objstore " +
	"internal/lib/schemaformat/... internal/server/schemaregistry"

// RecompilationViolations returns the test imports that make Go compile packages a second time. In-package
// tests are compiled into their package, so Go recompiles each dependency of the tests that imports it.
func RecompilationViolations(sources []Source) []string {
	imports, hasInPackageTests := map[string][]string{}, map[string]bool{}
	for _, s := range sources {
		if !s.Test {
			imports[s.Package] = append(imports[s.Package], s.moduleImports()...)
		} else if !strings.HasSuffix(s.file.Name.Name, "_test") {
			hasInPackageTests[s.Package] = true
		}
	}
	var violations []string
	for _, s := range sources {
		if !s.Test || !hasInPackageTests[s.Package] {
			continue
		}
		// A small helper package, named like net/http/httptest, is cheap to compile.
		helper := s.Package + "/" + path.Base(s.Package) + "test"
		for _, pkg := range s.moduleImports() {
			if pkg != s.Package && pkg != helper && dependsOn(imports, pkg, s.Package, map[string]bool{}) {
				violations = append(violations, fmt.Sprintf(
					"%s: %s depends on %s and would be compiled again; move the test to broker/integration",
					s.Path, pkg, s.Package))
			}
		}
	}
	return violations
}

// dependsOn reports whether pkg imports target, directly or indirectly. It skips the packages in visited.
func dependsOn(imports map[string][]string, pkg, target string, visited map[string]bool) bool {
	if visited[pkg] {
		return false
	}
	visited[pkg] = true
	return slices.ContainsFunc(imports[pkg], func(imported string) bool {
		return imported == target || dependsOn(imports, imported, target, visited)
	})
}
