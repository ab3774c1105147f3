package mirrorspec

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var mirroringTopic = Topic{
	State:         Mirroring,
	SinceMs:       1,
	Mirror:        "dr",
	SourceTopic:   "orders",
	SourceTopicID: TopicID{1, 15: 2},
}

func TestTopicRoundTripsThroughContinuationKeys(t *testing.T) {
	for _, partitions := range []int{0, 1, 1580, 1640, 10000} {
		topic := mirroringTopic
		topic.Mirror, topic.SourceTopic = strings.Repeat("m", 64), strings.Repeat("t", 249)
		topic.Cuts = slices.Repeat([]int64{math.MaxInt64}, partitions)
		configs := topic.Encode()
		require.Subset(t, TopicKeys(partitions), slices.Collect(maps.Keys(configs)))
		for key, value := range configs {
			require.True(t, IsTopicKey(key))
			require.LessOrEqual(t, len(value), MaxValueBytes)
		}
		parsed, err := ParseTopic(configs)
		require.NoError(t, err)
		require.True(t, topic.Equal(parsed))
	}
	for _, key := range []string{TopicKey + ".0", TopicKey + ".01", TopicKey + ".x", TopicKey + "s"} {
		require.False(t, IsTopicKey(key), key)
	}
}

func TestParseTopicRejectsInvalidValues(t *testing.T) {
	for _, value := range []string{
		`{`, `{}`, `{"state":"other","sinceMs":1}`, `{"state":"frozen"}`,
		`{"state":"mirroring","sinceMs":1,"mirror":"dr"}`,
		`{"state":"paused","sinceMs":1,"sourceTopic":"t"}`, `{"state":"stopped","sinceMs":1,"cuts":[-2]}`,
		`{"state":"stopped","sinceMs":1,"sourceTopicId":"short"}`,
	} {
		_, err := ParseTopic(map[string]string{TopicKey: value})
		require.Error(t, err, value)
	}
}

func TestValidateChangeFollowsTransitions(t *testing.T) {
	topic, now := mirroringTopic, time.UnixMilli(1)
	for _, state := range []State{
		Paused, Mirroring, Stopping, Stopped, Frozen, Truncating, Mirroring, Stopping, Stopped, None, Frozen, None,
	} {
		next := topic.WithState(state, now)
		require.NoError(t, ValidateChange(topic, next))
		require.NoError(t, ValidateChange(next, next.WithState(state, now.Add(time.Hour))), "rerun")
		topic = next
	}
	require.Error(t, ValidateChange(Topic{}, mirroringTopic), "a local topic is never adopted")
	require.Error(t, ValidateChange(mirroringTopic, Topic{}))
	require.Error(t, ValidateChange(mirroringTopic, mirroringTopic.WithState(Stopped, now)))
	diverged := mirroringTopic
	diverged.DivergedEnds = []int64{5}
	require.NoError(t, ValidateChange(mirroringTopic, diverged))
	require.Error(t, ValidateChange(mirroringTopic.WithState(Paused, now), diverged), "a delayed request")
	require.EqualValues(t, 5, diverged.WithState(Paused, now).WithState(Mirroring, now).DivergedEnd(0))
	require.Zero(t, diverged.WithState(Truncating, now).DivergedEnd(0))
	otherSource := mirroringTopic.WithState(Paused, now)
	otherSource.SourceTopicID = TopicID{9}
	require.Error(t, ValidateChange(mirroringTopic, otherSource))
	require.NoError(t, ValidateChange(mirroringTopic, otherSource.WithState(Truncating, now)))
	stopped := mirroringTopic.WithState(Stopping, now).WithState(Stopped, now)
	require.Error(t, ValidateChange(stopped, mirroringTopic.WithState(Truncating, now)), "a delayed request")
}

func TestProducerIDMaskComposesAndInverts(t *testing.T) {
	a, b, c := TopicID{8: 0xff, 15: 1}, TopicID{8: 0x12, 15: 2}, TopicID{8: 0x80, 15: 7}
	for _, id := range []int64{0, 1, math.MaxInt64} {
		inB := NewProducerIDMask(a, b).Map(id)
		require.NotEqual(t, id, inB)
		require.GreaterOrEqual(t, inB, int64(0))
		require.Equal(t, id, NewProducerIDMask(c, a).Map(NewProducerIDMask(b, c).Map(inB)))
	}
	require.EqualValues(t, -1, NewProducerIDMask(a, b).Map(-1))
}

func TestSameBatchComparesRecordsUnlessCompacted(t *testing.T) {
	const mask = ProducerIDMask(6)
	batch := func(producerID uint64, count uint32, records string) []byte {
		b := make([]byte, recordsAt)
		binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], 1)
		binary.BigEndian.PutUint64(b[producerIDAt:], producerID)
		binary.BigEndian.PutUint32(b[recordCountAt:], count)
		return slices.Concat(b, []byte(records))
	}
	require.True(t, mask.SameBatch(batch(1, 2, "ab"), batch(7, 2, "ab")))
	require.True(t, mask.SameBatch(batch(1, 2, "ab"), batch(7, 1, "b")))
	require.False(t, mask.SameBatch(batch(1, 2, "ab"), batch(7, 2, "ax")))
	require.False(t, mask.SameBatch(batch(1, 2, "ab"), batch(1, 1, "b")))
	require.False(t, mask.SameBatch(nil, nil))
}

func TestSecretIsNeverQuoted(t *testing.T) {
	for _, value := range []string{
		`hunter2`, `{"hunter2":{}}`, `{"sasl":{"mechanism":"hunter2"}}`, `{"tls":{"ca":"hunter2"}}`,
		`{"tls":{"key":"hunter2"}}`,
	} {
		_, err := ParseSecret(value)
		require.Error(t, err, value)
		require.NotContains(t, err.Error(), "hunter2")
	}
	s, err := ParseSecret(Secret{SASL: &SASL{Mechanism: "PLAIN", Username: "u", Password: "hunter2"}}.Encode())
	require.NoError(t, err)
	require.Equal(t, "[hidden]", fmt.Sprint(s))
}

func TestParseMirrorValidatesFields(t *testing.T) {
	valid := Mirror{BootstrapServers: []string{"[::1]:9092"}, SourceClusterID: "c", Topics: "a.*"}
	parsed, err := ParseMirror(valid.Encode())
	require.NoError(t, err)
	require.Equal(t, valid, parsed)
	for _, change := range []func(*Mirror){
		func(m *Mirror) { m.BootstrapServers = []string{"host"} },
		func(m *Mirror) { m.SourceClusterID = "" },
		func(m *Mirror) { m.Exclude = "(" },
		func(m *Mirror) { m.RateBytesPerSecond = -1 },
		func(m *Mirror) { m.ACLs, m.Prefix = true, "east." },
	} {
		m := valid
		change(&m)
		require.Error(t, m.Validate())
	}
	name, isSecret, ok := ParseBrokerKey(SecretKey("dr"))
	require.Equal(t, []any{"dr", true, true}, []any{name, isSecret, ok})
	require.Error(t, ValidateName("a.secret"))
}
