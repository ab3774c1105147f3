//go:build mirrorsuite

package mirror

import (
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

var upgradeFrom = flag.String("upgrade-from", "", "absolute path of the older minikafka of TestUpgrade")

// startOldSite starts a single node of the older version.
func startOldSite(t *testing.T) *site {
	network := loopbackNetwork()
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, 1, siteProperties(1)...)
	spec.InitialNodes[0].Binary = *upgradeFrom
	return newSite(t, brokerproc.NewCluster(t, spec), network)
}

// oldMirror runs a mirror command of the older version.
func (s *site) oldMirror(args ...string) {
	s.t.Helper()
	args = slices.Concat([]string{"mirror"}, args, []string{"-b", s.Addr()})
	out, err := exec.Command(*upgradeFrom, args...).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}

func (s *site) upgrade() {
	require.NoError(s.t, s.Stop())
	s.Nodes[0].Binary = ""
	s.start()
	s.connect()
}

// The states that the older version has written have no lineage, and its logs have unflagged producer IDs.
func TestUpgradeKeepsMirrorsWorking(t *testing.T) {
	require.NotEmpty(t, *upgradeFrom, "the test needs -upgrade-from; run the suite mirror-upgrade")
	east, west := startOldSite(t), startOldSite(t)
	want := map[string][]string{}
	write := func(s *site, topics ...string) {
		for _, topic := range topics {
			value := fmt.Sprint(topic, len(want[topic]))
			client := s.Client()
			record := &kgo.Record{Topic: topic, Value: []byte(value)}
			require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
			client.Close()
			want[topic] = append(want[topic], value)
		}
	}
	topics := []string{"orders", "failed-over", "paused"}
	for _, topic := range topics {
		east.createTopic(topic, 1)
	}
	write(east, topics...)
	// A round trip gives both clusters a history of switch-overs.
	west.oldMirror("create", mirrorName, "--from", east.Addr())
	west.oldMirror("promote", mirrorName, "--reverse")
	write(west, topics...)
	east.oldMirror("promote", mirrorName, "--reverse")
	write(east, topics...)
	for _, topic := range topics {
		awaitCopy(east, west, topic)
	}
	west.oldMirror("failover", mirrorName, "--topic", "failed-over")
	west.oldMirror("pause", mirrorName, "--topic", "paused")
	write(west, "failed-over")

	west.upgrade()
	write(east, "orders", "paused")
	east.commitOffset("billing", "orders", 2)
	west.mirror("resume", mirrorName)
	west.awaitCommittedOffset("billing", "orders", 2)
	west.awaitRPO(30 * time.Second)

	east.upgrade()
	write(east, "orders")
	out, status := west.RunCLI("mirror", "failback", mirrorName, "--from", east.Addr(), "--discard",
		"--topic", "failed-over")
	require.NotZero(t, status, "a failback in the wrong direction:\n%s", out)
	east.mirror("failback", mirrorName, "--from", west.Addr(), "--topic", "failed-over", "--save", t.TempDir())
	west.mirror("verify", mirrorName, "--checksums")
	require.Contains(t, west.mirror("promote", mirrorName, "--reverse"), "RPO: 0s")
	write(west, topics...)
	east.mirror("promote", mirrorName, "--reverse")
	write(east, topics...)
	for _, topic := range topics {
		awaitCopy(east, west, topic)
		require.Equal(t, want[topic], valuesOf(west.read(topic, readCommitted)), topic)
	}
}
