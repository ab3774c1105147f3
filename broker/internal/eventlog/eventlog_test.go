package eventlog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/history"
)

// testLog is a Log with broker 1 and topic t, whose partitions have replicas 1, 2 and 3.
type testLog struct {
	*Log
	t     *testing.T
	image *metadata.Image
	out   bytes.Buffer
}

func newTestLog(t *testing.T, partitions int) *testLog {
	l := &testLog{t: t, image: metadata.Empty("c")}
	l.Log = New(slog.New(slog.NewTextHandler(&l.out, nil)), clock.Real(), history.NewTimeline(time.Time{}))
	t.Cleanup(l.Close)
	// Replay logs nothing.
	l.expect(append(topicRecords("t", 1, partitions), &metadata.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 5}))
	return l
}

func topicRecords(name string, id byte, partitions int) []metadata.Record {
	records := []metadata.Record{&metadata.TopicRecord{Name: name, TopicID: metadata.UUID{id}}}
	for i := range partitions {
		records = append(records, &metadata.PartitionRecord{
			TopicID:     metadata.UUID{id},
			PartitionID: int32(i),
			Replicas:    []int32{1, 2, 3},
			ISR:         []int32{3, 1, 2},
			Leader:      1,
		})
	}
	return records
}

// expect applies records and checks that each logged line contains the corresponding text.
func (l *testLog) expect(records []metadata.Record, want ...string) {
	l.t.Helper()
	image, delta, err := metadata.Apply(l.image, records, metadata.Position{Offset: l.image.Offset + 1})
	require.NoError(l.t, err)
	l.image = image
	l.out.Reset()
	l.Apply(image, delta)
	lines := strings.Split(strings.ReplaceAll(l.out.String(), " logger=state.change.logger", ""), "\n")
	require.Len(l.t, lines, len(want)+1, l.out.String())
	for i := range want {
		require.Contains(l.t, lines[i], want[i])
	}
}

func change(r metadata.PartitionChangeRecord) []metadata.Record {
	r.TopicID = metadata.UUID{1}
	return []metadata.Record{&r}
}

func TestLogReportsTopicChanges(t *testing.T) {
	l := newTestLog(t, 1)
	l.expect(
		topicRecords("u", 2, 2),
		`msg="topic created" topic=u topicId=AgAAAAAAAAAAAAAAAAAAAA partitions=2 replicationFactor=3`,
	)
	l.expect(topicRecords("u", 2, 3)[3:], `msg="partition count changed" topic=u from=2 to=3`)
	l.expect(
		[]metadata.Record{&metadata.ConfigRecord{
			ResourceType: metadata.ResourceTopic,
			ResourceName: "u",
			Name:         "retention.ms",
			Value:        new("5"),
		}},
		`resourceType=TOPIC resourceName=u changes="retention.ms: (unset) -> 5"`)
	l.expect([]metadata.Record{&metadata.RemoveTopicRecord{TopicID: metadata.UUID{2}}}, `msg="topic deleted" topic=u`)
}

func TestLogHidesSecretAndUnknownConfigs(t *testing.T) {
	l := newTestLog(t, 1)
	for _, name := range []string{
		"listener.name.a.ssl.keystore.password",
		"listener.name.a.plain.sasl.jaas.config",
		"ssl.keystore.key",
		"plugin.token",
	} {
		for _, value := range []*string{new("secret1"), new("secret2"), nil} {
			l.expect([]metadata.Record{&metadata.ConfigRecord{
				ResourceType: metadata.ResourceBroker,
				ResourceName: "1",
				Name:         name,
				Value:        value,
			}}, name)
			require.NotContains(t, l.out.String(), "secret")
		}
	}
}

func TestLogReportsElectionsAndReassignments(t *testing.T) {
	l := newTestLog(t, 1)
	l.expect(
		change(metadata.PartitionChangeRecord{ISR: []int32{1}}),
		`msg="ISR shrank" topic=t partition=0 leaderEpoch=0 from=[1,2,3] to=[1]`,
	)
	l.expect(change(metadata.PartitionChangeRecord{Leader: new(int32(-1))}), `WARN msg="partition is offline`)
	l.expect(
		change(metadata.PartitionChangeRecord{
			Leader:              new(int32(2)),
			ISR:                 []int32{2},
			LeaderRecoveryState: new(int8(1)),
		}),
		`WARN msg="unclean leader election`, `msg="ISR changed"`)
	l.expect(
		change(metadata.PartitionChangeRecord{ISR: []int32{2, 3}, LeaderRecoveryState: new(int8(0))}),
		`msg="ISR expanded"`,
	)
	start := change(metadata.PartitionChangeRecord{
		Replicas:         []int32{2, 3, 4, 1},
		AddingReplicas:   []int32{4},
		RemovingReplicas: []int32{1},
	})
	end := func(replicas ...int32) []metadata.Record {
		return change(metadata.PartitionChangeRecord{
			Replicas:         replicas,
			AddingReplicas:   []int32{},
			RemovingReplicas: []int32{},
		})
	}
	l.expect(start, `msg="reassignment started" topic=t partition=0 leaderEpoch=2 from=[1,2,3] to=[2,3,4]`)
	l.expect(end(2, 3, 1), `msg="reassignment canceled"`)
	l.expect(start, `msg="reassignment started"`)
	l.expect(end(2, 3, 4), `msg="reassignment completed" topic=t partition=0 leaderEpoch=2 from=[2,3,1] to=[2,3,4]`)
}

func TestLogReportsOfflinePartitionUnlessLastBrokerStopsCleanly(t *testing.T) {
	const started = "started a controlled shutdown"
	offline := change(metadata.PartitionChangeRecord{Leader: new(int32(-1)), ISR: []int32{}})
	shutdown := append([]metadata.Record{
		&metadata.BrokerRegistrationChangeRecord{BrokerID: 1, BrokerEpoch: 5, InControlledShutdown: 1},
	}, offline...)
	newTestLog(t, 1).expect(shutdown, started)

	l := newTestLog(t, 1)
	l.expect([]metadata.Record{&metadata.RegisterBrokerRecord{BrokerID: 4, BrokerEpoch: 6}}, "registered", "unfenced")
	l.expect(shutdown, started, `INFO msg="partition is offline`, "ISR shrank")

	crash := append([]metadata.Record{&metadata.FenceBrokerRecord{ID: 1, Epoch: 5}}, offline...)
	newTestLog(t, 1).expect(crash, "broker fenced", `WARN msg="partition is offline`, "ISR shrank")
}

func TestLogDoesNotWarnWhenOnlyBrokerRestartsAfterCrash(t *testing.T) {
	restart := append([]metadata.Record{&metadata.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 9, Fenced: true}},
		change(metadata.PartitionChangeRecord{Leader: new(int32(-1))})...)
	newTestLog(t, 1).expect(restart, "broker registered", `INFO msg="partition is offline`)
}

func TestLogSummarizesFailover(t *testing.T) {
	l := newTestLog(t, 1000)
	records := []metadata.Record{&metadata.FenceBrokerRecord{ID: 1, Epoch: 5}}
	for i := range int32(1000) {
		records = append(records, change(metadata.PartitionChangeRecord{
			PartitionID: i,
			Leader:      new(2 + i%2),
			ISR:         []int32{2 + i%2, 3 - i%2},
		})...)
	}
	l.expect(records, `WARN msg="broker fenced" broker=1 brokerEpoch=5`,
		`msg="partition leader changed" partitions=500 examples=t-0,t-2,`,
		`msg="ISR shrank" partitions=1000`, `t-19 from=1 to=3`)
	l.expect([]metadata.Record{&metadata.RegisterBrokerRecord{
		BrokerID:    1,
		BrokerEpoch: 9,
	}}, "broker registered", "broker unfenced")
}

func TestTimelineOmitsConfigValues(t *testing.T) {
	l := newTestLog(t, 1)
	l.expect([]metadata.Record{&metadata.ConfigRecord{
		ResourceType: metadata.ResourceTopic,
		ResourceName: "t",
		Name:         "retention.ms",
		Value:        new("5"),
	}}, "retention.ms")
	_, events := l.timeline.Events()
	require.Equal(t, []history.Event{
		{
			Time:     time.UnixMilli(0),
			Level:    "info",
			Message:  "configs changed",
			Subjects: []string{"t"},
			Count:    1,
			Detail:   "retention.ms",
		},
	}, events)
}
