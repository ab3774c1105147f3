package explain

import (
	"cmp"
	"math"
	"math/bits"
	"regexp"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/spec/topics"
)

// This file derives the pipeline that the console draws.

const (
	// rateWindow is the period over which a rate is averaged.
	rateWindow = 10 * time.Second
	// rankWindow is the period whose traffic ranks the topics. It is longer than rateWindow, so that
	// the order rarely changes between two requests.
	rankWindow = time.Minute
	// maxLinksPerTopic limits the producers, and the consumers, that a Flow lists for one topic.
	maxLinksPerTopic = 5
	maxProblems      = 5
)

// FlowWindow is the time after its last write at which a producer is omitted from a Flow.
const FlowWindow = maxAge

// service identifies a group with its producers, or the clients without a group that have one client ID.
type service struct {
	name    string
	isGroup bool
	// isWriter separates the producers from the consumers that have a library's default ID.
	isWriter bool
}

var defaultClientID = regexp.MustCompile(
	`^(|rdkafka|kgo|sarama|kafkajs|ruby-kafka|brokertest|minikafka|producer-\d+|(kafka-python|aiokafka)-.*)$`)

func (r *Reader) service() service { return service{name: r.Name, isGroup: r.IsGroup} }

// services holds the only group of each client ID and of each transactional ID, or "" if it has several.
type services map[writerKey]string

type writerKey struct{ clientID, transactionalID string } // One of them is set.

// newServices relates a transactional ID to a group whose offsets it commits, and a client ID to a group to which it
// belongs. A library's default ID proves nothing.
func (a *Analysis) newServices() services {
	s := services{}
	add := func(key writerKey, g *group) {
		if other, isKnown := s[key]; isKnown && other != g.Name {
			s[key] = ""
		} else if g.exists {
			s[key] = g.Name
		}
	}
	for _, g := range a.groups {
		for client := range g.clients {
			if id := applicationID(client.ID); !defaultClientID.MatchString(id) {
				add(writerKey{clientID: id}, g)
			}
		}
	}
	for i := range a.Events {
		if e := &a.Events[i]; e.Kind == activity.Committed && e.TransactionalID != "" && a.groups[e.Group] != nil {
			add(writerKey{transactionalID: e.TransactionalID}, a.groups[e.Group])
		}
	}
	return s
}

// applicationID returns the part of a client ID that the clients of a Kafka Streams instance share.
func applicationID(clientID string) string {
	id, _, _ := strings.Cut(clientID, "-StreamThread-")
	return id
}

// ofWriter returns the service of a Produced event.
func (s services) ofWriter(e *activity.Event) service {
	byTransaction := s[writerKey{transactionalID: e.TransactionalID}]
	if group := cmp.Or(byTransaction, s[writerKey{clientID: applicationID(e.Client.ID)}]); group != "" {
		return service{name: group, isGroup: true}
	}
	return service{name: rawClientName(e.Client), isWriter: defaultClientID.MatchString(e.Client.ID)}
}

// Flow says which services write and read which topics.
type Flow struct {
	// Topics holds one page of the TotalTopics that match the filter. The first page has the topics whose records
	// stop, and then the most active. Each page is in the order of the data.
	Topics      []*FlowTopic `json:"topics"`
	TotalTopics int          `json:"totalTopics"`
	// Services holds those that the links of Topics refer to.
	Services []*FlowService `json:"services"`
	// Problems holds the first of the TotalProblems readers with IsProblem, the most records at risk first. Neither the
	// filter nor the page applies.
	Problems      []*Reader `json:"problems"`
	TotalProblems int       `json:"totalProblems"`
}

// Traffic is the recent activity of a topic, or of a link between a topic and a service.
type Traffic struct {
	// Rate is the number of records per second in the last 10 seconds. It is -1 if the history of a leader is missing,
	// or if several groups fetch with one client ID. A topic counts the records written to it.
	Rate float64 `json:"rate"`
	// IdleMs is the time since the last record, or -1 if the history has none.
	IdleMs int64 `json:"idleMs"`

	rankedRecords float64 // The records in rankWindow.
}

// FlowTopic is a topic with its most significant clients.
type FlowTopic struct {
	Name string `json:"name"`
	// Partitions is 0 if the topic does not exist, and -1 if unknown.
	Partitions int32 `json:"partitions"`
	Traffic
	Producers []*FlowLink `json:"producers"`
	Consumers []*FlowLink `json:"consumers"`
	// MoreProducers and MoreConsumers count the services that the lists omit.
	MoreProducers int `json:"moreProducers"`
	MoreConsumers int `json:"moreConsumers"`

	order int // The index in the order of the data.
}

// FlowLink is the traffic between a topic and one service.
type FlowLink struct {
	Service int `json:"service"` // The index in Flow.Services.
	Traffic
	Reader *Reader `json:"reader,omitempty"` // Nil for a producer.

	service service
}

// FlowService is a box of the pipeline.
type FlowService struct {
	Name    string `json:"name"` // The group ID or client ID.
	IsGroup bool   `json:"isGroup"`
	// Reader is the most significant of its readers, also in topics of other pages, or nil if it only writes.
	Reader *Reader `json:"reader,omitempty"`
}

// Flow returns up to limit topics with their services, after skipping offset topics. A non-empty filter selects
// the topics whose name contains it, ignoring case, and the links of the services whose name does. It omits Mini
// Kafka's own clients, and the internal topics of Kafka Streams unless their records stop.
func (a *Analysis) Flow(filter string, offset, limit int) *Flow {
	byName := map[string]*FlowTopic{}
	add := func(name string) *FlowTopic {
		t := &FlowTopic{
			Name: name, Partitions: a.Topics[name].Partitions, Traffic: Traffic{IdleMs: -1}, order: len(byName),
		}
		if a.Topics == nil {
			t.Partitions = -1
		}
		if len(a.Topics[name].Logs) < int(t.Partitions) {
			t.Rate = -1
		}
		byName[name] = t
		return t
	}
	readers := map[service]*Reader{}
	problems := []*Reader{}
	for _, listed := range a.newQuery(Selector{}).listTopics() {
		t := add(listed.Name)
		for _, r := range slices.SortedStableFunc(slices.Values(listed.Readers), byUrgency) {
			if r.IsProblem {
				problems = append(problems, r)
			}
			t.Consumers = append(t.Consumers, a.newConsumerLink(r))
			if other := readers[r.service()]; other == nil || byUrgency(r, other) < 0 {
				readers[r.service()] = r
			}
		}
	}
	for name := range a.Topics {
		if byName[name] == nil && name != topics.Schemas && !topics.IsInternal(name) && a.streamsOwner(name) == nil {
			add(name).order = math.MaxInt
		}
	}
	delete(byName, "")
	a.addProducerLinks(byName)

	filter = strings.ToLower(filter)
	isOther := func(l *FlowLink) bool { return !strings.Contains(strings.ToLower(l.service.name), filter) }
	selected := slices.DeleteFunc(append([]*FlowTopic{}, sortedValues(byName)...), func(t *FlowTopic) bool {
		if strings.Contains(strings.ToLower(t.Name), filter) {
			return false
		}
		t.Producers = slices.DeleteFunc(t.Producers, isOther)
		t.Consumers = slices.DeleteFunc(t.Consumers, isOther)
		return len(t.Producers)+len(t.Consumers) == 0
	})
	slices.SortStableFunc(selected, func(a, b *FlowTopic) int {
		return cmp.Or(cmp.Compare(b.rank(), a.rank()),
			cmp.Compare(len(b.Producers)+len(b.Consumers), len(a.Producers)+len(a.Consumers)))
	})
	remaining := selected[min(offset, len(selected)):]
	slices.SortStableFunc(problems, byUrgency)
	flow := &Flow{
		Problems: problems[:min(len(problems), maxProblems)], TotalProblems: len(problems),
		Topics: remaining[:min(limit, len(remaining))], TotalTopics: len(selected), Services: []*FlowService{},
	}
	slices.SortStableFunc(flow.Topics, func(a, b *FlowTopic) int { return cmp.Compare(a.order, b.order) })

	indexes := map[service]int{}
	for _, t := range flow.Topics {
		slices.SortFunc(t.Producers, func(a, b *FlowLink) int {
			return cmp.Or(cmp.Compare(b.magnitude(), a.magnitude()), strings.Compare(a.service.name, b.service.name))
		})
		t.Producers, t.MoreProducers = flow.addLinks(t.Producers, indexes)
		t.Consumers, t.MoreConsumers = flow.addLinks(t.Consumers, indexes)
	}
	for s, i := range indexes {
		flow.Services[i].Reader = readers[s]
	}
	return flow
}

// byUrgency orders the problems first, by their records at risk, and the readers that have ended last.
func byUrgency(a, b *Reader) int {
	rank := func(r *Reader) int64 {
		switch {
		case r.IsProblem:
			return r.AtRisk + r.withheld
		case r.State == NoReader:
			return -2
		}
		return -1
	}
	return cmp.Or(cmp.Compare(rank(b), rank(a)), a.significance()-b.significance())
}

// newConsumerLink counts no record for a reader that is not moving, however often it is sent.
func (a *Analysis) newConsumerLink(r *Reader) *FlowLink {
	l := &FlowLink{Traffic: Traffic{IdleMs: -1}, Reader: r, service: r.service()}
	for _, p := range r.positions {
		if len(p.tied) > 0 || !p.hasLog {
			l.Rate = -1
		}
		for _, e := range p.fetches {
			if e.Kind == activity.Fetched && p.state != NotMoving && p.repeats.count < minRepeats {
				a.addRecords(e, span(e.Offset, e.End).within(p.Sent).size(), &l.Traffic)
			}
		}
	}
	return l
}

func (a *Analysis) addProducerLinks(byName map[string]*FlowTopic) {
	type key struct {
		service
		topic string
	}
	links := map[key]*FlowLink{}
	services := a.newServices()
	for _, writes := range a.writes {
		for _, e := range writes {
			t := byName[e.Topic]
			if t == nil || a.Now.Sub(e.Last) > FlowWindow {
				continue
			}
			a.addRecords(e, e.Records, &t.Traffic)
			if isOwnClient(e.Client) {
				continue
			}
			k := key{services.ofWriter(e), e.Topic}
			if links[k] == nil {
				links[k] = &FlowLink{Traffic: Traffic{IdleMs: -1}, service: k.service}
				t.Producers = append(t.Producers, links[k])
			}
			a.addRecords(e, e.Records, &links[k].Traffic)
		}
	}
}

// addRecords adds the records of a Produced or Fetched event to t.
func (a *Analysis) addRecords(e *activity.Event, records int64, t *Traffic) {
	if t.Rate >= 0 {
		t.Rate += float64(records) * a.fractionWithin(e, rateWindow) / rateWindow.Seconds()
	}
	t.rankedRecords += float64(records) * a.fractionWithin(e, rankWindow)
	if idleMs := max(a.Now.Sub(e.Last).Milliseconds(), 0); t.IdleMs < 0 || idleMs < t.IdleMs {
		t.IdleMs = idleMs
	}
}

// fractionWithin returns the part of an event that lies in the last window, from 0 to 1. It assumes
// that the merged actions are evenly spaced.
func (a *Analysis) fractionWithin(e *activity.Event, window time.Duration) float64 {
	from := a.Now.Add(-window)
	switch {
	case !e.Last.After(from):
		return 0
	case !e.Time.Before(from):
		return 1
	}
	return float64(e.Last.Sub(from)) / float64(e.Last.Sub(e.Time))
}

// magnitude returns the binary order of magnitude of the recent records, so that topics or services with
// similar traffic keep their order.
func (t *Traffic) magnitude() int { return bits.Len64(uint64(t.rankedRecords)) }

// rank is highest for a topic with a problem.
func (t *FlowTopic) rank() int {
	highest := t.magnitude()
	for _, l := range t.Consumers {
		if l.Reader.IsProblem {
			return math.MaxInt
		}
		highest = max(highest, l.magnitude())
	}
	return highest
}

// addLinks returns the first links and the number of the others. It adds the services of the returned links.
func (f *Flow) addLinks(links []*FlowLink, indexes map[service]int) (kept []*FlowLink, omitted int) {
	kept = append([]*FlowLink{}, links[:min(len(links), maxLinksPerTopic)]...)
	for _, l := range kept {
		if _, isKnown := indexes[l.service]; !isKnown {
			indexes[l.service] = len(f.Services)
			f.Services = append(f.Services, &FlowService{Name: l.service.name, IsGroup: l.service.isGroup})
		}
		l.Service = indexes[l.service]
	}
	return kept, len(links) - len(kept)
}
