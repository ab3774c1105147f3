package faults

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

func TestStalledMetadataDiskKeepsUnreplicatedPartitionsOnline(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	for _, role := range []target{onController, onLeader} {
		t.Run(string(role), func(t *testing.T) {
			t.Parallel()
			c := startMatrixCluster(t, "broker.session.timeout.ms=20000")
			faulty := c.activeController()
			if role == onLeader {
				faulty = faulty%3 + 1
			}
			c.observer = faulty%3 + 1
			c.createTopic([]int32{faulty})
			c.startWriting()
			c.awaitWrites()

			dir := filepath.Join(c.Node(int(faulty)).Dir, "metadata")
			defer c.DelayDisk(int(faulty), testcluster.DiskDelay{Path: dir})()
			c.awaitHealth("the directory is stalled", func(r *health.Report) bool {
				return slices.ContainsFunc(r.Problems, func(p health.Problem) bool {
					return p.Code == health.DiskStalled && !p.Since.IsZero()
				})
			})
			// The faulty node cannot apply this change.
			change := []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}}
			_, err := kadm.NewClient(c.client).AlterTopicConfigs(t.Context(), change, matrixTopic)
			require.NoError(t, err)

			// No event marks the absence of an action. The controller would act after three session timeouts.
			time.Sleep(time.Duration(testtier.Size{CI: 25, Endurance: 70}.Get(t)) * time.Second)
			c.awaitPartitions("the faulty node leads", isFullyReplicated)
			c.awaitWrites()
			c.stopWriting()
			c.requireAcknowledgedRecords()
		})
	}
}
