package lock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

const observeInterval = 250 * time.Millisecond

// Status is the coordinator's view of a lock. It can be stale by the time the caller reads it.
type Status struct {
	Name string `json:"name"`
	// Token is the last granted token, or -1 if the group has none. It remains after a release.
	Token int64 `json:"token"`
	// Value is the holder's Options.Value, or empty if the lock is free.
	Value   string   `json:"value"`
	Holder  *Member  `json:"holder"`  // nil if the lock is free
	Waiters []Member `json:"waiters"` // sorted by ID
}

// Member describes a holder or waiter.
type Member struct {
	ID       string `json:"id"`
	ClientID string `json:"clientId"`
	Host     string `json:"host"`
}

// ProcessClientID returns PREFIX-HOSTNAME-PID. As the kgo.ClientID in Options.ClientOptions, it
// identifies this process in a Status.
func ProcessClientID(prefix string) string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%s-%s-%d", prefix, cmp.Or(host, "unknown"), os.Getpid())
}

// Describe returns the status of a lock. A lock that was never used is free and has token -1.
func Describe(ctx context.Context, client *kgo.Client, name string) (Status, error) {
	if err := ValidateName(name); err != nil {
		return Status{}, err
	}
	statuses, err := describeGroups(ctx, client, []string{GroupPrefix + name}, false)
	if err != nil {
		return Status{}, err
	}
	return statuses[0], nil
}

// List returns the status of every lock whose group the principal may describe, sorted by name.
func List(ctx context.Context, client *kgo.Client) ([]Status, error) {
	listed, err := kclient.Send(ctx, client, kclient.NewListGroupsRequest())
	if err == nil {
		err = kclient.ResponseError(listed.ErrorCode, nil)
	}
	if err != nil {
		return nil, err
	}
	var groups []string
	for _, g := range listed.Groups {
		if strings.HasPrefix(g.Group, GroupPrefix) {
			groups = append(groups, g.Group)
		}
	}
	slices.Sort(groups)
	groups = slices.Compact(groups) // Two brokers can list a group that moves.
	if len(groups) == 0 {
		return []Status{}, nil
	}
	// ListGroups returns all groups to a principal that may describe the cluster.
	return describeGroups(ctx, client, groups, true)
}

// describeGroups returns the status of each group. If skipDenied is true, it omits the groups that
// the principal may not describe instead of failing.
func describeGroups(ctx context.Context, client *kgo.Client, groups []string, skipDenied bool) ([]Status, error) {
	// OffsetFetch silently omits a topic that the principal may not describe.
	if _, err := describeTopic(ctx, client); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, explainDenial(err, "", "Describe")
	}
	// The offsets are read first: a member that is still in the group afterwards held that token.
	tokens := map[string]token{}
	for results := range kclient.FetchGroupOffsets(ctx, client, groups, nil) {
		for _, r := range results {
			if skipDenied && errors.Is(r.Err, kerr.GroupAuthorizationFailed) {
				continue
			}
			last, err := findToken(r.Entry)
			if err := cmp.Or(r.Err, err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
				return nil, explainDenial(err, r.Group, "Describe")
			}
			tokens[r.Group] = last
		}
	}
	statuses := make([]Status, 0, len(tokens))
	for results := range kclient.DescribeClassicGroups(ctx, client, slices.Sorted(maps.Keys(tokens))) {
		for _, r := range results {
			if r.Err != nil && !errors.Is(r.Err, kerr.GroupIDNotFound) {
				return nil, explainDenial(r.Err, r.Group, "Describe")
			}
			group := cmp.Or(r.Entry, &kmsg.DescribeGroupsResponseGroup{})
			statuses = append(statuses, newStatus(strings.TrimPrefix(r.Group, GroupPrefix), group, tokens[r.Group]))
		}
	}
	slices.SortFunc(statuses, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return statuses, nil
}

// token is the offset that a lock's group has committed.
type token struct {
	offset   int64 // -1 if there is none.
	metadata commitMetadata
}

// findToken returns the token among a group's offsets, which may be nil.
func findToken(offsets *kmsg.OffsetFetchResponseGroup) (token, error) {
	found := token{offset: -1}
	if offsets == nil {
		return found, nil
	}
	for _, t := range offsets.Topics {
		for _, p := range t.Partitions {
			if t.Topic != Topic || p.Partition != 0 {
				continue
			}
			found.offset = p.Offset
			if p.Metadata != nil {
				_ = json.Unmarshal([]byte(*p.Metadata), &found.metadata) // Other metadata names no holder.
			}
			return found, kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return found, nil
}

func newStatus(name string, group *kmsg.DescribeGroupsResponseGroup, last token) Status {
	status := Status{Name: name, Token: last.offset, Waiters: []Member{}}
	metadata := last.metadata
	for _, m := range group.Members {
		member := Member{m.MemberID, m.ClientID, strings.TrimPrefix(m.ClientHost, "/")}
		// DescribeGroups returns assignments only for a stable group.
		isAssigned := group.ProtocolType == protocolType && includesPartition(m.MemberAssignment)
		mayHold := group.State != "Stable" || isAssigned
		if m.MemberID == metadata.Member && mayHold {
			status.Holder = &member
			status.Value = metadata.Value
		} else {
			status.Waiters = append(status.Waiters, member)
		}
	}
	slices.SortFunc(status.Waiters, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return status
}

// Check returns nil if the lock is held with token, and ErrNotHeld if it is not. The result is
// advisory, because the lock can be lost immediately afterwards.
func Check(ctx context.Context, client *kgo.Client, name string, token int64) error {
	_, err := findHolder(ctx, client, name, token)
	return err
}

func findHolder(ctx context.Context, client *kgo.Client, name string, token int64) (*Member, error) {
	status, err := Describe(ctx, client, name)
	switch {
	case err != nil:
		return nil, err
	case status.Holder == nil:
		return nil, fmt.Errorf("%w: %q is free", ErrNotHeld, name)
	case status.Token != token:
		return nil, fmt.Errorf("%w: %q is held with token %d, not %d", ErrNotHeld, name, status.Token, token)
	}
	return status.Holder, nil
}

// Break removes the holder of token from the lock's group, or returns ErrNotHeld. A waiter can be
// granted the lock before the holder notices, so their work can overlap.
func Break(ctx context.Context, client *kgo.Client, name string, token int64) error {
	holder, err := findHolder(ctx, client, name, token)
	if err != nil {
		return err
	}
	err = kclient.LeaveGroup(ctx, client, GroupPrefix+name, holder.ID, "lock broken")
	if isRemoved(err) {
		return fmt.Errorf("%w: the holder of %q has already left", ErrNotHeld, name)
	}
	return explainDenial(err, GroupPrefix+name, "Read")
}

// Observe yields the current status of a lock and then the status after each change of holder, until
// ctx is done. It polls, so it can miss a short-lived holder. If a poll fails, it yields the error
// and then the status once a poll succeeds; an error that a retry cannot fix ends the sequence.
func Observe(ctx context.Context, client *kgo.Client, name string) iter.Seq2[Status, error] {
	return func(yield func(Status, error) bool) {
		var last *Status // nil at first and after an error
		failing := false
		for delay := time.Duration(0); kclient.Sleep(ctx, delay); delay = observeInterval {
			pollCtx, cancel := context.WithTimeout(ctx, maxRequestTimeout)
			status, err := Describe(pollCtx, client, name)
			cancel()
			switch {
			case ctx.Err() != nil:
			case isPermanent(err):
				yield(Status{}, err)
				return
			case err != nil:
				if !failing && !yield(Status{}, err) {
					return
				}
				last, failing = nil, true
			case last == nil || last.Token != status.Token || (last.Holder == nil) != (status.Holder == nil):
				last = &status
				failing = false
				if !yield(status, nil) {
					return
				}
			}
		}
	}
}
