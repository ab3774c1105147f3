package metrics

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/replication"
)

const (
	// mostDetailed is how many partitions a broker may have for series of each, and how many offsets its groups.
	mostDetailed = 5000
	// scrapes are answered at once, each within scrapeTime. One is left for others than the address with all of them.
	scrapes    = 4
	scrapeTime = 10 * time.Second
	// groupsTime is for what coordinators know: they may wait for a disk.
	groupsTime = time.Second
	// longestLabel is in bytes. A group whose id is longer has no series.
	longestLabel = 255
	// scrapeBuffer bytes are written at once.
	scrapeBuffer = 64 << 10
)

// scrape is one look at all that the metrics show: nothing is kept between two. The lines are written here, not by Prometheus'
// library, which takes a second for the 80,000 series of 5,000 partitions, and has no family whose sum lacks a label of its parts.
type scrape struct {
	Sources

	replicas []replica
	totals   replication.Totals
	topics   []replication.TopicTotals
	detailed bool // there are few enough of them for series of each
	groups   *groupcoord.Summary
	// now and before are what grows, and what it was a minute or two ago.
	now, before sample

	to   io.Writer
	line []byte
	name string
}

// replica is a partition on this broker.
type replica struct {
	p      *replication.Partition
	state  *metadata.Partition // nil: deleted just now
	self   int32
	opened bool   // its log is there
	labels string // of topic and partition
}

func (r *replica) leads() bool { return r.state != nil && r.state.Leader == r.self }

func (r *replica) underReplicated() bool {
	return r.leads() && len(r.state.ISR) < len(r.state.Replicas)-len(r.state.Adding)
}

func (r *replica) leastISR() int { return min(r.p.MinInSync(), len(r.state.Replicas)) }

func (r *replica) underMinISR() bool { return r.leads() && len(r.state.ISR) < r.leastISR() }

func (r *replica) atMinISR() bool { return r.leads() && len(r.state.ISR) == r.leastISR() }

func (r *replica) offline() bool { return r.opened && (r.p.Log() == nil || r.p.Log().Usable() != nil) }

func one(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// look takes in what several rows need. cpu is how many seconds of processors the process has used.
func (e *exporter) look(ctx context.Context, to io.Writer, cpu float64) *scrape {
	s := &scrape{Sources: e.sources(), to: to, line: make([]byte, 0, scrapeBuffer+1024), groups: &groupcoord.Summary{}}
	s.now = sample{at: time.Now(), cpu: cpu, requests: s.Network.Requests}
	defer func() { s.before = e.samples.before(&s.now) }()
	if s.Controller != nil {
		s.now.quorum = s.Controller.Counts()
	}
	if s.Partitions == nil {
		return s
	}
	partitions := s.Partitions.Partitions()
	s.totals, s.topics = s.Partitions.Totals()
	if s.detailed = len(partitions) <= mostDetailed; !s.detailed {
		e.warnTooManyPartitions.Do(func() {
			e.log.Warn("too many partitions for metrics of each: there are those of the broker alone", "partitions", len(partitions), "most", mostDetailed)
		})
	}
	s.replicas = make([]replica, len(partitions))
	for i, p := range partitions {
		tp := p.TopicPartition()
		r := replica{p: p, self: s.NodeID, opened: !p.Unopened()}
		if t := s.Image.TopicByName(tp.Topic); t != nil && int(tp.Partition) < len(t.Partitions) {
			r.state = &t.Partitions[tp.Partition]
		}
		if s.detailed {
			r.labels = `{topic="` + tp.Topic + `",partition="` + strconv.Itoa(int(tp.Partition)) + `"} `
		}
		s.replicas[i] = r
	}
	e.lookAtGroups(ctx, s)
	return s
}

func (e *exporter) lookAtGroups(ctx context.Context, s *scrape) {
	if s.Groups == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, groupsTime)
	defer cancel()
	s.groups = s.Groups.Summary(ctx, mostDetailed)
	if s.groups.Crowded() {
		e.warnTooManyGroups.Do(func() {
			e.log.Warn("too many groups and committed offsets for metrics of each: there is the number of groups alone", "most", mostDetailed)
		})
	}
	s.groups.Groups = slices.DeleteFunc(s.groups.Groups, func(g groupcoord.GroupSummary) bool {
		return len(g.Group) > longestLabel || !utf8.ValidString(g.Group)
	})
}

// run writes the table's families.
func (s *scrape) run() error {
	for _, m := range metricTable() {
		for _, s.name = range m.names() {
			head := "# HELP " + s.name + " " + m.help + "\n# TYPE " + s.name + " " + string(m.kind) + "\n"
			s.line = append(s.line, head...)
			before := len(s.line)
			m.write(s)
			if len(s.line) == before && bytes.HasSuffix(s.line, []byte(head)) {
				s.line = s.line[:before-len(head)] // a family without series is none
			}
		}
	}
	_, err := s.to.Write(s.line)
	return err
}

// add adds a series. labels are `{name="value"} `, or a space.
func (s *scrape) add(labels string, value int64) {
	s.line = append(append(s.line, s.name...), labels...)
	s.line = append(strconv.AppendInt(s.line, value, 10), '\n')
	if len(s.line) >= scrapeBuffer {
		_, _ = s.to.Write(s.line) // an error comes again at the end
		s.line = s.line[:0]
	}
}

func (s *scrape) addFloat(labels string, value float64) {
	s.line = append(append(s.line, s.name...), labels...)
	s.line = append(strconv.AppendFloat(s.line, value, 'g', -1, 64), '\n')
}

// label is a label whose value may have any characters.
func label(name, value string) string {
	value = strings.ReplaceAll(strings.ReplaceAll(value, `\`, `\\`), `"`, `\"`)
	return name + `="` + strings.ReplaceAll(value, "\n", `\n`) + `"`
}
