package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// Below 4.3-IV0 the record has no field for a cordon, so the active controller's image would differ from its log.
func TestHeartbeatCordonRequiresMetadataVersion(t *testing.T) {
	broker := &metadata.Broker{ID: 2, Directories: []metadata.UUID{{1}}}
	heartbeat := &kmsg.BrokerHeartbeatRequest{CordonedLogDirs: [][16]byte{{1}}}
	for level, records := range map[int16]int{29: 0, 30: 1} {
		s := newScenario(t)
		s.apply(t, []metadata.Record{&metadata.FeatureLevelRecord{Name: metadata.MetadataVersion, FeatureLevel: level}})
		require.Len(t, logDirChangeRecords(s.view(), broker, broker, heartbeat), records, "level %d", level)
	}
}
