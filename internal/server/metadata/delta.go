package metadata

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Delta describes the changes between two images (Kafka's MetadataDelta).
type Delta struct {
	Topics map[UUID]*Topic // Created or changed topics by ID.
	// DeletedTopics holds the deleted topics by ID, as they were in the previous image.
	DeletedTopics map[UUID]*Topic
	Configs       map[Resource]struct{}
	Brokers       map[int32]struct{}
	Features      bool
	ACLs          map[UUID]*AccessControlEntryRecord // Created ACLs by ID.
	DeletedACLs   map[UUID]*AccessControlEntryRecord // Deleted ACLs by ID.
	Quotas        bool                               // Quotas is true if any client quota changed.
	// Credentials is true if any SCRAM credential or delegation token changed.
	Credentials bool
	// SkipsRecords is true if the node has loaded the leader's snapshot, and so has missed the intermediate states.
	SkipsRecords bool
}

func newDelta() *Delta {
	return &Delta{
		Topics: map[UUID]*Topic{}, DeletedTopics: map[UUID]*Topic{},
		Configs: map[Resource]struct{}{}, Brokers: map[int32]struct{}{},
		ACLs: map[UUID]*AccessControlEntryRecord{}, DeletedACLs: map[UUID]*AccessControlEntryRecord{},
	}
}

// FullDelta returns the delta from the empty image to i.
func FullDelta(i *Image) *Delta {
	d := newDelta()
	for t := range i.Topics() {
		d.Topics[t.ID] = t
	}
	for r := range i.configs.all() {
		d.Configs[r] = struct{}{}
	}
	for id := range i.brokers {
		d.Brokers[id] = struct{}{}
	}
	d.Features = len(i.features) > 0
	for acl := range i.ACLs() {
		d.ACLs[acl.ID] = acl
	}
	d.Quotas = len(i.quotaValues()) > 0
	d.Credentials = len(i.credentials()) > 0
	return d
}

// Position identifies the end of a batch in the metadata log.
type Position struct {
	Offset    int64 // last offset of the batch
	Epoch     int32
	Timestamp int64 // Unix milliseconds.
}

// Replayer builds images from metadata batches in log order. Records between a
// BeginTransactionRecord and an EndTransactionRecord are applied atomically, even across batches.
// An AbortTransactionRecord discards them.
type Replayer struct {
	image    *Image
	pending  []Record // Records buffered while a transaction is open.
	txnStart int      // txnStart is the index in pending of the open transaction's first record.
	inTxn    bool
}

// NewReplayer returns a Replayer that starts from the given image.
func NewReplayer(from *Image) *Replayer { return &Replayer{image: from} }

// Image returns the latest image, which excludes any open transaction.
func (r *Replayer) Image() *Image { return r.image }

// InTransaction reports whether a metadata transaction is open, in which case the image lags the
// log.
func (r *Replayer) InTransaction() bool { return r.inTxn }

// ApplyBatch applies one batch. While a transaction is open it returns the previous image and a nil
// delta. On error the Replayer is unchanged.
func (r *Replayer) ApplyBatch(records []Record, pos Position) (*Image, *Delta, error) {
	next, err := r.bufferRecords(records)
	if err != nil {
		return nil, nil, fmt.Errorf("applying the batch that ends at offset %d: %w", pos.Offset, err)
	}
	if next.inTxn {
		*r = next
		return r.image, nil, nil
	}
	image, delta, err := Apply(r.image, next.pending, pos)
	if err != nil {
		return nil, nil, err
	}
	*r = Replayer{image: image}
	return image, delta, nil
}

// bufferRecords returns a copy of the Replayer with records buffered and transaction boundaries
// processed.
func (r *Replayer) bufferRecords(records []Record) (Replayer, error) {
	if !r.inTxn && !slices.ContainsFunc(records, isTransactionRecord) {
		return Replayer{image: r.image, pending: records}, nil
	}
	next := *r
	next.pending = slices.Clone(r.pending)
	for _, rec := range records {
		if isTransactionRecord(rec) && next.inTxn == (rec.Key() == KeyBeginTransaction) {
			return next, fmt.Errorf("unexpected %T (transaction open: %v)", rec, next.inTxn)
		}
		switch rec.(type) {
		case *BeginTransactionRecord:
			next.inTxn = true
			next.txnStart = len(next.pending)
		case *EndTransactionRecord:
			next.inTxn = false
		case *AbortTransactionRecord:
			next.pending = next.pending[:next.txnStart]
			next.inTxn = false
		default:
			next.pending = append(next.pending, rec)
		}
	}
	return next, nil
}

func isTransactionRecord(r Record) bool {
	switch r.(type) {
	case *BeginTransactionRecord, *EndTransactionRecord, *AbortTransactionRecord:
		return true
	}
	return false
}

// Apply returns the image and delta that result from applying records to from, which is not
// modified.
func Apply(from *Image, records []Record, pos Position) (*Image, *Delta, error) {
	next := *from
	b := imageBuilder{
		next:             &next,
		delta:            newDelta(),
		byName:           newMapBuilder(from.byName),
		byID:             newMapBuilder(from.byID),
		byNormalizedName: newMapBuilder(from.byNormalizedName),
		configs:          newMapBuilder(from.configs),
		keyed:            newMapBuilder(from.keyed),
	}
	for i, rec := range records {
		if err := b.apply(rec); err != nil {
			return nil, nil, fmt.Errorf("applying record %d (%T) of the batch that ends at offset %d: %w",
				i, rec, pos.Offset, err)
		}
	}
	next.Offset = pos.Offset
	next.Epoch = pos.Epoch
	next.Timestamp = pos.Timestamp
	next.byName, next.byID, next.byNormalizedName = b.byName.build(), b.byID.build(), b.byNormalizedName.build()
	next.configs, next.keyed = b.configs.build(), b.keyed.build()
	return &next, b.delta, nil
}

// imageBuilder holds the state of one Apply call. Values listed in delta are private copies that
// can be modified in place. All others are shared with published images.
type imageBuilder struct {
	next             *Image
	delta            *Delta
	byName           *mapBuilder[string, *Topic]
	byID             *mapBuilder[UUID, *Topic]
	byNormalizedName *mapBuilder[string, string]
	configs          *mapBuilder[Resource, map[string]string]
	keyed            *mapBuilder[recordKey, Record]
	ownsFeatures     bool
	ownsBrokers      bool
}

// mutableTopic returns the builder's private copy of a topic, creating it on first use.
func (b *imageBuilder) mutableTopic(id UUID) (*Topic, error) {
	if t := b.delta.Topics[id]; t != nil {
		return t, nil
	}
	old, ok := b.byID.get(id)
	if !ok {
		return nil, fmt.Errorf("unknown topic ID %s", id)
	}
	t := &Topic{ID: old.ID, Name: old.Name, Partitions: slices.Clone(old.Partitions)}
	b.putTopic(t)
	return t, nil
}

func (b *imageBuilder) putTopic(t *Topic) {
	b.delta.Topics[t.ID] = t
	b.byID.set(t.ID, t)
	b.byName.set(t.Name, t)
}

func (b *imageBuilder) addTopic(r *TopicRecord) error {
	id := r.TopicID
	if old, ok := b.byName.get(r.Name); ok && old.ID != id {
		return fmt.Errorf("topic %s exists with id %s", r.Name, old.ID)
	}
	b.putTopic(&Topic{ID: id, Name: r.Name})
	if normalized := normalizeTopicName(r.Name); strings.Contains(normalized, "_") {
		b.byNormalizedName.set(normalized, r.Name)
	}
	return nil
}

func (b *imageBuilder) removeTopic(r *RemoveTopicRecord) error {
	id := r.TopicID
	t, ok := b.byID.get(id)
	if !ok {
		return fmt.Errorf("unknown topic ID %s", id)
	}
	if old, ok := b.next.byID.get(id); ok {
		b.delta.DeletedTopics[id] = old
	}
	delete(b.delta.Topics, id)
	b.byID.remove(id)
	b.byName.remove(t.Name)
	if holder, _ := b.byNormalizedName.get(normalizeTopicName(t.Name)); holder == t.Name {
		b.byNormalizedName.remove(normalizeTopicName(t.Name))
	}
	res := Resource{ResourceTopic, t.Name}
	if _, ok := b.configs.get(res); ok {
		b.configs.remove(res)
		b.delta.Configs[res] = struct{}{}
	}
	return nil
}

// normalizeTopicName replaces '.' with '_'. Topics with the same normalized name would collide in
// metric names.
func normalizeTopicName(name string) string { return strings.ReplaceAll(name, ".", "_") }

func (b *imageBuilder) setConfig(r *ConfigRecord) {
	res := Resource{r.ResourceType, r.ResourceName}
	old, _ := b.configs.get(res)
	c := old
	if _, owned := b.delta.Configs[res]; !owned || old == nil {
		c = make(map[string]string, len(old)+1)
		maps.Copy(c, old)
	}
	b.delta.Configs[res] = struct{}{}
	if r.Value == nil {
		delete(c, r.Name)
	} else {
		c[r.Name] = *r.Value
	}
	if len(c) == 0 {
		b.configs.remove(res)
		return
	}
	b.configs.set(res, c)
}

func (b *imageBuilder) setFeature(name string, level int16) {
	if !b.ownsFeatures {
		f := make(map[string]int16, len(b.next.features)+1)
		maps.Copy(f, b.next.features)
		b.next.features, b.ownsFeatures = f, true
	}
	b.delta.Features = true
	if level == 0 {
		delete(b.next.features, name)
		return
	}
	b.next.features[name] = level
}

// setBroker stores a broker registration, or removes it if broker is nil.
func (b *imageBuilder) setBroker(id int32, broker *Broker) {
	if !b.ownsBrokers {
		m := make(map[int32]*Broker, len(b.next.brokers)+1)
		maps.Copy(m, b.next.brokers)
		b.next.brokers, b.ownsBrokers = m, true
	}
	b.delta.Brokers[id] = struct{}{}
	if broker == nil {
		delete(b.next.brokers, id)
		return
	}
	b.next.brokers[id] = broker
}

// NotifyLeadership passes the changes of one topic to update: nil if it was deleted, and then its
// Topic.LeaderEpochs for broker if it was created or changed.
func (d *Delta) NotifyLeadership(topic string, broker int32, update func(epochs []int32)) {
	for _, t := range d.DeletedTopics {
		if t.Name == topic {
			update(nil)
		}
	}
	for _, t := range d.Topics {
		if t.Name == topic {
			update(t.LeaderEpochs(broker))
		}
	}
}
