package fetchsession

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// encode returns the request for the partitions of topic "t" at the offsets.
func encode(s *Session, id byte, offsets ...int64) *kmsg.FetchRequest {
	entry := kmsg.FetchRequestTopic{Topic: "t", TopicID: [16]byte{id}}
	for p, offset := range offsets {
		entry.Partitions = append(entry.Partitions,
			kmsg.FetchRequestTopicPartition{Partition: int32(p), FetchOffset: offset})
	}
	req := &kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{entry}}
	s.Encode(req)
	return req
}

// decode completes resp with entries for the high watermarks, and returns those of the decoded response.
func decode(s *Session, resp kmsg.FetchResponse, highWatermarks map[int32]int64) map[int32]int64 {
	resp.Version = topicIDVersion
	for p, offset := range highWatermarks {
		resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{
			TopicID:    [16]byte{1},
			Partitions: []kmsg.FetchResponseTopicPartition{{Partition: p, HighWatermark: offset}},
		})
	}
	s.Decode(&resp)
	decoded := map[int32]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if t.Topic == "t" {
				decoded[p.Partition] = p.HighWatermark
			}
		}
	}
	return decoded
}

func newEstablishedSession(t *testing.T) *Session {
	s := new(Session)
	require.Len(t, encode(s, 1, 5, 6).Topics[0].Partitions, 2)
	decode(s, kmsg.FetchResponse{SessionID: 9}, map[int32]int64{0: 5, 1: 6})
	return s
}

func TestSessionSendsOnlyChangesAndRestoresOmittedPartitions(t *testing.T) {
	s := newEstablishedSession(t)
	require.Equal(t, &kmsg.FetchRequest{SessionID: 9, SessionEpoch: 1, Topics: []kmsg.FetchRequestTopic{}},
		encode(s, 1, 5, 6))
	require.Equal(t, map[int32]int64{0: 5, 1: 8}, decode(s, kmsg.FetchResponse{SessionID: 9}, map[int32]int64{1: 8}))

	require.Equal(t, []kmsg.FetchRequestTopicPartition{{Partition: 1, FetchOffset: 8}},
		encode(s, 1, 5, 8).Topics[0].Partitions)
	require.Equal(t, map[int32]int64{0: 5, 1: 8}, decode(s, kmsg.FetchResponse{SessionID: 9}, nil))

	req := encode(s, 1, 5)
	require.EqualValues(t, 3, req.SessionEpoch)
	require.Equal(t, []int32{1}, req.ForgottenTopics[0].Partitions)
	require.Equal(t, map[int32]int64{0: 5}, decode(s, kmsg.FetchResponse{SessionID: 9}, nil))
}

func TestSessionResetsWithoutInventingEntries(t *testing.T) {
	for name, resp := range map[string]kmsg.FetchResponse{
		"evicted":   {ErrorCode: kerr.FetchSessionIDNotFound.Code},
		"throttled": {SessionID: 9, ThrottleMillis: 1},
		"closed":    {},
	} {
		s := newEstablishedSession(t)
		encode(s, 1, 5, 6)
		require.Empty(t, decode(s, resp, nil), name)
		req := encode(s, 1, 5, 6)
		require.Zero(t, req.SessionEpoch, name)
		require.Len(t, req.Topics[0].Partitions, 2, name)
	}
	s := newEstablishedSession(t)
	encode(s, 1, 5, 6, 7)
	require.Len(t, decode(s, kmsg.FetchResponse{SessionID: 9}, nil), 2)
	require.False(t, s.IsEstablished(), "the broker has ignored a new partition")
	require.Zero(t, encode(newEstablishedSession(t), 2, 5, 6).SessionEpoch, "the topic was recreated")
}
