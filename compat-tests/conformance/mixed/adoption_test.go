package mixed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// Mini Kafka replaces both Apache Kafka nodes on their own directories. The directories have no manifest,
// and the replicas may differ in retention and compaction. None of that is damage.
func TestInPlaceMigrationCausesNoRepair(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for name, stop := range map[string]func(*node) error{"clean": (*node).Stop, "kill": (*node).Kill} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, brokerproc.SingleController(apacheKafka, 2, append(twoBrokerProperties(),
				brokerproc.FrequentScrubs, "log.cleaner.backoff.ms=500", "log.retention.check.interval.ms=500",
				"log.initial.task.delay.ms=500", "log.flush.start.offset.checkpoint.interval.ms=500")...))
			c.startBrokers()
			c.connect()
			topics := c.writeTopicsOfEachKind()
			before := map[string][]string{}
			for _, topic := range topics {
				before[topic] = c.readAllCommitted(topic)
			}
			for _, n := range []*node{c.nodes[1], c.nodes[0]} { // The controller stops last.
				require.NoError(t, stop(n))
				n.Implementation = miniKafka
			}

			c.startBrokers()
			c.connect()
			c.awaitInSync()
			for _, topic := range topics {
				require.True(t, slices.Equal(before[topic], c.readAllCommitted(topic)), "%s has changed", topic)
			}
			c.writeTransactions("after", nil)
			for _, n := range c.nodes {
				n.AwaitScrubbedAndHealthy(t)
				require.Empty(t, n.StorageRepairs(), "node %d", n.ID)
			}
		})
	}
}

func (c *cluster) readAllCommitted(topic string) []string {
	ctx, cancel := c.timeoutContext()
	defer cancel()
	return c.readCommitted(ctx, topic, 0)
}

// writeTopicsOfEachKind fills replicated topics and the internal topics, and returns the former after both
// replicas have applied compaction, retention and DeleteRecords.
func (c *cluster) writeTopicsOfEachKind() (topics []string) {
	ctx, cancel := c.timeoutContext()
	defer cancel()
	topics = []string{"in", "compacted", "retained", "trimmed"}
	for _, topic := range topics {
		c.createTopic(c.nodes[0], topic, "2", []int32{2, 1}, []int32{1, 2})
	}
	c.writeTransactions("before", nil)
	var offsets kadm.Offsets
	offsets.AddOffset("trimmed", 0, 5, -1)
	c.Await("an offset commit", func(ctx context.Context) error { return c.admin.CommitAllOffsets(ctx, "g", offsets) })
	for _, topic := range topics[1:] {
		for i := range 12 { // Three records fill a segment.
			r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, i%5), Value: make([]byte, 300_000)}
			_, _ = rand.Read(r.Value) // Random data defeats compression.
			require.NoError(c.t, c.sharedClient.ProduceSync(ctx, r).FirstErr())
		}
	}
	deleted, err := c.admin.DeleteRecords(ctx, offsets)
	require.NoError(c.t, errors.Join(err, deleted.Error()))
	for topic, configs := range map[string][]kadm.AlterConfig{
		"compacted": {{Name: "cleanup.policy", Value: new("compact")}},
		"retained":  {{Name: "retention.bytes", Value: new("2000000")}},
	} {
		altered, err := c.admin.AlterTopicConfigs(ctx, configs, topic)
		require.NoError(c.t, err)
		require.NoError(c.t, altered[0].Err)
	}
	for _, n := range c.nodes {
		c.Await("compaction, retention and DeleteRecords", func(context.Context) error {
			return errors.Join(
				checkCheckpointEntry(n, "cleaner-offset-checkpoint", "compacted 0 9"),
				checkCheckpointEntry(n, "log-start-offset-checkpoint", "trimmed 0 5"),
				checkSegmentDeleted(n, "trimmed"), checkSegmentDeleted(n, "retained"))
		})
	}
	return topics
}

func checkCheckpointEntry(n *node, file, entry string) error {
	data, err := os.ReadFile(filepath.Join(n.Dir, "data", file))
	if err == nil && !strings.Contains(string(data), "\n"+entry+"\n") {
		err = fmt.Errorf("%s of node %d lacks %q: %q", file, n.ID, entry, data)
	}
	return err
}

func checkSegmentDeleted(n *node, topic string) error {
	_, err := os.Stat(filepath.Join(n.Dir, "data", topic+"-0", "00000000000000000000.log"))
	if err == nil {
		return fmt.Errorf("node %d still has the first segment of %s", n.ID, topic)
	}
	return nil
}
