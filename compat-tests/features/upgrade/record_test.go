package upgrade

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

var commitToRecord = flag.String("record", "", "commit whose samples and names TestRecord adds to testdata/releases")

// The files of a release.
const (
	samplesFile = "samples.tar.gz"
	namesFile   = "names.txt"
)

// The paths in samplesFile. The content of the data directory NAME is in NAME.json. The other samples come
// from the node of stoppedDir.
const (
	stoppedDir      = "stopped"
	killedDir       = "killed"
	powerFailureDir = "power-failure"
	backupDir       = "backup"
	writtenState    = "state/state.yaml"
	exportedState   = "exported.yaml"
	homeDir         = "home"
	profileName     = "shop"
)

func repositoryRoot() string { return filepath.Dir(brokerproc.CompatTestsDir()) }

func TestRecord(t *testing.T) {
	if *commitToRecord == "" {
		t.Skip("this is the recorder; select a commit with -record")
	}
	git := func(args ...string) string {
		return output(t, exec.Command("git", append([]string{"-C", repositoryRoot()}, args...)...))
	}
	commit := git("rev-parse", "--verify", *commitToRecord+"^{commit}")[:8]
	release := filepath.Join(brokerproc.ReleasesDir(), commit)
	require.NoDirExists(t, release, "commit %s is already recorded", commit)
	binary := brokerproc.BinaryOf(t, commit)

	source, archive := t.TempDir(), filepath.Join(t.TempDir(), "source.tar")
	git("archive", "--output", archive, commit)
	output(t, exec.Command("tar", "-xf", archive, "-C", source))
	names := publicNames(t, source, binary)

	samples := t.TempDir()
	recordStop(t, binary, samples)
	recordKill(t, binary, samples)
	recordPowerFailure(t, binary, samples)

	require.NoError(t, os.MkdirAll(release, 0o755))
	writeFile(t, filepath.Join(release, namesFile), strings.Join(names, "\n")+"\n")
	// The POSIX format keeps exact modification times. The reserve files are only zeros, and a node recreates them.
	output(t, exec.Command("tar", "--format=posix", "--sort=name", "--owner=0", "--group=0", "--exclude=.reserve-*",
		"-czf", filepath.Join(release, samplesFile), "-C", samples, "."))
}

func startFilledNode(t *testing.T, binary, dataDir string, properties ...string) *node {
	httpAddr := brokerproc.MustFreeAddr(t)
	n := startNode(t, binary, dataDir, append(properties,
		"minikafka.http.listeners="+httpAddr,
		"minikafka.http.test.api.enable=true",
		// The metadata is then partly in a snapshot.
		"metadata.log.max.record.bytes.between.snapshots=2048",
		// An active segment's indexes have this size.
		"log.index.size.max.bytes=4096",
	)...)
	n.fill(httpAddr)
	return n
}

func (n *node) saveContent(path string) {
	encoded, err := json.MarshalIndent(n.content(), "", " ")
	n.check(err)
	writeFile(n.T, path+".json", string(encoded))
}

func recordStop(t *testing.T, binary, samples string) {
	dir := filepath.Join(samples, stoppedDir)
	n := startFilledNode(t, binary, dir)
	n.cli("backup", "create", "--url", filepath.Join(samples, backupDir))
	n.check(os.CopyFS(filepath.Join(samples, filepath.Dir(writtenState)), os.DirFS("testdata/state")))
	writeFile(t, filepath.Join(samples, exportedState), n.cli("export"))

	n.home = filepath.Join(samples, homeDir)
	n.localCLI("profile", "create", profileName, "-b", n.saslAddr, "-X", "security.protocol=SASL_PLAINTEXT",
		"-X", "sasl.mechanism=SCRAM-SHA-256",
		"-X", "sasl.username="+brokerproc.User, "-X", "sasl.password="+brokerproc.Password)
	n.localCLI("profile", "use", profileName)
	writeFile(t, n.home+".json", n.localCLI("profile", "list", "-o", "json"))

	n.saveContent(dir)
	n.check(n.broker.Stop())
}

func recordKill(t *testing.T, binary, samples string) {
	dir := filepath.Join(samples, killedDir)
	n := startFilledNode(t, binary, dir)
	n.saveContent(dir)
	n.check(n.broker.Kill())
}

// recordPowerFailure keeps only what a durable node has synced. After a kill, a directory also has the rest.
func recordPowerFailure(t *testing.T, binary, samples string) {
	disk := loopdisk.New(t, 1024)
	dir := filepath.Join(disk.Dir, powerFailureDir)
	n := startFilledNode(t, binary, dir, "log.flush.interval.messages=1")
	n.saveContent(filepath.Join(samples, powerFailureDir))
	n.check(n.broker.CutPower(disk))
	disk.Remount()
	output(t, exec.Command("cp", "-a", dir, samples))
}
