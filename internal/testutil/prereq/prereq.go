// Package prereq gives tests the software that they need besides Go. The script
// compat-tests/prerequisites checks and installs it.
package prereq

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"minikafka/internal/testutil/testtier"
)

// Name is an argument of compat-tests/prerequisites, which has a function need_NAME for each.
type Name string

// The prerequisites of Go tests.
const (
	Root       Name = "root"       // Root's privileges, and ip, nft, strace, losetup, mkfs.ext4, curl and openssl.
	Kafka      Name = "kafka"      // A JDK, and the jars of Apache Kafka's broker and tools.
	Maven      Name = "maven"      // A Java runtime, and the commands mvn and curl.
	Langs      Name = "langs"      // The Python, Node.js and Java clients of clients/langs.
	Kcat       Name = "kcat"       // The command kcat.
	Jq         Name = "jq"         // The command jq.
	DuckDB     Name = "duckdb"     // The command duckdb.
	OpenSSL    Name = "openssl"    // The command openssl.
	Systemd    Name = "systemd"    // The command systemd-analyze.
	CC         Name = "cc"         // A C compiler.
	Prometheus Name = "prometheus" // The commands prometheus and promtool.
	Podman     Name = "podman"     // podman, and the packages that docker/build.sh needs.
	Docker     Name = "docker"     // Docker Engine and Compose.
	Helm       Name = "helm"       // The command helm.
	Kubernetes Name = "kubernetes" // A control plane and kubectl.
	Kubelet    Name = "kubelet"    // A container runtime and DNS for a kubelet.
	S3         Name = "s3"         // SeaweedFS and rclone.

	// These belong to the packages of compat-tests with the same names.
	ConfigCenters Name = "configcenters"
	Fixtures      Name = "fixtures"
	KafkaTests    Name = "kafkatests"
	PublishedBugs Name = "publishedbugs"
	Redrive       Name = "redrive"
	Schemas       Name = "schemas"

	// PublishedBugsNode has the Node.js clients of publishedbugs. PublishedBugs has the Python clients.
	PublishedBugsNode Name = "publishedbugsnode"
)

// Product names a third-party product of compat-tests/clients/ecosystem.
func Product(product string) Name { return Name("product:" + product) }

// Commit names the binary of an earlier commit, compat-tests/.cache/commits/minikafka-HASH.
func Commit(hash string) Name { return Name("commit:" + hash) }

// installedVariable lists the prerequisites that this process or its parent has checked. A child in
// a sandbox could not repeat the checks that use the network.
const installedVariable = "MINIKAFKA_TEST_INSTALLED"

//nolint:gochecknoglobals // The tests of a process share the results.
var (
	mu       sync.Mutex
	failures = map[Name]error{}
)

// Need installs the prerequisites that are missing, and fails the test if that is impossible. It
// adds their commands to PATH. The test's lowest level becomes ci, because quick needs only Go.
func Need(t testing.TB, names ...Name) {
	t.Helper()
	testtier.Require(t, testtier.CI)
	if err := installAll(names); err != nil {
		t.Fatal(err)
	}
}

func installAll(names []Name) error {
	mu.Lock()
	defer mu.Unlock()
	for _, name := range names {
		isInstalled := slices.Contains(strings.Fields(os.Getenv(installedVariable)), string(name))
		if !isInstalled && failures[name] == nil {
			failures[name] = install(name)
		}
		if failures[name] != nil {
			return failures[name]
		}
	}
	return nil
}

func install(name Name) error {
	dir, err := compatTestsDir()
	if err != nil {
		return err
	}
	script := exec.Command(filepath.Join(dir, "prerequisites"), string(name)) //nolint:gosec // It is our script.
	if out, err := script.CombinedOutput(); err != nil {
		return fmt.Errorf("missing prerequisite %s; run `compat-tests/prerequisites %[1]s` as root: %w\n%s",
			name, err, out)
	}
	path := os.Getenv("PATH")
	commands := filepath.Join(dir, ".cache", string(name), "bin")
	if _, err := os.Stat(commands); err == nil {
		path = commands + string(os.PathListSeparator) + path
	}
	return errors.Join(
		os.Setenv("PATH", path),
		os.Setenv("LC_ALL", "C.UTF-8"), // Java defaults to ASCII without a locale.
		os.Setenv(installedVariable, os.Getenv(installedVariable)+" "+string(name)),
	)
}

// compatTestsDir searches upward from the working directory, because -trimpath removes source paths.
func compatTestsDir() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		candidate := filepath.Join(dir, "compat-tests")
		if _, err := os.Stat(filepath.Join(candidate, "go.mod")); err == nil {
			return candidate, nil
		}
	}
	return "", errors.Join(err, errors.New("the working directory is outside the repository"))
}
