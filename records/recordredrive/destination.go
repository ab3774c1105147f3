package recordredrive

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

const (
	// maxDestinations limits the lookups that headers can cause.
	maxDestinations = 1000
	maxTopicName    = 249
	// The size limit of a record if that of its topic is unknown, and the highest one that applies.
	defaultMaxBytes, highestMaxBytes = 1 << 20, 99 << 20
	// maxKeys and keyTimeout limit the search for newer records in a compacted topic.
	maxKeys    = 100_000
	keyTimeout = 5 * time.Second
)

// Destination is a topic that letters go to.
type Destination struct {
	Topic   string   `json:"topic"`
	Letters int      `json:"letters"` // The letters that Plan has found for it.
	Sent    int      `json:"sent"`
	Groups  []string `json:"groups"` // The groups that are known to consume it.

	err         error // It is not nil if the topic takes no letters.
	source      recordscan.Source
	bounds      []recordreader.Range // By partition. It is nil until it is needed.
	maxBytes    int32
	isCompacted bool
	// origins has the offset of the original of each key's last letter. It is nil if the topic is known to keep all
	// records.
	origins map[partitionKey]int64
	queued  int // The letters that Run has passed to the sender.
}

type partitionKey struct {
	partition int32
	key       string
}

// findDestination returns the topic of a name, which anyone who writes letters can choose. It never creates one.
func (r *Redriver) findDestination(ctx context.Context, name string) (*Destination, error) {
	if d := r.destinations[name]; d != nil {
		return d, d.err
	}
	switch {
	case name == "":
		return nil, unsendable("its headers name no other topic; name one with --topic, or as Topic in the console")
	case name == r.Ranges[0].Topic:
		return nil, unsendable("its destination is the dead-letter topic")
	case len(name) > maxTopicName:
		return nil, unsendable("its destination is too long for the name of a topic")
	case topics.IsReserved(name) || name == topics.Schemas:
		return nil, unsendablef("its destination %s is an internal topic", humanize.Name(name))
	case len(r.destinations) == maxDestinations:
		return nil, admin.Errorf(admin.ErrInvalidArgument, "the letters name more than %d topics; select fewer",
			maxDestinations)
	}
	cluster := r.Source.Cluster
	t, err := cluster.FindTopic(ctx, name)
	if err == nil {
		err = cmp.Or(cluster.CheckTopicOperation(ctx, name, kadm.OpWrite), cluster.CheckWritable(ctx, name))
	}
	d := &Destination{Topic: name, maxBytes: defaultMaxBytes}
	r.destinations[name] = d
	if admin.IsNotFound(err) || admin.IsAuthorizationError(err) || errors.Is(err, kerr.PolicyViolation) {
		err = unsendablef("cannot write to topic %s: %s", humanize.Name(name), admin.ErrorMessage(err))
	}
	if d.err = err; err != nil {
		return d, err
	}
	d.source.Cluster, d.source.Topics, d.source.Limits = cluster, kadm.TopicDetails{name: t}, r.Source.Limits
	d.source.OnDeleted = func(recordreader.Range) {}
	config := cluster.EffectiveTopicConfigs(ctx, name)
	if limit, err := strconv.ParseInt(config("max.message.bytes"), 10, 32); err == nil {
		d.maxBytes = int32(min(limit, highestMaxBytes))
	}
	policy := config("cleanup.policy")
	if d.isCompacted = strings.Contains(policy, "compact"); d.isCompacted || policy == "" {
		d.origins = map[partitionKey]int64{}
	}
	return d, nil
}

func (d *Destination) listBounds(ctx context.Context) (_ []recordreader.Range, err error) {
	if d.bounds == nil {
		d.bounds, err = d.source.ListBounds(ctx)
	}
	return d.bounds, err
}

func (d *Destination) add(l *letter) {
	if d.Letters++; d.origins != nil && l.Key != nil && len(d.origins) <= maxKeys {
		d.origins[partitionKey{l.partition, string(l.Key)}] = l.offset
	}
}

// findEffects sets d.Groups, and returns the effects of sending the letters of d.
func (d *Destination) findEffects(ctx context.Context) admin.Effects {
	const maxNames = 10
	groups, err := d.source.Cluster.FindConsumerGroups(ctx, d.Topic)
	d.Groups = append([]string{}, groups...)
	audience := "no group consumes it yet"
	switch {
	case err != nil:
		audience = "not all of its groups are known (" + admin.ErrorMessage(err) + ")"
		if len(groups) > 0 {
			audience += ", but they include " + admin.ListNames(groups, maxNames)
		}
	case len(groups) > 0:
		audience = "each of its groups receives them: " + admin.ListNames(groups, maxNames)
	}
	effects := admin.Effectf(admin.Disruption, "topic %s gets %s, and %s",
		d.Topic, humanize.Count(d.Letters, "letter"), audience)

	subject := "topic " + d.Topic + " is compacted"
	if !d.isCompacted {
		subject = "topic " + d.Topic + " may be compacted (its configs cannot be read, which requires DescribeConfigs)"
	}
	switch newer, err := d.findNewerRecord(ctx); {
	case err != nil:
		return append(effects, admin.Effectf(admin.DataLoss, "%s, so letters may replace newer values "+
			"(the keys were not all compared: %s)", subject, admin.ErrorMessage(err))...)
	case newer != "":
		return append(effects, admin.Effectf(admin.DataLoss, "%s, so letters would replace newer values, "+
			"such as that of %s", subject, newer)...)
	}
	return effects
}

// findNewerRecord describes a record that has the key of a letter and follows its original, or returns "".
func (d *Destination) findNewerRecord(ctx context.Context) (found string, err error) {
	if len(d.origins) == 0 {
		return "", nil
	} else if len(d.origins) > maxKeys {
		return "", errors.New("there are too many")
	}
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	ranges, err := d.source.ListBounds(ctx)
	if err != nil {
		return "", err
	}
	for i := range ranges {
		ranges[i].Start = ranges[i].End
	}
	for k, offset := range d.origins {
		span := &ranges[k.partition]
		span.Start = max(min(span.Start-1, offset)+1, d.source.Bounds(*span).Start)
	}
	err = d.source.Scan(ctx, ranges, func(chunk *recordreader.Chunk) error {
		for _, r := range chunk.Records {
			if offset, ok := d.origins[partitionKey{r.Partition, string(r.Key)}]; ok && r.Offset > offset {
				found = humanize.Sprintf("the key %.100q in partition %d at offset %d", r.Key, r.Partition, r.Offset)
				return recordscan.ErrStop
			}
		}
		if chunk.IsBlocked {
			return errors.New("a transaction is open")
		}
		return nil
	})
	return found, err
}
