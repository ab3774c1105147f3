package sim

import (
	"cmp"
	cryptorand "crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// The cluster of every story.
const (
	brokerCount       = 4
	replicationFactor = 3
	partitionCount    = 2
	lossyTopic        = "lossy" // unclean leader elections are allowed, min.insync.replicas is 1
)

//nolint:gochecknoglobals // constants
var (
	topics    = []string{"a", "b", lossyTopic} // that clients write to, and delete
	allTopics = append([]string{groupcoord.Topic, txncoord.Topic}, topics...)
)

// partitionsOf is how many a topic has. One of transactions is enough: groups show a broker with several shards.
func partitionsOf(topic string) int32 {
	if topic == txncoord.Topic {
		return 1
	}
	return partitionCount
}

// Length is how long a story lasts before peace: then nothing goes wrong any more.
const Length = 20 * time.Minute

// peace is how long the cluster has at most until all is well again.
const peace = 2 * time.Minute

// story is a cluster and what happens to it.
type story struct {
	*network
	check       *checker
	controllers []*controllerNode
	seen        *metadata.Image // the newest that a controller has published
	brokers     map[int32]*brokerNode
	client      *process
	writers     map[partitionID]*writer
	askers      []*asker
	arrivals    int                      // of commits at brokers
	deleted     map[string]time.Duration // topics, and when that was asked for last
	producers   int64                    // ids that were given out

	recovering   *brokerNode // it lost records
	faults       int
	acknowledged int
}

// Result is what happened in a story.
type Result struct {
	Virtual                     time.Duration
	Steps, Faults, Acknowledged int
	// Answered is how many commits, fetches and producers' epochs the coordinators answered; Owners is how many shards were loaded.
	Answered, Owners int
	// Reigns is how many controllers were active, one after the other.
	Reigns int
	// Digest is another one whenever anything in the story happened at another time.
	Digest uint64
	// Trace is the last that happened.
	Trace []string
}

// noChance has raft, which draws the time of its elections from crypto/rand, draw the same one always. Here chance is when a
// controller's clock ticks.
var noChance = sync.OnceFunc(func() { cryptorand.Reader = withoutSmall{cryptorand.Reader} }) //nolint:gochecknoglobals // the process has one

// withoutSmall gives no randomness to a caller that wants a single byte. Ids are longer; no story depends on them.
type withoutSmall struct{ io.Reader }

func (r withoutSmall) Read(b []byte) (int, error) {
	if len(b) > 1 {
		return r.Reader.Read(b)
	}
	clear(b)
	return len(b), nil
}

// Tell runs the story of a seed. An error is a promise that was broken.
func Tell(seed uint64, length time.Duration) (Result, error) {
	noChance()
	s := newStory(seed)
	for _, c := range s.controllers {
		c.start()
	}
	for id := range int32(brokerCount) {
		s.brokers[id+1].start()
	}
	s.after(time.Second, s.makeTopics)
	s.after(2*time.Second, s.startAskers)
	s.after(5*time.Second, func() { s.trouble(length) })
	s.run(length)
	s.makePeace()
	s.awaitPeace()
	return Result{
		Virtual: s.now, Steps: s.steps, Faults: s.faults, Acknowledged: s.acknowledged, Answered: s.check.answers, Owners: s.check.owners,
		Reigns: len(s.check.active), Digest: s.digest, Trace: s.past(),
	}, s.failed
}

// fiveFrom is the seed from which on some stories have five controllers. Those before it find the planted bugs, which five would hide longer.
const fiveFrom = 1000

func newStory(seed uint64) *story {
	w := &world{chance: chance{rand.New(rand.NewPCG(seed, 0))}} //nolint:gosec // the same again is the point
	s := &story{
		network: &network{world: w, nodes: map[int32]node{}, cut: map[way][]func(){}, fates: map[way]*rand.Rand{}, seed: seed, lossy: 1},
		brokers: map[int32]*brokerNode{}, writers: map[partitionID]*writer{}, deleted: map[string]time.Duration{},
	}
	s.check = &checker{world: w, story: s, partitions: map[partitionID]*history{}, active: map[int32]int32{}, log: map[int64]committed{}, topics: map[metadata.UUID]bool{}}
	count := []int{1, 3}[seed%2]
	if seed >= fiveFrom && seed%4 == 3 {
		count = 5
	}
	for id := firstController; id < firstController+int32(count); id++ {
		c := &controllerNode{machine: newMachine(w, id), story: s, config: configOf(id, 0)}
		if count > 1 {
			c.config = quorumConfig(id, count)
		}
		s.controllers, s.nodes[id] = append(s.controllers, c), c
	}
	lag := []int{1000, 5000, 30_000}[w.random.IntN(3)]
	for id := int32(1); id <= brokerCount; id++ {
		s.brokers[id] = &brokerNode{machine: newMachine(w, id), story: s, config: configOf(id, lag)}
		s.nodes[id] = s.brokers[id]
	}
	s.client = &process{world: w, machine: newMachine(w, clientID), settle: func() {}}
	s.client.clock.process = s.client
	return s
}

func (s *story) controllerAddresses() (all []string) {
	for _, c := range s.controllers {
		all = append(all, addressOf(c.id))
	}
	return all
}

func newMachine(w *world, id int32) *machine {
	disk := vfs.NewMem()
	_ = disk.Mkdir("/data", 0o755) // it is new
	_ = disk.SyncDir("/")
	return &machine{id: id, disk: disk, clock: &driftingClock{w: w, set: time.Unix(1_800_000_000, 0), rate: 1}}
}

// configOf is a node's configuration; lag is how far a replica may be behind, in ms.
func configOf(id int32, lag int) *config.Values {
	p := config.DevDefaults("/data")
	p["node.id"], p["min.insync.replicas"], p["replica.lag.time.max.ms"] = fmt.Sprint(id), "2", fmt.Sprint(lag)
	p["offsets.load.buffer.size"] = "4096" // so that a log is loaded in parts
	return config.New(p)
}

// makeTopics makes those that are not there, and has clients write to them.
func (s *story) makeTopics() {
	asked := s.now
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	for _, name := range allTopics {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitionsOf(name), replicationFactor
		minISR, unclean, segment := "2", "false", "60000"
		if name == lossyTopic {
			minISR, unclean = "1", "true"
		}
		t.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: &minISR}, {Name: "unclean.leader.election.enable", Value: &unclean}, {Name: "segment.ms", Value: &segment}}
		req.Topics = append(req.Topics, t)
	}
	s.ask(s.client, s.activeController().id, req, 5*time.Second, func(answer any, err error) {
		missing := err != nil
		if resp, ok := answer.(*kmsg.CreateTopicsResponse); ok {
			for _, t := range resp.Topics {
				if t.ErrorCode == 0 && s.deleted[t.Topic] < asked { // else it may have been gone before anybody saw it
					s.check.made(t.Topic, t.TopicID)
				}
				missing = missing || t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code
			}
		}
		if missing {
			s.client.in(time.Second, s.makeTopics)
		}
	})
}

// published is told of every image of the controller: a topic's writers begin and end with the topic.
func (s *story) published(image *metadata.Image) {
	for id, w := range s.writers {
		if image.TopicByID(id.topic) == nil {
			w.over = true
			delete(s.writers, id)
		}
	}
	for _, name := range topics {
		t := image.TopicByName(name)
		if t == nil {
			continue
		}
		for i := range t.Partitions {
			id := partitionID{t.ID, name, int32(i)}
			if s.writers[id] == nil {
				w := &writer{story: s, to: id}
				s.writers[id] = w
				s.client.in(0, w.begin)
			}
		}
	}
}

// leaderOf is who leads a partition, as some broker knows it.
func (s *story) leaderOf(id partitionID) int32 {
	b := s.brokers[int32(1+s.random.IntN(brokerCount))]
	if b.process == nil || b.replicas == nil {
		return metadata.NoLeader
	}
	t := b.copy.Image().TopicByID(id.topic)
	if t == nil {
		return metadata.NoLeader
	}
	return t.Partitions[id.partition].Leader
}

// pause is how long a client waits before it writes again: sometimes not at all, sometimes long.
func (s *story) pause() time.Duration {
	if s.happens(500) {
		return s.between(0, 20*time.Millisecond)
	}
	return s.between(0, 5*time.Second)
}

// makePeace ends all that goes wrong.
func (s *story) makePeace() {
	if s.failed != nil {
		return
	}
	s.tell("peace")
	for w := range s.sortedCuts() {
		s.heal(w)
	}
	s.lossy, s.slow = 0, 0
	for _, c := range s.controllers {
		c.slow, c.writes = 0, 0
		if c.process != nil && c.process.stopped {
			c.process.resume()
		}
	}
	for id := range int32(brokerCount) {
		b := s.brokers[id+1]
		b.slow = 0
		if b.process != nil && b.process.stopped {
			b.process.resume()
		}
	}
}

func (s *story) sortedCuts() func(func(way) bool) {
	var all []way
	for w := range s.cut {
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b way) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
	return slices.Values(all)
}

// awaitPeace lets time go on until all is well, which it has to be soon.
func (s *story) awaitPeace() {
	began := s.now
	for s.failed == nil {
		s.run(s.now + time.Second)
		wrong := s.wrong(began)
		if wrong == "" {
			return
		}
		if s.now > began+peace {
			s.fail("%v after the last trouble: %s", s.now-began, wrong)
		}
	}
}

// wrong is what is not as it should be; "": all is well.
func (s *story) wrong(since time.Duration) string {
	var all []string
	image := s.seen
	for id := range int32(brokerCount) {
		if b := image.Broker(id + 1); b == nil || !b.Active() {
			all = append(all, fmt.Sprintf("broker %d does not serve", id+1))
		}
	}
	all = append(all, s.others(image)...)
	all = append(all, s.unserved(since)...)
	for _, name := range allTopics {
		t := image.TopicByName(name)
		if t == nil {
			all = append(all, "there is no topic "+name)
			continue
		}
		for i := range t.Partitions {
			if p := &t.Partitions[i]; len(p.ISR) != replicationFactor || p.Leader == metadata.NoLeader {
				all = append(all, fmt.Sprintf("%s-%d: %+v", name, i, *p))
			} else if w := s.writers[partitionID{t.ID, name, int32(i)}]; !coordinated(name) && (w == nil || w.last <= since) {
				all = append(all, fmt.Sprintf("nobody can write to %s-%d", name, i))
			} else if !s.equal(partitionID{t.ID, name, int32(i)}, p) {
				all = append(all, fmt.Sprintf("the replicas of %s-%d are not equal", name, i))
			}
		}
	}
	return strings.Join(all, "; ")
}

// others names the nodes whose metadata is not the newest.
func (s *story) others(image *metadata.Image) (all []string) {
	records := recordsOf(image)
	look := func(who string, id int32, other *metadata.Image) {
		if !slices.Equal(records, recordsOf(other)) {
			all = append(all, fmt.Sprintf("the metadata of %s %d is not that of the others", who, id))
		}
	}
	for _, c := range s.controllers {
		if c.process != nil {
			look("controller", c.id, c.steps.Image())
		}
	}
	for id := range int32(brokerCount) {
		if b := s.brokers[id+1]; b.process != nil {
			look("broker", b.id, b.copy.Image())
		}
	}
	return all
}

// recordsOf are an image's, sorted: the order of topics with the same hash is that in which they came.
func recordsOf(image *metadata.Image) (texts []string) {
	for r := range image.Records() {
		text, err := json.Marshal(r)
		texts = append(texts, fmt.Sprintf("%T %s %v", r, text, err))
	}
	slices.Sort(texts)
	return texts
}

// equal compares the logs of all replicas, up to the lowest high watermark.
func (s *story) equal(id partitionID, p *metadata.Partition) bool {
	var logs [][]committed
	var replicas []*replication.Partition
	start := int64(0) // a leader that has not heard of deleted records yet, and then dies, may keep them from the next one
	for _, replica := range p.Replicas {
		b := s.brokers[replica]
		if b.process == nil || b.replicas == nil { // it starts again, and the controller does not know that yet
			return false
		}
		r, _ := b.replicas.Lookup(id.name, id.partition)
		if r == nil || r.Unopened() || r.TopicID() != id.topic {
			return false
		}
		replicas = append(replicas, r)
		start = max(start, r.Log().LogStartOffset())
	}
	for _, r := range replicas {
		_, highWatermark, _, _ := r.Offsets()
		var log []committed
		err := r.Log().Batches(start, highWatermark, func(b protocol.Batch) error {
			log = append(log, committed{b.BaseOffset(), b.CRC(), b.LeaderEpoch()})
			return nil
		})
		if err != nil {
			return false
		}
		logs = append(logs, log)
	}
	shortest := len(slices.MinFunc(logs, func(a, b []committed) int { return len(a) - len(b) }))
	return !slices.ContainsFunc(logs, func(log []committed) bool { return !slices.Equal(log[:shortest], logs[0][:shortest]) })
}

// inSync says whether a broker is in the ISR of all of which it has a replica.
func (s *story) inSync(image *metadata.Image, id int32) bool {
	for t := range image.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; slices.Contains(p.Replicas, id) && !slices.Contains(p.ISR, id) {
				return false
			}
		}
	}
	return true
}
