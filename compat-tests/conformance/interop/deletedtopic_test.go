//go:build kafka

package interop

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// minikafka retains a deleted topic's logs, and saves its offsets under a private key in __consumer_offsets.
// Apache Kafka must remove the former, and skip the latter without losing the group's other offsets.
func TestApacheKafkaStartsWithRetainedDeletedTopic(t *testing.T) {
	t.Parallel()
	n := newNode(t, dynamicQuorum, 1, "offsets.topic.num.partitions=1")
	n.formatStorage()
	n.start(miniKafka)
	for _, topic := range []string{"gone", "kept"} {
		n.createTopic(topic, 1)
		n.produce(&ackedRecords{}, topic, 1, 1000)
		n.commitOffsets("g", topic, 3)
	}
	n.deleteTopic("gone")
	n.waitFor("the saved offset", func() bool {
		for _, data := range n.readFiles(func(p string) bool { return strings.Contains(p, "__consumer_offsets-0") }) {
			if bytes.Contains(data, []byte("\x00\x00\x00\x00\x00\x01g")) { // The partition and the group end its key.
				return true
			}
		}
		return false
	})
	n.commitOffsets("g", "kept", 7)
	n.stop()
	require.NotEmpty(t, n.globLogDirs("gone-0.*-delete/*.deletion.deleted"))

	require.NoError(t, n.Configure("log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=0"))
	n.start(apacheKafka)
	require.Equal(t, int64(7), n.committedOffset("g", "kept"))
	n.waitFor("the removal of the deleted log", func() bool { return len(n.globLogDirs("gone-*")) == 0 })
	n.stop()
}
