package fsm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
)

func TestProducerIDsOfInheritedLogFollowClock(t *testing.T) {
	origin := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.RegisterBrokerRecord{BrokerID: 1},
		&metadata.ProducerIdsRecord{BrokerID: 1, NextProducerID: 5000},
	}, metadata.Position{Offset: 1, Epoch: 1})
	require.NoError(t, err)
	for name, c := range map[string]struct {
		inheritsLog bool
		now         time.Time
		want        int64
	}{
		"new cluster":        {false, origin.Add(time.Minute), 5000},
		"inherited log":      {true, origin.Add(time.Minute), 60_000},
		"IDs ahead of clock": {true, origin.Add(time.Second), 5000},
		"clock in the past":  {true, time.Unix(0, 0), 5000},
		"clock out of range": {true, origin.AddDate(500, 0, 0), 5000},
	} {
		v := View{Image: image, InheritsLog: c.inheritsLog, WallTime: c.now}
		records, resp := new(Machine).allocateProducerIDs(v, &kmsg.AllocateProducerIDsRequest{BrokerID: 1})
		require.Zero(t, resp.ErrorCode, name)
		require.Equal(t, c.want, resp.ProducerIDStart, name)
		require.Equal(t, c.want+producerIDBlockSize, records[0].(*metadata.ProducerIdsRecord).NextProducerID, name)
	}
	require.True(t, mirrorspec.IsIssuableProducerID(maxProducerIDFloor+1<<36), "IDs remain after the highest floor")
}
