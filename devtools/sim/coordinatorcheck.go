package sim

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/protocol"
)

// coordinatorHistory records the leaders, committed values and client-visible values of one
// coordinator partition.
type coordinatorHistory struct {
	leaders    map[int32]int32       // leader ID by leader epoch, from the metadata
	loadedBy   map[int32]int32       // ID of the broker that loaded a shard, by leader epoch
	logOffsets map[recordValue]int64 // log offset of each committed value
	latest     map[string]recordValue
	// returned holds the log offset of the newest value returned to a client, by key and
	// coordinator epoch.
	returned map[string]map[int32]int64
}

func newCoordinatorHistory() *coordinatorHistory {
	return &coordinatorHistory{
		leaders:    map[int32]int32{},
		loadedBy:   map[int32]int32{},
		logOffsets: map[recordValue]int64{},
		latest:     map[string]recordValue{},
		returned:   map[string]map[int32]int64{},
	}
}

// recordValue uniquely identifies the contents of one coordinator record.
type recordValue struct {
	key    string
	number int64 // number is a group's committed offset or a transactional producer's epoch.
	id     int64 // id is the unique number of an offset commit (see commitOffset) or a producer ID.
}

func (v recordValue) String() string { return fmt.Sprintf("%s=%d (id %d)", v.key, v.number, v.id) }

// noLogOffset is the log offset assigned to an OffsetFetch result without a committed offset. It
// sorts before every record.
const noLogOffset = -1

func offsetCommitValue(group string, offset int64, metadata string) recordValue {
	// Invalid metadata parses as 0, which matches no commit, because commits are numbered from 1.
	arrival, _ := strconv.ParseInt(metadata, 10, 64)
	return recordValue{group, offset, arrival}
}

// decodeRecordValue decodes a record with franz-go, independently of the code under test.
func decodeRecordValue(topic string, r *protocol.Record) (recordValue, error) {
	if topic == txncoord.Topic {
		var k kmsg.TxnMetadataKey
		var v kmsg.TxnMetadataValue
		err := errors.Join(k.ReadFrom(r.Key), v.ReadFrom(r.Value))
		return recordValue{k.TransactionalID, int64(v.ProducerEpoch), v.ProducerID}, err
	}
	var k kmsg.OffsetCommitKey
	var v kmsg.OffsetCommitValue
	err := errors.Join(k.ReadFrom(r.Key), v.ReadFrom(r.Value))
	return offsetCommitValue(k.Group, v.Offset, v.Metadata), err
}

// recordCoordinatorBatch records a newly committed batch. It verifies that a transactional ID keeps
// its producer ID and that its epochs are consecutive.
func (c *checker) recordCoordinatorBatch(h *partitionHistory, batch protocol.Batch) {
	records := batch.Iterate()
	defer records.Close()
	for r := new(protocol.Record); records.Next(r); {
		logOffset := batch.BaseOffset() + int64(r.OffsetDelta)
		v, err := decodeRecordValue(h.id.name, r)
		if err != nil {
			c.failf("failed to decode the record at offset %d of %v: %v", logOffset, h.id, err)
		}
		last, known := h.coordinator.latest[v.key]
		if known && h.id.name == txncoord.Topic && (v.id != last.id || v.number != last.number+1) {
			c.failf("%v: producer epoch %v at offset %d does not follow %v", h.id, v, logOffset, last)
		}
		h.coordinator.logOffsets[v] = logOffset
		h.coordinator.latest[v.key] = v
	}
}

// recordCoordinatorLeaders records the leaders in image before the broker's coordinators see it.
func (c *checker) recordCoordinatorLeaders(image *metadata.Image) {
	for _, name := range []string{groupcoord.Topic, txncoord.Topic} {
		t := image.TopicByName(name)
		for i := 0; t != nil && i < len(t.Partitions); i++ {
			c.historyFor(partitionID{t.ID, name, int32(i)}).
				coordinator.leaders[t.Partitions[i].LeaderEpoch] = t.Partitions[i].Leader
		}
	}
}

// checkShardLoaded verifies that at most one shard is loaded per leader epoch, on the leader.
func (c *checker) checkShardLoaded(b *brokerNode, shard *simShard) {
	c.tracef("broker %d loaded coordinator shard %v in epoch %d", b.id, shard.history.id, shard.epoch)
	c.shardLoads++
	k := shard.history.coordinator
	if k.leaders[shard.epoch] != b.id {
		c.failf("broker %d loaded coordinator shard %v in epoch %d without being the leader",
			b.id, shard.history.id, shard.epoch)
	}
	if other, exists := k.loadedBy[shard.epoch]; exists {
		c.failf("%v has two coordinators in epoch %d, on brokers %d and %d", shard.history.id, shard.epoch, other, b.id)
	}
	k.loadedBy[shard.epoch] = b.id
}

// minLogOffset returns the log offset of the newest value that the coordinator of epoch must know.
// Later epochs are excluded: in Apache Kafka, too, a deposed coordinator can return stale values
// until it learns of the change.
func (h *coordinatorHistory) minLogOffset(key string, epoch int32) int64 {
	newest := int64(noLogOffset)
	for returnedIn, logOffset := range h.returned[key] {
		if returnedIn <= epoch {
			newest = max(newest, logOffset)
		}
	}
	return newest
}

// checkCoordinatorResponse verifies that v is committed and no older than any value returned before
// the request arrived. Values are ordered by log offset, because a delayed commit can legitimately
// lower a group's offset.
func (c *checker) checkCoordinatorResponse(b *brokerNode, call *pendingCoordinatorCall, v recordValue) {
	c.coordinatorResponses++
	k := call.history.coordinator
	logOffset, committed := k.logOffsets[v]
	if call.api == apiOffsetFetch && v.number == -1 {
		logOffset, committed = noLogOffset, true
	}
	switch {
	case k.loadedBy[call.epoch] != b.id:
		c.failf("broker %d responded to %s in epoch %d of %v without being the coordinator",
			b.id, call.api, call.epoch, call.history.id)
	case !committed:
		c.failf("broker %d responded to %s with %v, which is not committed in %v", b.id, call.api, v, call.history.id)
	case logOffset < call.minLogOffset:
		c.failf("broker %d responded to %s in epoch %d with stale value %v from offset %d of %v; offset %d was already returned",
			b.id, call.api, call.epoch, v, logOffset, call.history.id, call.minLogOffset)
	}
	if k.returned[v.key] == nil {
		k.returned[v.key] = map[int32]int64{}
	}
	if before, ok := k.returned[v.key][call.epoch]; !ok || before < logOffset {
		k.returned[v.key][call.epoch] = logOffset
	}
}
