package fsm

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

func TestRaiseLeaderEpoch(t *testing.T) {
	led := metadata.Partition{
		Replicas: []int32{1, 2, 3}, ISR: []int32{1}, ELR: []int32{2}, Leader: 1, LeaderEpoch: 5, PartitionEpoch: 8,
	}
	leaderless := led
	leaderless.Leader = metadata.NoLeader
	topic := &metadata.Topic{ID: metadata.UUID{7}, Partitions: []metadata.Partition{led, leaderless}}
	tags := func(value []byte) *kmsg.Tags {
		tags := new(kmsg.Tags)
		tags.Set(uint32(privatetag.LostLeaderEpoch), value)
		return tags
	}
	epoch := func(e int32) []byte { return binary.BigEndian.AppendUint32(nil, uint32(e)) }

	record, code := raiseLeaderEpoch(topic, 0, 3, tags(epoch(6)))
	require.Nil(t, code)
	want := led.Record(topic.ID, 0)
	want.LeaderEpoch, want.PartitionEpoch = 1006, 9
	require.Equal(t, want, record)

	for name, c := range map[string]struct {
		partition, broker int32
		tag               []byte
		want              *kerr.Error
	}{
		"already raised":    {0, 1, epoch(5), kerr.FencedLeaderEpoch},
		"no replica":        {0, 4, epoch(6), kerr.FencedLeaderEpoch},
		"no leader":         {1, 1, epoch(6), kerr.FencedLeaderEpoch},
		"implausible epoch": {0, 1, epoch(math.MaxInt32), kerr.InvalidRequest},
		"short tag":         {0, 1, []byte{6}, kerr.InvalidRequest},
		"unknown partition": {2, 1, epoch(6), kerr.UnknownTopicOrPartition},
	} {
		record, code := raiseLeaderEpoch(topic, c.partition, c.broker, tags(c.tag))
		require.Nil(t, record, name)
		require.Equal(t, c.want, code, name)
	}
}
