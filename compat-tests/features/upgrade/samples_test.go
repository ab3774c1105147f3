package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// The kinds of content that a state file and a backup have.
var (
	stateKinds = []string{
		"topic", "topic config", "cluster config", "broker config", "group config", "ACL", "quota", "user", "schema",
	}
	backupKinds = []string{
		"topic", "cluster config", "group config", "ACL", "quota", "schema", "schema ID",
		"committed record", "offset by time", "group offset", "share offset",
	}
)

// forEachRelease runs a subtest with a new copy of each release's samples.
func forEachRelease(t *testing.T, test func(t *testing.T, samples string)) {
	testtier.Require(t, testtier.CI)
	for _, commit := range brokerproc.Releases(t) {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			samples, archive := t.TempDir(), filepath.Join(brokerproc.ReleasesDir(), commit, samplesFile)
			output(t, exec.Command("tar", "-xzf", archive, "-C", samples))
			test(t, samples)
		})
	}
}

func recordedContent(t *testing.T, dataDir string) content {
	var recorded content
	require.NoError(t, json.Unmarshal([]byte(readFile(t, dataDir+".json")), &recorded))
	return recorded
}

func (n *node) requireContent(recorded content, kinds []string) {
	n.Helper()
	actual := n.content()
	for _, kind := range kinds {
		require.NotEmpty(n, recorded[kind], "the sample has no %s", kind)
		assert.Equal(n, recorded[kind], actual[kind], kind)
	}
	if n.Failed() {
		n.FailNow()
	}
}

func TestDataDirectoriesOpenWhole(t *testing.T) {
	for _, name := range []string{stoppedDir, killedDir, powerFailureDir} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachRelease(t, func(t *testing.T, samples string) { testDataDirectory(t, filepath.Join(samples, name)) })
		})
	}
}

func testDataDirectory(t *testing.T, dir string) {
	recorded := recordedContent(t, dir)
	kinds := slices.Sorted(maps.Keys(recorded))
	n := startNode(t, currentBinary(t), dir)
	n.requireContent(recorded, kinds)

	// The second start reads the old files together with those that the first one has written.
	n.check(n.broker.Kill())
	n.run()
	n.requireContent(recorded, kinds)

	n.requireRetryIsDeduplicated()
	n.requireOpenTransactionCommits()
	n.requireReleasedJobsAreDelivered()
	n.requireACLsApply()
	n.requireNewIDsAreUnused(recorded)
	require.Empty(t, n.broker.StorageRepairs(), "the node has taken old files for damaged")
}

// requireRetryIsDeduplicated sends the first batch of ordersTopic again, which has an idempotent producer.
func (n *node) requireRetryIsDeduplicated() {
	topic := n.topics()[ordersTopic]
	var batch kmsg.RecordBatch
	n.check(batch.ReadFrom(n.fetch(topic, 0, 0, false).RecordBatches))
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic.Topic, TopicID: topic.ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendTo(nil)}},
	}}
	resp, err := req.RequestWith(n.Context(), n.client.Broker(1))
	n.check(err)
	n.checkCode(resp.Topics[0].Partitions[0].ErrorCode)
	require.Zero(n, resp.Topics[0].Partitions[0].BaseOffset, "the offset of the retried batch")
}

func (n *node) requireOpenTransactionCommits() {
	transactions, err := n.admin.DescribeTransactions(n.Context(), openTransaction)
	n.check(err)
	open := transactions[openTransaction]
	req := kmsg.EndTxnRequest{
		TransactionalID: openTransaction, ProducerID: open.ProducerID, ProducerEpoch: open.ProducerEpoch, Commit: true,
	}
	resp, err := req.RequestWith(n.Context(), n.client)
	n.check(err)
	n.checkCode(resp.ErrorCode)

	n.Await("the records and the offset of the transaction", func(ctx context.Context) error {
		var keys []string
		for _, r := range n.records(n.topics()[paymentsTopic], 0, 0, true) {
			keys = append(keys, string(r.Key))
		}
		offsets, err := n.admin.FetchOffsets(ctx, ledgerGroup)
		n.check(err)
		offset, _ := offsets.Lookup(ordersTopic, 1)
		if !slices.Equal(keys, []string{"committed", openTransaction}) || offset.At != 1 {
			return fmt.Errorf("the keys are %q, and the offset is %d", keys, offset.At)
		}
		return nil
	})
}

func (n *node) requireReleasedJobsAreDelivered() {
	_, jobs := n.pollJobs(2)
	require.Equal(n, []int64{1, 4}, []int64{jobs[0].Offset, jobs[1].Offset})
	require.Greater(n, jobs[0].DeliveryCount(), int32(1))
}

// requireACLsApply also proves the user's password.
func (n *node) requireACLsApply() {
	topics, err := n.login().ListTopics(n.Context())
	n.check(err)
	require.Contains(n, topics, ordersTopic)
	require.NotContains(n, topics, paymentsTopic)
}

func (n *node) requireNewIDsAreUnused(recorded content) {
	producerID, _, err := n.Client().ProducerID(n.Context())
	n.check(err)
	require.NotRegexp(n, fmt.Sprintf(` id=%d `, producerID), recorded["producer"])

	var schema struct{ ID int }
	response := n.registry(http.MethodPost, "/subjects/shop.new/versions", map[string]string{"schema": `"bytes"`})
	n.check(json.Unmarshal([]byte(response), &schema))
	require.Greater(n, schema.ID, len(recorded["schema ID"]))
}

func TestBackupsRestoreWhole(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, samples string) {
		n := startNode(t, currentBinary(t), t.TempDir())
		url := filepath.Join(samples, backupDir)
		n.localCLI("backup", "verify", "latest", "--url", url)
		n.cli("backup", "restore", "latest", "--url", url)
		recorded := recordedContent(t, filepath.Join(samples, stoppedDir))
		n.requireContent(recorded, backupKinds)
		// A restore also sets the configs that the source's topics have inherited.
		require.Subset(t, n.content()["topic config"], recorded["topic config"])
	})
}

func TestStateFilesKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	for _, file := range []string{writtenState, exportedState} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			forEachRelease(t, func(t *testing.T, samples string) {
				n := startNode(t, currentBinary(t), t.TempDir())
				if file == exportedState { // It has no passwords.
					users := filepath.Join(t.TempDir(), "users.yaml")
					writeFile(t, users, fmt.Sprintf("{version: 1, users: {%s: {password: %s}}}",
						brokerproc.User, brokerproc.Password))
					n.cli("apply", "-f", users)
				}
				n.cli("apply", "-f", filepath.Join(samples, file))
				n.requireContent(recordedContent(t, filepath.Join(samples, stoppedDir)), stateKinds)
			})
		})
	}
}

func TestProfilesStillLogIn(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, samples string) {
		n := startNode(t, currentBinary(t), filepath.Join(samples, stoppedDir))
		n.home = filepath.Join(samples, homeDir)
		var recorded, actual []struct {
			Name             string
			BootstrapServers any
			Current          bool
		}
		n.check(json.Unmarshal([]byte(readFile(t, n.home+".json")), &recorded))
		n.check(json.Unmarshal([]byte(n.localCLI("profile", "list", "-o", "json")), &actual))
		require.NotEmpty(t, recorded[0].BootstrapServers)
		require.True(t, recorded[0].Current)
		require.Equal(t, recorded, actual)

		// The port in the profile belonged to the recorded node.
		topics := n.localCLI("topic", "list", "--profile", profileName, "--bootstrap-server", n.saslAddr)
		require.Contains(t, topics, ordersTopic)
		require.NotContains(t, topics, paymentsTopic, "an ACL hides this topic from the profile's user")
	})
}

func TestPolicyListsTheRecordedCommits(t *testing.T) {
	policy := readFile(t, filepath.Join(repositoryRoot(), "docs", "compatibility-policy.md"))
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([0-9a-f]{8})` \\|").FindAllStringSubmatch(policy, -1) {
		listed = append(listed, row[1])
	}
	require.ElementsMatch(t, brokerproc.Releases(t), listed,
		"each directory of testdata/releases needs a row in docs/compatibility-policy.md, and the reverse")
}
