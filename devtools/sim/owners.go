package sim

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/txncoord"
)

// kept is what is known of a partition of coordinators: who may own it, what they committed, and what they told.
type kept struct {
	leaders map[int32]int32 // by leader epoch, as the metadata says
	owners  map[int32]int32 // brokers, by the leader epoch of their shard
	places  map[value]int64 // in the committed log
	last    map[string]value
	// told is the place of the newest value that a client was told of, by key and by the epoch of the owner that told it.
	told map[string]map[int32]int64
}

func newKept() *kept {
	return &kept{
		leaders: map[int32]int32{}, owners: map[int32]int32{}, places: map[value]int64{}, last: map[string]value{},
		told: map[string]map[int32]int64{},
	}
}

// value is what one record says, and no other.
type value struct {
	key    string
	number int64 // a group's offset, or a producer's epoch
	of     int64 // which arrival of a commit, or which producer
}

func (v value) String() string { return fmt.Sprintf("%s=%d (of %d)", v.key, v.number, v.of) }

// nowhere is the place of a group's "no offset": before all records.
const nowhere = -1

func offsetValue(group string, offset int64, metadata string) value {
	arrival, _ := strconv.ParseInt(metadata, 10, 64) // without a number it is 0, which no commit has
	return value{group, offset, arrival}
}

// valueOf reads a record with franz-go's decoders, not with those that are checked.
func valueOf(topic string, r *protocol.Record) (value, error) {
	if topic == txncoord.Topic {
		var k kmsg.TxnMetadataKey
		var v kmsg.TxnMetadataValue
		err := errors.Join(k.ReadFrom(r.Key), v.ReadFrom(r.Value))
		return value{k.TransactionalID, int64(v.ProducerEpoch), v.ProducerID}, err
	}
	var k kmsg.OffsetCommitKey
	var v kmsg.OffsetCommitValue
	err := errors.Join(k.ReadFrom(r.Key), v.ReadFrom(r.Value))
	return offsetValue(k.Group, v.Offset, v.Metadata), err
}

// keep notes a batch that is committed now. A transactional id keeps its producer, whose epochs come one after the other.
func (c *checker) keep(h *history, batch protocol.Batch) {
	records := batch.Iterate()
	defer records.Close()
	for r := new(protocol.Record); records.Next(r); {
		place := batch.BaseOffset() + int64(r.OffsetDelta)
		v, err := valueOf(h.id.name, r)
		if err != nil {
			c.fail("the record at offset %d of %v cannot be read: %v", place, h.id, err)
		}
		if last, known := h.kept.last[v.key]; known && h.id.name == txncoord.Topic && (v.of != last.of || v.number != last.number+1) {
			c.fail("%v has the producer's epoch %v at offset %d, after %v", h.id, v, place, last)
		}
		h.kept.places[v], h.kept.last[v.key] = place, v
	}
}

// appointed notes the leaders in an image, before a broker's coordinators see it.
func (c *checker) appointed(image *metadata.Image) {
	for _, name := range []string{groupcoord.Topic, txncoord.Topic} {
		t := image.TopicByName(name)
		for i := 0; t != nil && i < len(t.Partitions); i++ {
			c.of(partitionID{t.ID, name, int32(i)}).kept.leaders[t.Partitions[i].LeaderEpoch] = t.Partitions[i].Leader
		}
	}
}

// owns: one owner an epoch, and that is its leader.
func (c *checker) owns(b *brokerNode, o *owner) {
	c.tell("broker %d owns %v in epoch %d", b.id, o.of.id, o.epoch)
	c.owners++
	k := o.of.kept
	if k.leaders[o.epoch] != b.id {
		c.fail("broker %d owns %v in epoch %d, in which it does not lead", b.id, o.of.id, o.epoch)
	}
	if other, twice := k.owners[o.epoch]; twice {
		c.fail("%v has two owners in epoch %d, on brokers %d and %d", o.of.id, o.epoch, other, b.id)
	}
	k.owners[o.epoch] = b.id
}

// least is the place of the newest value that the owner of an epoch has to know. What later owners told is not among them: one that
// was deposed, and has not heard of it, answers with old values in Apache Kafka, too.
func (k *kept) least(key string, epoch int32) int64 {
	least := int64(nowhere)
	for by, place := range k.told[key] {
		if by <= epoch {
			least = max(least, place)
		}
	}
	return least
}

// told: whatever an owner tells is committed, so it will not be lost. It is no older than what was told before the question came.
// Older is by the place in the log: a commit that comes late does lower the group's offset.
func (c *checker) told(b *brokerNode, h *heard, v value) {
	c.answers++
	k := h.of.kept
	place, committed := k.places[v]
	if h.kind == fetchOffset && v.number == -1 {
		place, committed = nowhere, true
	}
	switch {
	case k.owners[h.epoch] != b.id:
		c.fail("broker %d answered %s in epoch %d of %v, in which it is not the owner", b.id, h.kind, h.epoch, h.of.id)
	case !committed:
		c.fail("broker %d answered %s with %v, which is not committed in %v", b.id, h.kind, v, h.of.id)
	case place < h.least:
		c.fail("broker %d answered %s in epoch %d with %v, from offset %d of %v: a client was told of offset %d before",
			b.id, h.kind, h.epoch, v, place, h.of.id, h.least)
	}
	if k.told[v.key] == nil {
		k.told[v.key] = map[int32]int64{}
	}
	if before, some := k.told[v.key][h.epoch]; !some || before < place {
		k.told[v.key][h.epoch] = place
	}
}
