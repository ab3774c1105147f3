package sharecoord

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
	"minikafka/protocol"
)

// This file converts between Request and Response and the messages of the five share group state
// APIs, which have the same shape but no common types in kmsg.

// EncodeRequests returns the Kafka request, at its highest version, for one or more requests that
// have the same operation and group.
func EncodeRequests(requests []Request) kmsg.Request {
	var req kmsg.Request
	group := requests[0].Key.Group
	switch requests[0].Operation {
	case Initialize:
		type partition = kmsg.InitializeShareGroupStateRequestTopicPartition
		req = &kmsg.InitializeShareGroupStateRequest{
			GroupID: group,
			Topics: groupByTopic(requests, func(_ int, r *Request) partition {
				return partition{
					Partition:   r.Key.Partition,
					StateEpoch:  r.State.StateEpoch,
					StartOffset: r.State.StartOffset,
				}
			}, func(id metadata.UUID, partitions []partition) kmsg.InitializeShareGroupStateRequestTopic {
				return kmsg.InitializeShareGroupStateRequestTopic{TopicID: id, Partitions: partitions}
			}),
		}
	case Read:
		type partition = kmsg.ReadShareGroupStateRequestTopicPartition
		req = &kmsg.ReadShareGroupStateRequest{
			GroupID: group,
			Topics: groupByTopic(requests, func(_ int, r *Request) partition {
				return partition{Partition: r.Key.Partition, LeaderEpoch: r.State.LeaderEpoch}
			}, func(id metadata.UUID, partitions []partition) kmsg.ReadShareGroupStateRequestTopic {
				return kmsg.ReadShareGroupStateRequestTopic{TopicID: id, Partitions: partitions}
			}),
		}
	case Write:
		type partition = kmsg.WriteShareGroupStateRequestTopicPartition
		req = &kmsg.WriteShareGroupStateRequest{
			GroupID: group,
			Topics: groupByTopic(requests, func(_ int, r *Request) partition {
				return partition{
					Partition: r.Key.Partition, StateEpoch: r.State.StateEpoch, LeaderEpoch: r.State.LeaderEpoch,
					StartOffset: r.State.StartOffset, DeliveryCompleteCount: r.State.DeliveryCompleteCount,
					StateBatches: mapSlice(r.State.Batches, encodeWriteBatch), UnknownTags: r.State.encodeTags(),
				}
			}, func(id metadata.UUID, partitions []partition) kmsg.WriteShareGroupStateRequestTopic {
				return kmsg.WriteShareGroupStateRequestTopic{TopicID: id, Partitions: partitions}
			}),
		}
	case Delete:
		type partition = kmsg.DeleteShareGroupStateRequestTopicPartition
		req = &kmsg.DeleteShareGroupStateRequest{
			GroupID: group,
			Topics: groupByTopic(requests, func(_ int, r *Request) partition {
				return partition{Partition: r.Key.Partition}
			}, func(id metadata.UUID, partitions []partition) kmsg.DeleteShareGroupStateRequestTopic {
				return kmsg.DeleteShareGroupStateRequestTopic{TopicID: id, Partitions: partitions}
			}),
		}
	case ReadSummary:
		type partition = kmsg.ReadShareGroupStateSummaryRequestTopicPartition
		req = &kmsg.ReadShareGroupStateSummaryRequest{
			GroupID: group,
			Topics: groupByTopic(requests, func(_ int, r *Request) partition {
				return partition{Partition: r.Key.Partition}
			}, func(id metadata.UUID, partitions []partition) kmsg.ReadShareGroupStateSummaryRequestTopic {
				return kmsg.ReadShareGroupStateSummaryRequestTopic{TopicID: id, Partitions: partitions}
			}),
		}
	}
	req.SetVersion(req.MaxVersion())
	return req
}

// DecodeRequests returns the requests in one of the five Kafka requests, in order. hasEmptyTopic
// reports whether a topic entry has no partitions.
//
//nolint:gocognit // One flat case per API; kmsg has no common types to loop over.
func DecodeRequests(req kmsg.Request) (requests []Request, hasEmptyTopic bool) {
	switch req := req.(type) {
	case *kmsg.InitializeShareGroupStateRequest:
		for _, t := range req.Topics {
			hasEmptyTopic = hasEmptyTopic || len(t.Partitions) == 0
			for _, p := range t.Partitions {
				requests = append(requests, Request{
					Initialize,
					Key{req.GroupID, t.TopicID, p.Partition},
					State{StateEpoch: p.StateEpoch, StartOffset: p.StartOffset},
				})
			}
		}
	case *kmsg.ReadShareGroupStateRequest:
		for _, t := range req.Topics {
			hasEmptyTopic = hasEmptyTopic || len(t.Partitions) == 0
			for _, p := range t.Partitions {
				requests = append(requests, Request{
					Read, Key{req.GroupID, t.TopicID, p.Partition}, State{LeaderEpoch: p.LeaderEpoch},
				})
			}
		}
	case *kmsg.WriteShareGroupStateRequest:
		for _, t := range req.Topics {
			hasEmptyTopic = hasEmptyTopic || len(t.Partitions) == 0
			for _, p := range t.Partitions {
				requests = append(requests, Request{
					Write,
					Key{req.GroupID, t.TopicID, p.Partition},
					State{
						StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, StartOffset: p.StartOffset,
						DeliveryCompleteCount: p.DeliveryCompleteCount,
						Batches:               mapSlice(p.StateBatches, decodeWriteBatch),
					}.withTags(&p.UnknownTags),
				})
			}
		}
	case *kmsg.DeleteShareGroupStateRequest:
		for _, t := range req.Topics {
			hasEmptyTopic = hasEmptyTopic || len(t.Partitions) == 0
			for _, p := range t.Partitions {
				requests = append(requests, Request{Delete, Key{req.GroupID, t.TopicID, p.Partition}, State{}})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryRequest:
		for _, t := range req.Topics {
			hasEmptyTopic = hasEmptyTopic || len(t.Partitions) == 0
			for _, p := range t.Partitions {
				requests = append(requests, Request{ReadSummary, Key{req.GroupID, t.TopicID, p.Partition}, State{}})
			}
		}
	}
	return requests, hasEmptyTopic
}

// EncodeResponses fills resp, one of the five Kafka responses, with the response to each request.
func EncodeResponses(resp kmsg.Response, requests []Request, responses []Response) {
	switch resp := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		type partition = kmsg.InitializeShareGroupStateResponseTopicPartition
		resp.Topics = groupByTopic(requests, func(i int, req *Request) partition {
			r := &responses[i]
			return partition{Partition: req.Key.Partition, ErrorCode: r.errorCode(), ErrorMessage: r.errorMessage()}
		}, func(id metadata.UUID, partitions []partition) kmsg.InitializeShareGroupStateResponseTopic {
			return kmsg.InitializeShareGroupStateResponseTopic{TopicID: id, Partitions: partitions}
		})
	case *kmsg.ReadShareGroupStateResponse:
		type partition = kmsg.ReadShareGroupStateResponseTopicPartition
		resp.Topics = groupByTopic(requests, func(i int, req *Request) partition {
			r := &responses[i]
			return partition{
				Partition:    req.Key.Partition,
				ErrorCode:    r.errorCode(),
				ErrorMessage: r.errorMessage(),
				StateEpoch:   r.State.StateEpoch,
				StartOffset:  r.State.StartOffset,
				StateBatches: mapSlice(r.State.Batches, encodeReadBatch),
				UnknownTags:  r.State.encodeTags(),
			}
		}, func(id metadata.UUID, partitions []partition) kmsg.ReadShareGroupStateResponseTopic {
			return kmsg.ReadShareGroupStateResponseTopic{TopicID: id, Partitions: partitions}
		})
	case *kmsg.WriteShareGroupStateResponse:
		type partition = kmsg.WriteShareGroupStateResponseTopicPartition
		resp.Topics = groupByTopic(requests, func(i int, req *Request) partition {
			r := &responses[i]
			return partition{Partition: req.Key.Partition, ErrorCode: r.errorCode(), ErrorMessage: r.errorMessage()}
		}, func(id metadata.UUID, partitions []partition) kmsg.WriteShareGroupStateResponseTopic {
			return kmsg.WriteShareGroupStateResponseTopic{TopicID: id, Partitions: partitions}
		})
	case *kmsg.DeleteShareGroupStateResponse:
		type partition = kmsg.DeleteShareGroupStateResponseTopicPartition
		resp.Topics = groupByTopic(requests, func(i int, req *Request) partition {
			r := &responses[i]
			return partition{Partition: req.Key.Partition, ErrorCode: r.errorCode(), ErrorMessage: r.errorMessage()}
		}, func(id metadata.UUID, partitions []partition) kmsg.DeleteShareGroupStateResponseTopic {
			return kmsg.DeleteShareGroupStateResponseTopic{TopicID: id, Partitions: partitions}
		})
	case *kmsg.ReadShareGroupStateSummaryResponse:
		type partition = kmsg.ReadShareGroupStateSummaryResponseTopicPartition
		resp.Topics = groupByTopic(requests, func(i int, req *Request) partition {
			r := responses[i]
			if r.Err != nil {
				r.State = State{DeliveryCompleteCount: Unset}
			}
			return partition{
				Partition: req.Key.Partition, ErrorCode: r.errorCode(), ErrorMessage: r.errorMessage(),
				StateEpoch: r.State.StateEpoch, LeaderEpoch: r.State.LeaderEpoch, StartOffset: r.State.StartOffset,
				DeliveryCompleteCount: r.State.DeliveryCompleteCount,
			}
		}, func(id metadata.UUID, partitions []partition) kmsg.ReadShareGroupStateSummaryResponseTopic {
			return kmsg.ReadShareGroupStateSummaryResponseTopic{TopicID: id, Partitions: partitions}
		})
	}
}

// DecodeResponses returns the results in one of the five Kafka responses to a request for group.
//
//nolint:gocognit // One flat case per API; kmsg has no common types to loop over.
func DecodeResponses(group string, resp kmsg.Response) map[Key]Response {
	responses := map[Key]Response{}
	switch resp := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				responses[Key{group, t.TopicID, p.Partition}] = decodeResponse(p.ErrorCode, p.ErrorMessage, State{})
			}
		}
	case *kmsg.ReadShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				responses[Key{group, t.TopicID, p.Partition}] = decodeResponse(p.ErrorCode, p.ErrorMessage, State{
					StateEpoch: p.StateEpoch, LeaderEpoch: Unset, StartOffset: p.StartOffset,
					DeliveryCompleteCount: Unset, Batches: mapSlice(p.StateBatches, decodeReadBatch),
				}.withTags(&p.UnknownTags))
			}
		}
	case *kmsg.WriteShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				responses[Key{group, t.TopicID, p.Partition}] = decodeResponse(p.ErrorCode, p.ErrorMessage, State{})
			}
		}
	case *kmsg.DeleteShareGroupStateResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				responses[Key{group, t.TopicID, p.Partition}] = decodeResponse(p.ErrorCode, p.ErrorMessage, State{})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				responses[Key{group, t.TopicID, p.Partition}] = decodeResponse(p.ErrorCode, p.ErrorMessage, State{
					StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, StartOffset: p.StartOffset,
					DeliveryCompleteCount: p.DeliveryCompleteCount,
				})
			}
		}
	}
	return responses
}

// encodeTags returns the fields that Kafka's messages lack.
func (s *State) encodeTags() (tags kmsg.Tags) {
	if s.EpochLimit > 0 {
		privatetag.ShareEpochLimit.Set(&tags, s.EpochLimit)
	}
	if s.TruncateAt != nil {
		privatetag.ShareTruncation.Set(&tags, *s.TruncateAt)
	}
	return tags
}

// withTags returns s with the fields of encodeTags. It ignores malformed tags, as Kafka does.
func (s State) withTags(tags *kmsg.Tags) State {
	if limit, ok, _ := privatetag.ShareEpochLimit.Get(tags); ok {
		s.EpochLimit = max(limit, 0)
	}
	if offset, ok, _ := privatetag.ShareTruncation.Get(tags); ok {
		s.TruncateAt = new(offset)
	}
	return s
}

func decodeResponse(code int16, message *string, state State) Response {
	if code == 0 {
		return Response{State: state}
	}
	resp := ErrorResponse(kerr.TypedErrorForCode(code))
	if message != nil {
		resp.Err = &protocol.APIError{Code: resp.Err.Code, Text: *message}
	}
	return resp
}

func (r *Response) errorCode() int16 {
	if r.Err == nil {
		return 0
	}
	return r.Err.Code.Code
}

func (r *Response) errorMessage() *string {
	if r.Err == nil {
		return nil
	}
	return r.Err.Message()
}

// groupByTopic builds a message's topic entries, in order of first appearance.
func groupByTopic[T, P any](requests []Request, partition func(int, *Request) P, topic func(metadata.UUID, []P) T) []T {
	var ids []metadata.UUID
	partitions := map[metadata.UUID][]P{}
	for i := range requests {
		id := requests[i].Key.TopicID
		if partitions[id] == nil {
			ids = append(ids, id)
		}
		partitions[id] = append(partitions[id], partition(i, &requests[i]))
	}
	return mapSlice(ids, func(id metadata.UUID) T { return topic(id, partitions[id]) })
}

func mapSlice[A, B any](from []A, convert func(A) B) []B {
	to := make([]B, len(from))
	for i, a := range from {
		to[i] = convert(a)
	}
	return to
}

type (
	writeBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
	readBatch  = kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch
)

func encodeWriteBatch(b StateBatch) writeBatch {
	return writeBatch{
		FirstOffset:   b.FirstOffset,
		LastOffset:    b.LastOffset,
		DeliveryState: int8(b.State),
		DeliveryCount: b.DeliveryCount,
	}
}

func decodeWriteBatch(b writeBatch) StateBatch {
	return StateBatch{b.FirstOffset, b.LastOffset, DeliveryState(b.DeliveryState), b.DeliveryCount}
}

func encodeReadBatch(b StateBatch) readBatch { return readBatch(encodeWriteBatch(b)) }
func decodeReadBatch(b readBatch) StateBatch { return decodeWriteBatch(writeBatch(b)) }
