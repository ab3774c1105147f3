package kclient

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file reads the members and offsets of many groups. Their clients choose how large those are, so one response
// may not hold them all, and one group must not fail the others. kadm is not suitable: it decodes every
// subscription, keeps all results, and repeats the whole request if the coordinator has deferred one group.

// The limits of the group names in one request.
const (
	maxGroupsPerRequest = 1000
	maxGroupNameBytes   = 256 << 10
)

// GroupResult is a group's entry in a response. Entry is nil if Err is not.
type GroupResult[E any] struct {
	Group string
	Entry *E
	Err   error
}

// GroupResponses yields the results of one response at a time. Each requested group has exactly one result, in no
// particular order. A caller that does not retain the entries needs memory for only one response.
type GroupResponses[E any] = iter.Seq[[]GroupResult[E]]

// DescribeClassicGroups describes classic groups. Decode the assignments with GroupBudget.DecodeAssignment.
func DescribeClassicGroups(
	ctx context.Context, client *kgo.Client, groups []string,
) GroupResponses[kmsg.DescribeGroupsResponseGroup] {
	type entry = kmsg.DescribeGroupsResponseGroup
	return groupAPI[entry]{
		request: func(groups []string) kmsg.Request {
			return &kmsg.DescribeGroupsRequest{Groups: groups, IncludeAuthorizedOperations: true}
		},
		entries: func(r kmsg.Response) []entry { return r.(*kmsg.DescribeGroupsResponse).Groups },
		status:  func(e *entry) (string, error) { return e.Group, kerr.ErrorForCode(e.ErrorCode) },
	}.responses(ctx, client, groups)
}

// DescribeConsumerGroups describes KIP-848 consumer groups.
func DescribeConsumerGroups(
	ctx context.Context, client *kgo.Client, groups []string,
) GroupResponses[kmsg.ConsumerGroupDescribeResponseGroup] {
	type entry = kmsg.ConsumerGroupDescribeResponseGroup
	return groupAPI[entry]{
		request: func(groups []string) kmsg.Request { return &kmsg.ConsumerGroupDescribeRequest{Groups: groups} },
		entries: func(r kmsg.Response) []entry { return r.(*kmsg.ConsumerGroupDescribeResponse).Groups },
		status:  func(e *entry) (string, error) { return e.Group, kerr.ErrorForCode(e.ErrorCode) },
	}.responses(ctx, client, groups)
}

// DescribeShareGroups describes share groups (KIP-932).
func DescribeShareGroups(
	ctx context.Context, client *kgo.Client, groups []string,
) GroupResponses[kmsg.ShareGroupDescribeResponseGroup] {
	type entry = kmsg.ShareGroupDescribeResponseGroup
	return groupAPI[entry]{
		request: func(groups []string) kmsg.Request { return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups} },
		entries: func(r kmsg.Response) []entry { return r.(*kmsg.ShareGroupDescribeResponse).Groups },
		status:  func(e *entry) (string, error) { return e.GroupID, kerr.ErrorForCode(e.ErrorCode) },
	}.responses(ctx, client, groups)
}

// DescribeStreamsGroups describes streams groups (KIP-1071).
func DescribeStreamsGroups(
	ctx context.Context, client *kgo.Client, groups []string,
) GroupResponses[kmsg.StreamsGroupDescribeResponseGroup] {
	type entry = kmsg.StreamsGroupDescribeResponseGroup
	return groupAPI[entry]{
		request:    func(groups []string) kmsg.Request { return &kmsg.StreamsGroupDescribeRequest{Groups: groups} },
		entries:    func(r kmsg.Response) []entry { return r.(*kmsg.StreamsGroupDescribeResponse).Groups },
		status:     func(e *entry) (string, error) { return e.Group, ResponseError(e.ErrorCode, e.ErrorMessage) },
		isUnrouted: true,
	}.responses(ctx, client, groups)
}

// FetchGroupOffsets returns all committed offsets of groups. The topics have their names. cache may be nil.
func FetchGroupOffsets(
	ctx context.Context, client *kgo.Client, groups []string, cache *CoordinatorCache,
) GroupResponses[kmsg.OffsetFetchResponseGroup] {
	type entry = kmsg.OffsetFetchResponseGroup
	return groupAPI[entry]{
		request: func(groups []string) kmsg.Request {
			req := kmsg.NewPtrOffsetFetchRequest()
			for _, name := range groups {
				g := kmsg.NewOffsetFetchRequestGroup()
				g.Group = name
				req.Groups = append(req.Groups, g)
			}
			return req
		},
		entries: func(r kmsg.Response) []entry { return r.(*kmsg.OffsetFetchResponse).Groups },
		status:  func(e *entry) (string, error) { return e.Group, kerr.ErrorForCode(e.ErrorCode) },
		cache:   cache,
	}.responses(ctx, client, groups)
}

// FetchShareGroupOffsets returns all start offsets of share groups, with their lag. cache may be nil.
func FetchShareGroupOffsets(
	ctx context.Context, client *kgo.Client, groups []string, cache *CoordinatorCache,
) GroupResponses[kmsg.DescribeShareGroupOffsetsResponseGroup] {
	type entry = kmsg.DescribeShareGroupOffsetsResponseGroup
	return groupAPI[entry]{
		request: func(groups []string) kmsg.Request {
			req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
			for _, name := range groups {
				req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
			}
			return req
		},
		entries: func(r kmsg.Response) []entry { return r.(*kmsg.DescribeShareGroupOffsetsResponse).Groups },
		status:  func(e *entry) (string, error) { return e.GroupID, ResponseError(e.ErrorCode, e.ErrorMessage) },
		cache:   cache,
	}.responses(ctx, client, groups)
}

// IsResponseTooLarge reports whether a response has exceeded kgo.BrokerMaxReadBytes. kgo does not export the error.
func IsResponseTooLarge(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exceeds BrokerMaxReadBytes")
}

// groupAPI is an API whose request names groups, and whose response has an entry of type E for each.
type groupAPI[E any] struct {
	request    func(groups []string) kmsg.Request
	entries    func(kmsg.Response) []E
	status     func(*E) (group string, err error)
	isUnrouted bool              // kgo cannot send the request to the groups' coordinators.
	cache      *CoordinatorCache // May be nil.
}

// responses first sends to each coordinator directly. It leaves the groups that fail in a retriable way to kgo, which
// waits for coordinators that move or load, and supports old brokers. A single group goes only to kgo, because a
// coordinator never defers the first group of a request.
func (api groupAPI[E]) responses(ctx context.Context, client *kgo.Client, groups []string) GroupResponses[E] {
	return func(yield func([]GroupResult[E]) bool) {
		for chunk := range chunkGroupNames(groups) {
			failed := map[string]error{}
			if len(chunk) == 1 && !api.isUnrouted {
				failed[chunk[0]] = nil
			} else if !api.sendToCoordinators(ctx, client, chunk, failed, yield) {
				return
			}
			api.cache.forget(failed)
			if !api.retry(ctx, client, failed, yield) {
				return
			}
		}
	}
}

func chunkGroupNames(groups []string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		start, bytes := 0, 0
		for i, name := range groups {
			bytes += len(name)
			isFull := i+1-start == maxGroupsPerRequest || bytes >= maxGroupNameBytes
			if isFull || i+1 == len(groups) {
				if !yield(groups[start : i+1]) {
					return
				}
				start, bytes = i+1, 0
			}
		}
	}
}

// sendToCoordinators yields the entries without an error, and adds the other groups to failed. It returns false if
// yield does. Each request after the first has fewer groups than the one that caused it, so their number is bounded.
func (api groupAPI[E]) sendToCoordinators(
	ctx context.Context, client *kgo.Client, groups []string, failed map[string]error,
	yield func([]GroupResult[E]) bool,
) bool {
	type request struct {
		coordinator int32
		groups      []string
	}
	var pending []request
	for coordinator, names := range cmp.Or(api.cache, new(CoordinatorCache)).find(ctx, client, groups, failed) {
		pending = append(pending, request{coordinator, names})
	}

	for len(pending) > 0 {
		r := pending[0]
		pending = pending[1:]
		entries, err := api.send(ctx, client, r.coordinator, r.groups)
		if IsResponseTooLarge(err) && len(r.groups) > 1 {
			half := len(r.groups) / 2
			pending = append(pending, request{r.coordinator, r.groups[:half]}, request{r.coordinator, r.groups[half:]})
			continue
		}
		var succeeded []GroupResult[E]
		var deferred []string // The coordinator's memory for one response did not suffice for them.
		for _, result := range api.results(r.groups, entries, err) {
			if result.Err == nil {
				delete(failed, result.Group)
				succeeded = append(succeeded, result)
				continue
			}
			failed[result.Group] = result.Err
			if errors.Is(result.Err, kerr.CoordinatorLoadInProgress) {
				deferred = append(deferred, result.Group)
			}
		}
		if len(deferred) > 0 && len(deferred) < len(r.groups) {
			pending = append(pending, request{r.coordinator, deferred})
		}
		if len(succeeded) > 0 && !yield(succeeded) {
			return false
		}
	}
	return true
}

// CoordinatorCache saves a caller that polls the same groups a FindCoordinator request each time. kgo has such a cache,
// but does not export it. The zero value is empty, and it is safe for concurrent use.
type CoordinatorCache struct {
	mu      sync.Mutex
	byGroup map[string]int32
}

// maxCachedCoordinators is the size at which a CoordinatorCache is cleared, which drops the deleted groups.
const maxCachedCoordinators = 100_000

// find returns groups by the node ID of their coordinator. It adds those without one to failed.
func (c *CoordinatorCache) find(
	ctx context.Context, client *kgo.Client, groups []string, failed map[string]error,
) map[int32][]string {
	byCoordinator := map[int32][]string{}
	var missing []string
	c.mu.Lock()
	for _, name := range groups {
		if id, ok := c.byGroup[name]; ok {
			byCoordinator[id] = append(byCoordinator[id], name)
		} else {
			missing = append(missing, name)
		}
	}
	c.mu.Unlock()
	if len(missing) == 0 {
		return byCoordinator
	}

	found, err := Call(ctx, DefaultTimeout, func(ctx context.Context) (kadm.FindCoordinatorResponses, error) {
		return kadm.NewClient(client).FindGroupCoordinators(ctx, missing...), nil
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byGroup == nil || len(c.byGroup) >= maxCachedCoordinators {
		c.byGroup = map[string]int32{}
	}
	for _, name := range missing {
		coordinator, ok := found[name]
		if !ok || coordinator.Err != nil {
			failed[name] = cmp.Or(err, coordinator.Err, errGroupOmitted)
			continue
		}
		c.byGroup[name] = coordinator.NodeID
		byCoordinator[coordinator.NodeID] = append(byCoordinator[coordinator.NodeID], name)
	}
	return byCoordinator
}

// forget removes the failed groups, whose coordinators may have moved. c may be nil.
func (c *CoordinatorCache) forget(failed map[string]error) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range failed {
		delete(c.byGroup, name)
	}
}

// offsetFetchByName keeps an OffsetFetch request below version 10, whose response has only the IDs of the topics.
type offsetFetchByName struct{ *kmsg.OffsetFetchRequest }

func (offsetFetchByName) MaxVersion() int16 { return 9 }

func (api groupAPI[E]) send(ctx context.Context, client *kgo.Client, coordinator int32, groups []string) ([]E, error) {
	req := api.request(groups)
	if fetch, ok := req.(*kmsg.OffsetFetchRequest); ok {
		req = offsetFetchByName{fetch}
	}
	broker := client.Broker(int(coordinator))
	send := broker.Request
	if api.isUnrouted { // There is no second attempt.
		send = broker.RetriableRequest
	}
	resp, err := Call(ctx, DefaultTimeout, func(ctx context.Context) (kmsg.Response, error) { return send(ctx, req) })
	if err != nil {
		return nil, err
	}
	return api.entries(resp), nil
}

// retry yields the final results of the groups in failed, and returns false if yield does. A group that has not been
// requested has a nil error there.
func (api groupAPI[E]) retry(
	ctx context.Context, client *kgo.Client, failed map[string]error, yield func([]GroupResult[E]) bool,
) bool {
	var final []GroupResult[E]
	var groups []string
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		if err := failed[name]; api.isUnrouted || IsRejection(err) || IsResponseTooLarge(err) {
			final = append(final, GroupResult[E]{Group: name, Err: err})
		} else {
			groups = append(groups, name)
		}
	}
	if len(final) > 0 && !yield(final) {
		return false
	}
	return len(groups) == 0 || api.sendSharded(ctx, client, groups, yield)
}

// sendSharded lets kgo route the request, and yields a result for each group. It halves a request whose response is
// too large. It returns false if yield does.
func (api groupAPI[E]) sendSharded(
	ctx context.Context, client *kgo.Client, groups []string, yield func([]GroupResult[E]) bool,
) bool {
	shards, err := Call(ctx, DefaultTimeout, func(ctx context.Context) ([]kgo.ResponseShard, error) {
		return client.RequestSharded(ctx, api.request(groups)), nil
	})
	isTooLarge := slices.ContainsFunc(shards, func(s kgo.ResponseShard) bool { return IsResponseTooLarge(s.Err) })
	if isTooLarge && len(groups) > 1 {
		half := len(groups) / 2
		return api.sendSharded(ctx, client, groups[:half], yield) && api.sendSharded(ctx, client, groups[half:], yield)
	}
	var entries []E
	for _, shard := range shards {
		err = cmp.Or(err, shard.Err)
		if shard.Err == nil {
			entries = append(entries, api.entries(shard.Resp)...)
		}
	}
	return yield(api.results(groups, entries, err))
}

var errGroupOmitted = errors.New("the response omits the group")

// results returns one result for each of groups. Those without an entry get requestErr.
func (api groupAPI[E]) results(groups []string, entries []E, requestErr error) []GroupResult[E] {
	byGroup := make(map[string]*E, len(entries))
	for i := range entries {
		name, _ := api.status(&entries[i])
		byGroup[name] = &entries[i]
	}
	all := make([]GroupResult[E], len(groups))
	for i, name := range groups {
		all[i] = GroupResult[E]{Group: name, Err: cmp.Or(requestErr, errGroupOmitted)}
		if entry := byGroup[name]; entry != nil {
			_, all[i].Err = api.status(entry)
		}
		if all[i].Err == nil {
			all[i].Entry = byGroup[name]
		}
	}
	return all
}
