package replication

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
)

// startupMetadata is the metadata that a node reads before its first Apply.
type startupMetadata struct {
	snapshot []metadata.Record // The local snapshot.
	replayed []metadata.Record // Each record is a batch.
	// isFetched is true if the node receives the result of replayed in the leader's snapshot.
	isFetched bool
}

// restartWith returns the warnings and errors that the manager logs after the restart.
func (n *testNode) restartWith(m startupMetadata) *bytes.Buffer {
	require.NoError(n.t, n.store.Close(1))
	return n.startWith(n.fs, m)
}

// startWith is like restartWith for a node that is not running.
func (n *testNode) startWith(disk vfs.FS, m startupMetadata) *bytes.Buffer {
	n.startLazily(disk, "/d")
	log := new(bytes.Buffer)
	n.o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	history := NewReplicaHistory(n.store, 1)
	n.o.ReplicaHistory = history
	image := metadata.Empty("c")
	n.replay = metadata.NewReplayer(image)
	replay := func(records ...metadata.Record) (delta *metadata.Delta) {
		var err error
		n.offset++
		image, delta, err = n.replay.ApplyBatch(records, metadata.Position{Offset: n.offset, Epoch: 1})
		require.NoError(n.t, err)
		return delta
	}
	if m.snapshot != nil {
		replay(m.snapshot...)
	}
	history.Apply(image, metadata.FullDelta(image))
	if m.isFetched {
		delta := replay(m.replayed...)
		delta.SkipsRecords = true
		history.Apply(image, delta)
	} else {
		for _, r := range m.replayed {
			delta := replay(r)
			history.Apply(image, delta)
		}
	}
	n.Apply(image, metadata.FullDelta(image))
	return log
}

func TestStrayLogIsMarkedLostOnlyWithEvidence(t *testing.T) {
	type records = []metadata.Record
	const logEpoch = 5
	// topic returns a topic t whose partition 1 is on one broker.
	topic := func(id byte, broker, epoch int32) records {
		list := topicRecords("t", id, 2, 2)
		p := list[2].(*metadata.PartitionRecord)
		p.Replicas, p.ISR, p.Leader, p.LeaderEpoch = []int32{broker}, []int32{broker}, broker, epoch
		return list
	}
	move := func(broker, epoch int32) records { return topic(7, broker, epoch)[2:] }
	running := records{&metadata.RegisterBrokerRecord{BrokerID: 1}}
	fenced := records{&metadata.RegisterBrokerRecord{BrokerID: 1, Fenced: true}}
	dirFailed := records{&metadata.RegisterBrokerRecord{BrokerID: 1, LogDirs: []metadata.UUID{{9, 9}}}}
	deletion := records{&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}}}
	assigned, elsewhere := topic(7, 1, logEpoch), topic(7, 2, logEpoch+1)
	join := slices.Concat[records]

	for name, test := range map[string]struct {
		startupMetadata
		isLost bool
	}{
		"lost creation":                   {startupMetadata{snapshot: running}, true},
		"lost recreation":                 {startupMetadata{replayed: topic(6, 1, 0)}, true},
		"lost reassignment, epoch reused": {startupMetadata{snapshot: join(running, elsewhere)}, true},
		"lost return of a replica":        {startupMetadata{replayed: join(topic(7, 1, 0), move(2, 1))}, true},
		"lost reassignment in a snapshot": {startupMetadata{replayed: topic(7, 2, 0), isFetched: true}, true},
		"lost increase in a snapshot":     {startupMetadata{replayed: assigned[:2], isFetched: true}, true},

		"reassignment":             {startupMetadata{join(running, assigned), move(2, logEpoch), false}, false},
		"deletion":                 {startupMetadata{join(running, assigned), deletion, false}, false},
		"recreation":               {startupMetadata{running, join(assigned, deletion, topic(8, 1, 0)), false}, false},
		"reassignment in snapshot": {startupMetadata{running, elsewhere, true}, false},
		"recreation in snapshot":   {startupMetadata{running, topic(8, 1, 0), true}, false},
		"kill after that snapshot": {startupMetadata{snapshot: join(fenced, elsewhere)}, false},
		"directory had failed":     {startupMetadata{snapshot: join(dirFailed, elsewhere)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.apply(assigned...)
			mustAppend(t, n.Partition("t", 1), 5)
			log := n.restartWith(test.startupMetadata)
			n.OpenAndWait(t.Context(), nil)
			strays := strayDirs(t, n.fs)
			require.Len(t, strays, 1)
			require.Equal(t, test.isLost, strings.HasSuffix(strays[0], "10570000-stray"), strays[0])
			require.Equal(t, 1, strings.Count(log.String(), "\n"), "one event has one message: %s", log)
		})
	}
}

// The history may not include the deleted topic at the next start.
func TestLogOfRecreatedTopicIsMarkedStrayBeforeItIsOpened(t *testing.T) {
	n := newTestNode(t)
	old := topicRecords("t", 7, 1, 1)
	n.apply(old...)
	mustAppend(t, n.Partition("t", 0), 5)
	old = append(old, &metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	n.restartWith(startupMetadata{replayed: append(old, topicRecords("t", 8, 1, 1)...)})
	require.Len(t, strayDirs(t, n.fs), 1)
	require.Zero(t, n.Partition("t", 0).Log().LogEndOffset())
}
