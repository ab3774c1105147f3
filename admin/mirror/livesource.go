package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/mirrorspec"
)

// This file finds out whether the source of a failover still runs. Unlike elsewhere, silence is no
// effect, because a failover is meant for a source that does not respond.

const (
	// sourceProbeTimeout is the time by which a source that does not respond delays a failover.
	sourceProbeTimeout = time.Second
	// liveSourceTimeout bounds each step with a source that has responded.
	liveSourceTimeout = 10 * time.Second
	// liveSourceAge is the age of a successful fetch below which the source may still be running.
	liveSourceAge = 2 * time.Second
)

// liveSource is what a failover knows about a source that responds. It is zero for a lost source.
type liveSource struct {
	// writable holds the topics whose source may accept records.
	writable []*topic
	// obstacle is the reason why their sources cannot be frozen, or nil.
	obstacle error
	// ends holds the known high watermarks of the source, by local partition.
	ends map[topicPartition]int64
	// isFrozen is true if a source topic is frozen for this cluster.
	isFrozen bool
	// isTest is true if only some topics fail over, while the others go on following the source.
	isTest bool
	// switchOver is nil unless this process has a connection to the source.
	switchOver *promotion
}

func (s *liveSource) close() {
	if s.switchOver != nil {
		s.switchOver.source.close()
	}
}

// probeSource returns the state of the sources of the topics. The caller closes the result.
func (a *Admin) probeSource(
	ctx context.Context, name string, def *mirrorspec.Mirror, localID string, topics []*topic, reports leaderReports,
) *liveSource {
	start := time.Now()
	topics = slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return t.hasState(mirrorspec.Frozen) })
	s := &liveSource{writable: withRemainingSource(topics, reports)}
	connect := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		source, _, err := connectSource(ctx, def, nil)
		if err == nil {
			s.switchOver = &promotion{link: a.newLink(name, def, source), localID: localID}
			s.switchOver.remote = newAdmin(s.switchOver.source)
		}
		return err
	}

	// Only the brokers can read the stored credentials, so their fetches stand in for a secured source.
	if hasSecret, _ := a.hasSecret(ctx, name); hasSecret {
		if !respondsWithoutLogin(ctx, def.BootstrapServers) && !a.hasFetchedSince(ctx, name, start) {
			return new(liveSource)
		}
		s.obstacle = errors.New("this command cannot read the stored credentials")
		s.ends = reports.liveSourceEnds()
		return s
	}

	if connect(sourceProbeTimeout) != nil {
		if !a.hasFetchedSince(ctx, name, start) {
			return new(liveSource)
		}
		if err := connect(dialTimeout); err != nil {
			s.obstacle = fmt.Errorf("it responds to this cluster's brokers, but not to this command: %w", err)
			s.ends = reports.liveSourceEnds()
			return s
		}
	}
	s.obstacle = s.inspect(ctx, topics)
	return s
}

// inspect reads the source topics from a source that has responded. It returns the obstacle.
func (s *liveSource) inspect(ctx context.Context, topics []*topic) error {
	ctx, cancel := context.WithTimeout(ctx, liveSourceTimeout)
	defer cancel()
	p := s.switchOver
	remote, err := p.sourceSnapshot(ctx, topics)
	if err != nil {
		return err
	}

	var obstacle error
	var related []*topic
	s.writable = nil
	for _, t := range topics {
		source := remote.topics[t.spec.SourceTopic]
		if !t.isCopyOf(source) || source.tookOverFrom(t) {
			continue
		}
		related = append(related, t)
		switch {
		case source.spec.State.IsCopy(): // It is read-only.
		case source.isFrozenForOther(p.localID) && t.spec.State.IsCopy():
			s.writable = append(s.writable, t)
			obstacle = fmt.Errorf("it has switched over to cluster %s", source.spec.FrozenFor)
		case source.hasState(mirrorspec.Frozen):
			s.isFrozen = s.isFrozen || source.spec.FrozenFor == p.localID
		default:
			s.writable = append(s.writable, t)
		}
	}

	s.ends = listSourceEnds(ctx, p.source, remote, related)
	_, err = p.source.readReports(ctx)
	if errors.Is(err, errUnsupported) {
		return errors.New("it is not Mini Kafka")
	}
	return cmp.Or(obstacle, explainSourceError(p.def, err))
}

// listSourceEnds returns the high watermarks of the sources of the copies, by local partition. It omits
// those that it cannot read at once.
func listSourceEnds(ctx context.Context, source *cluster, remote *snapshot, copies []*topic) map[topicPartition]int64 {
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	available := slices.DeleteFunc(remote.sortedTopics(), func(t *topic) bool { return slices.Contains(t.leaders, -1) })
	listed, _ := source.listOffsets(ctx, available, latestOffset) // It is nil after an error.
	ends := map[topicPartition]int64{}
	for _, t := range copies {
		for _, tp := range t.partitions() {
			ends[tp] = listed[topicPartition{t.spec.SourceTopic, tp.partition}]
		}
	}
	return ends
}

// withRemainingSource omits the topics whose leaders have found that their source topic is gone.
func withRemainingSource(topics []*topic, reports leaderReports) []*topic {
	gone := []mirrorspec.Failure{mirrorspec.SourceDeleted, mirrorspec.SourceRecreated, mirrorspec.ClusterChanged}
	return slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool {
		r := reports.current(t, 0)
		return r != nil && slices.Contains(gone, r.Failure)
	})
}

// isFetching reports whether the source has responded to the partition's leader within liveSourceAge.
func (r *leaderReport) isFetching() bool {
	return r.Error == "" && r.LastFetchAgeMs >= 0 && r.LastFetchAgeMs < liveSourceAge.Milliseconds()
}

// hasFetchedSince reports whether the source has responded to a leader of the mirror after start. An
// earlier fetch proves nothing, so it waits until the leaders fetch again or liveSourceAge has passed.
func (a *Admin) hasFetchedSince(ctx context.Context, mirror string, start time.Time) (hasFetched bool) {
	ctx, cancel := context.WithTimeout(ctx, liveSourceTimeout)
	defer cancel()
	_ = a.await(ctx, func() (pending string, _ error) { // After an error, no fetch is known.
		elapsed := time.Since(start)
		reports, err := a.local.readReports(ctx)
		for _, r := range reports {
			if r.mirror != mirror || !r.isFetching() {
				continue
			}
			if r.LastFetchAgeMs < elapsed.Milliseconds() {
				hasFetched = true
				return "", nil
			}
			pending = "the next fetch from the source"
		}
		return pending, err
	})
	return hasFetched
}

// liveSourceEnds returns the source's high watermarks for the partitions that have just fetched.
func (rs leaderReports) liveSourceEnds() map[topicPartition]int64 {
	ends := map[topicPartition]int64{}
	for tp, r := range rs {
		if r.isFetching() {
			ends[tp] = r.SourceHighWatermark
		}
	}
	return ends
}

// respondsWithoutLogin reports whether one of the servers begins a TLS handshake or answers ApiVersions.
// A connection alone proves nothing, because a proxy or the kernel accepts it for a lost broker.
func respondsWithoutLogin(ctx context.Context, servers []string) bool {
	ctx, cancel := context.WithTimeout(ctx, sourceProbeTimeout)
	defer cancel()
	greetings := []func(conn net.Conn, address string) bool{answersTLS, answersAPIVersions}
	responses := make(chan bool, len(servers)*len(greetings))
	for _, address := range servers {
		for _, greet := range greetings {
			go func() {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				if err == nil {
					context.AfterFunc(ctx, func() { _ = conn.Close() })
				}
				responses <- err == nil && greet(conn, address)
			}()
		}
	}
	for range cap(responses) {
		if <-responses {
			return true
		}
	}
	return false
}

// answersTLS also counts a certificate that this host does not trust. It sends no data.
func answersTLS(conn net.Conn, address string) bool {
	host, _, _ := net.SplitHostPort(address)
	err := tls.Client(conn, &tls.Config{ServerName: host}).Handshake() //nolint:noctx // the caller closes conn
	return err == nil || errors.As(err, new(*tls.CertificateVerificationError))
}

func answersAPIVersions(conn net.Conn, _ string) bool {
	_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 0))
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err == nil
}
