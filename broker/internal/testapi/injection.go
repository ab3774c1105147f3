package testapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/network"
	"minikafka/handlers"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// ServeFunc handles a decoded Kafka request.
type ServeFunc = func(context.Context, handlers.API, *handlers.Request, kmsg.Request) handlers.Result

// Wrap returns serve with the faults of k applied, or serve itself if k is nil. The node must have been
// registered. Wrap uses image to resolve topic IDs. Fetches from followers are never affected.
func Wrap(k *Kit, serve ServeFunc, node int32, image func() *metadata.Image) ServeFunc {
	if k == nil {
		return serve
	}
	value, _ := k.registrations.Load(node)
	injector := &injector{faults: &k.Faults, node: value.(*registration), next: serve}
	injector.entries.topicName = func(id [16]byte) string {
		if t := image().TopicByID(id); t != nil {
			return t.Name
		}
		return metadata.UUID(id).String()
	}
	return injector.serve
}

// injector applies the rules to the requests of one node.
type injector struct {
	faults  *Faults
	node    *registration
	entries entryWalker
	next    ServeFunc
}

func (j *injector) serve(
	ctx context.Context, api handlers.API, r *handlers.Request, body kmsg.Request,
) handlers.Result {
	if !j.faults.canFire.Load() {
		return j.next(ctx, api, r, body)
	}
	rules := j.faults.rulesFor(j.node.ID, r)
	if len(rules) == 0 || isFollowerFetch(body) {
		return j.next(ctx, api, r, body)
	}
	rules = j.applyWatchers(ctx, rules, r, body)
	fetch, isFetch := body.(*kmsg.FetchRequest)
	if isFetch {
		rules = slices.DeleteFunc(rules, func(rule *faultRule) bool { return rule.Group != "" }) // It names none.
	}
	if isFetch && (len(rules) > 0 || j.faults.awaitsRefetch()) {
		// Expire the client's fetch session and decline a new one, so that every Fetch lists its topics.
		if fetch.SessionEpoch > 0 {
			resp := fetch.ResponseKind().(*kmsg.FetchResponse)
			resp.ErrorCode = kerr.FetchSessionIDNotFound.Code
			return handlers.Result{Response: resp}
		}
		fetch.SessionEpoch = -1
	}
	if len(rules) == 0 {
		return j.next(ctx, api, r, body)
	}

	in := &injection{injector: j, api: api, request: r, body: body}
	for _, rule := range rules {
		in.candidates = append(in.candidates, &candidate{faultRule: rule})
	}
	defer in.releaseDelays()
	return in.run(ctx)
}

// injection is the application of the rules to one request.
//
// Each entry of the request is subject to the oldest rule that selects it. A rule fires at most once for
// a request, however many entries it selects.
type injection struct {
	*injector
	api        handlers.API
	request    *handlers.Request
	body       kmsg.Request
	root       entry // The request as a whole.
	candidates []*candidate
	delays     int64 // This request's share of Faults.delays.
}

// candidate is the state of a rule for one request.
type candidate struct {
	*faultRule
	state     candidateState
	isDelayed bool  // The rule's delay has elapsed.
	trigger   entry // The last entry that the rule has selected before it fired.
}

type candidateState int

const (
	undecided     candidateState = iota // The rule has selected no entry yet.
	skipped                             // The rule does not fire for this request.
	awaitsSuccess                       // The rule fires if one of its entries succeeds.
	fired
)

// failsUnprocessed reports whether c, which may be nil, fails its entries without processing them.
func (c *candidate) failsUnprocessed() bool {
	return c != nil && c.state == fired && c.Error != "" && !c.After
}

// run serves the request. The steps are:
//  1. Find the rule of each entry. Apply the delays, and a disconnect that precedes the processing.
//  2. Serve the entries that no rule fails.
//  3. If a rule depends on the response, wait for it, and apply those rules.
//  4. Add the entries that were not served to the response.
func (in *injection) run(ctx context.Context) handlers.Result {
	request := reflect.ValueOf(in.body).Elem()
	in.root = in.entries.describe(request, "", entry{partition: noPartition})
	in.entries.filter(request, in.root, func(e entry) bool { return in.ruleFor(e) != nil })
	in.awaitDelays(ctx)
	if in.disconnects(disconnectBefore) {
		return handlers.Result{CloseErr: network.ErrInjectedDisconnect}
	}

	rest, failed := in.splitRequest()
	result := handlers.Result{}
	if rest != nil {
		result = in.serveRest(ctx, rest)
	}
	if produce, ok := in.body.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
		return in.finishUnacknowledged(ctx, result)
	}
	if result.CloseErr != nil {
		return result
	}

	if rest != nil && in.dependsOnResponse() {
		in.completeUnblocked()
		resp := decodeResponse(in.body, awaitResponse(ctx, result))
		result = handlers.Result{Response: in.failSucceeded(resp), Throttle: result.Throttle, Metered: result.Metered}
		in.awaitDelays(ctx)
	}
	if in.disconnects(disconnectBefore) || in.disconnects(disconnectAfter) {
		return handlers.Result{CloseErr: network.ErrInjectedDisconnect}
	}
	switch {
	case failed == nil:
		return result
	case rest == nil:
		return handlers.Result{Response: failed}
	}
	// The function must not retain the request, whose buffer is reused.
	walker, root, version := in.entries, in.root, in.body.GetVersion()
	return mapResponse(result, func(resp kmsg.Response) kmsg.Response {
		resp = reencode(resp, version)
		walker.merge(reflect.ValueOf(resp).Elem(), reflect.ValueOf(failed).Elem(), root)
		return resp
	})
}

// ruleFor returns the rule of an entry, or nil. Unless that rule needs the entry to succeed, it has fired.
func (in *injection) ruleFor(e entry) *candidate {
	for _, c := range in.candidates {
		if !c.selectsEntry(e) {
			continue
		}
		if c.state != fired {
			c.trigger = e
		}
		if c.state == undecided {
			in.decide(c)
		}
		if c.state != skipped {
			return c
		}
	}
	return nil
}

func (in *injection) decide(c *candidate) {
	switch {
	case c.Probability > 0 && rand.Float64() >= c.Probability: //nolint:gosec // It is not a secret.
		c.state = skipped
	case c.needsSuccess():
		c.state = awaitsSuccess
	default:
		in.fire(c)
	}
}

// fire fires c and reports whether it has, which it has not if another request has just used it up.
func (in *injection) fire(c *candidate) bool {
	if c.state == fired {
		return true
	}
	count := in.faults.fire(c.faultRule, in.body)
	if count == 0 {
		c.state = skipped
		return false
	}
	c.state = fired
	if c.DelayMs > 0 {
		in.delays++
	}
	if c.Error != "" {
		in.request.HasInjectedError = true
	}
	if count <= maxLoggedFirings {
		in.node.Logger.Info("fault rule fired", "rule", c.ID, "selects", c.describe(), "effect", c.describeEffect(),
			"clientId", activity.Truncate(in.request.ClientID, activity.MaxNameBytes))
	}
	in.recordFiring(c)
	return true
}

// maxLoggedFirings limits the lines in the log, because a rule may fire for every request.
const maxLoggedFirings = 10

// recordFiring adds a firing to the trace, with the request's API and topic if the rule does not name them.
func (in *injection) recordFiring(c *candidate) {
	r := in.request
	api := protocol.APIName(r.Key)
	clause := fmt.Sprintf("met the test's fault rule %d (%s)", c.ID, c.describe())
	if c.API == "" {
		clause += " in " + api
	}
	if c.Topic == "" && c.trigger.topic != "" {
		clause += " for " + c.trigger.topic
	}
	in.node.Activity.Record(activity.Event{
		Kind:      activity.Injected,
		Client:    activity.Client{ID: r.ClientID, Host: r.ClientHost},
		API:       api,
		Topic:     c.trigger.topic,
		Group:     c.Group,
		Partition: noPartition,
		Reason:    clause + ": " + c.describeEffect(),
	})
}

// describeEffect returns the main effect of the rule, such as "fail with INVALID_RECORD".
func (r *faultRule) describeEffect() string {
	switch {
	case r.Disconnect == disconnectBefore:
		return "close the connection"
	case r.After:
		return "process, then fail with " + r.Error
	case r.Error != "":
		return "fail with " + r.Error
	case r.Disconnect == disconnectAfter:
		return "process, then close the connection"
	case r.Leader != nil:
		return fmt.Sprintf("report broker %d as the leader", *r.Leader)
	}
	return fmt.Sprintf("delay by %d ms", r.DelayMs)
}

// awaitDelays waits for the longest delay of the rules that have fired since the last call.
func (in *injection) awaitDelays(ctx context.Context) {
	start := time.Now()
	for _, c := range in.candidates {
		if c.state != fired || c.DelayMs <= 0 || c.isDelayed {
			continue
		}
		c.isDelayed = true
		in.completeUnblocked()
		select {
		case <-time.After(time.Duration(c.DelayMs)*time.Millisecond - time.Since(start)):
		case <-c.removed:
		case <-ctx.Done():
		}
	}
}

func (in *injection) releaseDelays() {
	in.faults.delays.Add(-in.delays)
	in.delays = 0
}

// completeUnblocked wakes the fetches that wait for this connection's appends. The connection would do
// that before it blocks; without it, the followers learn of a write only after their maximum wait time.
func (in *injection) completeUnblocked() {
	if actions := in.request.Actions; actions != nil {
		actions.TryCompleteAll()
	}
}

// disconnects reports whether a rule has fired that closes the connection at the given time.
func (in *injection) disconnects(when string) bool {
	return slices.ContainsFunc(in.candidates, func(c *candidate) bool {
		return c.state == fired && c.Disconnect == when
	})
}

// splitRequest returns the request that remains to be served, and a response with the entries that rules
// fail. Either may be nil. The cases are:
//   - The response has no error codes for entries: a rule for any entry fails the whole request.
//   - ShareFetch: the handler fails the partitions, because they remain in its session.
//   - Otherwise the failed entries are removed from the request.
func (in *injection) splitRequest() (rest kmsg.Request, failed kmsg.Response) {
	_, isShareFetch := in.body.(*kmsg.ShareFetchRequest)
	request := reflect.ValueOf(in.body).Elem()
	failsRoot := false
	for _, c := range in.candidates {
		if !c.failsUnprocessed() {
			continue
		}
		failsRoot = failsRoot || c.selectsEntry(in.root)
		if !hasEntryErrors(in.body) || (isShareFetch && failsRoot) {
			return nil, buildErrorResponse(in.api, in.body, c.code)
		}
		if isShareFetch {
			continue
		}
		part, _ := in.entries.filter(request, in.root, func(e entry) bool { return in.ruleFor(e) == c })
		resp := in.failEntries(part.Addr().Interface().(kmsg.Request), c)
		if failed == nil {
			failed = resp
		} else {
			in.entries.merge(reflect.ValueOf(failed).Elem(), reflect.ValueOf(resp).Elem(), in.root)
		}
	}
	if failed == nil {
		return in.body, nil
	}

	part, hasEntries := in.entries.filter(request, in.root, func(e entry) bool {
		return !in.ruleFor(e).failsUnprocessed()
	})
	rest = part.Addr().Interface().(kmsg.Request)
	switch rest := rest.(type) {
	case *kmsg.MetadataRequest: // The response lists the brokers. In v0, no topics means all topics.
		hasEntries = hasEntries || (!failsRoot && rest.Version > 0)
	case *kmsg.ShareAcknowledgeRequest: // The session's epoch must advance.
		hasEntries = hasEntries || !failsRoot
	case *kmsg.FetchRequest:
		if slices.ContainsFunc(in.candidates, (*candidate).endsFetchWait) {
			rest.MaxWaitMillis = 0
		}
	}
	if !hasEntries {
		return nil, failed
	}
	return rest, failed
}

// endsFetchWait reports whether c fails a partition with an error that completes a Fetch immediately. Kafka
// finds the other errors before it reads, and still waits for the remaining partitions (KafkaApis).
func (c *candidate) endsFetchWait() bool {
	beforeRead := []int16{
		kerr.TopicAuthorizationFailed.Code, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code,
	}
	return c.failsUnprocessed() && !slices.Contains(beforeRead, c.code)
}

// failEntries returns the response to part, which has the entries that c fails. An enclosing entry, such
// as the group of a partition, has an error only if c selects it as a whole.
func (in *injection) failEntries(part kmsg.Request, c *candidate) kmsg.Response {
	resp := reencode(buildErrorResponse(in.api, part, c.code), part.GetVersion())
	in.entries.visit(reflect.ValueOf(resp).Elem(), in.root, func(v reflect.Value, e entry) {
		if !c.selectsEntry(e) {
			setErrorCode(v, 0)
		}
	})
	return resp
}

// serveRest calls the handler. Afterwards a delayed request has had its effect, so that clear can return.
func (in *injection) serveRest(ctx context.Context, rest kmsg.Request) handlers.Result {
	if rest.Key() == kmsg.ShareFetch.Int16() {
		in.request.InjectPartitionError = func(topic string, partition int32) error {
			c := in.ruleFor(entry{group: in.root.group, topic: topic, partition: partition})
			if !c.failsUnprocessed() {
				return nil
			}
			return kerr.ErrorForCode(c.code)
		}
	}
	result := in.next(ctx, in.api, in.request, rest)
	in.request.InjectPartitionError = nil
	in.awaitDelays(ctx) // A rule for a partition of a share session has fired only now.

	waitsForMembers := rest.Key() == kmsg.JoinGroup.Int16() || rest.Key() == kmsg.SyncGroup.Int16()
	if in.delays > 0 && result.Async != nil && !waitsForMembers {
		result.Response = result.Async(ctx)
		result.Async = nil
	}
	in.releaseDelays()
	return result
}

// finishUnacknowledged completes a Produce request with acks=0. As in Kafka, an error closes the connection.
func (in *injection) finishUnacknowledged(ctx context.Context, result handlers.Result) handlers.Result {
	if result.CloseErr != nil {
		return result
	}
	closes := false
	for _, c := range in.candidates {
		if c.state == awaitsSuccess && c.After {
			in.fire(c)
		} else if c.state == awaitsSuccess {
			in.faults.recordNearMiss(c.faultRule, "the producer uses acks=0, so there is no acknowledgement to lose")
		}
		hasFailure := c.Error != "" || c.Disconnect != ""
		closes = closes || (c.state == fired && hasFailure)
	}
	in.awaitDelays(ctx)
	if closes {
		return handlers.Result{CloseErr: network.ErrInjectedDisconnect}
	}
	return result
}

// dependsOnResponse reports whether a rule needs the complete response. That includes the rules for entries
// that only a response may list, such as a partition in Metadata.
func (in *injection) dependsOnResponse() bool {
	mayListMore := slices.Contains([]kmsg.Key{
		kmsg.Metadata, kmsg.DescribeTopicPartitions, kmsg.OffsetFetch, kmsg.DescribeShareGroupOffsets,
		kmsg.ElectLeaders,
	}, kmsg.Key(in.body.Key()))
	return slices.ContainsFunc(in.candidates, func(c *candidate) bool {
		namesTopics := c.Topic != "" || c.Partition != nil || c.Leader != nil
		discardsResponse := c.state == fired && c.Disconnect != ""
		return c.state == awaitsSuccess || discardsResponse || (mayListMore && namesTopics)
	})
}

// failSucceeded applies the rules to the entries of resp that have no error, and returns the result.
func (in *injection) failSucceeded(resp kmsg.Response) kmsg.Response {
	if hasEntryErrors(in.body) {
		in.failSucceededEntry(reflect.ValueOf(resp).Elem(), in.root)
	} else if !hasAnyError(resp) {
		i := slices.IndexFunc(in.candidates, func(c *candidate) bool { return c.state == awaitsSuccess })
		if i >= 0 && in.fire(in.candidates[i]) {
			resp = buildErrorResponse(in.api, in.body, in.candidates[i].code)
		}
	}
	for _, c := range in.candidates {
		if c.state == awaitsSuccess {
			in.faults.recordNearMiss(c.faultRule, "it needs a request that succeeds, and the matching ones have failed")
		}
	}
	return resp
}

// failSucceededEntry applies the rules to the innermost entries of v. It returns the last rule that has
// failed one, or nil. That rule also fails v if it selects v as a whole.
func (in *injection) failSucceededEntry(v reflect.Value, e entry) (failedBy *candidate) {
	if errorCode(v) != 0 {
		return nil
	}
	isInnermost := true
	for child, childEntry := range in.entries.children(v, e) {
		isInnermost = false
		if c := in.failSucceededEntry(child, childEntry); c != nil {
			failedBy = c
		}
	}
	if isInnermost {
		c := in.ruleFor(e)
		if c == nil || !in.fire(c) {
			return nil
		}
		if p, ok := v.Addr().Interface().(*kmsg.MetadataResponseTopicPartition); ok && c.Leader != nil {
			p.Leader = *c.Leader
		}
		if c.Error != "" {
			failedBy = c
		}
	}

	// Clients ignore the partitions of a fetch with a top-level error, and close its session.
	isFetch := in.body.Key() == kmsg.Fetch.Int16() || in.body.Key() == kmsg.ShareFetch.Int16()
	encloses := isFetch && !isInnermost
	if failedBy != nil && failedBy.selectsEntry(e) && !encloses {
		setErrorCode(v, failedBy.code)
	}
	return failedBy
}

// awaitResponse blocks until a handler's result is complete. It returns nil if the request has no
// response, and may return nil if the connection has closed.
func awaitResponse(ctx context.Context, result handlers.Result) kmsg.Response {
	switch {
	case result.Async != nil:
		return result.Async(ctx)
	case result.Delayed == nil:
		return result.Response
	}
	completed := make(chan kmsg.Response, 1)
	result.Delayed.Start(func(tryComplete func() kmsg.Response) {
		if resp := tryComplete(); resp != nil {
			completed <- resp
		}
	})
	select {
	case resp := <-completed:
		return resp
	case <-ctx.Done():
		result.Delayed.ForceComplete()
		return <-completed
	}
}

// decodeResponse is reencode for the response to req. An asynchronous handler may return nil once its
// connection has closed; the result is then an empty response.
func decodeResponse(req kmsg.Request, resp kmsg.Response) kmsg.Response {
	if resp == nil {
		return req.ResponseKind()
	}
	return reencode(resp, req.GetVersion())
}

// mapResponse returns a result that applies change to the response of result, without waiting for it.
func mapResponse(result handlers.Result, change func(kmsg.Response) kmsg.Response) handlers.Result {
	changeIfAny := func(resp kmsg.Response) kmsg.Response {
		if resp == nil {
			return nil
		}
		return change(resp)
	}
	switch respond := result.Async; {
	case respond != nil:
		result.Async = func(ctx context.Context) kmsg.Response { return changeIfAny(respond(ctx)) }
	case result.Delayed != nil:
		result.Delayed = mappedResponse{result.Delayed, changeIfAny}
	default:
		result.Response = changeIfAny(result.Response)
	}
	return result
}

// mappedResponse is a delayed response that is changed when it completes.
type mappedResponse struct {
	handlers.DelayedResponse
	change func(kmsg.Response) kmsg.Response // It returns nil for nil.
}

// Start implements handlers.DelayedResponse.
func (m mappedResponse) Start(run func(tryComplete func() kmsg.Response)) {
	m.DelayedResponse.Start(func(tryComplete func() kmsg.Response) {
		run(func() kmsg.Response { return m.change(tryComplete()) })
	})
}
