package recordwriter

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

const (
	// creationTimeout is how long a topic may take to appear after the request that creates it. Apache Kafka gives the
	// same response if it does not create topics.
	creationTimeout = 5 * time.Second
	// propagationTimeout replaces creationTimeout if the brokers are known not to create topics. One of them may not
	// yet know a topic that the user has just created.
	propagationTimeout = time.Second
	// firstRepeatDelay is how long lookUp waits for the first broker. The delay doubles for each further one.
	firstRepeatDelay = 250 * time.Millisecond
)

// ErrTopicDeleted ends a delivery. If it went on in a new topic of that name, it would seem complete without its
// earlier records.
var ErrTopicDeleted = errors.New("the topic was deleted during the write")

// layout is the metadata of a topic.
type layout struct {
	id            [16]byte // It is zero if the brokers have no topic IDs.
	partitions    int32
	leaders       map[int32]string // The address of each broker that leads a partition.
	hasLeaderless bool
}

// connect looks up the topic without creating it, and prepares the first producer.
func (w *Writer) connect() (*layout, error) {
	p := w.producer.Load()
	if len(p.shared.SeedBrokers()) == 1 { // One of several might be frozen, and franz-go would wait for it.
		go p.shared.ProducerID(p.ctx) //nolint:errcheck // The first record reports a failure.
	}
	// The client does not learn the brokers from this request, so it loads the topic on the same connection.
	l, err := w.lookUp(kclient.ReuseSeed(w.sending), false /* creates */)
	if err == nil {
		go p.prepare(slices.Collect(maps.Keys(l.leaders)))
	}
	return l, err
}

// awaitTopic sets w.layout once the topic exists. The producers create no topic, not even one that has been deleted.
func (w *Writer) awaitTopic() error {
	l, err := w.firstLookup()
	if err != nil {
		start, refusesCreation := time.Now(), sync.OnceValue(w.refusesCreation)
		err = kclient.Retry(w.sending, kclient.Policy{
			MinBackoff: 5 * time.Millisecond, MaxBackoff: 2 * retryInterval,
			OnRetry: w.producer.Load().observer.setRetried,
			RetryIf: func(err error) bool {
				if waited := time.Since(start); w.options.CreatesTopic && isUnknownTopic(err) {
					return waited < propagationTimeout || waited < creationTimeout && !refusesCreation()
				}
				return !kclient.IsRejection(err)
			},
		}, func(ctx context.Context) (err error) {
			l, err = w.lookUp(ctx, w.options.CreatesTopic)
			return err
		})
	}
	w.layout.Store(l)
	return err
}

// refusesCreation reports whether a broker says that it creates no topics.
func (w *Writer) refusesCreation() bool {
	ctx, cancel := context.WithTimeout(w.sending, creationTimeout-propagationTimeout)
	defer cancel()
	client := kadm.NewClient(w.client)
	cluster, err := client.BrokerMetadata(ctx)
	if err != nil || len(cluster.Brokers) == 0 {
		return false
	}
	resources, err := client.DescribeBrokerConfigs(ctx, cluster.Brokers[0].NodeID)
	return err == nil && len(resources) == 1 && slices.ContainsFunc(resources[0].Configs, func(c kadm.Config) bool {
		return c.Key == "auto.create.topics.enable" && c.MaybeValue() == "false"
	})
}

// confirmTopic fails the Writer if another topic has taken the name of its own. A franz-go client notices that only
// if it has seen the earlier topic. If the request fails, followLeaders continues the check.
func (w *Writer) confirmTopic() {
	if l, err := w.lookUp(w.sending, false /* creates */); err == nil && l.id != w.layout.Load().id {
		w.failAsDeleted()
	}
}

func (w *Writer) failAsDeleted() {
	w.fail(fmt.Errorf("failed to produce to topic %s: %w", w.topic, ErrTopicDeleted))
}

// lookUp returns the first result of a Metadata request. It repeats the request while there is none, because the
// client chooses the brokers in turn, and waits 10 s for one that is frozen.
func (w *Writer) lookUp(ctx context.Context, creates bool) (*layout, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		resp *kmsg.MetadataResponse
		err  error
	}
	first := make(chan result)
	for delay := firstRepeatDelay; ; delay *= 2 {
		go func() {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &w.topic}}, creates
			resp, err := req.RequestWith(ctx, kclient.Route(w.producer.Load().shared))
			select {
			case first <- result{resp, err}:
			case <-ctx.Done():
			}
		}()
		select {
		case r := <-first:
			if r.err != nil {
				return nil, r.err
			}
			return newLayout(r.resp)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(delay):
		}
	}
}

func newLayout(resp *kmsg.MetadataResponse) (*layout, error) {
	if len(resp.Topics) != 1 {
		return nil, fmt.Errorf("the metadata of one topic has %d topics", len(resp.Topics))
	}
	topic := resp.Topics[0]
	if topic.ErrorCode != 0 {
		return nil, kerr.ErrorForCode(topic.ErrorCode)
	}
	if len(topic.Partitions) == 0 {
		return nil, kerr.LeaderNotAvailable
	}
	addresses := map[int32]string{}
	for _, b := range resp.Brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	l := &layout{id: topic.TopicID, partitions: int32(len(topic.Partitions)), leaders: map[int32]string{}}
	for _, p := range topic.Partitions {
		if address, ok := addresses[p.Leader]; ok {
			l.leaders[p.Leader] = address
		} else {
			l.hasLeaderless = true
		}
	}
	return l, nil
}
