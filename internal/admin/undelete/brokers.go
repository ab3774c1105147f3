package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/privatetag"
)

const (
	// brokerTimeout bounds the requests to one broker, so that a frozen one does not block the others' results.
	brokerTimeout = 5 * time.Second
	// removalTimeout replaces brokerTimeout for a removal, which waits for the disk.
	removalTimeout = time.Minute
	// catchUpTimeout is the time for which a listing waits for brokers that have not processed the latest deletions.
	catchUpTimeout = 4 * time.Second
	pollInterval   = 50 * time.Millisecond
)

var (
	errUnsupported = errors.New("it does not retain deleted topics, which needs this version of Mini Kafka")
	errFenced      = errors.New("it is down or fenced")
)

// send sends req in the API whose ACL it needs, and returns the response and any record batches.
func send(
	ctx context.Context, broker kmsg.Requestor, req deletedtopic.Request,
) (*deletedtopic.Response, []byte, error) {
	tags, err := sendTag(ctx, broker, req)
	if err != nil {
		return nil, nil, err
	}
	return parseResponse(tags)
}

func parseResponse(tags *kmsg.Tags) (resp *deletedtopic.Response, batches []byte, err error) {
	if resp, _, err = privatetag.DeletedTopics.Response().Get(tags); resp == nil {
		return new(deletedtopic.Response), nil, cmp.Or(err, errUnsupported)
	}
	batches, _, _ = privatetag.DeletedRecords.Get(tags)
	return resp, batches, kclient.ResponseError(resp.ErrorCode, &resp.ErrorMessage)
}

func newTags(req deletedtopic.Request) (tags kmsg.Tags) {
	privatetag.DeletedTopics.Request().Set(&tags, req)
	return tags
}

func sendTag(ctx context.Context, broker kmsg.Requestor, req deletedtopic.Request) (*kmsg.Tags, error) {
	tags := newTags(req)
	switch req.Operation { //nolint:exhaustive // All other operations use one API.
	case deletedtopic.List:
		resp, err := kclient.Send(ctx, broker, &kmsg.DescribeLogDirsRequest{
			Topics: []kmsg.DescribeLogDirsRequestTopic{}, UnknownTags: tags,
		})
		if err != nil {
			return nil, err
		}
		return &resp.UnknownTags, kclient.ResponseError(resp.ErrorCode,
			new("listing deleted topics needs the Describe ACL on the cluster"))
	case deletedtopic.Remove:
		resp, err := kclient.Send(ctx, kclient.WithTimeout(broker, removalTimeout), &kmsg.DeleteTopicsRequest{
			TimeoutMillis: int32(removalTimeout.Milliseconds()), UnknownTags: tags,
		})
		if err != nil {
			return nil, err
		}
		return &resp.UnknownTags, nil
	}
	resp, err := kclient.Send(ctx, broker, &kmsg.AlterReplicaLogDirsRequest{UnknownTags: tags})
	if err != nil {
		return nil, err
	}
	return &resp.UnknownTags, nil
}

// replica is a retained log and its broker.
type replica struct {
	broker int32
	deletedtopic.Log
}

// inventory holds the retained logs that the brokers have reported.
type inventory struct {
	logs map[int32]map[deletedtopic.LogKey]deletedtopic.Log // By broker. A broker that responded has an entry.
	// failures holds the error of each registered broker that did not respond.
	failures map[int32]error
	// omissions holds the reasons why a broker that responded may have further logs.
	omissions map[int32][]string
	// isRetaining is true if a broker is configured to retain deleted topics.
	isRetaining bool
}

// unfenced returns the sorted IDs of the unfenced brokers in the result of registeredBrokers.
func unfenced(brokers map[int32]bool) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(brokers)), func(id int32) bool { return !brokers[id] })
}

// collect sends a request that returns logs to every unfenced broker. It repeats the request until each has
// processed the deletions that any of them knew at first, or until catchUpTimeout has passed.
func collect(ctx context.Context, client *kgo.Client, req deletedtopic.Request) (*inventory, error) {
	brokers, err := admin.RegisteredBrokers(ctx, client)
	if err != nil {
		return nil, err
	}
	inv := &inventory{
		logs: map[int32]map[deletedtopic.LogKey]deletedtopic.Log{}, failures: map[int32]error{},
		omissions: map[int32][]string{},
	}
	for id, isUnfenced := range brokers {
		if !isUnfenced {
			inv.failures[id] = errFenced
		}
	}
	pending, target := unfenced(brokers), int64(-1)
	for deadline := time.Now().Add(catchUpTimeout); ; {
		responses := inv.request(ctx, client, pending, req)
		if target < 0 {
			for _, resp := range responses {
				target = max(target, resp.MetadataOffset)
			}
		}
		pending = slices.DeleteFunc(pending, func(id int32) bool {
			return responses[id] == nil || !responses[id].IsPending && responses[id].MetadataOffset >= target
		})
		if len(pending) == 0 || time.Now().After(deadline) || !kclient.Sleep(ctx, pollInterval) {
			break
		}
	}
	for _, id := range pending {
		inv.omissions[id] = append(inv.omissions[id], "it has not processed the latest deletions yet")
	}
	return inv, inv.err()
}

// request adds the responses of the given brokers to inv, and returns them with all their pages merged.
func (inv *inventory) request(
	ctx context.Context, client *kgo.Client, ids []int32, req deletedtopic.Request,
) map[int32]*deletedtopic.Response {
	timeout := brokerTimeout
	if req.Operation == deletedtopic.Remove && !req.DryRun {
		timeout = removalTimeout
	}
	responses, failures := kclient.EachBroker(ctx, client, ids, timeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (*deletedtopic.Response, error) {
			return sendPaged(ctx, broker, req)
		})
	for id, resp := range responses {
		if inv.logs[id] == nil {
			inv.logs[id] = map[deletedtopic.LogKey]deletedtopic.Log{}
		}
		for _, l := range resp.Logs {
			inv.logs[id][deletedtopic.LogKey{ID: l.Topic.ID, Partition: l.Replica.Partition}] = l
		}
		inv.omissions[id] = resp.Omissions
		inv.isRetaining = inv.isRetaining || resp.IsRetaining
	}
	maps.Copy(inv.failures, failures)
	return responses
}

func sendPaged(ctx context.Context, broker kmsg.Requestor, req deletedtopic.Request) (*deletedtopic.Response, error) {
	all, _, err := send(ctx, broker, req)
	if err != nil && !kclient.IsRejection(err) { // The first request after a restart fails on the old connection.
		all, _, err = send(ctx, broker, req)
	}
	for err == nil && all.Next != nil {
		var page *deletedtopic.Response
		req.After = all.Next
		if page, _, err = send(ctx, broker, req); err == nil {
			all.Logs, all.Next = append(all.Logs, page.Logs...), page.Next
			all.Omissions = slices.Compact(slices.Sorted(slices.Values(append(all.Omissions, page.Omissions...))))
		}
	}
	return all, err
}

// err returns an error if a broker has rejected the request, or if none has responded.
func (inv *inventory) err() error {
	var last error
	for _, id := range slices.Sorted(maps.Keys(inv.failures)) {
		switch err := inv.failures[id]; {
		case admin.IsAuthorizationError(err):
			return admin.WithoutErrorCode(err)
		case errors.Is(err, kerr.InvalidRequest), errors.Is(err, kerr.TopicDeletionDisabled):
			return err
		case errors.Is(err, errUnsupported):
			last = admin.Errorf(admin.ErrRejected, "broker %d does not retain deleted topics, which needs this "+
				"version of Mini Kafka", id)
		case last == nil || !errors.Is(err, errFenced):
			last = admin.Errorf(admin.ErrUnavailable, "broker %d did not respond: %s", id, admin.ErrorMessage(err))
		}
	}
	if len(inv.logs) > 0 {
		return nil
	}
	return last
}

// mayHaveMore reports whether a broker may have logs that inv lacks.
func (inv *inventory) mayHaveMore(broker int32) bool {
	return inv.failures[broker] != nil || len(inv.omissions[broker]) > 0
}

// incompleteBrokers returns the sorted IDs of the brokers for which mayHaveMore is true.
func (inv *inventory) incompleteBrokers() []int32 {
	ids := slices.Concat(slices.Collect(maps.Keys(inv.failures)), slices.Collect(maps.Keys(inv.omissions)))
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id int32) bool { return !inv.mayHaveMore(id) })
}

// gaps returns a gap for each broker that may have further logs.
func (inv *inventory) gaps(action string) (gaps admin.Gaps) {
	for _, id := range inv.incompleteBrokers() {
		causes := inv.omissions[id]
		if err := inv.failures[id]; err != nil {
			causes = []string{admin.ErrorMessage(err)}
		}
		for _, cause := range causes {
			gaps = append(gaps, admin.Gap{
				Action: action, Subject: fmt.Sprintf("broker %d", id), Cause: cause, OmitsEntries: true,
			})
		}
	}
	return gaps
}

// byTopic returns the replicas of each deleted topic, sorted by broker.
func (inv *inventory) byTopic() map[deletedtopic.ID][]replica {
	topics := map[deletedtopic.ID][]replica{}
	for _, broker := range slices.Sorted(maps.Keys(inv.logs)) {
		for key, l := range inv.logs[broker] {
			topics[key.ID] = append(topics[key.ID], replica{broker, l})
		}
	}
	return topics
}
