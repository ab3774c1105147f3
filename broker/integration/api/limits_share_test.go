package api

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// ShareFetch and ShareAcknowledge need a member ID and a share session. Without them, as in
// TestLimitsBoundCostOfMaxSizeArrays, the broker rejects a request before it reads the arrays.
func TestLimitsBoundCostOfShareRequests(t *testing.T) {
	b, id, idle := startIdle(t)
	for _, key := range []kmsg.Key{kmsg.ShareFetch, kmsg.ShareAcknowledge} {
		api, _ := handlers.Lookup(key.Int16())
		for _, h := range maxArrayRequests(api) {
			if h.version != api.Max {
				continue
			}
			for _, h.same = range []bool{true, false} {
				_, count := h.frame(t, id)
				req, _ := h.request(id, count)
				b.checkShareRequestCost(t, fmt.Sprintf("%s, %d %s, repeated: %v", key.Name(), count, h.name, h.same),
					idle, 1, req)
			}
		}
	}

	// These fetches wait, because the first partition exists and has no records.
	newFetch := func(partitions ...kmsg.ShareFetchRequestTopicPartition) *kmsg.ShareFetchRequest {
		return &kmsg.ShareFetchRequest{
			Version:       2,
			MaxWaitMillis: 2000,
			Topics:        []kmsg.ShareFetchRequestTopic{{TopicID: id, Partitions: partitions}},
		}
	}
	types := slices.Repeat([]int8{shareAccept, shareRelease}, 49_000)
	acked := kmsg.ShareFetchRequestTopicPartition{
		AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{LastOffset: int64(len(types) - 1), AcknowledgeTypes: types},
		},
	}
	b.checkShareRequestCost(t, "waiting fetches with 98,000 acknowledgements", idle, 24, newFetch(acked))

	acked.AcknowledgementBatches = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{
		shareAccept,
	}}}
	fetch := newFetch(acked)
	ack := &kmsg.ShareAcknowledgeRequest{Version: 2, Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: id}}}
	var unknown []int32
	for p := int32(largePartitions); len(unknown) < 49_000; p++ {
		unknown = append(unknown, p)
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{
			Partition: p,
		})
		ack.Topics[0].Partitions = append(ack.Topics[0].Partitions, kmsg.ShareAcknowledgeRequestTopicPartition{
			Partition: p,
		})
	}
	b.checkShareRequestCost(t, "acknowledgements of 49,000 unknown partitions", idle, 8, ack)
	b.checkShareRequestCost(t, "sessions of 49,000 unknown partitions", idle, 8, fetch)
	fetch.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: id, Partitions: unknown}}
	b.checkShareRequestCost(t, "49,000 unknown partitions added and forgotten", idle, 8, fetch)

	b.checkRequestCost(t, "a share group member with 49,000 topics", idle, encode(largeShareSubscription(0)))
}

// largeShareSubscription returns a heartbeat with about the maximum number of topic names.
func largeShareSubscription(i int) kmsg.Request {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: strconv.Itoa(i), MemberID: "m"}
	for name := range 49_000 {
		req.SubscribedTopicNames = append(req.SubscribedTopicNames, fmt.Sprint("topic-", name))
	}
	return req
}

// checkShareRequestCost opens the given number of share sessions, sends req concurrently in each
// and checks the broker's CPU and memory usage.
func (c *child) checkShareRequestCost(t *testing.T, description string, idle, sessions int, req kmsg.Request) {
	t.Helper()
	requireWithinElementLimit(t, encode(req))
	allowed := costs{cpuPerMegabyte * time.Duration(sessions*max(1, len(encode(req))>>20)), memoryOverIdle}
	c.checkWorkloadCost(t, description, idle, allowed, func() {
		var clients sync.WaitGroup
		for i := range sessions {
			conn := &protocol.Client{ID: "hostile", Address: c.addr}
			defer conn.Close()
			open := &kmsg.ShareFetchRequest{Version: 2, GroupID: new("group"), MemberID: new(strconv.Itoa(i))}
			require.Zero(t, mustRequest(t, conn, open).(*kmsg.ShareFetchResponse).ErrorCode)
			clients.Go(func() {
				resp, err := conn.Do(t.Context(), continueShareSession(open, req))
				if !assert.NoError(t, err, description) {
					return
				}
				switch resp := resp.(type) {
				case *kmsg.ShareFetchResponse:
					assert.Contains(t, []int16{0, kerr.ShareSessionLimitReached.Code}, resp.ErrorCode, description)
				case *kmsg.ShareAcknowledgeResponse:
					assert.Zero(t, resp.ErrorCode, description)
				}
			})
		}
		clients.Wait()
	})
}

// continueShareSession returns a copy of req as the request that follows open in its session.
func continueShareSession(open *kmsg.ShareFetchRequest, req kmsg.Request) kmsg.Request {
	if ack, ok := req.(*kmsg.ShareAcknowledgeRequest); ok {
		next := *ack
		next.GroupID, next.MemberID, next.ShareSessionEpoch = open.GroupID, open.MemberID, 1
		return &next
	}
	next := *req.(*kmsg.ShareFetchRequest)
	next.GroupID, next.MemberID, next.ShareSessionEpoch = open.GroupID, open.MemberID, 1
	next.MaxRecords, next.MaxBytes = 500, 1<<20
	return &next
}
