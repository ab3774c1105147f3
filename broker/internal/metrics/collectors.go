package metrics

import (
	"cmp"
	"net"
	"runtime"
	"slices"
	"strconv"
	"time"

	"minikafka/broker/internal/network"
	"minikafka/controller"
	"minikafka/groupcoord"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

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
		if s.Partitions != nil {
			s.add(" ", value(s))
		}
	}
}

func ofController(value func(*scrape) int64) func(*scrape) {
	return func(s *scrape) {
		if s.Controller != nil {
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
	if s.Lifecycle != nil {
		now, _ := s.Lifecycle.State()
		state = [...]int64{1, 2, 3, 6, 7}[now]
	} else if s.Running { // a controller alone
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
	for _, d := range s.Store.Dirs() {
		n += one(d.Offline)
	}
	return n
}

func (s *scrape) usableBytes() {
	if s.Partitions == nil {
		return
	}
	for _, d := range s.Store.Dirs() {
		if !d.Offline {
			s.add("{"+label("directory", d.Path)+"} ", d.UsableBytes)
		}
	}
}

func (s *scrape) certificateEnds() {
	for _, l := range s.Network.Listeners {
		if !l.CertExpiry.IsZero() {
			s.add("{"+label("listener", l.Name)+"} ", l.CertExpiry.Unix())
		}
	}
}

func (s *scrape) topicPartitions() {
	for i := range s.replicas {
		if tp := s.replicas[i].p.TopicPartition(); s.detailed && tp.Partition == 0 && s.replicas[i].leads() {
			s.add(`{topic="`+tp.Topic+`"} `, int64(len(s.Image.TopicByName(tp.Topic).Partitions)))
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
	hosted, _ := s.Partitions.Hosted(p.Topic, p.Partition)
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
	for b := range s.Image.Brokers() {
		n += one(are(b))
	}
	return n
}

func (s *scrape) everywhere(are func(*metadata.Partition) bool) (n int64) {
	for t := range s.Image.Topics() {
		for i := range t.Partitions {
			n += one(are(&t.Partitions[i]))
		}
	}
	return n
}

func (s *scrape) brokerInfo() {
	if s.Controller == nil {
		return
	}
	for b := range s.Image.Brokers() {
		if len(b.Endpoints) > 0 {
			first := b.Endpoints[0]
			s.add("{"+label("address", net.JoinHostPort(first.Host, strconv.Itoa(int(first.Port))))+`,id="`+strconv.Itoa(int(b.ID))+`"} `, 1)
		}
	}
}

func (s *scrape) applied() {
	if s.Image != nil {
		s.add(" ", s.Image.Offset)
	}
}

func (s *scrape) connections() {
	for _, l := range s.Network.Listeners {
		s.add("{"+label("listener", l.Name)+"} ", int64(l.Connections))
	}
}

func (s *scrape) requests() {
	for i := range s.now.requests {
		for version, n := range s.now.requests[i].RequestsByVersion {
			if n > 0 {
				s.add(`{request="`+s.now.requests[i].Name+`",version="`+strconv.Itoa(version)+`"} `, n)
			}
		}
	}
}

func (s *scrape) errors() {
	for i := range s.now.requests {
		for code, n := range s.now.requests[i].ErrorCounts {
			if n > 0 {
				s.add(`{request="`+s.now.requests[i].Name+`",error="`+protocol.ErrorName(int16(code-1))+`"} `, n)
			}
		}
	}
}

// timesOf is one kind of time: quantiles of the last minute or two in milliseconds, and how many requests there were ever.
func timesOf(kind func(*network.APIStats) network.LatencyHistogram) func(*scrape) {
	return func(s *scrape) {
		name := s.name
		for i := range s.now.requests {
			api := &s.now.requests[i]
			request, all := `{request="`+api.Name+`"`, kind(api)
			lately := all.AddScaled(kind(s.before.of(api.Name)), -1)
			for _, q := range []string{"0.50", "0.75", "0.95", "0.98", "0.99", "0.999"} {
				if part, _ := strconv.ParseFloat(q, 64); lately.Count() > 0 {
					s.addFloat(request+`,quantile="`+q+`"} `, millis(lately.Quantile(part)))
				}
			}
			s.name = name + "_count"
			s.add(request+"} ", all.Count())
			s.name = name
		}
	}
}

func (s *scrape) durations() {
	name := s.name
	defer func() { s.name = name }()
	for i := range s.now.requests {
		request, n := `{request="`+s.now.requests[i].Name+`"`, int64(0)
		s.name = name + "_bucket"
		for i, in := range s.now.requests[i].TotalTime() {
			n += in
			end := "+Inf"
			if i < network.LatencyBuckets-1 {
				end = strconv.FormatFloat(network.BucketUpperBound(i).Seconds(), 'g', -1, 64)
			}
			s.add(request+`,le="`+end+`"} `, n)
		}
		s.name = name + "_count"
		s.add(request+"} ", n)
		s.name = name + "_sum"
		s.addFloat(request+"} ", time.Duration(s.now.requests[i].TotalNanos).Seconds())
	}
}

func (s *scrape) waiting() { s.add(" ", int64(s.Network.QueuedRequests)) }

// idle is the part of its processors that the process did not use of late: every request has a thread as soon as there is one.
func (s *scrape) idle() {
	could := s.now.at.Sub(s.before.at).Seconds() * float64(runtime.GOMAXPROCS(0))
	s.addFloat(" ", min(max(0, 1-(s.now.cpu-s.before.cpu)/could), 1))
}

// quorumRate is how much of something there was a second.
func quorumRate(of func(*controller.Counts) int64) func(*scrape) {
	return func(s *scrape) {
		if s.Controller != nil {
			s.addFloat(" ", float64(of(&s.now.quorum)-of(&s.before.quorum))/s.now.at.Sub(s.before.at).Seconds())
		}
	}
}

func (s *scrape) quorumState() {
	if s.Controller != nil {
		s.add("{"+label("current_state", s.now.quorum.Role)+"} ", 1)
	}
}

func (s *scrape) commitLatency() {
	if commits := s.now.quorum.Commits - s.before.quorum.Commits; commits > 0 {
		s.addFloat(" ", millis((s.now.quorum.Committing-s.before.quorum.Committing)/time.Duration(commits)))
	}
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
