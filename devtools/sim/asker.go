package sim

import (
	"fmt"
	"time"

	"minikafka/coordinator"
	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/txncoord"
)

// kind is what a client wants of a coordinator.
type kind string

const (
	commitOffset kind = "OffsetCommit"
	fetchOffset  kind = "OffsetFetch"
	initProducer kind = "InitProducerId"
)

// question is a request to a coordinator. The answer says whether it was served: what was said is checked where it is said.
type question struct {
	kind   kind
	key    string // a group, or a transactional id
	offset int64  // to commit
}

func (q question) topic() string {
	if q.kind == initProducer {
		return txncoord.Topic
	}
	return groupcoord.Topic
}

func (q question) partition() int32 { return coordinator.PartitionFor(q.key, partitionsOf(q.topic())) }

// asker asks the same again and again, each time with a higher offset. It stays with a broker for as long as that one serves it,
// as clients do: so it comes to coordinators that were deposed.
type asker struct {
	question
	story *story
	at    int32         // whom it takes for the coordinator
	last  time.Duration // when it asked what was served last
}

// startAskers has a group in each partition. Its reader is another client than its writer, so they may be at different brokers.
func (s *story) startAskers() {
	questions := []question{{kind: initProducer, key: "t"}}
	for p := range partitionCount {
		group := fmt.Sprint("g", p) // names that follow each other are in partitions that do
		questions = append(questions, question{kind: commitOffset, key: group}, question{kind: fetchOffset, key: group})
	}
	for _, q := range questions {
		a := &asker{question: q, story: s, at: metadata.NoLeader}
		s.askers = append(s.askers, a)
		s.client.in(0, a.ask)
	}
}

func (a *asker) ask() {
	s := a.story
	if t := s.seen.TopicByName(a.topic()); t != nil && a.at == metadata.NoLeader {
		a.at = s.leaderOf(partitionID{t.ID, t.Name, a.partition()})
	}
	if a.at == metadata.NoLeader {
		a.again()
		return
	}
	a.offset++
	asked := s.now
	s.ask(s.client, a.at, a.question, writeTimeout, func(answer any, _ error) {
		if served, _ := answer.(bool); !served {
			a.again()
			return
		}
		a.last = asked
		s.client.in(s.between(0, 6*time.Second), a.ask)
	})
}

func (a *asker) again() {
	a.at = metadata.NoLeader
	a.story.client.in(a.story.between(20*time.Millisecond, time.Second), a.ask)
}

// unserved names what no coordinator has served for a while.
func (s *story) unserved(since time.Duration) (all []string) {
	for _, a := range s.askers {
		if a.last <= since {
			all = append(all, fmt.Sprintf("no owner of %s-%d serves %s", a.topic(), a.partition(), a.kind))
		}
	}
	return all
}
