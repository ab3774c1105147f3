package restart

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawConn is a minimal Kafka client that keeps client library startup out of the measurements.
type rawConn struct {
	net.Conn
	t *testing.T
}

func dial(t *testing.T, addr string) rawConn {
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	require.NoError(t, nc.SetDeadline(time.Now().Add(hangTimeout)))
	return rawConn{nc, t}
}

// roundTrip sends req and decodes the response into resp. Flexible versions are not supported.
func (c rawConn) roundTrip(req kmsg.Request, resp kmsg.Response) {
	c.t.Helper()
	_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	require.NoError(c.t, err)
	var head [8]byte
	_, err = io.ReadFull(c, head[:])
	require.NoError(c.t, err)
	body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
	_, err = io.ReadFull(c, body)
	require.NoError(c.t, err)
	resp.SetVersion(req.GetVersion())
	require.NoError(c.t, resp.ReadFrom(body))
}

// countOnlinePartitions returns the number of partitions that have a leader.
func (c rawConn) countOnlinePartitions() int {
	req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	req.Version = 5
	c.roundTrip(req, resp)
	n := 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				n++
			}
		}
	}
	return n
}

// fetch returns the record batches at offset 0 of a partition.
func (c rawConn) fetch(topic string, partition int32) []byte {
	req, resp := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 11, 1000, 1, 1<<20
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.PartitionMaxBytes = partition, 4096
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	c.roundTrip(req, resp)
	require.Zero(c.t, resp.Topics[0].Partitions[0].ErrorCode, "%s-%d", topic, partition)
	return resp.Topics[0].Partitions[0].RecordBatches
}
