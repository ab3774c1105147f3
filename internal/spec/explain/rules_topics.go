package explain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
)

// This file has the rules about connections, topics and producers.

const unknownTopicError = "UNKNOWN_TOPIC_OR_PARTITION"

// findRejections returns a finding for each client's latest rejection with each error and resource. It
// omits the unknown topics, which have their own rule, and the commits that a consumer repeats by itself.
func findRejections(a *Analysis) (findings []Finding) {
	type key struct {
		client                                   activity.ClientKey
		errorName, group, topic, transactionalID string
	}
	seen := map[key]bool{}
	for _, e := range slices.Backward(a.eventsOfKind(activity.Rejected)) {
		group := cmp.Or(e.Group, a.groupOf(e))
		k := key{e.Client.Key(), e.Error, group, e.Topic, e.TransactionalID}
		isUnknownTopic := e.Error == unknownTopicError && (e.API == "Metadata" || a.isMissing(e.Topic))
		// The console and the background tasks report their own errors.
		if seen[k] || isUnknownTopic || e.Error == "STALE_MEMBER_EPOCH" || activity.IsOwnClient(e.Client.ID) {
			continue
		}
		seen[k] = true
		if a.followsTestEvent(e) {
			continue
		}
		f := Finding{
			Problem: "The broker has rejected " + humanize.Count(e.Count, "request") + " of " + clientName(e.Client),
			Cause:   strings.TrimSuffix(describeRejection(e), ".") + ".",
			Remedy:  a.remedyForRejection(e),
			Group:   group, Topic: e.Topic, Client: e.Client.ID, Time: e.Last,
		}
		switch {
		case e.API == "":
			f.Problem = "The broker has closed " + humanize.Count(e.Count, "connection") + " of " + clientName(e.Client)
			f.Cause = strings.ToUpper(f.Cause[:1]) + f.Cause[1:]
			f.Remedy = "Correct the client's address or security settings; see docs/getting-started/troubleshooting.md."
		case e.API == "Metadata" && e.Error == "":
			f.Problem = clientName(e.Client) + " probably cannot reach the broker's advertised address"
			f.Remedy = "Set advertised.listeners to an address that the client can reach; see docs/guides/addresses.md."
		}
		a.attributeToFault(&f, faultsBehindError(e.Error))
		findings = append(findings, f)
	}
	return findings
}

func (a *Analysis) remedyForRejection(e *activity.Event) string {
	const healthCommand = "minikafka cluster health"
	switch e.Error {
	case "INVALID_REPLICATION_FACTOR":
		return "Ask for the replication factor -1, which selects the broker's default, or for at most one per broker."
	case "409": // The schema registry's code for an incompatible schema.
		return "Give each new field a default, use a new subject, or change the subject's compatibility level."
	case "PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH":
		return "A fenced producer cannot continue. Close it, and repeat the transaction with a new producer."
	case "MESSAGE_TOO_LARGE":
		return "Send smaller records or batches, or raise the topic's max.message.bytes above the size of the batch."
	case "NOT_ENOUGH_REPLICAS":
		return a.withCommand("Too few replicas are in sync. Check the cluster", healthCommand)
	case "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT":
		return a.withCommand("The request may have taken effect nevertheless. Check the cluster", healthCommand)
	case "INVALID_TIMESTAMP":
		return "Give timestamps in milliseconds since 1970, or leave them to the library."
	case "OFFSET_OUT_OF_RANGE":
		return "The consumer has reset its position, and may have skipped records. " +
			"Check its seeks and commits, and the topic's retention."
	case "INCONSISTENT_GROUP_PROTOCOL":
		return "Give all members a common assignor with " + optionAssignor.in(e.Client) + ", or use separate groups."
	case "UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH":
		return "The group has rebalanced since the consumer's last poll, so the records will be delivered again. " +
			remedyForSlowHandler(e.Client)
	case "ILLEGAL_SASL_STATE", "UNSUPPORTED_SASL_MECHANISM", "SASL_AUTHENTICATION_FAILED":
		return "Give the client the security protocol and a SASL mechanism of this listener, and valid credentials; " +
			"see docs/getting-started/troubleshooting.md."
	case "FENCED_INSTANCE_ID":
		return "Give each consumer its own group.instance.id."
	case "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
		"CLUSTER_AUTHORIZATION_FAILED":
		return "Grant the permission; see minikafka acl --help."
	}
	if e.API == "Produce" {
		return "Correct the record or the producer, and check the result of each send: the record was not stored."
	}
	return "Correct the request, and make the application report the error."
}

// findUnknownTopics reports the topics that do not exist, from three kinds of evidence:
//   - A member subscribes to the topic.
//   - A client asks for the topic, and has looked up a group that it has not joined. librdkafka does
//     not join while none of its topics exists.
//   - Any other client asks for the topic.
//
// A topic that was used afterwards did exist, and has been deleted since, as at the end of a test.
func findUnknownTopics(a *Analysis) (findings []Finding) {
	lastUse := a.lastUseOfTopics()
	type key struct{ topic, group string }
	reported := map[key]bool{}
	report := func(topic, group, problem, cause string, client activity.Client, t time.Time) {
		if reported[key{topic, group}] {
			return
		}
		reported[key{topic, group}] = true
		reported[key{topic, ""}] = true
		findings = append(findings, Finding{
			Problem: problem, Cause: cause, Group: group, Topic: topic, Client: client.ID, Time: t,
		})
	}

	for _, g := range a.sortedGroups() {
		for _, m := range slices.Backward(g.members) {
			if m.subscribed == nil {
				continue
			}
			for _, topic := range topicNames(m.subscribed) {
				wasUsed := m.left != nil && !lastUse[topic].Before(m.subscribed.Time)
				if a.isMissing(topic) && !wasUsed && g.isRelevant(m) {
					report(topic, g.name, g.name+" subscribes to "+topic+", which does not exist",
						clientName(m.client)+" gets no partitions of it.", m.client, a.lastSeen(m))
				}
			}
		}
	}
	for _, e := range slices.Backward(a.eventsOfKind(activity.Rejected)) {
		isUnknown := e.Error == unknownTopicError && a.isMissing(e.Topic) && !lastUse[e.Topic].After(e.Last)
		if !isUnknown || isOwnClient(e.Client) || a.hasCorrectedName(e) {
			continue
		}
		cause := clientName(e.Client) + " has asked for it" + repetitions(e)
		if group := a.onlyUnjoinedGroup(e); group != "" {
			report(e.Topic, group, group+" probably subscribes to "+e.Topic+", which does not exist",
				cause+", and has not joined the group.", e.Client, e.Last)
		}
		report(e.Topic, "", "Topic "+e.Topic+" does not exist", cause+".", e.Client, e.Last)
	}

	findings = a.selectLatest(findings) // A remedy compares the name with those of all topics.
	for i := range findings {
		findings[i].Remedy = a.remedyForUnknownTopic(findings[i].Topic)
	}
	return findings
}

// hasCorrectedName reports whether the client that was rejected for an unknown topic has stopped asking,
// has connected again, and has used a similar name. A producer and a consumer often share a client ID, so
// a consumer must have subscribed to that name, and any other client must have produced to it.
func (a *Analysis) hasCorrectedName(rejection *activity.Event) bool {
	events := a.eventsBetween(rejection.Client, rejection.Last, a.Now)
	connected := slices.IndexFunc(events, isConnection)
	if connected < 0 {
		return false
	}
	isConsumer := slices.ContainsFunc(a.byClient[rejection.Client.Key()], func(e *activity.Event) bool {
		isAtSameTime := !e.Time.After(rejection.Last) && rejection.Time.Sub(e.Last) <= maxResetDelay
		return e.Kind == activity.FoundCoordinator && isAtSameTime
	})
	isSimilar := func(topic string) bool { return topic != rejection.Topic && isMisspelling(topic, rejection.Topic) }
	return slices.ContainsFunc(events[connected:], func(e *activity.Event) bool {
		if isConsumer {
			return e.Kind == activity.Subscribed && slices.ContainsFunc(topicNames(e), isSimilar)
		}
		return e.Kind == activity.Produced && isSimilar(e.Topic)
	})
}

func (a *Analysis) remedyForUnknownTopic(topic string) string {
	command := Command("topic create", topic, "")
	if similar := a.similarTopic(topic); similar != "" {
		return a.withCommand("Did you mean "+similar+"? Otherwise, create the topic", command)
	}
	return a.withCommand("Correct the name, or create the topic", command)
}

// lastUseOfTopics returns the last time at which each topic is known to have existed.
func (a *Analysis) lastUseOfTopics() map[string]time.Time {
	lastUse := map[string]time.Time{}
	for i := range a.Events {
		e := &a.Events[i]
		switch {
		case e.Kind == activity.Produced, isFetch(e):
			lastUse[e.Topic] = later(lastUse[e.Topic], e.Last)
		case e.Kind == activity.Assigned:
			for _, t := range e.Topics {
				lastUse[t.Topic] = later(lastUse[t.Topic], e.Last)
			}
		}
	}
	return lastUse
}

// onlyUnjoinedGroup returns the group that the client of e has looked up around the time of e but
// not used, or "" unless there is exactly one.
func (a *Analysis) onlyUnjoinedGroup(e *activity.Event) (name string) {
	from, until := e.Time.Add(-maxResetDelay), e.Last.Add(maxResetDelay)
	for _, found := range a.byClient[e.Client.Key()] {
		if found.Kind != activity.FoundCoordinator || found.Last.Before(from) || found.Time.After(until) {
			continue
		}
		if g := a.groups[found.Group]; g != nil && g.clients[e.Client.Key()] {
			continue
		}
		if name != "" && name != found.Group {
			return ""
		}
		name = found.Group
	}
	return name
}

// similarTopic returns an existing topic of which name is probably a misspelling, or "".
func (a *Analysis) similarTopic(name string) (similar string) {
	for topic := range a.Topics {
		if topic != name && (similar == "" || topic < similar) && isMisspelling(name, topic) {
			similar = topic
		}
	}
	return similar
}

// isMisspelling reports whether two names differ at most in case, in the choice of separators, and in
// one slip: a missing separator, or a missing, wrong or transposed letter in a word of at least four.
// Names that enumerate, such as orders-1 and orders-2 or topicA and topicB, are no misspellings.
func isMisspelling(a, b string) bool {
	const minWordLength = 4
	if len(a) < len(b) {
		a, b = b, a
	}
	if len(a)-len(b) > 1 {
		return false
	}
	prefix, suffix := 0, 0
	for prefix < len(b) && fold(a[prefix]) == fold(b[prefix]) {
		prefix++
	}
	for prefix+suffix < len(b) && fold(a[len(a)-1-suffix]) == fold(b[len(b)-1-suffix]) {
		suffix++
	}
	x, y := a[prefix:len(a)-suffix], b[prefix:len(b)-suffix]
	isSlip := len(x) == 1 || (len(x) == 2 && len(y) == 2 && fold(x[0]) == fold(y[1]) && fold(x[1]) == fold(y[0]))
	switch {
	case x == "":
		return true
	case !isSlip:
		return false
	case y == "" && fold(x[0]) == '-':
		return true
	}

	first, end := prefix, prefix
	for first > 0 && isLetter(a[first-1]) {
		first--
	}
	for end < len(a) && isLetter(a[end]) {
		end++
	}
	isInWord := end >= prefix+len(x) && (y == "" || isLetter(y[0]))
	isEnumeration := end == prefix+1 && len(y) == 1
	return isInWord && !isEnumeration && end-first >= minWordLength
}

// fold maps a letter to lower case, and each separator to a hyphen.
func fold(c byte) byte {
	switch {
	case 'A' <= c && c <= 'Z':
		return c - 'A' + 'a'
	case c == '_', c == '.':
		return '-'
	}
	return c
}

func isLetter(c byte) bool { return 'a' <= fold(c) && fold(c) <= 'z' }

// findMisspelledTopics reports an automatically created topic with a name like another's, unless it is
// both consumed and written to. Either of the two names can be the wrong one.
func findMisspelledTopics(a *Analysis) (findings []Finding) {
	const maxComparedTopics = 100
	lastFetch := map[string]*activity.Event{}
	for i := range a.Events {
		if e := &a.Events[i]; isFetch(e) && !isOwnClient(e.Client) {
			lastFetch[e.Topic] = e
		}
	}
	created := a.eventsOfKind(activity.CreatedTopic)
	reported := map[string]bool{}
	for _, e := range slices.Backward(created[max(0, len(created)-maxComparedTopics):]) {
		isInUse := lastFetch[e.Topic] != nil && !a.isEmpty(e.Topic)
		if a.isMissing(e.Topic) || isInUse || reported[e.Topic] {
			continue
		}
		similar := a.similarTopic(e.Topic)
		if similar == "" {
			continue
		}
		reported[e.Topic] = true
		reported[similar] = true
		topic := e.Topic
		if a.selector.Topic == similar {
			topic = similar
		}
		findings = append(findings, Finding{
			Problem: similar + " and " + e.Topic + " are probably meant to be one topic",
			Cause: fmt.Sprintf("%s %s The broker created %s when %s asked for it.",
				a.describeUse(similar), a.describeUse(e.Topic), e.Topic, clientName(e.Client)),
			Remedy: "Use the same name in the producer and the consumer. " +
				"With auto.create.topics.enable=false, the broker rejects such a name.",
			Group: a.groupOf(cmp.Or(lastFetch[e.Topic], lastFetch[similar])),
			Topic: topic, Client: e.Client.ID, Time: e.Time,
		})
	}
	return findings
}

// describeUse returns a sentence that names the producers and the consumers of a topic.
func (a *Analysis) describeUse(topic string) string {
	producers, consumers := map[string]bool{}, map[string]bool{}
	for i := range a.Events {
		e := &a.Events[i]
		switch {
		case e.Kind == activity.Produced && e.Topic == topic:
			producers[clientName(e.Client)] = true
		case isFetch(e) && e.Topic == topic && len(a.candidates[e]) == 0:
			consumers[clientName(e.Client)] = true
		case e.Kind == activity.Subscribed && listsTopic(e, topic):
			consumers[e.Group] = true
		case e.Topic == topic:
			for _, group := range a.candidates[e] {
				consumers[group] = true
			}
		}
	}
	var uses []string
	if len(producers) > 0 {
		uses = append(uses, "written by "+series(slices.Sorted(maps.Keys(producers)), "and"))
	}
	if len(consumers) > 0 {
		uses = append(uses, "read by "+series(slices.Sorted(maps.Keys(consumers)), "and"))
	}
	if len(uses) == 0 {
		return topic + " has no recent producer or consumer."
	}
	return topic + " is " + strings.Join(uses, ", and ") + "."
}

// isEmpty reports whether all partitions of a topic are known never to have had a record.
func (a *Analysis) isEmpty(topic string) bool {
	t := a.Topics[topic]
	for _, log := range t.Logs {
		if log.HighWatermark > 0 {
			return false
		}
	}
	return t.Partitions > 0 && len(t.Logs) == int(t.Partitions)
}

// findEmptyTopics omits a consumer that has received records of another topic, because it is normal
// that its topics for retries or rare events are empty. It also omits a topic that another selected finding
// explains.
func findEmptyTopics(a *Analysis) (findings []Finding) {
	type consumer struct {
		group  string
		client activity.ClientKey // Only without a group.
	}
	consumerOf := func(e *activity.Event) consumer {
		if group := a.groupOf(e); group != "" {
			return consumer{group: group}
		}
		return consumer{client: e.Client.Key()}
	}
	written := map[string]bool{}
	hasReceived := map[consumer]bool{}
	for i := range a.Events {
		e := &a.Events[i]
		if e.Last.Before(a.selector.Since) {
			continue
		}
		if e.Kind == activity.Produced {
			written[e.Topic] = true
		}
		if e.Kind == activity.Fetched {
			hasReceived[consumerOf(e)] = true
		}
	}
	cause := "The topic has never had a record."
	if len(written) > 0 {
		cause += " Clients have written to " + series(slices.Sorted(maps.Keys(written)), "and") + "."
	}
	isEmpty := map[string]bool{}
	for topic := range a.Topics {
		isEmpty[topic] = a.isEmpty(topic) && !written[topic]
	}
	for _, f := range a.selectLatest(findRejections(a)) {
		delete(isEmpty, f.Topic)
	}
	for _, f := range a.selectLatest(findMisspelledTopics(a)) {
		delete(isEmpty, f.Topic)
		delete(isEmpty, a.similarTopic(f.Topic))
	}

	type key struct {
		consumer
		topic string
	}
	reported := map[key]bool{}
	for _, e := range slices.Backward(a.eventsOfKind(activity.Waiting)) {
		k := key{consumerOf(e), e.Topic}
		isInternal := isOwnClient(e.Client) || (k.group == "" && isConnectStorageReader(e.Client))
		if !isEmpty[e.Topic] || reported[k] || hasReceived[k.consumer] || isInternal {
			continue
		}
		reported[k] = true
		findings = append(findings, Finding{
			Problem: cmp.Or(k.group, clientName(e.Client)) + " waits for " + e.Topic + ", which is empty",
			Cause:   cause,
			Remedy: "Check the producer's topic and bootstrap servers, and the result of each send. " +
				"A producer must flush or close before it exits.",
			Group: k.group, Topic: e.Topic, Client: e.Client.ID, Time: e.Last,
		})
	}
	return findings
}

// findShortLivedProducers combines the client IDs that end in "producer-" and a number, because Java
// and kafka-python number their producers.
func findShortLivedProducers(a *Analysis) (findings []Finding) {
	const window, minConnections, minBatches = time.Minute, 20, 10
	type usage struct {
		connections, batches int64
		last                 *activity.Event // The last Produced event.
	}
	usages := map[activity.ClientKey]*usage{}
	var order []*usage
	for i := range a.Events {
		e := &a.Events[i]
		if a.Now.Sub(e.Last) > window || e.Last.Before(a.selector.Since) || isOwnClient(e.Client) {
			continue
		}
		key := e.Client.Key()
		if prefix := strings.TrimRight(key.ID, "0123456789"); strings.HasSuffix(prefix, "producer-") {
			key.ID = prefix
		}
		if usages[key] == nil {
			usages[key] = &usage{}
			order = append(order, usages[key])
		}
		u := usages[key]
		switch e.Kind { //nolint:exhaustive // only these kinds are evidence
		case activity.Connected:
			u.connections += e.Count
		case activity.Produced:
			u.batches += e.Count
			u.last = e
		}
	}
	for _, u := range order {
		// A short-lived producer has up to three connections, for bootstrapping, metadata and records.
		isPerRecord := u.batches <= 2*u.connections && u.connections <= 4*u.batches
		if u.connections < minConnections || u.batches < minBatches || !isPerRecord {
			continue
		}
		findings = append(findings, Finding{
			Problem: clientName(u.last.Client) + " probably creates a producer for each record",
			Cause: fmt.Sprintf("In the last minute, it has opened %d connections and sent %d batches.",
				u.connections, u.batches),
			Remedy: "Create one producer when the application starts, and share it.",
			Topic:  u.last.Topic, Client: u.last.Client.ID, Time: u.last.Last,
		})
	}
	return findings
}

func findTimestampsInSeconds(a *Analysis) (findings []Finding) {
	const minSeconds, maxSeconds = 1e9, 3e9 // The years 2001 to 2065.
	reported := map[string]bool{}
	for _, e := range slices.Backward(a.eventsOfKind(activity.Produced)) {
		if reported[e.Topic] || e.Timestamp < minSeconds || e.Timestamp > maxSeconds {
			continue
		}
		reported[e.Topic] = true
		findings = append(findings, Finding{
			Problem: clientName(e.Client) + " probably gives timestamps in seconds",
			Cause: fmt.Sprintf("A record in %s has the timestamp %d, which is %s. Retention deletes it early.",
				partitionOf(e), e.Timestamp, time.UnixMilli(e.Timestamp).UTC().Format(time.DateOnly)),
			Remedy: "Give timestamps in milliseconds since 1970, or leave them to the library.",
			Topic:  e.Topic, Client: e.Client.ID, Time: e.Last,
		})
	}
	return findings
}
