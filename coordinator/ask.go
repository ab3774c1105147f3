package coordinator

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Asked are the calls of a request that names things of several shards. It may name many: each shard is asked once.
type Asked[T, A any] struct {
	parts  []askedShard[T]
	failed func(T, *kerr.Error) A
}

type askedShard[T any] struct {
	things []T
	at     []int // their places in the request
	call   *Call
}

// Asking says how shards are asked about things.
type Asking[S Stopper, T, A any] struct {
	Key func(T) string
	// Call asks one shard. Its answer is an []A with one for each thing.
	Call func(shard S, things []T) *Call
	// Failed is the answer about a thing whose shard has none.
	Failed func(T, *kerr.Error) A
}

// Ask calls each shard that has one of the things.
func Ask[S Handle[M], M Machine, T, A any](shards *Shards[S, M], things []T, how Asking[S, T, A]) *Asked[T, A] {
	asked, partOf := &Asked[T, A]{failed: how.Failed}, map[int32]int{}
	for i, thing := range things {
		partition := shards.PartitionFor(how.Key(thing))
		at, known := partOf[partition]
		if !known {
			at = len(asked.parts)
			partOf[partition] = at
			asked.parts = append(asked.parts, askedShard[T]{})
		}
		part := &asked.parts[at]
		part.things, part.at = append(part.things, thing), append(part.at, i)
	}
	for partition, at := range partOf {
		part := &asked.parts[at]
		if shard, led := shards.Of(partition); led {
			part.call = how.Call(shard, part.things)
		} else {
			part.call = Answered(nil, ErrNotCoordinator)
		}
	}
	return asked
}

// Each hands over the answers, with the place of each thing in the request. What was handed over is kept no longer.
func (a *Asked[T, A]) Each(ctx context.Context, take func(at int, answer A)) {
	for i := range a.parts {
		part := a.parts[i]
		a.parts[i] = askedShard[T]{}
		answers, e := Wait[[]A](ctx, part.call)
		for i, at := range part.at {
			if e != nil {
				take(at, a.failed(part.things[i], e))
				continue
			}
			take(at, answers[i])
		}
	}
}
