package metadata

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func ptr[T any](v T) *T { return &v }

func topicID(n int) UUID { return UUID{15: byte(n), 14: byte(n >> 8), 13: byte(n >> 16), 0: 1} }

// positionAt returns the position of a batch that ends at offset.
func positionAt(offset int64) Position {
	return Position{Offset: offset, Epoch: 1, Timestamp: 1000 + offset}
}

func mustApply(t testing.TB, from *Image, offset int64, records ...Record) (*Image, *Delta) {
	t.Helper()
	image, delta, err := Apply(from, records, positionAt(offset))
	require.NoError(t, err)
	return image, delta
}

func newTopic(n int, name string) []Record {
	return []Record{
		&TopicRecord{Name: name, TopicID: topicID(n)},
		&ConfigRecord{ResourceType: ResourceTopic, ResourceName: name, Name: "retention.ms", Value: ptr("1000")},
		&PartitionRecord{
			TopicID:     topicID(n),
			Replicas:    []int32{1},
			ISR:         []int32{1},
			Leader:      1,
			Directories: []UUID{{1}},
		},
	}
}

func TestApplyDoesNotModifyPreviousImage(t *testing.T) {
	one, _ := mustApply(t, Empty("c"), 2, newTopic(1, "a.b")...)
	two, delta := mustApply(t, one, 5,
		&PartitionChangeRecord{TopicID: topicID(1), Leader: ptr(NoLeader), ISR: []int32{}},
		&ConfigRecord{ResourceType: ResourceTopic, ResourceName: "a.b", Name: "retention.ms", Value: ptr("2")},
		&RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 5, Fenced: true},
		&FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 33})
	three, deletion := mustApply(t, two, 6, &RemoveTopicRecord{TopicID: topicID(1)})

	require.Equal(t, int32(1), one.TopicByName("a.b").Partitions[0].Leader)
	require.Equal(t, "1000", one.Configs(Resource{ResourceTopic, "a.b"})["retention.ms"])
	require.Nil(t, one.Broker(1))
	require.Empty(t, one.Features())

	p := two.TopicByID(topicID(1)).Partitions[0]
	require.Equal(t, NoLeader, p.Leader)
	require.Equal(t, []int32{1, 1}, []int32{p.LeaderEpoch, p.PartitionEpoch})
	require.Equal(t, "2", two.Configs(Resource{ResourceTopic, "a.b"})["retention.ms"])
	require.Contains(t, delta.Topics, topicID(1))
	require.Contains(t, delta.Configs, Resource{ResourceTopic, "a.b"})
	require.Contains(t, delta.Brokers, int32(1))
	require.True(t, delta.Features)
	name, found := two.CollidingTopic("a_b")
	require.True(t, found)
	require.Equal(t, "a.b", name)

	require.Nil(t, three.TopicByName("a.b"))
	require.Nil(t, three.Configs(Resource{ResourceTopic, "a.b"}))
	require.Same(t, two.TopicByID(topicID(1)), deletion.DeletedTopics[topicID(1)])
	require.Contains(t, deletion.Configs, Resource{ResourceTopic, "a.b"})
	_, found = three.CollidingTopic("a_b")
	require.False(t, found)
	require.Equal(t, int64(6), three.Offset)
}

func TestTopicCreatedAndDeletedInOneBatchIsNotInDelta(t *testing.T) {
	records := append(newTopic(1, "a"), &RemoveTopicRecord{TopicID: topicID(1)})
	image, delta := mustApply(t, Empty("c"), 4, records...)
	require.Zero(t, image.TopicCount())
	require.Empty(t, delta.Topics)
	require.Empty(t, delta.DeletedTopics)
}

func TestSettingLeaderBumpsLeaderEpoch(t *testing.T) {
	image, _ := mustApply(t, Empty("c"), 2, newTopic(1, "a")...)
	image, _ = mustApply(t, image, 3, &PartitionChangeRecord{TopicID: topicID(1), Leader: ptr(int32(1))})
	image, _ = mustApply(t, image, 4, &PartitionChangeRecord{TopicID: topicID(1), ISR: []int32{1}})
	p := image.TopicByName("a").Partitions[0]
	require.Equal(t, int32(1), p.LeaderEpoch)
	require.Equal(t, int32(2), p.PartitionEpoch)
}

func TestApplyRejectsRecordsInconsistentWithImage(t *testing.T) {
	image, _ := mustApply(t, Empty("c"), 2, newTopic(1, "a")...)
	for name, rec := range map[string]Record{
		"unknown topic ID":             &RemoveTopicRecord{TopicID: topicID(9)},
		"exists with id":               &TopicRecord{Name: "a", TopicID: topicID(2)},
		"partition count 1":            &PartitionChangeRecord{TopicID: topicID(1), PartitionID: 1},
		"of topic a":                   &PartitionRecord{TopicID: topicID(1), PartitionID: 2},
		"is not registered":            &BrokerRegistrationChangeRecord{BrokerID: 7},
		"cannot remove unknown record": &RemoveAccessControlEntryRecord{ID: topicID(1)},
		"unexpected record type":       &EndTransactionRecord{},
		"unknown topic b":              &ClearElrRecord{TopicName: "b"},
	} {
		_, _, err := Apply(image, []Record{&NoOpRecord{}, rec}, positionAt(9))
		require.ErrorContains(t, err, name)
		require.ErrorContains(t, err, fmt.Sprintf("record 1 (%T) of the batch that ends at offset 9", rec))
	}
}

func TestMetadataTransactionAppliesAtomically(t *testing.T) {
	r := NewReplayer(Empty("c"))
	image, delta, err := r.ApplyBatch([]Record{
		&NoOpRecord{},
		&BeginTransactionRecord{},
		newTopic(1, "a")[0],
	}, positionAt(2))
	require.NoError(t, err)
	require.Nil(t, delta)
	require.Equal(t, int64(-1), image.Offset, "the image must not advance during a transaction")
	require.True(t, r.InTransaction())

	_, _, err = r.ApplyBatch([]Record{&BeginTransactionRecord{}}, positionAt(3))
	require.Error(t, err, "nested transactions must be rejected")

	image, delta, err = r.ApplyBatch([]Record{
		newTopic(1, "a")[2], &EndTransactionRecord{}, newTopic(2, "b")[0],
	}, positionAt(5))
	require.NoError(t, err)
	require.Len(t, delta.Topics, 2)
	require.Equal(t, int64(5), image.Offset)
	require.False(t, r.InTransaction())
}

func TestAbortedTransactionDropsOnlyItsRecords(t *testing.T) {
	r := NewReplayer(Empty("c"))
	_, _, err := r.ApplyBatch([]Record{
		newTopic(1, "kept")[0], &BeginTransactionRecord{}, newTopic(2, "dropped")[0],
	}, positionAt(2))
	require.NoError(t, err)
	image, _, err := r.ApplyBatch([]Record{&AbortTransactionRecord{}, newTopic(3, "after")[0]}, positionAt(4))
	require.NoError(t, err)
	require.NotNil(t, image.TopicByName("kept"))
	require.NotNil(t, image.TopicByName("after"))
	require.Nil(t, image.TopicByName("dropped"))
	_, _, err = r.ApplyBatch([]Record{&EndTransactionRecord{}}, positionAt(5))
	require.Error(t, err)
}

// allSnapshotRecordTypes returns records of every type that a snapshot preserves.
func allSnapshotRecordTypes() []Record {
	user := "u"
	records := []Record{
		&FeatureLevelRecord{Name: "group.version", FeatureLevel: 1},
		&FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 33},
		&RegisterControllerRecord{
			ControllerID: 1,
			EndPoints:    []BrokerEndpoint{{Name: "CONTROLLER", Host: "h", Port: 9093}},
		},
		&RegisterBrokerRecord{
			BrokerID: 1, BrokerEpoch: 4, IncarnationID: UUID{3}, Rack: ptr("r"), Fenced: true, LogDirs: []UUID{{1}},
			EndPoints: []BrokerEndpoint{{Name: "PLAINTEXT", Host: "h", Port: 9092}},
			Features:  []BrokerFeature{{Name: "metadata.version", MinSupportedVersion: 7, MaxSupportedVersion: 33}},
		},
		&BrokerRegistrationChangeRecord{BrokerID: 1, BrokerEpoch: 4, Fenced: ChangeUnfence, CordonedLogDirs: []UUID{}},
		&ConfigRecord{ResourceType: ResourceBroker, Name: "min.insync.replicas", Value: ptr("1")},
		&ClientQuotaRecord{
			Entity:   []QuotaEntity{{EntityType: "user", EntityName: &user}, {EntityType: "client-id"}},
			QuotaKey: "consumer_byte_rate",
			Value:    5,
		},
		&ProducerIdsRecord{BrokerID: 1, BrokerEpoch: 4, NextProducerID: 2000},
		&AccessControlEntryRecord{
			ID:             UUID{9},
			ResourceType:   2,
			ResourceName:   "a",
			PatternType:    3,
			Principal:      "User:x",
			Host:           "*",
			Operation:      3,
			PermissionType: 3,
		},
		&UserScramCredentialRecord{
			Name:       "x",
			Mechanism:  1,
			Salt:       []byte{1},
			StoredKey:  []byte{2},
			ServerKey:  []byte{3},
			Iterations: 4096,
		},
		&DelegationTokenRecord{Owner: "o", Requester: "q", Renewers: []string{"r"}, TokenID: "t"},
		&ZkMigrationStateRecord{ZkMigrationState: 1},
	}
	for n := range 3 {
		records = append(records, newTopic(n, fmt.Sprintf("t%d", n))...)
	}
	return append(records, &PartitionChangeRecord{
		TopicID:                topicID(1),
		ISR:                    []int32{},
		Leader:                 ptr(NoLeader),
		EligibleLeaderReplicas: []int32{1},
		LastKnownELR:           []int32{1},
	})
}

// encodedRecordCounts returns a multiset of the encoded records, for order-independent comparison.
func encodedRecordCounts(records []Record) map[string]int {
	out := map[string]int{}
	for _, r := range records {
		out[string(AppendRecord(nil, r, WriteVersion(r.Key())))]++
	}
	return out
}

func snapshotRecords(i *Image) (out []Record) {
	for r := range i.Records() {
		out = append(out, r)
	}
	return out
}

func TestImageSnapshotRoundTrip(t *testing.T) {
	image, _ := mustApply(t, Empty("c"), 30, allSnapshotRecordTypes()...)
	records := snapshotRecords(image)
	require.Equal(t, "metadata.version", records[0].(*FeatureLevelRecord).Name,
		"metadata.version must be the first record")

	decoded := make([]Record, len(records))
	for i, r := range records {
		var err error
		decoded[i], _, err = DecodeRecord(AppendRecord(nil, r, WriteVersion(r.Key())))
		require.NoError(t, err)
	}
	again, _ := mustApply(t, Empty("c"), 30, decoded...)
	require.Equal(t, encodedRecordCounts(records), encodedRecordCounts(snapshotRecords(again)))
	require.False(t, again.Broker(1).Fenced)
	require.Equal(t, []int32{1}, again.TopicByName("t1").Partitions[0].ELR)
	require.Equal(t, int64(2000), again.NextProducerID)
	require.Len(t, records, 12-1+9, "expected one record per type except the registration change, plus three topics")
}

func TestRemovalRecordsDeleteImageEntries(t *testing.T) {
	image, _ := mustApply(t, Empty("c"), 30, allSnapshotRecordTypes()...)
	user := "u"
	image, delta := mustApply(t, image, 31,
		&RemoveAccessControlEntryRecord{ID: UUID{9}},
		&RemoveUserScramCredentialRecord{Name: "x", Mechanism: 1},
		&RemoveDelegationTokenRecord{TokenID: "t"},
		&UnregisterControllerRecord{ControllerID: 1},
		&ClientQuotaRecord{
			Entity:   []QuotaEntity{{EntityType: "client-id"}, {EntityType: "user", EntityName: &user}},
			QuotaKey: "consumer_byte_rate",
			Remove:   true,
		},
		&UnregisterBrokerRecord{BrokerID: 1, BrokerEpoch: 4},
		&FeatureLevelRecord{Name: "group.version"})
	require.True(t, delta.Quotas)
	for r := range image.Records() {
		switch r.Key() {
		case KeyFeatureLevel, KeyTopic, KeyPartition, KeyConfig, KeyProducerIds, KeyZkMigrationState:
		default:
			require.Failf(t, "record was not removed", "%T", r)
		}
	}
	require.Equal(t, map[string]int16{"metadata.version": 33}, image.Features())
}

func TestPublisherStoresImageThenNotifiesSubscribersInOrder(t *testing.T) {
	p := NewPublisher(Empty("c"))
	var calls []string
	subscribe := func(name string) {
		p.Subscribe(name, func(i *Image, d *Delta) {
			require.Same(t, i, p.Image())
			calls = append(calls, fmt.Sprintf("%s %d %d", name, i.Offset, len(d.Topics)))
		})
	}
	subscribe("first")
	image, delta := mustApply(t, p.Image(), 2, newTopic(1, "a")...)
	p.Publish(image, delta)
	subscribe("second")
	next, delta := mustApply(t, image, 5, newTopic(2, "b")...)
	p.Publish(next, delta)
	require.Equal(t, []string{"first -1 0", "first 2 1", "second 2 1", "first 5 1", "second 5 1"}, calls)
}

// The test guards against copying the entire image for a single change.
func TestApplyDoesNotCopyEntireImage(t *testing.T) {
	testtier.Require(t, testtier.Release)
	image := Empty("c")
	before := heapAllocAfterGC()
	start := time.Now()
	const topics = 10_000
	for n := range topics {
		image, _ = mustApply(t, image, int64(n), newTopic(n, fmt.Sprintf("topic-%d", n))...)
	}
	t.Logf("created %d topics sequentially: %v, %d KiB", topics, time.Since(start), (heapAllocAfterGC()-before)/1024)
	require.Equal(t, topics, image.TopicCount())
	allocated := testing.Benchmark(func(b *testing.B) {
		b.ReportAllocs()
		for i := range b.N {
			mustApply(b, image, topics, newTopic(topics+i, "one-more")...)
		}
	})
	t.Logf("creating one more topic: %s %s", allocated, allocated.MemString())
	require.Less(t, allocated.AllocedBytesPerOp(), int64(200<<10))
}

func heapAllocAfterGC() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
