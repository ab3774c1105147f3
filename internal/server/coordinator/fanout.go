package coordinator

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
)

// FanOutCalls holds the per-shard calls of a request whose items, such as group IDs, span several
// shards.
type FanOutCalls[T, A any] struct {
	parts  []shardCall[T]
	failed func(T, *kerr.Error) A
}

type shardCall[T any] struct {
	items   []T
	indexes []int // Index of each item in the request.
	call    *Call
}

// FanOutSpec describes how to route items of type T to shards and obtain responses of type A.
type FanOutSpec[S Stopper, T, A any] struct {
	Key func(T) string
	// Call submits items to one shard. The call's response must be an []A with one entry per item.
	Call func(shard S, items []T) *Call
	// Failed returns the error response for an item whose shard call failed.
	Failed func(T, *kerr.Error) A
}

// FanOut groups items by shard and calls each shard once. Items of partitions that this broker does
// not lead fail with ErrNotCoordinator.
func FanOut[S Handle[M], M Machine, T, A any](
	shards *Shards[S, M], items []T, spec FanOutSpec[S, T, A],
) *FanOutCalls[T, A] {
	calls := &FanOutCalls[T, A]{failed: spec.Failed}
	partIndex := map[int32]int{}
	for i, item := range items {
		partition := shards.PartitionFor(spec.Key(item))
		index, known := partIndex[partition]
		if !known {
			index = len(calls.parts)
			partIndex[partition] = index
			calls.parts = append(calls.parts, shardCall[T]{})
		}
		part := &calls.parts[index]
		part.items = append(part.items, item)
		part.indexes = append(part.indexes, i)
	}
	for partition, index := range partIndex {
		part := &calls.parts[index]
		if shard, led := shards.ForPartition(partition); led {
			part.call = spec.Call(shard, part.items)
		} else {
			part.call = CompletedCall(nil, ErrNotCoordinator)
		}
	}
	return calls
}

// ForEach waits for the calls and passes each response to visit with the item's request index. It
// releases responses as it goes, so it can be called only once.
func (a *FanOutCalls[T, A]) ForEach(ctx context.Context, visit func(index int, resp A)) {
	for i := range a.parts {
		part := a.parts[i]
		a.parts[i] = shardCall[T]{}
		resps, e := Wait[[]A](ctx, part.call)
		for i, index := range part.indexes {
			if e != nil {
				visit(index, a.failed(part.items[i], e))
				continue
			}
			visit(index, resps[i])
		}
	}
}
