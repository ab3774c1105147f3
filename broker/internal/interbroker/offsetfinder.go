package interbroker

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/groupoffset"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// findOffsetsTimeout limits one OffsetFinder.Find.
const findOffsetsTimeout = 5 * time.Second

// OffsetFinder sends a groupoffset.Query to all group coordinators. It is not safe for concurrent use.
type OffsetFinder struct {
	opts    Options
	local   func(context.Context, groupoffset.Query) groupoffset.Result
	clients map[string]*protocol.Client // By address.
}

// FoundOffsets is the merged result of the coordinators that have responded.
type FoundOffsets struct {
	Commits []groupoffset.Commit
	// IsComplete is true if Commits covers all partitions of __consumer_offsets.
	IsComplete bool
	covered    map[int32]bool
}

// Covers reports whether Commits covers the groups in a partition of __consumer_offsets.
func (f *FoundOffsets) Covers(partition int32) bool { return f.IsComplete || f.covered[partition] }

// NewOffsetFinder returns an OffsetFinder that calls local for the groups that this broker coordinates.
func NewOffsetFinder(opts Options, local func(context.Context, groupoffset.Query) groupoffset.Result) *OffsetFinder {
	return &OffsetFinder{opts: opts, local: local, clients: map[string]*protocol.Client{}}
}

// Close closes the connections.
func (f *OffsetFinder) Close() {
	for _, client := range f.clients {
		client.Close()
	}
}

// Find queries the coordinators concurrently. It does not retry. An Apache Kafka broker covers no partition.
func (f *OffsetFinder) Find(ctx context.Context, q groupoffset.Query) *FoundOffsets {
	image := f.opts.Image()
	offsetsTopic := image.TopicByName(topics.ConsumerOffsets)
	if offsetsTopic == nil {
		return &FoundOffsets{IsComplete: true}
	}
	ctx, cancel := context.WithTimeout(ctx, findOffsetsTimeout)
	defer cancel()
	coordinators := map[int32]bool{}
	for i := range offsetsTopic.Partitions {
		coordinators[offsetsTopic.Partitions[i].Leader] = true
	}
	results := make(chan groupoffset.Result, len(coordinators))
	var requests sync.WaitGroup
	clients := map[*protocol.Client]bool{} // Misconfigured brokers can share an address.
	for id := range coordinators {
		if id == f.opts.NodeID {
			requests.Go(func() { results <- f.local(ctx, q) })
		} else if client := f.clientFor(image.Broker(id)); client != nil {
			clients[client] = true
		}
	}
	for client := range clients {
		requests.Go(func() { results <- findRemoteOffsets(ctx, client, q) })
	}
	requests.Wait()
	close(results)
	found := &FoundOffsets{covered: map[int32]bool{}}
	for result := range results {
		found.Commits = append(found.Commits, result.Commits...)
		for _, partition := range result.Partitions {
			found.covered[partition] = true
		}
	}
	found.IsComplete = len(found.covered) == len(offsetsTopic.Partitions)
	return found
}

// clientFor returns the client for a broker, or nil if broker is nil or has no inter-broker listener.
func (f *OffsetFinder) clientFor(broker *metadata.Broker) *protocol.Client {
	if broker == nil {
		return nil
	}
	endpoint, ok := broker.Endpoint(f.opts.Listener)
	if !ok {
		return nil
	}
	address := net.JoinHostPort(endpoint.Host, strconv.Itoa(int(endpoint.Port)))
	if f.clients[address] == nil {
		f.clients[address] = &protocol.Client{
			ID:      "broker-" + strconv.Itoa(int(f.opts.NodeID)) + "-offset-finder",
			Address: address,
			Dial:    f.opts.Dial,
		}
	}
	return f.clients[address]
}

// findRemoteOffsets returns a broker's result, or an empty one after any failure.
func findRemoteOffsets(ctx context.Context, client *protocol.Client, q groupoffset.Query) (all groupoffset.Result) {
	for i, part := range q.Split() {
		req := kmsg.NewPtrDescribeClusterRequest()
		privatetag.FindOffsets.Request().Set(&req.UnknownTags, part)
		resp, err := client.Do(ctx, req)
		if err != nil {
			return groupoffset.Result{}
		}
		result, _, _ := privatetag.FindOffsets.Response().Get(&resp.(*kmsg.DescribeClusterResponse).UnknownTags)
		all.Commits = append(all.Commits, result.Commits...)
		if i == 0 {
			all.Partitions = result.Partitions
			continue
		}
		// A partition is covered only if every response covers it.
		all.Partitions = slices.DeleteFunc(all.Partitions, func(partition int32) bool {
			return !slices.Contains(result.Partitions, partition)
		})
	}
	return all
}
