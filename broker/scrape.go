package broker

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/protocol"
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
	b          *Broker
	image      *metadata.Image
	controller *controller.Controller // nil: this node is none, or is not there yet
	isBroker   bool                   // it has its partitions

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
func (b *Broker) look(ctx context.Context, to io.Writer, cpu float64) *scrape {
	s := &scrape{b: b, to: to, line: make([]byte, 0, scrapeBuffer+1024), groups: &groupcoord.Summary{}}
	s.now = sample{at: time.Now(), cpu: cpu, requests: b.requestTotals()}
	defer func() { s.before = b.samples.before(&s.now) }()
	now := b.progress.now()
	if now != phaseBroker && now != phaseServing {
		return s
	}
	s.image = b.cluster.Image()
	if s.controller, _ = b.cluster.(*controller.Controller); s.controller != nil {
		s.now.quorum = s.controller.Counts()
	}
	if s.isBroker = config.IsBroker(b.o.Config); !s.isBroker {
		return s
	}
	partitions := b.partitions.Partitions()
	s.totals, s.topics = b.partitions.Totals()
	if s.detailed = len(partitions) <= mostDetailed; !s.detailed {
		b.crowded.Do(func() {
			b.o.Logger.Warn("too many partitions for metrics of each: there are those of the broker alone", "partitions", len(partitions), "most", mostDetailed)
		})
	}
	s.replicas = make([]replica, len(partitions))
	for i, p := range partitions {
		tp := p.TopicPartition()
		r := replica{p: p, self: b.nodeID, opened: !p.Unopened()}
		if t := s.image.TopicByName(tp.Topic); t != nil && int(tp.Partition) < len(t.Partitions) {
			r.state = &t.Partitions[tp.Partition]
		}
		if s.detailed {
			r.labels = `{topic="` + tp.Topic + `",partition="` + strconv.Itoa(int(tp.Partition)) + `"} `
		}
		s.replicas[i] = r
	}
	s.lookAtGroups(ctx)
	return s
}

func (s *scrape) lookAtGroups(ctx context.Context) {
	if s.b.progress.now() != phaseServing {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, groupsTime)
	defer cancel()
	s.groups = s.b.groups.Summary(ctx, mostDetailed)
	if s.groups.Crowded() {
		s.b.crowdedGroups.Do(func() {
			s.b.o.Logger.Warn("too many groups and committed offsets for metrics of each: there is the number of groups alone", "most", mostDetailed)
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

// Makers of what a row writes.

// traffic is a counter of the broker, and one for each topic.
func traffic(c replication.Count) func(*scrape) {
	return func(s *scrape) {
		total(c)(s)
		for i := range s.topics {
			if s.detailed {
				s.add(`{topic="`+s.topics[i].Topic+`"} `, s.topics[i].Totals[c])
			}
		}
	}
}

// total is a counter of the broker alone.
func total(c replication.Count) func(*scrape) {
	return ofBroker(func(s *scrape) int64 { return s.totals[c] })
}

func ofBroker(value func(*scrape) int64) func(*scrape) {
	return func(s *scrape) {
		if s.isBroker {
			s.add(" ", value(s))
		}
	}
}

func ofController(value func(*scrape) int64) func(*scrape) {
	return func(s *scrape) {
		if s.controller != nil {
			s.add(" ", value(s))
		}
	}
}

// replicas counts those of which something is true.
func replicas(are func(*replica) bool) func(*scrape) {
	return ofBroker(func(s *scrape) (n int64) {
		for i := range s.replicas {
			n += one(are(&s.replicas[i]))
		}
		return n
	})
}

// each is a series for each replica of which something is true.
func each(is func(*replica) bool, value func(*replica) int64) func(*scrape) {
	return func(s *scrape) {
		for i := range s.replicas {
			if r := &s.replicas[i]; s.detailed && is(r) {
				s.add(r.labels, value(r))
			}
		}
	}
}

func (r *replica) hasLog() bool { return r.opened && r.p.Log() != nil }

// led is of each partition that this broker leads; logs of each log that is open; logsLed of both.
func led(value func(*replica) int64) func(*scrape)  { return each((*replica).leads, value) }
func logs(value func(*replica) int64) func(*scrape) { return each((*replica).hasLog, value) }
func logsLed(value func(*replica) int64) func(*scrape) {
	return each(func(r *replica) bool { return r.leads() && r.hasLog() }, value)
}

// groupsIn counts groups in some states; none named: in all.
func groupsIn(states ...string) func(*scrape) {
	return ofBroker(func(s *scrape) (n int64) {
		for state, groups := range s.groups.States {
			if len(states) == 0 || slices.Contains(states, state) {
				n += int64(groups)
			}
		}
		return n
	})
}

// Rows of their own.

func (s *scrape) brokerState() {
	state := int64(1)
	if l := s.b.life.Load(); l != nil {
		now, _ := l.state()
		state = [...]int64{1, 2, 3, 6, 7}[now]
	} else if s.b.progress.now() == phaseServing { // a controller alone
		state = 3
	}
	s.add(" ", state)
}

func (s *scrape) maxLag() (most int64) {
	for i := range s.replicas {
		if !s.replicas[i].leads() {
			most = max(most, s.replicas[i].p.Lag())
		}
	}
	return most
}

func (s *scrape) offlineDirs() (n int64) {
	for _, d := range s.b.store.Dirs() {
		n += one(d.Offline)
	}
	return n
}

func (s *scrape) usableBytes() {
	if !s.isBroker {
		return
	}
	for _, d := range s.b.store.Dirs() {
		if !d.Offline {
			s.add("{"+label("directory", d.Path)+"} ", d.UsableBytes)
		}
	}
}

func (s *scrape) certificateEnds() {
	for _, l := range slices.Concat(s.b.listeners, s.b.quorumListeners) {
		if l.door != nil && l.door.base != nil {
			s.add("{"+label("listener", l.name)+"} ", firstToEnd(l.door.present()).NotAfter.Unix())
		}
	}
}

func (s *scrape) topicPartitions() {
	for i := range s.replicas {
		if tp := s.replicas[i].p.TopicPartition(); s.detailed && tp.Partition == 0 && s.replicas[i].leads() {
			s.add(`{topic="`+tp.Topic+`"} `, int64(len(s.image.TopicByName(tp.Topic).Partitions)))
		}
	}
}

func (s *scrape) groupMembers() {
	for i := range s.groups.Groups {
		s.add("{"+label("consumergroup", s.groups.Groups[i].Group)+"} ", int64(s.groups.Groups[i].Members))
	}
}

// eachOffset calls f for what groups have committed, a topic's offsets one after the other.
func (s *scrape) eachOffset(f func(group string, p groupcoord.Position)) {
	for i := range s.groups.Groups {
		g := &s.groups.Groups[i]
		slices.SortFunc(g.Committed, func(a, b groupcoord.Position) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		for _, p := range g.Committed {
			f(label("consumergroup", g.Group), p)
		}
	}
}

// committed is an offset itself, as behind is how far it is from the high watermark. ok: it can be told here.
func (s *scrape) committed(p groupcoord.Position) (n int64, ok bool) { return p.Offset, true }

func (s *scrape) behind(p groupcoord.Position) (n int64, ok bool) {
	hosted, _ := s.b.partitions.Hosted(p.Topic, p.Partition)
	if hosted == nil || hosted.Unopened() || hosted.Log() == nil {
		return 0, false
	}
	_, highWatermark, _, _ := hosted.Offsets()
	return max(0, highWatermark-p.Offset), true
}

// ofOffsets is a series for each committed offset.
func ofOffsets(value func(*scrape, groupcoord.Position) (int64, bool)) func(*scrape) {
	return func(s *scrape) {
		s.eachOffset(func(group string, p groupcoord.Position) {
			if n, ok := value(s, p); ok {
				s.add("{"+group+","+label("topic", p.Topic)+`,partition="`+strconv.Itoa(int(p.Partition))+`"} `, n)
			}
		})
	}
}

// sumOfOffsets is a series for each topic of which a group has committed offsets.
func sumOfOffsets(value func(*scrape, groupcoord.Position) (int64, bool)) func(*scrape) {
	return func(s *scrape) {
		of, sum := "", int64(0)
		flush := func() {
			if of != "" {
				s.add(of, sum)
			}
		}
		s.eachOffset(func(group string, p groupcoord.Position) {
			n, ok := value(s, p)
			if !ok {
				return
			}
			if labels := "{" + group + "," + label("topic", p.Topic) + "} "; labels != of {
				flush()
				of, sum = labels, 0
			}
			sum += n
		})
		flush()
	}
}

func (s *scrape) brokers(are func(*metadata.Broker) bool) (n int64) {
	for b := range s.image.Brokers() {
		n += one(are(b))
	}
	return n
}

func (s *scrape) everywhere(are func(*metadata.Partition) bool) (n int64) {
	for t := range s.image.Topics() {
		for i := range t.Partitions {
			n += one(are(&t.Partitions[i]))
		}
	}
	return n
}

func (s *scrape) brokerInfo() {
	if s.controller == nil {
		return
	}
	for b := range s.image.Brokers() {
		if len(b.Endpoints) > 0 {
			first := b.Endpoints[0]
			s.add("{"+label("address", net.JoinHostPort(first.Host, strconv.Itoa(int(first.Port))))+`,id="`+strconv.Itoa(int(b.ID))+`"} `, 1)
		}
	}
}

func (s *scrape) applied() {
	if s.image != nil {
		s.add(" ", s.image.Offset)
	}
}

func (s *scrape) connections() {
	for _, l := range slices.Concat(s.b.listeners, s.b.quorumListeners) {
		l.mu.Lock()
		n := len(l.conns)
		l.mu.Unlock()
		s.add("{"+label("listener", l.name)+"} ", int64(n))
	}
}

func (s *scrape) requests() {
	for i := range s.now.requests {
		for version, n := range s.now.requests[i].versions {
			if n > 0 {
				s.add(`{request="`+s.now.requests[i].name+`",version="`+strconv.Itoa(version)+`"} `, n)
			}
		}
	}
}

func (s *scrape) errors() {
	for i := range s.now.requests {
		for code, n := range s.now.requests[i].codes {
			if n > 0 {
				s.add(`{request="`+s.now.requests[i].name+`",error="`+protocol.ErrorName(int16(code-1))+`"} `, n)
			}
		}
	}
}

// timesOf is one kind of time: quantiles of the last minute or two in milliseconds, and how many requests there were ever.
func timesOf(kind func(*apiTotals) spread) func(*scrape) {
	return func(s *scrape) {
		name := s.name
		for i := range s.now.requests {
			api := &s.now.requests[i]
			request, all := `{request="`+api.name+`"`, kind(api)
			lately := all.plus(kind(s.before.of(api.name)), -1)
			for _, q := range []string{"0.50", "0.75", "0.95", "0.98", "0.99", "0.999"} {
				if part, _ := strconv.ParseFloat(q, 64); lately.count() > 0 {
					s.addFloat(request+`,quantile="`+q+`"} `, millis(lately.quantile(part)))
				}
			}
			s.name = name + "_count"
			s.add(request+"} ", all.count())
			s.name = name
		}
	}
}

func (s *scrape) durations() {
	name := s.name
	defer func() { s.name = name }()
	for i := range s.now.requests {
		request, n := `{request="`+s.now.requests[i].name+`"`, int64(0)
		s.name = name + "_bucket"
		for i, in := range s.now.requests[i].total() {
			n += in
			end := "+Inf"
			if i < durationBuckets-1 {
				end = strconv.FormatFloat(bucketEnd(i).Seconds(), 'g', -1, 64)
			}
			s.add(request+`,le="`+end+`"} `, n)
		}
		s.name = name + "_count"
		s.add(request+"} ", n)
		s.name = name + "_sum"
		s.addFloat(request+"} ", time.Duration(s.now.requests[i].nanos).Seconds())
	}
}

// waiting are requests that nobody handles yet: there is no memory for them.
func (s *scrape) waiting() {
	n := 0
	for _, srv := range []*server{s.b.srv, s.b.quorumSrv} {
		for _, of := range []*budget{srv.budget, srv.named, &srv.work, &srv.answering, &srv.listing, &srv.asking, &srv.describing} {
			of.mu.Lock()
			n += len(of.waiters)
			of.mu.Unlock()
		}
	}
	s.add(" ", int64(n))
}

// idle is the part of its processors that the process did not use of late: every request has a thread as soon as there is one.
func (s *scrape) idle() {
	could := s.now.at.Sub(s.before.at).Seconds() * float64(runtime.GOMAXPROCS(0))
	s.addFloat(" ", min(max(0, 1-(s.now.cpu-s.before.cpu)/could), 1))
}

// quorumRate is how much of something there was a second.
func quorumRate(of func(*controller.Counts) int64) func(*scrape) {
	return func(s *scrape) {
		if s.controller != nil {
			s.addFloat(" ", float64(of(&s.now.quorum)-of(&s.before.quorum))/s.now.at.Sub(s.before.at).Seconds())
		}
	}
}

func (s *scrape) quorumState() {
	if s.controller != nil {
		s.add("{"+label("current_state", s.now.quorum.Role)+"} ", 1)
	}
}

func (s *scrape) commitLatency() {
	if commits := s.now.quorum.Commits - s.before.quorum.Commits; commits > 0 {
		s.addFloat(" ", millis((s.now.quorum.Committing-s.before.quorum.Committing)/time.Duration(commits)))
	}
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// processMetrics are those of Go and of the process. Nobody pays for them before the first scrape.
func processMetrics() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

func cpuSeconds(process []*dto.MetricFamily) float64 {
	for _, f := range process {
		if f.GetName() == "process_cpu_seconds_total" {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	return 0
}

// mountMetrics serves the table, and what Prometheus' library knows of the process.
func (b *Broker) mountMetrics(mux *http.ServeMux) {
	process := sync.OnceValue(processMetrics)
	running := newGate(func() int { return scrapes }, func(string) int { return scrapes - 1 })
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), scrapeTime)
		defer cancel()
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		if !running.enter(ctx, from, false) {
			http.Error(w, "there are other scrapes already: try again", http.StatusServiceUnavailable)
			return
		}
		defer running.leave(from)
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(scrapeTime))
		w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
		families, err := process().Gather()
		if err != nil {
			b.o.Logger.Warn("some metrics of the process cannot be had", "error", err)
		}
		if b.look(ctx, w, cpuSeconds(families)).run() != nil {
			return
		}
		for _, f := range families {
			if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
				return
			}
		}
	})
}
