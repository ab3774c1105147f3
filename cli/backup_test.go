package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/admin/backup"
	"minikafka/internal/testutil/testcluster"
)

// runLine executes a command line without quoted arguments.
func (t testCLI) runLine(line string) string {
	t.Helper()
	return t.run("", strings.Fields(line)...)
}

func TestBackupRestoresClusterWithACLsQuotasAndOffsets(t *testing.T) {
	secured := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	}
	s := startBrokerAndCLI(t, secured...)
	t.Setenv(backupURLEnvVar, filepath.Join(t.TempDir(), "backups"))
	require.Regexp(t, "does not exist.*\nstatus 4", s.runLine("backup list"))
	for _, line := range []string{
		"topic create orders -c retention.ms=30d", "produce orders a b c",
		"group reset billing --topic orders --to 2 --create",
		"acl allow alice read --topic orders", "config set log.cleaner.backoff.ms=2000",
		"quota set producer_byte_rate=1MB consumer_byte_rate=2MB --user alice",
	} {
		require.NotContains(t, s.runLine(line), "status", line)
	}
	require.NotContains(t, s.run("hunter2", "user", "create", "alice"), "status")
	require.Regexp(t, `^Created backup 000001-\S+: 1 topic .* 1 group.\nNot in the backup:\n(?s:.*)SCRAM .*: alice\n`,
		s.runLine("backup create"))
	require.Regexp(t, `\n000001-\S+ +complete .* manual\n$`, s.runLine("backup list"))
	require.Regexp(t, `\norders +1 +1 +3 (?s:.*)\nbilling +consumer +1\n`, s.runLine("backup show 1"))
	require.Contains(t, s.runLine("backup verify latest"), "is intact: verified 3 objects")
	state := s.runLine("backup show --state-file")
	require.Equal(t, "No differences.\n", s.run(state, "diff", "-f", "-"))
	require.Contains(t, s.runLine("backup restore latest"), "status 1", "a restore never overwrites a topic")
	require.Regexp(t, "Restored 1 topic", s.runLine("backup restore 1 --topic orders --as copy"))
	require.Equal(t, "a\nb\nc\n", s.runLine("consume copy -o value"))

	open := newTestCLI(t, startBroker(t).Addr)
	require.Regexp(t, "no authorizer(?s:.*)--skip acls\nstatus 1", open.runLine("backup restore latest"))
	require.NotContains(t, open.runLine("topic list"), "orders")
	require.Contains(t, open.runLine("backup restore latest --skip acls"), "Restored 1 topic")

	s = startBrokerAndCLI(t, secured...)
	s.runLine("quota set producer_byte_rate=5MB --user alice")
	require.Regexp(t, "create acl User:alice(?s:.*)Dry run", s.runLine("backup restore latest --dry-run"))
	require.NotContains(t, s.runLine("acl list")+s.runLine("topic list"), "orders")
	require.Regexp(t, "Restored 1 topic(?s:.*)keeps its own value .*producer_byte_rate: 5000000 -> 1000000",
		s.runLine("backup restore latest"))
	require.Equal(t, "update quota user=alice (producer_byte_rate: 5000000 -> 1000000)\nfound 1 difference\nstatus 5\n",
		s.run(state, "diff", "-f", "-"))
	require.Regexp(t, `orders +0 +2 `, s.runLine("group show billing"))
	require.Equal(t, "a\nb\nc\n", s.runLine("consume orders -o value"))
}

func TestBackupCommandsReportGaps(t *testing.T) {
	b := startBroker(t)
	s, dir := newTestCLI(t, b.Addr), t.TempDir()
	t.Setenv(backupURLEnvVar, dir)
	s.runLine("produce orders a b c")
	s.runLine("group reset billing --topic orders --to 1 --create")
	resume := b.InjectFault(testcluster.Fault{API: "Fetch", Error: "KAFKA_STORAGE_ERROR"})
	created := make(chan string, 1)
	go func() { created <- s.runLine("backup create") }()
	require.Eventually(t, func() bool {
		running, err := filepath.Glob(filepath.Join(dir, "backups/*/running"))
		return err == nil && len(running) > 0
	}, time.Minute, 10*time.Millisecond)
	s.runLine("topic trim orders --before 2")
	resume()
	const gap = "group billing would skip offsets 1 to 1 of partition orders-0"
	require.Regexp(t, "^Created backup(?s:.*)"+gap+".*\n.*has-gaps.*\nstatus 5", <-created)
	require.Regexp(t, "^Backup .* has gaps(?s:.*)"+gap+".*\n.*has-gaps.*\nstatus 5", s.runLine("backup verify"))
	require.Regexp(t, `\n000001-\S+ +has-gaps `, s.runLine("backup list"))
	require.Contains(t, s.runLine("backup list -o yaml"), `state: "has-gaps"`)
	restored := s.runLine("backup restore latest --topic orders --as copy")
	require.Regexp(t, "Restored 1 topic(?s:.*)the backup has gaps: "+gap, restored)
	require.NotContains(t, restored, "\nstatus")
}

func TestCommandsReportIncompleteRestore(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s, url := newTestCLI(t, b.Addr), " --url "+t.TempDir()
	for _, line := range []string{"produce orders tea", "backup create" + url} {
		require.NotContains(t, s.runLine(line), "status", line)
	}
	restoreCopy := "backup restore 1 --topic orders --as copy" + url
	removeFault := b.InjectFault(testcluster.Fault{API: "Produce", Error: "TOPIC_AUTHORIZATION_FAILED"})
	require.Contains(t, s.runLine(restoreCopy), "status 1")
	removeFault()

	const explanation = "(?s)Its restore started at .* is not complete.*`minikafka backup restore .*--as=copy` again"
	for _, step := range [][2]string{
		{"topic list copy", ` restore incomplete  .*\n$`},
		{"produce copy milk -X delivery.timeout.ms=1000", explanation},
		{"topic purge copy", explanation},
		{restoreCopy, `Restored 1 topic .*; group offsets were handled by the first run.\n`},
		{"topic list copy", ` ok  .*\n$`},
		{"consume copy -o value", `^tea\n$`},
	} {
		require.Regexp(t, step[1], s.runLine(step[0]), step[0])
	}
}

func TestBackupCommandsReportDamageAndMistakes(t *testing.T) {
	s := startBrokerAndCLI(t)
	dir := t.TempDir()
	require.Regexp(t, "missing --url.*\nstatus 2", s.runLine("backup create"))
	t.Setenv(backupURLEnvVar, dir)
	require.Regexp(t, "has no complete backup.*\nstatus 4", s.runLine("backup restore latest"))
	s.runLine("produce orders a")
	var created backup.Details
	require.NoError(t, json.Unmarshal([]byte(s.runLine("backup create -o json")), &created))
	for line, want := range map[string]string{
		"backup create --topic oders":                 "does not exist.*\nstatus 4",
		"backup create --exclude (":                   "invalid expression.*\nstatus 2",
		"backup create --rate fast":                   "invalid --rate.*\nstatus 2",
		"backup create --url s3://id:hunter2@bucket":  "^invalid store URL: [^2]*credentials[^2]*\nstatus 2",
		"backup adopt":                                "no scheduled backups.*\nstatus 4",
		"backup show 7":                               "has no backup \"7\".*\nstatus 4",
		"backup show ../../etc":                       "has no backup.*\nstatus 4",
		"backup delete latest":                        "specify the ID.*\nstatus 2",
		"backup delete 1 --dry-run":                   "^Would delete .*\nDry run: would free .* in 1 object",
		"backup restore 1 --skip users":               "invalid --skip.*\nstatus 2",
		"backup list -o yaml -b 127.0.0.1:1":          "state: \"complete\"",
		"backup restore 1 --topic oders --as another": "oders(?s:.*)status",
	} {
		require.Regexp(t, want, s.runLine(line), line)
	}
	pack := "data/" + string(created.ID) + "/000001"
	require.NoError(t, os.Remove(filepath.Join(dir, pack)))
	require.Regexp(t, "^Object "+pack+" is missing; it has records of orders.\n.*\nstatus 5",
		s.runLine("backup verify"))
	require.Regexp(t, pack+" is missing.*\nstatus 1", s.runLine("backup restore 1 --topic orders --as copy"))
	require.NotContains(t, s.runLine("topic list"), "copy")
	require.Contains(t, s.runLine("backup delete 1 --allow-data-loss"), "Complete backups left: 0.")
	require.Equal(t, dir+" has no backups.\n", s.runLine("backup list"))
}

func TestBackupDeleteAsksOnTerminalAndKeepsLastBackupInScript(t *testing.T) {
	t.Parallel()
	s, other, dir := startBrokerAndCLI(t), startBrokerAndCLI(t), t.TempDir()
	url := " --url " + dir
	s.runLine("produce orders a")
	for _, flags := range []string{"", "", "", " --topic orders"} {
		require.Contains(t, s.runLine("backup create"+url+flags), "Created backup")
	}
	require.Contains(t, other.runLine("backup create"+url), "Created backup")

	require.Regexp(t, `backup store .*\n.*deletes backup 000001-.* 1 topic(?s:.*)status 1`,
		s.runOnTerminal("n\n", "backup", "delete", "1", "--url", dir))
	require.Contains(t, s.runOnTerminal("y\n", "backup", "delete", "1", "--url", dir), "Deleted backup 000001")
	// Neither the partial backup nor that of another cluster replaces them.
	require.Regexp(t, `^this deletes backup 000003-.*last complete backup.*--allow-data-loss\n.*\nstatus 1`,
		s.runLine("backup delete 2 3 --yes"+url))
	require.Contains(t, s.runLine("backup delete 2 4"+url), "Deleted backup 000002")
	require.Contains(t, s.runLine("backup delete 3 --allow-data-loss"+url), "Deleted backup 000003")
}

func TestBackupDeleteKeepsLastBackupOfDeletedTopic(t *testing.T) {
	t.Parallel()
	s, url := startBrokerAndCLI(t), " --url "+t.TempDir()
	s.prepare("produce gone a", "produce again a", "produce kept a", "topic create empty",
		"backup create"+url, "backup create"+url, "topic delete gone again empty", "produce again b",
		"backup create"+url)

	const loss = `^this deletes backup 000002-.*since: again, gone; this requires --allow-data-loss\n`
	require.Regexp(t, loss+".*\nstatus 1", s.runLine("backup delete 1 2"+url))
	s.prepare("backup delete 1" + url)
	require.Regexp(t, "(?m)"+loss, s.runLine("backup delete 2 --dry-run"+url))

	// A restored topic has another ID, but the same records.
	s.prepare("backup restore 2 --topic gone"+url, "backup create"+url)
	require.Contains(t, s.runLine("backup delete 2"+url), "since: again;")
	s.prepare("backup delete 2 --allow-data-loss" + url)
}
