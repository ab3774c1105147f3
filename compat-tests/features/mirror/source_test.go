package mirror

import (
	"context"
	"path/filepath"
	"syscall"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/harness/brokerproc"
)

// startMirror mirrors all topics of source into a new single-node cluster, and waits until the
// given topics are copied.
func startMirror(source *site, topics ...string) (destination *site) {
	source.t.Helper()
	destination = startSite(source.t, 1)
	destination.mirror("create", mirrorName, "--from", source.Addr())
	for _, topic := range topics {
		awaitCopy(source, destination, topic)
	}
	return destination
}

// partitionDir returns the directory of partition 0 on the first node.
func (s *site) partitionDir(topic string) string {
	return filepath.Join(s.Nodes[0].Dir, "data", topic+"-0")
}

// setTopicConfig sets one config of a topic.
func (s *site) setTopicConfig(topic, key, value string) {
	s.t.Helper()
	resp, err := s.admin.AlterTopicConfigs(s.t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	require.NoError(s.t, err)
	require.NoError(s.t, resp[0].Err, resp[0].ErrMessage)
}

// deleteRecords advances the log start offset of partition 0.
func (s *site) deleteRecords(topic string, before int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	resp, err := s.admin.DeleteRecords(s.t.Context(), offsets)
	require.NoError(s.t, err)
	return resp.Error()
}

// replaceCluster restarts a single-node source with an empty disk and a new cluster ID.
func (s *site) replaceCluster() {
	s.t.Helper()
	s.kill()
	require.NoError(s.t, s.Nodes[0].Erase())
	if kafkaSource {
		s.ID = "BBBBBBBBQACEAAAAAAAAAA"
	}
	s.start()
	s.connect()
}

// awaitFullISR waits until all replicas of all topics are in sync.
func (s *site) awaitFullISR() {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) error { return brokerproc.CheckFullISR(ctx, s.admin) })
}

// firstSegment returns the first segment file of partition 0 on the first node.
func (s *site) firstSegment(topic string) string {
	return filepath.Join(s.partitionDir(topic), "00000000000000000000.log")
}

// suspend sends SIGSTOP to a single-node site and returns a function that sends SIGCONT.
func (s *site) suspend() (resume func()) {
	require.NoError(s.t, s.Nodes[0].Signal(syscall.SIGSTOP))
	return func() { require.NoError(s.t, s.Nodes[0].Signal(syscall.SIGCONT)) }
}
