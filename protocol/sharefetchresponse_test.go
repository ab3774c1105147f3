package protocol

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShareFetchResponseEncodingMatchesKmsg(t *testing.T) {
	for version := int16(1); version <= 2; version++ {
		body := &kmsg.ShareFetchResponse{
			Version:                      version,
			ThrottleMillis:               1,
			ErrorCode:                    2,
			ErrorMessage:                 new("top"),
			AcquisitionLockTimeoutMillis: 3,
			Topics: []kmsg.ShareFetchResponseTopic{{
				TopicID: [16]byte{4},
				Partitions: []kmsg.ShareFetchResponseTopicPartition{
					{
						Partition:               5,
						ErrorCode:               6,
						AcknowledgeErrorCode:    7,
						AcknowledgeErrorMessage: new("ack"),
						Records:                 []byte{},
						CurrentLeader: kmsg.ShareFetchResponseTopicPartitionCurrentLeader{
							LeaderID:    8,
							LeaderEpoch: 9,
						},
					},
					{
						Records: []byte("firstsecond"),
						AcquiredRecords: []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{
							FirstOffset:   10,
							LastOffset:    11,
							DeliveryCount: 12,
						}},
					},
				},
			}},
			NodeEndpoints: []kmsg.ShareFetchResponseNodeEndpoint{{
				NodeID: 8,
				Host:   "host",
				Port:   13,
				Rack:   new("rack"),
			}},
		}
		resp := &ShareFetchResponse{body, []RecordSource{nil, memoryRecordSource("firstsecond")}}
		want := body.AppendTo(nil)
		_, size := resp.AppendParts([]ResponsePart{{Bytes: []byte("header")}})
		require.Len(t, want, size)
		require.Equal(t, want, resp.AppendTo(nil))
	}
}
