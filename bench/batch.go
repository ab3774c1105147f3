package main

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const batchHeaderSize = 61

// recordBatch returns a non-idempotent v2 record batch of count records, each with a value of size
// bytes.
func recordBatch(count, size int) []byte {
	value := generatePayload(size)
	records := make([]byte, 0, count*(size+16))
	for i := range count {
		var body []byte
		body = append(body, 0)                     // record attributes
		body = binary.AppendVarint(body, 0)        // timestamp delta
		body = binary.AppendVarint(body, int64(i)) // offset delta
		body = binary.AppendVarint(body, -1)       // null key
		body = binary.AppendVarint(body, int64(size))
		body = append(body, value...)
		body = binary.AppendVarint(body, 0) // header count
		records = binary.AppendVarint(records, int64(len(body)))
		records = append(records, body...)
	}
	b := make([]byte, batchHeaderSize, batchHeaderSize+len(records))
	now := uint64(time.Now().UnixMilli())
	binary.BigEndian.PutUint32(b[8:], uint32(batchHeaderSize+len(records)-12))
	binary.BigEndian.PutUint32(b[12:], ^uint32(0)) // partition leader epoch, set by the broker
	b[16] = 2
	binary.BigEndian.PutUint32(b[23:], uint32(count-1))
	binary.BigEndian.PutUint64(b[27:], now)
	binary.BigEndian.PutUint64(b[35:], now)
	binary.BigEndian.PutUint64(b[43:], ^uint64(0)) // no producer ID, epoch or base sequence
	binary.BigEndian.PutUint16(b[51:], ^uint16(0))
	binary.BigEndian.PutUint32(b[53:], ^uint32(0))
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	b = append(b, records...)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
	return b
}

// generatePayload returns size bytes of pseudorandom, partly compressible text.
func generatePayload(size int) []byte {
	value := make([]byte, size)
	x := uint32(2463534242)
	for i := range value {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		value[i] = "0123456789abcdefghijklmnopqrstuvwxyz,.:-{}[]"[x%44]
	}
	return value
}

// encodeRequest returns the wire encoding of req, including the size prefix and header.
func encodeRequest(req kmsg.Request, version int16) []byte {
	req.SetVersion(version)
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench")).AppendRequest(nil, req, 1)
}

// produceFrame encodes an acks=all Produce request for one partition. It uses version 8, the last
// non-flexible version, so the error code is at a fixed position in the response.
func produceFrame(topic string, partition int32, batch []byte) []byte {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 30_000
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, batch
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	t.Partitions = []kmsg.ProduceRequestTopicPartition{p}
	req.Topics = []kmsg.ProduceRequestTopic{t}
	return encodeRequest(req, 8)
}

// fetchFrame encodes a sessionless Fetch request for up to size bytes starting at offset.
func fetchFrame(topic string, offset int64, size int32) []byte {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.MaxWaitMillis = 1000
	req.MinBytes = 1
	req.MaxBytes = size
	req.SessionEpoch = -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = offset
	p.PartitionMaxBytes = size
	p.CurrentLeaderEpoch = -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic
	t.Partitions = []kmsg.FetchRequestTopicPartition{p}
	req.Topics = []kmsg.FetchRequestTopic{t}
	return encodeRequest(req, 11)
}

func metadataFrame(topic string) []byte {
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &topic
	req.Topics = []kmsg.MetadataRequestTopic{t}
	return encodeRequest(req, 8)
}
