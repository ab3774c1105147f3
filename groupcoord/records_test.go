package groupcoord

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/protocol"
)

func kafkaRecords(t testing.TB) []coordinator.Record {
	return readRecordFixture(t, "records-4.4.0.txt")
}

func readRecordFixture(t testing.TB, file string) (list []coordinator.Record) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + file)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || strings.HasPrefix(line, "#") {
			continue
		}
		var r coordinator.Record
		r.Key, err = hex.DecodeString(key)
		require.NoError(t, err)
		if value != "-" {
			r.Value, err = hex.DecodeString(value)
			require.NoError(t, err)
		}
		list = append(list, r)
	}
	return list
}

// Records written by Apache Kafka 4.4.0 must decode and re-encode to identical bytes, including
// their versions.
func TestKafkaOffsetAndGroupRecordsRoundTrip(t *testing.T) {
	kinds := map[string]int{}
	for _, r := range kafkaRecords(t) {
		k, err := parseKey(r.Key)
		require.NoError(t, err)
		var encoded coordinator.Record
		switch {
		case k.recordType == keyOffsetCommit && r.Value == nil:
			kinds["offset tombstone"]++
			encoded = offsetTombstone(k.group, k.topic, k.partition)
		case k.recordType == keyOffsetCommit:
			kinds["offset"]++
			o, err := parseOffsetCommitValue(r.Value)
			require.NoError(t, err)
			encoded = offsetRecord(k.group, k.topic, k.partition, &o)
		case k.recordType == keyGroupMetadata && r.Value == nil:
			kinds["group tombstone"]++
			encoded = groupTombstone(k.group)
		case k.recordType == keyGroupMetadata:
			kinds["group"]++
			v, err := parseGroupMetadataValue(r.Value)
			require.NoError(t, err)
			encoded = loadClassicGroup(k.group, v).metadataRecord()
		}
		require.Equal(t, r, encoded, formatRecord(r))
	}
	for _, kind := range []string{"offset", "offset tombstone", "group", "group tombstone"} {
		require.NotZero(t, kinds[kind], kind)
	}
}

func TestParseAllRecordValueVersions(t *testing.T) {
	for v := range offsetCommitVersion + 1 {
		value := (&kmsg.OffsetCommitValue{
			Version:         v,
			Offset:          7,
			LeaderEpoch:     3,
			Metadata:        "m",
			CommitTimestamp: 5,
			ExpireTimestamp: 9,
			TopicID:         [16]byte{1},
		}).AppendTo(nil)
		o, err := parseOffsetCommitValue(value)
		require.NoError(t, err)
		want := offsetAndMetadata{offset: 7, leaderEpoch: -1, metadata: "m", committedAt: 5, expiresAt: -1}
		if v >= 3 {
			want.leaderEpoch = 3
		}
		if v == 1 {
			want.expiresAt = 9
		}
		if v == 4 {
			want.topicID[0] = 1
		}
		require.Equal(t, want, o, "version %d", v)
	}
	for v := range groupMetadataFlexibleVersion + 1 {
		value := kmsg.GroupMetadataValue{
			Version:               v,
			ProtocolType:          "consumer",
			Generation:            4,
			Protocol:              kmsg.StringPtr("range"),
			Leader:                kmsg.StringPtr("a"),
			CurrentStateTimestamp: 8,
		}
		value.Members = []kmsg.GroupMetadataValueMember{{
			MemberID:               "a",
			SessionTimeoutMillis:   6000,
			RebalanceTimeoutMillis: 7000,
			Subscription:           []byte{1},
			Assignment:             []byte{2},
		}}
		got, err := parseGroupMetadataValue(value.AppendTo(nil))
		require.NoError(t, err)
		g := loadClassicGroup("g", got)
		require.Equal(t, Stable, g.state)
		require.Equal(t, "a", g.leader)
		require.Equal(t, []byte{1}, g.members[0].metadata("range"))
		want := millisToDuration(7000)
		if v == 0 {
			want = millisToDuration(6000)
		}
		require.Equal(t, want, g.members[0].rebalanceTimeout)
	}
}

func TestParseRejectsTruncatedAndUnknownRecords(t *testing.T) {
	tags := []byte{0, 4, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f}
	_, err := parseOffsetCommitValue(tags)
	require.ErrorIs(t, err, protocol.ErrMalformedRecord)
	for _, r := range kafkaRecords(t) {
		for n := range len(r.Key) {
			_, err := parseKey(r.Key[:n])
			require.Error(t, err)
		}
		if r.Value == nil {
			continue
		}
		for n := range len(r.Value) {
			if r.Key[1] == byte(keyOffsetCommit) {
				_, err = parseOffsetCommitValue(r.Value[:n])
			} else {
				_, err = parseGroupMetadataValue(r.Value[:n])
			}
			require.Error(t, err)
		}
	}
	_, err = parseOffsetCommitValue([]byte{0, 5, 0})
	require.ErrorIs(t, err, protocol.ErrMalformedRecord)
	_, err = parseKey([]byte{0, 99, 0, 1, 'g', 0, 1, 'm'})
	require.ErrorIs(t, err, coordinator.ErrUnknownRecordType)
}

// FuzzReplay checks that replaying an arbitrary record neither panics nor hangs.
func FuzzReplay(f *testing.F) {
	for _, r := range slices.Concat(
		kafkaRecords(f),
		readRecordFixture(f, "consumer-records-4.4.0.txt"),
		readRecordFixture(f, "share-records-4.4.0.txt"),
	) {
		f.Add(r.Key, r.Value)
	}
	f.Fuzz(func(_ *testing.T, key, value []byte) {
		m := newMachineHarness().m
		_ = m.Replay(0, -1, coordinator.Record{Key: key, Value: value})
		_ = m.Replay(1, 7, coordinator.Record{Key: key, Value: value})
		m.ReplayMarker(7, true)
	})
}
