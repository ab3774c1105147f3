package kclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/spec/history"
	"minikafka/internal/spec/privatetag"
)

// activityTimeout is how long a broker may take to return its activity.
const activityTimeout = 4 * time.Second

// ErrNoActivity means that no broker records what its clients do.
var ErrNoActivity = errors.New("the brokers do not record what their clients do; " +
	"that needs Mini Kafka with minikafka.activity.enable=true, as in the development mode")

// ReadActivity returns the merged activity of all brokers, as far as the principal may describe its
// topics, groups and transactional IDs. Snapshot.Missing names each broker that has not contributed.
// It fails if none has: with ErrNoActivity, or with CLUSTER_AUTHORIZATION_FAILED without Describe on
// the cluster.
func ReadActivity(ctx context.Context, client *kgo.Client) (*activity.Snapshot, error) {
	return ReadSelectedActivity(ctx, client, "", "")
}

// ReadSelectedActivity is like ReadActivity. If a group or a topic is given, the result suffices only for its summary.
func ReadSelectedActivity(ctx context.Context, client *kgo.Client, group, topic string) (*activity.Snapshot, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	cluster, err := Send(ctx, client, req)
	if IsUnsupported(err) {
		return nil, ErrNoActivity
	} else if err == nil {
		err = ResponseError(cluster.ErrorCode, cluster.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}

	r := &activityReader{client: client}
	for _, b := range cluster.Brokers {
		if b.IsFenced {
			r.addMissing(b.NodeID, "it is fenced")
		} else {
			r.brokers = append(r.brokers, b.NodeID)
		}
	}

	query := history.Query{Activity: true, Group: activity.ShortName(group)}
	if topic != "" {
		query.Topics = []string{topic}
	}
	s, err := r.read(ctx, query)
	if err != nil || len(r.brokers) == 1 {
		return s, err
	}
	// Only its coordinator knows a group's topics. All brokers are asked again, so that their snapshots are close
	// in time.
	isOmitted := func(name string) bool { return !slices.Contains(query.Topics, name) }
	used := s.TopicsOf(query.Group)
	if !slices.ContainsFunc(used, isOmitted) {
		return s, nil
	}
	query.Topics = append(query.Topics, used...)
	if encoded, _ := json.Marshal(query); len(encoded) <= history.MaxQueryBytes {
		s, err = r.read(ctx, query)
		if err != nil || !slices.ContainsFunc(s.TopicsOf(query.Group), isOmitted) {
			return s, err
		}
	}
	return r.read(ctx, history.Query{Activity: true}) // The topics are too many, or they are changing.
}

// activityReader reads the activity of a cluster, possibly several times.
type activityReader struct {
	client *kgo.Client
	// brokers omits those that have failed, so that an unresponsive one is awaited only once.
	brokers []int32
	missing []string
}

func (r *activityReader) addMissing(id int32, reason string) {
	r.missing = append(r.missing, fmt.Sprintf("The activity on broker %d is missing: %s.", id, reason))
}

// read returns the merged responses of the brokers.
func (r *activityReader) read(ctx context.Context, query history.Query) (*activity.Snapshot, error) {
	results, errs := EachBroker(ctx, r.client, r.brokers, activityTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (*history.Result, error) {
			result, _, err := CallExtension(ctx, broker, privatetag.History, query)
			return result, err
		})
	var snapshots []*activity.Snapshot
	var responsive []int32
	for _, id := range r.brokers {
		switch {
		case results[id] != nil && results[id].IsActivityDenied:
			return nil, WithMessage(kerr.ClusterAuthorizationFailed,
				"reading what the clients do requires DESCRIBE on the cluster")
		case errs[id] != nil:
			r.addMissing(id, errs[id].Error())
		case results[id] == nil || results[id].Activity == nil:
			r.addMissing(id, "it does not have minikafka.activity.enable=true")
		default:
			snapshots = append(snapshots, results[id].Activity)
			responsive = append(responsive, id)
		}
	}
	r.brokers = responsive
	switch {
	case len(snapshots) == 0 && len(errs) > 0:
		return nil, AnyError(errs)
	case len(snapshots) == 0:
		return nil, ErrNoActivity
	}

	merged := activity.Merge(snapshots...)
	merged.Missing = slices.Sorted(slices.Values(slices.Concat(r.missing, merged.Missing)))
	return merged, nil
}
