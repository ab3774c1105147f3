package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/limit"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

// Most clients give up after 10 seconds, and should get an error response before that.
const (
	// retryWindow is the time for which a broker repeats a request during an election.
	retryWindow  = 4 * time.Second
	retryBackoff = 5 * time.Millisecond // It doubles up to maxRetryBackoff.
	// maxRetryBackoff limits the delay that a completed election adds to a request.
	maxRetryBackoff = 200 * time.Millisecond
	// readTimeout limits one attempt of a GET request, and writeTimeout that of any other.
	readTimeout  = 4 * time.Second
	writeTimeout = 9 * time.Second
	// cachedTimeout replaces readTimeout if the cache has the response. After a failure, the broker serves
	// such requests from the cache for outageHoldoff without asking the leader.
	cachedTimeout = 500 * time.Millisecond
	outageHoldoff = time.Second
)

// Service is the schema registry of one broker. It is safe for concurrent use. It has no goroutine unless the
// registry is enabled and the broker leads its topic.
type Service struct {
	o       registryapi.Options
	started chan struct{}
	shards  *coordinator.Shards[*leadership, *Machine]
	// applied is the image of the last Apply. topicID is the ID of the registry's topic in it. It and
	// hasLoggedLoss are used only by Apply.
	applied       atomic.Pointer[metadata.Image]
	topicID       metadata.UUID
	hasLoggedLoss bool

	limits memoryLimits
	// Requests and responses have separate gates, so that slow senders cannot block reads.
	requests, responses, lists, parsing memoryGate
	// cpu limits the requests that parse or compare schemas, by client address.
	cpu    *limit.Keyed
	parsed cache[*schema, *schemaformat.Schema]
	ids    cache[cachedID, cachedSchema]
	sets   schemaSets
	// outageUntil is the end of the outageHoldoff, or nil.
	outageUntil atomic.Pointer[time.Time]
	// unreachable is the last request's failure to reach the leader, or nil.
	unreachable atomic.Pointer[forwardFailure]
	counters    counters
}

// NewService returns a Service. Requests wait until Start is called.
func NewService(o registryapi.Options) *Service {
	s := &Service{o: o, started: make(chan struct{}), limits: newMemoryLimits(o.Memory.Budget())}
	s.shards = coordinator.NewShards[*leadership](coordinator.ShardsOptions[*leadership]{
		Partitions: 1, Start: s.startLeadership,
	})
	// Producing and fetching keep half of the CPUs. One client cannot occupy every slot.
	slots := max(2, runtime.GOMAXPROCS(0)/2)
	s.cpu = limit.NewKeyed(slots, slots-1)
	account := o.Memory.Account(membudget.Schemas)
	s.parsed.account = account
	s.parsed.limit = s.limits.cache
	s.ids.account = account
	s.ids.limit = s.limits.cache
	s.sets.byRule.account = account
	s.sets.byRule.limit = s.limits.cache
	s.requests = memoryGate{account: account, limit: s.limits.transfers, reclaim: s.parsed.clear}
	s.responses = memoryGate{account: account, limit: s.limits.transfers, reclaim: s.parsed.clear}
	s.lists = memoryGate{account: account, limit: s.limits.transfers, reclaim: s.parsed.clear}
	s.parsing = memoryGate{account: account, limit: s.limits.parsing, reclaim: s.parsed.clear}
	return s
}

// Start lets requests proceed. The broker must be serving Kafka clients.
func (s *Service) Start() { close(s.started) }

func (s *Service) isStarted() bool {
	select {
	case <-s.started:
		return true
	default:
		return false
	}
}

func (s *Service) awaitStart(ctx context.Context) error {
	if s.isStarted() {
		return nil
	}
	select {
	case <-s.started:
		return nil
	case <-ctx.Done():
	case <-time.After(retryWindow):
	}
	return newError(codeNoLeader, "The broker is starting.")
}

// Close stops the registry. Later requests fail, or are forwarded.
func (s *Service) Close() { s.shards.Close() }

// Apply is a metadata.Subscriber that runs the registry while it is enabled and this broker leads its topic.
// Call it after the replication manager has applied the same update.
func (s *Service) Apply(image *metadata.Image, _ *metadata.Delta) {
	t := image.TopicByName(topics.Schemas)
	isLost := s.hasLostTopic(image)
	if isLost && !s.hasLoggedLoss {
		s.logFault(lossFault(false))
	}
	s.hasLoggedLoss = isLost
	if t == nil && s.applied.Load() == nil {
		return
	}
	if t == nil || t.ID != s.topicID { // A new topic may have the same leader epoch.
		s.shards.UpdateLeadership(nil)
		s.ids.clear()
		s.sets.byRule.clear()
	}
	if t == nil {
		s.applied.Store(nil)
		return
	}
	s.applied.Store(image)
	s.topicID = t.ID
	epoch := coordinator.NotLeaderEpoch
	if t.Partitions[0].Leader == s.o.NodeID && image.HasSchemaRegistry() && checkComplete(mirrorState(image)) == nil {
		epoch = t.Partitions[0].LeaderEpoch
	}
	s.shards.UpdateLeadership([]int32{epoch})
}

func topicConfigs(image *metadata.Image) map[string]string {
	return image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topics.Schemas})
}

// mirrorState returns the mirror state of the registry's topic. A state that cannot be parsed is read-only.
func mirrorState(image *metadata.Image) mirrorspec.Topic {
	t, err := mirrorspec.ParseTopic(topicConfigs(image))
	if err != nil {
		t.State = mirrorspec.Paused
	}
	return t
}

// checkComplete returns an error while the topic's log is being rebuilt, and so shows no past state.
func checkComplete(t mirrorspec.Topic) error {
	if t.State == mirrorspec.Restoring || t.State == mirrorspec.Truncating {
		return retriableError(codeStorage, "The topic %s is in the state %s.", topics.Schemas, t.State)
	}
	return nil
}

// Serve executes a request of an authenticated client, or one that another broker has forwarded. The caller
// must have set req.Principal and req.Host. The response must not be modified.
func (s *Service) Serve(ctx context.Context, req *registryspec.Request) *registryspec.Response {
	resp := s.serve(ctx, req)
	if !req.Forwarded {
		s.counters.countResponse(resp.Status)
	}
	return resp
}

func (s *Service) serve(ctx context.Context, req *registryspec.Request) *registryspec.Response {
	c, err := s.newCall(req)
	if err == nil {
		err = s.awaitStart(ctx)
	}
	if err == nil {
		err = c.awaitDenialThrottle(ctx)
	}
	switch {
	case err != nil:
		return errorResponse(err)
	case c.route.isLocal:
		return c.execute(ctx)
	case req.Forwarded:
		return s.attempt(ctx, c, writeTimeout)
	}
	if entry := s.findCached(c); entry.body != nil {
		if resp := s.serveCached(ctx, c, entry); resp != nil {
			return resp
		}
	}
	resp := s.attemptUntilDone(ctx, c)
	s.noteForwardFailure(ctx, c, resp)
	s.updateCache(c, resp)
	return resp
}

// serveCached asks the leader once, and falls back to entry. It returns nil if both fail.
func (s *Service) serveCached(ctx context.Context, c *call, entry cachedSchema) *registryspec.Response {
	if until := s.outageUntil.Load(); until == nil || time.Now().After(*until) {
		resp := s.attempt(ctx, c, cachedTimeout)
		if resp.Status < http.StatusInternalServerError {
			s.updateCache(c, resp)
			return resp
		}
		if errors.Is(ctx.Err(), context.Canceled) { // A client that hangs up says nothing about the leader.
			return resp
		}
		s.outageUntil.Store(new(time.Now().Add(outageHoldoff)))
	}
	return c.respondFromCache(entry)
}

func (s *Service) attemptUntilDone(ctx context.Context, c *call) *registryspec.Response {
	timeout := writeTimeout
	if c.request.Method == http.MethodGet {
		timeout = readTimeout
	}
	start := time.Now()
	deadline := start.Add(retryWindow)
	for backoff := retryBackoff; ; backoff = min(2*backoff, maxRetryBackoff) {
		resp := s.attempt(ctx, c, timeout)
		if c.hasCreatedTopic { // The creation may have used up retryWindow, and the leader has yet to load the topic.
			deadline = start.Add(writeTimeout)
		}
		// A deletion that has succeeded would report 404 when repeated.
		isRepeatable := !resp.MayHaveWritten || c.request.Method != http.MethodDelete
		if !resp.Retriable || !isRepeatable || time.Now().After(deadline) {
			return resp
		}
		if !clock.Sleep(ctx, clock.Real(), backoff) {
			return resp
		}
	}
}

// attempt executes c on the leader that this broker's metadata names.
func (s *Service) attempt(ctx context.Context, c *call, timeout time.Duration) *registryspec.Response {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if s.o.Image().TopicByName(topics.Schemas) == nil && !c.request.Forwarded {
		if resp := s.executeWithoutTopic(ctx, c); resp != nil {
			return resp
		}
	}
	image := s.o.Image()
	leader, err := findLeader(image)
	switch l, isLoaded := s.shards.ForPartition(0); {
	case err != nil:
		return errorResponse(err)
	case leader == s.o.NodeID && isLoaded && l.topicID == image.TopicByName(topics.Schemas).ID:
		c.leadership = l
		return l.confirmAbsence(c.route, c.doubtAbsence(ctx, c.execute(ctx)))
	}
	if err := checkComplete(mirrorState(image)); err != nil {
		return errorResponse(err)
	}
	if leader == s.o.NodeID || c.request.Forwarded {
		return errorResponse(retriableError(codeNoLeader,
			"Broker %d is not serving as the leader of the topic %s.", s.o.NodeID, topics.Schemas))
	}
	return s.forward(ctx, leader, c.request)
}

// executeWithoutTopic executes c on an empty registry. If c is a valid and authorized change, it creates the
// topic instead. It returns nil if the topic exists.
func (s *Service) executeWithoutTopic(ctx context.Context, c *call) *registryspec.Response {
	// Stale metadata must not make a registry that has schemas look empty.
	isConfirmed := s.o.ConfirmMetadata()
	switch {
	case s.o.Image().TopicByName(topics.Schemas) != nil:
		return nil
	case !isConfirmed:
		return errorResponse(retriableError(codeNoLeader,
			"Broker %d cannot reach the controller to find the topic %s.", s.o.NodeID, topics.Schemas))
	}
	c.leadership = nil
	c.needsTopic = false
	if resp := c.execute(ctx); !c.needsTopic {
		return c.doubtAbsence(ctx, resp)
	}
	if err := s.o.CreateTopic(ctx); err != nil {
		return errorResponse(retriableError(codeStorage, "Failed to create the topic %s: %v", topics.Schemas, err))
	}
	c.hasCreatedTopic = true
	return nil
}

// doubtAbsence replaces the response that a subject or a version does not exist, or an empty list, by an error
// while the log is known to be incomplete. Two kinds of requests are exempt, because a recovery and producers
// that register their schemas depend on them: those with "deleted", and all but GET.
func (c *call) doubtAbsence(ctx context.Context, resp *registryspec.Response) *registryspec.Response {
	isAbsence := c.route.isList && string(resp.Body) == "[]"
	if resp.Status == http.StatusNotFound {
		err := responseError(resp)
		isAbsence = hasCode(err, codeSubjectNotFound) || hasCode(err, codeVersionNotFound)
	}
	if !isAbsence || c.route.method != http.MethodGet || c.flag("deleted") {
		return resp
	}
	stats := &stateStats{hasLostSchemas: c.service.hasLostTopic(c.service.o.Image())}
	if c.leadership != nil {
		stats = cmp.Or(c.leadership.stats.Load(), stats)
	}
	switch {
	case !stats.hasLostSchemas && !stats.hasUnreadable, c.isSoftDeleted(ctx):
		return resp
	case stats.hasLostSchemas:
		return errorResponse(newError(codeStorage, "Nothing was found, but the schema registry has lost schemas. %s",
			lossFault(c.leadership != nil).Remedy))
	}
	return errorResponse(newError(codeStorage, "Nothing was found, but the schema registry cannot decode a record "+
		"of the topic %s. Run minikafka cluster health for its offset.", topics.Schemas))
}

// isSoftDeleted reports whether a soft deletion explains that the requested subject or version was not found.
func (c *call) isSoftDeleted(ctx context.Context) bool {
	key := versionKey{c.subject, c.number}
	isDeleted := false
	err := c.read(ctx, func(m *Machine) error {
		isDeleted = m.version(key) != nil
		if key.number <= 0 {
			isDeleted = len(m.subjects[key.subject]) > 0
		}
		return nil
	})
	return err == nil && isDeleted
}

// findLeader returns the broker that runs the registry.
func findLeader(image *metadata.Image) (int32, error) {
	t := image.TopicByName(topics.Schemas)
	if t == nil {
		return -1, retriableError(codeNoLeader, "The topic %s is not in this broker's metadata yet.", topics.Schemas)
	}
	switch b := image.Broker(t.Partitions[0].Leader); {
	case b == nil:
		return -1, retriableError(codeNoLeader, "The topic %s has no leader.", topics.Schemas)
	case !b.HasFeature(metadata.SchemaRegistryFeature):
		return -1, newError(codeNoLeader,
			"The topic %s is led by broker %d, which cannot run the schema registry. Reassign it to brokers that can.",
			topics.Schemas, b.ID)
	default:
		return b.ID, nil
	}
}

func (s *Service) forward(ctx context.Context, broker int32, req *registryspec.Request) *registryspec.Response {
	forwarded := *req
	forwarded.Forwarded = true
	resp, err := s.o.Forward(ctx, broker, &forwarded)
	switch {
	case err == nil:
		if s.unreachable.Load() != nil {
			s.unreachable.Store(nil)
		}
		return resp
	case errors.Is(err, registryapi.ErrBusy):
		return errorResponse(retriableError(codeTimeout, "Failed to forward the request to broker %d: %v", broker, err))
	}
	cause, _, _ := strings.Cut(err.Error(), "\n")
	if ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) {
		cause = "it did not respond in time"
	}
	resp = errorResponse(retriableError(codeForwarding,
		"Failed to forward the request to broker %d: %s. Retry, and run minikafka cluster health if this persists.",
		broker, cause))
	resp.MayHaveWritten = !errors.Is(err, registryapi.ErrNotSent) && !errors.Is(err, registryspec.ErrDisabled)
	return resp
}

// execute runs the handler of c on c.leadership, or on an empty registry if that is nil.
func (c *call) execute(ctx context.Context) (resp *registryspec.Response) {
	defer func() {
		// A request over the Kafka protocol runs on a goroutine that does not recover.
		if r := recover(); r != nil {
			invariant.Propagate(r)
			c.service.o.Logger.Error("schema registry request panicked", "panic", r, "stack", string(debug.Stack()))
			resp = errorResponse(newError(codeStorage, "Internal error; see the log of broker %d.", c.service.o.NodeID))
		}
	}()
	c.subject = c.requestedSubject
	c.cacheable = nil
	c.mayHaveWritten = false
	if c.route.isList && c.leadership != nil {
		bytes := c.leadership.listBytes()
		if err := c.service.lists.acquire(ctx, bytes); err != nil {
			return errorResponse(err)
		}
		defer c.service.lists.release(bytes)
	}
	result, err := c.route.handle(c, ctx)
	if err != nil {
		resp = errorResponse(err)
		resp.MayHaveWritten = c.mayHaveWritten
		return resp
	}
	resp = &registryspec.Response{Status: http.StatusOK, Cacheable: c.cacheable}
	resp.Body, _ = result.([]byte)
	if resp.Body == nil {
		resp.Body = marshal(result)
	}
	return resp
}
