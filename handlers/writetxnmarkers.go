package handlers

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
)

// markersTimeout limits the wait for markers to commit. It is Kafka's default request.timeout.ms.
const markersTimeout = 30 * time.Second

// handleWriteTxnMarkers serves WriteTxnMarkers v1-v2, sent by a remote coordinator or by an
// operator aborting a hanging transaction. Partitions are written concurrently.
func (h *Handlers) handleWriteTxnMarkers(_ context.Context, r *Request, req *kmsg.WriteTxnMarkersRequest) Result {
	markers := req.Markers
	allowed := r.authorizeUnaudited(opAlter, resourceCluster, clusterResourceName) ||
		r.authorizeCluster(opClusterAction)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, markersTimeout)
		defer cancel()
		var wg sync.WaitGroup
		resp := kmsg.NewPtrWriteTxnMarkersResponse()
		resp.Markers = make([]kmsg.WriteTxnMarkersResponseMarker, len(markers))
		for i := range markers {
			entry, results := newMarkerResponse(&markers[i])
			resp.Markers[i] = entry
			wg.Add(len(results))
			done := func(tp txncoord.TopicPartition, code int16) {
				for _, result := range results[tp] {
					result.ErrorCode = code
				}
				wg.Done()
			}
			if allowed {
				h.writeTxnMarker(ctx, &markers[i], maps.Keys(results), done)
				continue
			}
			for tp := range results {
				done(tp, kerr.ClusterAuthorizationFailed.Code)
			}
		}

		wg.Wait()
		return resp
	}}
}

// markerResults holds the entries of each partition in a response. A request may list a topic twice.
type markerResults map[txncoord.TopicPartition][]*kmsg.WriteTxnMarkersResponseMarkerTopicPartition

// newMarkerResponse returns the response to one marker, and the entries that still need an error code.
func newMarkerResponse(m *kmsg.WriteTxnMarkersRequestMarker) (kmsg.WriteTxnMarkersResponseMarker, markerResults) {
	topics := make([]kmsg.WriteTxnMarkersResponseMarkerTopic, len(m.Topics))
	results := markerResults{}
	for i, t := range m.Topics {
		partitions := distinct(t.Partitions)
		entries := make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(partitions))
		topics[i].Topic = t.Topic
		topics[i].Partitions = entries
		for j, p := range partitions {
			entries[j].Partition = p
			tp := txncoord.TopicPartition{Topic: t.Topic, Partition: p}
			results[tp] = append(results[tp], &entries[j])
		}
	}
	return kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID, Topics: topics}, results
}

// writeTxnMarker starts writing a marker to the partitions, and calls done once for each with its error code.
func (h *Handlers) writeTxnMarker(
	ctx context.Context, m *kmsg.WriteTxnMarkersRequestMarker, partitions iter.Seq[txncoord.TopicPartition],
	done func(tp txncoord.TopicPartition, code int16),
) {
	image := h.Image()
	var hosted []txncoord.TopicPartition
	for tp := range partitions {
		t, err := findTopic(image, tp.Topic)
		// Kafka also reports a partition as unknown if this broker has no online replica. The sender
		// retries.
		if checkPartitionExists(t, err, tp.Partition) == nil && h.hasOnlineReplica(image, &t.Partitions[tp.Partition]) {
			hosted = append(hosted, tp)
		} else {
			done(tp, kerr.UnknownTopicOrPartition.Code)
		}
	}
	if len(hosted) == 0 {
		return
	}

	marker := txncoord.Marker{
		ProducerID:       m.ProducerID,
		ProducerEpoch:    m.ProducerEpoch,
		Commit:           m.Committed,
		CoordinatorEpoch: m.CoordinatorEpoch,
		Version:          m.TransactionVersion,
	}
	h.Markers.WriteMarkers(ctx, hosted, marker, func(tp txncoord.TopicPartition, err error) {
		switch {
		case errors.Is(err, logstore.ErrProducerEpoch):
			done(tp, kerr.InvalidProducerEpoch.Code)
		case errors.Is(err, logstore.ErrCoordinatorEpoch):
			done(tp, kerr.TransactionCoordinatorFenced.Code)
		default:
			done(tp, h.errorCodeFor(err, kmsg.WriteTxnMarkers, 0 /* version */))
		}
	})
}

// hasOnlineReplica reports whether this broker has a replica of p in an online log directory.
func (h *Handlers) hasOnlineReplica(image *metadata.Image, p *metadata.Partition) bool {
	self := image.Broker(h.NodeID)
	if !slices.Contains(p.Replicas, h.NodeID) {
		return false
	}
	return self == nil || p.IsReplicaDirOnline(self)
}
