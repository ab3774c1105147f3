package explain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
)

// Finding is an event or a condition that needs no timing to interpret, with its evidence and a fix.
type Finding struct {
	Problem string `json:"problem"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy"`
	// IsNote is true if it can be intended, as when a test has caused it.
	IsNote bool `json:"isNote,omitempty"`

	// Rule and the names are set only for the findings of this package.
	Rule string `json:"rule,omitempty"`
	// Group, Topic and Client, which is a client ID, are empty unless the finding concerns one.
	Group  string `json:"group,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Client string `json:"client,omitempty"`
	// Time is that of the latest evidence, of the snapshot if the condition persists, or of the start of an open
	// transaction. It may be zero.
	Time time.Time `json:"time,omitzero"`

	// isPast is true if the client has succeeded since, or is no application.
	isPast bool
	// hindersReads is true if the client's requests as a consumer are rejected or throttled.
	hindersReads bool
}

// String formats the finding on three lines, without a final newline.
func (f Finding) String() string {
	prefix := ""
	if f.IsNote {
		prefix = "Note: "
	}
	return fmt.Sprintf("%s%s\n  Cause: %s\n  Remedy: %s", prefix,
		humanize.Line(f.Problem), humanize.Line(f.Cause), humanize.Line(f.Remedy))
}

const unknownTopicError = "UNKNOWN_TOPIC_OR_PARTITION"

// Findings returns the selected findings of the last 15 minutes, the latest first.
func (a *Analysis) Findings(s Selector) []Finding { return a.newQuery(s).findings() }

func (q *query) listFindings() []Finding {
	const maxPerRule = 10
	type key struct {
		kind                                            activity.Kind
		client                                          activity.ClientKey
		errorName, group, topic, transactionalID, cause string
	}
	// Each finding has the last event of its key, with the count of those that have its API and reason.
	byKey := map[key]*activity.Event{}
	var events []*activity.Event
	for i := range slices.Backward(q.Events) {
		e := &q.Events[i]
		k := key{e.Kind, e.Client.Key(), e.Error, e.Group, e.Topic, e.TransactionalID, string(e.Cause)}
		if e.Error == "" && (e.Kind == activity.Rejected || e.Kind == activity.Throttled) {
			k.cause = e.API + activity.WithoutDigits(e.Reason)
		}
		switch {
		case q.finderOf(e) == nil || q.Now.Sub(e.Last) > maxAge || q.excludes(e.Last):
		case byKey[k] == nil:
			byKey[k] = new(*e)
			events = append(events, byKey[k])
		case byKey[k].API == e.API && activity.WithoutDigits(byKey[k].Reason) == activity.WithoutDigits(e.Reason):
			byKey[k].Count += e.Count
			byKey[k].Records += e.Records
			byKey[k].Time = e.Time
			byKey[k].Last = later(byKey[k].Last, e.Last)
		}
	}
	all := slices.DeleteFunc(q.findCommitsOutsideLogs(), func(f Finding) bool {
		return !q.matches(f.Time, f.Group, f.Topic, f.Client)
	})
	for _, e := range events {
		f := Finding{Group: e.Group, Topic: e.Topic, Client: e.Client.ID, Time: e.Last}
		if q.finderOf(e)(q, e, &f) && q.selects(e, &f) {
			f.Problem += " (" + q.ago(e.Last) + ")"
			all = append(all, f)
		}
	}

	slices.SortStableFunc(all, func(a, b Finding) int { return b.Time.Compare(a.Time) })
	counts := map[string]int{}
	return slices.DeleteFunc(append([]Finding{}, all...), func(f Finding) bool {
		if q.IsOverview && f.isPast {
			return true
		}
		counts[f.Rule]++
		return counts[f.Rule] > maxPerRule
	})
}

// selects reports whether the finding for e is selected. One about a write can explain what a group does not receive.
func (q *query) selects(e *activity.Event, f *Finding) bool {
	concerns := func(topic string) bool {
		return q.concerns(e, topic) || (!f.isPast && precedesWrite(e) && !q.isWritten[topic])
	}
	isWrite := e.Kind == activity.Produced || e.API == "Produce" || (e.TransactionalID != "" && e.Group == "") ||
		precedesWrite(e)
	g := cmp.Or(q.groups[q.Group], &group{})
	namesGroup := func(other *activity.Event) bool { return other.Group == q.Group && !isOwnClient(e.Client) }
	isOfGroup := q.Group == f.Group || (f.Group == "" && slices.ContainsFunc(q.byClient[e.Client.Key()], namesGroup))
	hasGroup := q.Group == "" || isOfGroup || (isWrite && slices.ContainsFunc(g.Topics, concerns))
	return hasGroup && (q.Topic == "" || concerns(q.Topic)) && (q.Client == "" || q.Client == f.Client)
}

// isHindered reports whether a current finding says why r does not get or commit its records.
func (q *query) isHindered(r *Reader) bool {
	return slices.ContainsFunc(q.findings(), func(f Finding) bool {
		isOfReader := (r.IsGroup && f.Group == r.Name) || (!r.IsGroup && f.Client == r.client.ID)
		return f.hindersReads && !f.isPast && isOfReader && (f.Topic == "" || f.Topic == r.Topic)
	})
}

// precedesWrite reports whether e is a rejection that a producer can meet before it names a topic. It concerns each
// topic that has no writer.
func precedesWrite(e *activity.Event) bool {
	isEarly := e.API == "InitProducerId" || slices.Contains(successOf(e.API), activity.Produced)
	return e.Kind == activity.Rejected && isEarly && e.Topic == "" && e.Group == ""
}

// finderOf returns the function that completes the finding for an event and reports whether there is one, or nil.
func (a *Analysis) finderOf(e *activity.Event) func(*query, *activity.Event, *Finding) bool {
	const minSeconds, maxSeconds = 1e9, 3e9 // The years 2001 to 2065.
	switch {
	case e.Kind == activity.Rejected:
		return (*query).findRejection
	case e.Kind == activity.Throttled && !isOwnClient(e.Client):
		return (*query).findThrottling
	case e.Kind == activity.Left && (e.Cause == activity.CausePollTimeout || e.Cause == activity.CauseSessionTimeout):
		return (*query).findRemoval
	case e.Kind == activity.AbortedTransaction && e.Cause == activity.CauseTimeout:
		return (*query).findTransactionTimeout
	case e.Kind == activity.Produced && e.Timestamp >= minSeconds && e.Timestamp <= maxSeconds:
		return (*query).findTimestampInSeconds
	case e.Kind == activity.Produced && e.Cause == activity.CauseRetry && !e.IsStale:
		return (*query).findDuplicateBatch
	case e.Kind == activity.Produced && e.Cause == activity.CauseExpired && !e.IsStale:
		// Retention deletes whole segments, so a newer record can keep them.
		if log := a.Topics[e.Topic].Logs[e.Partition]; e.End <= log.Start && !log.IsReset {
			return (*query).findExpiredRecords
		}
	}
	return nil
}

// isRecurring reports whether the event of a finding stands for several, of which the last is recent.
func (a *Analysis) isRecurring(e *activity.Event) bool { return e.Count > 1 && a.isRecent(e.Last) }

// hasFollowed reports whether the client of e has later done something that matches.
func (a *Analysis) hasFollowed(e *activity.Event, matches func(*activity.Event) bool) bool {
	return slices.ContainsFunc(a.byClient[e.Client.Key()], func(other *activity.Event) bool {
		return other.Last.After(e.Last) && matches(other)
	})
}

// successOf returns the kinds of event that show the success of a request.
func successOf(api string) []activity.Kind {
	switch api {
	case "Produce":
		return []activity.Kind{activity.Produced}
	case "Fetch", "ShareFetch", "ListOffsets":
		return []activity.Kind{activity.Fetched, activity.Waiting}
	case "OffsetCommit", "TxnOffsetCommit":
		return []activity.Kind{activity.Committed}
	case "JoinGroup", "SyncGroup", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "StreamsGroupHeartbeat":
		return []activity.Kind{activity.Assigned}
	case "InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn":
		return []activity.Kind{activity.CommittedTransaction}
	case "", "SaslHandshake", "SaslAuthenticate", "Metadata", "FindCoordinator":
		return []activity.Kind{activity.Produced, activity.Fetched, activity.Waiting}
	}
	return nil
}

// findRejection omits a missing topic, which is a state, and the commits that a consumer repeats by itself. The
// console, the background tasks and the CLI's queries report their own errors.
func (q *query) findRejection(e *activity.Event, f *Finding) bool {
	isMissingTopic := e.Error == unknownTopicError &&
		(e.API == "Metadata" || e.IsStale || q.isMissing(e.Topic) || isOwnClient(e.Client))
	isProbe := isOwnClient(e.Client) && (strings.HasPrefix(e.API, "Describe") || strings.HasPrefix(e.API, "List"))
	if isMissingTopic || isProbe || e.Error == "STALE_MEMBER_EPOCH" || activity.IsOwnClient(e.Client.ID) {
		return false
	}
	f.Rule = "rejected"
	f.Group = q.groupOf(e)
	f.hindersReads = slices.Contains([]string{"Fetch", "ShareFetch", "ListOffsets", "OffsetFetch"}, e.API)
	upTo := ""
	if q.excludes(e.Time) { // An event stands for all of its requests.
		upTo = "up to "
	}
	f.Problem = "The broker has rejected " + upTo + humanize.Count(e.Count, "request") + " of " + clientName(e.Client)
	f.Cause = strings.TrimSuffix(describeRejection(e), ".") + "."
	isSuccess := func(next *activity.Event) bool {
		differ := func(a, b string) bool { return a != "" && b != "" && a != b }
		return slices.Contains(successOf(e.API), next.Kind) && !differ(e.Topic, next.Topic) &&
			!differ(e.Group, next.Group)
	}
	hasRecurred := slices.ContainsFunc(q.byClient[e.Client.Key()], func(other *activity.Event) bool {
		return other.Time.After(e.Time) && other.Time.Before(e.Last) && isSuccess(other)
	})
	f.isPast = isOwnClient(e.Client) || (q.hasFollowed(e, isSuccess) && (!hasRecurred || !q.isRecurring(e)))

	switch e.Error {
	case "UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH":
		return q.explainStaleCommit(e, f)
	case "PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH":
		q.explainFencing(e, f)
	case "OUT_OF_ORDER_SEQUENCE_NUMBER":
		f.Remedy = "The batch was not stored, because it does not follow the last stored one. Check the result of " +
			"each send: some libraries drop these records, and even commit their transaction without them."
		q.attributeToTest(e, f)
	case "":
		f.Problem = "The broker has closed " + upTo + humanize.Count(e.Count, "connection") + " of " +
			clientName(e.Client)
		f.Cause = strings.ToUpper(f.Cause[:1]) + f.Cause[1:]
		f.Remedy = "Check the client's address and security settings; see docs/getting-started/troubleshooting.md."
		if strings.Contains(e.Reason, "unsupported version") {
			f.Remedy = "Change the version of the client's library, or the Kafka version that it is configured for."
		}
		if e.API == "Metadata" {
			f.Problem = clientName(e.Client) + " has not connected to the broker's advertised address"
			f.Remedy = "If the client cannot reach that address, set advertised.listeners; see docs/guides/docker.md."
		}
	default:
		f.Remedy = q.remedyForError(e)
		f.hindersReads = f.hindersReads || e.API == "OffsetCommit"
	}
	return true
}

func (q *query) findThrottling(e *activity.Event, f *Finding) bool {
	delay := time.Duration(e.TimeoutMs) * time.Millisecond
	f.Rule = "throttled"
	f.IsNote = true
	f.Group = q.groupOf(e)
	f.Problem = "The broker has throttled the " + e.API + " requests of " + clientName(e.Client)
	f.Cause = fmt.Sprintf("A quota that applies to it was exceeded, so the broker delays its next request, "+
		"for example by %s.", delay)
	f.Remedy = q.withCommand("If the client should be faster, raise its quota", "quota list")
	f.isPast = !q.isRecent(e.Last.Add(delay))
	f.hindersReads = strings.HasSuffix(e.API, "Fetch")
	return true
}

func (q *query) remedyForError(e *activity.Event) string {
	const health = "cluster health"
	switch e.Error {
	case "INVALID_REPLICATION_FACTOR":
		return "Ask for the replication factor -1, which selects the broker's default, or for at most one per broker."
	case "409": // The schema registry's code for an incompatible schema.
		return "Make the schema compatible (in Avro, a new field needs a default), use a new subject, " +
			"or change the subject's compatibility level."
	case "MESSAGE_TOO_LARGE":
		return "The batch was not stored. Send smaller records or batches, or raise the topic's max.message.bytes."
	case "INVALID_RECORD", "CORRUPT_MESSAGE":
		if e.API == "Produce" {
			return "The batch was not stored. Correct the record, and check the result of each send."
		}
	case "NOT_ENOUGH_REPLICAS", "KAFKA_STORAGE_ERROR":
		return q.withCommand("The client is not at fault. Check the cluster", health)
	case "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT":
		return q.withCommand("The request may have taken effect nevertheless. Check the cluster", health)
	case "INVALID_TIMESTAMP":
		return "The batch was not stored. " + timestampRemedy +
			" Check the producer's clock, and the topic's message.timestamp.before.max.ms for old records."
	case "OFFSET_OUT_OF_RANGE":
		return "The consumer may have skipped or repeated records. " +
			perhaps("they were deleted before it read them", "it has sought or committed a wrong offset")
	case "INCONSISTENT_GROUP_PROTOCOL":
		return "Give all members a common assignor with " + q.spell(optionAssignor, e.Client) +
			", or use separate groups."
	case "ILLEGAL_SASL_STATE", "UNSUPPORTED_SASL_MECHANISM", "SASL_AUTHENTICATION_FAILED":
		return "Give the client the security protocol and a SASL mechanism of this listener, and valid credentials; " +
			"see docs/getting-started/troubleshooting.md."
	case "INVALID_SESSION_TIMEOUT":
		return "Set " + q.spell(optionSessionTimeout, e.Client) + " to a value that the broker allows."
	case "INVALID_TRANSACTION_TIMEOUT":
		return "Set " + q.spell(optionTransactionTimeout, e.Client) + " to at most transaction.max.timeout.ms."
	case "FENCED_INSTANCE_ID":
		return "If both consumers should run, give each its own group.instance.id."
	case "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
		"CLUSTER_AUTHORIZATION_FAILED":
		return "If the client needs the permission, grant it; see minikafka acl --help."
	}
	return "Check that the application handles or reports this error."
}

const timestampRemedy = "Give timestamps in milliseconds since 1970, or leave them to the library."

func (q *query) remedyForSlowHandler(c activity.Client) string {
	return "If its handler is slow, process fewer records per poll, or raise " + q.spell(optionPollInterval, c) + "."
}

// explainStaleCommit chooses the remedy by the sender. It reports false if a test has removed the member or rebalanced
// its group.
func (q *query) explainStaleCommit(e *activity.Event, f *Finding) bool {
	events := cmp.Or(q.groups[e.Group], &group{}).events
	left := findLast(events, func(other *activity.Event) bool {
		isSender := other.Member == e.Member || (e.Member == "" && other.Client.Key() == e.Client.Key())
		return other.Kind == activity.Left && isSender && !other.Time.After(e.Last)
	})
	rebalance := findLast(events, func(other *activity.Event) bool {
		return other.Kind == activity.Rebalanced && !other.Time.After(e.Last)
	})
	f.Remedy = "The offsets were not stored, so the records may be delivered again."
	switch {
	case left == nil && e.Member == "" && e.Generation <= 0:
		f.Remedy = "If the consumer assigns its partitions itself, give it a group.id of its own. " +
			"To change a group's offsets, stop its members first."
		return true
	case left == nil:
	case left.Cause == activity.CausePollTimeout, left.Cause == activity.CauseRequest: // librdkafka gives no reason.
		f.Remedy += " " + q.remedyForSlowHandler(e.Client)
	default:
		f.Cause += " The member " + describeDeparture(left, "") + "."
	}
	q.attributeToTest(e, f)
	return cmp.Or(left, rebalance, e).Cause != activity.CauseTest
}

// explainFencing names the event that has fenced a producer, if the history has it.
func (q *query) explainFencing(e *activity.Event, f *Finding) {
	f.Remedy = "Close the fenced producer. " +
		"Unless another instance has replaced it, repeat the transaction with a new one."
	initializations, isReplaced := 0, false
	var cause *activity.Event
	for i := range q.Events {
		other := &q.Events[i]
		if e.TransactionalID == "" || other.TransactionalID != e.TransactionalID || other.Time.After(e.Last) {
			continue
		}
		if other.Kind == activity.InitializedProducer {
			initializations++
			isReplaced = other.Client.Key() != e.Client.Key() // Later aborts then concern its successor.
		}
		isAbortByBroker := other.Kind == activity.AbortedTransaction && other.Cause != activity.CauseRequest &&
			(!isReplaced || other.Cause != activity.CauseTimeout)
		if isAbortByBroker || (other.Kind == activity.InitializedProducer && initializations > 1) {
			cause = other
		}
	}
	isWrite := func(next *activity.Event) bool {
		return next.Kind == activity.Produced && next.TransactionalID == e.TransactionalID
	}
	switch {
	case cause == nil:
	case activity.IsAdministrator(cause.Client.ID) && !q.hasFollowed(cause, isWrite):
		f.Cause += " Before that, an administrator had aborted its transaction or fenced it."
		f.IsNote = true
		f.isPast = true
	case cause.Kind == activity.InitializedProducer:
		f.Cause += " Before that, " + clientName(cause.Client) + " had initialized the same transactional ID."
		f.Remedy = "If both producers should run, give each its own " + q.spell(optionTransactionalID, e.Client) + "."
	default:
		f.Cause += " Before that, the broker had " + describeAbort(cause) + "."
	}
	q.attributeToTest(e, f)
}

// findRemoval omits a member that has sent nothing since the broker started: its client may have exited while the
// broker was down.
func (q *query) findRemoval(e *activity.Event, f *Finding) bool {
	f.Problem = humanize.Name(e.Group) + " has lost " + humanize.Count(e.Count, "member") + " that missed a deadline"
	f.Cause = clientName(e.Client) + " " + describeDeparture(e, "") + "."
	f.Rule, f.Remedy = "poll-timeout", q.remedyForSlowHandler(e.Client)
	if e.Cause == activity.CauseSessionTimeout { // A longer timeout would lengthen the stall if the member has stopped.
		f.Rule = "session-timeout"
		f.Remedy = "Check that its consume loop runs, and that nothing delays its heartbeats."
	}
	f.isPast = !q.isRecurring(e) && q.hasFollowed(e, func(next *activity.Event) bool {
		return next.Group == e.Group && (next.Kind == activity.Committed || next.Kind == activity.Acknowledged)
	})
	q.attributeToTest(e, f)
	return slices.ContainsFunc(q.byClient[e.Client.Key()], func(other *activity.Event) bool {
		return other.Node == e.Node && other.Time.Before(e.Last) && other.Member == e.Member
	})
}

func (q *query) findTransactionTimeout(e *activity.Event, f *Finding) bool {
	write := e // The coordinator does not know the client.
	for i := range q.Events {
		other := &q.Events[i]
		if other.TransactionalID != e.TransactionalID {
			continue
		}
		if other.Kind == activity.Produced && other.Time.Before(e.Last) {
			write = other
		}
		f.isPast = f.isPast || (other.Kind == activity.CommittedTransaction && other.Last.After(e.Last))
	}
	f.isPast = f.isPast && !q.isRecurring(e)
	f.Rule = "transaction-timeout"
	f.Topic = write.Topic
	f.Client = write.Client.ID
	f.Problem = "The broker has aborted a transaction of " + humanize.Name(e.TransactionalID) + times(e.Count)
	f.Cause = "The producer did not end it within the transaction timeout" + timeout(e) +
		". No read_committed consumer receives its records."
	f.Remedy = "Unless the producer has crashed, commit or abort the transaction on every path, or raise " +
		q.spell(optionTransactionTimeout, write.Client) + "."
	q.attributeToTest(e, f)
	return true
}

func (q *query) findTimestampInSeconds(e *activity.Event, f *Finding) bool {
	f.Rule = "timestamp-in-seconds"
	f.Problem = clientName(e.Client) + " has written a date in 1970, as with timestamps in seconds"
	f.Cause = fmt.Sprintf("A record in %s has the timestamp %d, which is %s. A time-based retention goes by that date.",
		partitionOf(e), e.Timestamp, time.UnixMilli(e.Timestamp).UTC().Format(time.DateOnly))
	f.Remedy = timestampRemedy
	f.isPast = !q.isRecurring(e) && q.hasFollowed(e, func(next *activity.Event) bool {
		return next.Kind == activity.Produced && next.Topic == e.Topic && q.finderOf(next) == nil
	})
	return true
}

func (q *query) findDuplicateBatch(e *activity.Event, f *Finding) bool {
	f.Rule = "duplicate-batch"
	f.Problem = fmt.Sprintf("%s has sent a batch again, so %s has at least %s", clientName(e.Client),
		humanize.Name(e.Topic), humanize.Count(e.Records, "duplicate record"))
	f.Cause = fmt.Sprintf("The batch at offset %d of %s repeats an earlier one byte for byte. "+
		"A producer without idempotence does that when it gets no acknowledgement.", e.Offset, partitionOf(e))
	f.Remedy = "Use " + q.spell(optionIdempotence, e.Client) + ", or make the consumers tolerate duplicates."
	q.attributeToTest(e, f)
	return true
}

func (q *query) findExpiredRecords(e *activity.Event, f *Finding) bool {
	f.Rule = "expired-on-arrival"
	f.Problem = fmt.Sprintf("%s has written %s to %s that had already expired", clientName(e.Client),
		humanize.Count(e.Records, "record"), humanize.Name(e.Topic))
	f.Cause = fmt.Sprintf("Their timestamps, such as %s, were older than the topic's retention.ms, "+
		"and they have been deleted.", time.UnixMilli(e.Timestamp).UTC().Format(time.RFC3339))
	f.Remedy = "Before you write them again, raise retention.ms, or set message.timestamp.type=LogAppendTime."
	return true
}

// attributeToTest makes f a note if a test has disturbed its client, its group or the whole broker before e. It
// keeps the finding, because the test may have failed for the way in which the application handles that.
func (q *query) attributeToTest(e *activity.Event, f *Finding) {
	for i := range slices.Backward(q.Events) {
		fault := &q.Events[i]
		if fault.Kind != activity.Injected || fault.Time.After(e.Last) || q.excludes(fault.Last) {
			continue
		}
		isGlobal := fault.Client.ID == "" && fault.Group == "" && fault.Topic == ""
		if isGlobal || (fault.Client.ID != "" && fault.Client.ID == f.Client) ||
			(f.Group != "" && fault.Group == f.Group) {
			f.IsNote = true
			subject := ""
			if fault.Client.ID != "" {
				subject = clientName(fault.Client) + " "
			}
			f.Cause += " The test may have caused this: " + subject + q.describe(fault) + "."
			return
		}
	}
}

// findCommitsOutsideLogs returns a finding for the first such partition of each group and topic.
func (q *query) findCommitsOutsideLogs() (findings []Finding) {
	for _, g := range sortedValues(q.groups) {
		for _, topic := range slices.Sorted(maps.Keys(g.Offsets)) {
			for _, id := range slices.Sorted(maps.Keys(g.Offsets[topic])) {
				if f, ok := q.checkCommit(g, partitionKey{topic, id}); ok {
					findings = append(findings, f)
					break
				}
			}
		}
	}
	return findings
}

func (q *query) checkCommit(g *group, key partitionKey) (f Finding, ok bool) {
	offset := g.Offsets[key.topic][key.partition]
	log, hasLog := q.Topics[key.topic].Logs[key.partition]
	f = Finding{Rule: "commit-outside-log", Group: g.Name, Topic: key.topic, Client: q.clientOf(g).ID, Time: q.Now}
	switch {
	case q.excludes(g.lastActive):
		return f, false
	case q.isBeyondEnd(g, key, offset):
		f.Problem = fmt.Sprintf("%s in %s: offset %d is beyond the log end offset %d",
			humanize.Name(g.Name), key, offset, log.HighWatermark)
		f.Cause = perhaps("the group has committed a wrong offset", "the log has lost records") +
			" Its consumers can skip the next records."
		f.Remedy = q.withCommand("To receive the records that were written since a loss, reset the group to its time. "+
			"To receive only the next records, stop the group and reset it", fmt.Sprintf(
			"group reset %s --topic %s --partition %d --to %d",
			humanize.Arg(g.Name, "GROUP"), humanize.Arg(key.topic, "TOPIC"), key.partition, log.HighWatermark))
	case hasLog && offset < log.Start && !log.IsReset && g.Type != shareType:
		f.Problem = fmt.Sprintf("%s in %s: committed offset %d is out of range", humanize.Name(g.Name), key, offset)
		f.Cause = fmt.Sprint("The log start offset is ", log.Start,
			", so offsets that the group has not committed were deleted.")
		f.Remedy = "A consumer that resumes there follows auto.offset.reset. If it needs all records, " +
			"raise the topic's retention or consume sooner."
		f.isPast = !g.subscribesTo(key.topic)
		if len(g.Members) == 0 {
			f.isPast = q.Now.Sub(g.lastActive) > maxAge
		}
		if offset+1 == log.Start { // librdkafka commits the offset of a transaction marker that ends the log.
			f.IsNote = true
			f.Cause += " If that one offset was a transaction marker, the group has missed no record."
		}
	default:
		return f, false
	}
	return f, true
}
