package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
)

// Severity says how certain it is that a finding is a mistake.
type Severity string

const (
	// Warning is a finding that persists and has no legitimate reading.
	Warning Severity = "warning"
	// Note is a finding that can be intended, or whose evidence is ambiguous.
	Note Severity = "note"
)

// Finding names a problem, its evidence and a fix.
type Finding struct {
	Problem string `json:"problem"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy"`

	// The other fields are set only for the findings of Rules.
	Rule     string   `json:"rule,omitempty"`
	Severity Severity `json:"severity,omitempty"`
	// Group, Topic and Client, which is a client ID, are empty unless the finding concerns one.
	Group  string `json:"group,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Client string `json:"client,omitempty"`
	// Time is that of the latest evidence, or of the snapshot if the condition persists.
	Time time.Time `json:"time,omitzero"`
}

// Rule detects one mistake.
type Rule struct {
	Name string
	// Mistake and Evidence are sentences for docs/reference/findings.md.
	Mistake, Evidence string
	// WarnsIf completes "It is a warning if". It is empty if the rule yields only notes. A rule that
	// warns must need only the events of one broker, and only analyzeMembers.
	WarnsIf string
	// IsOftenIntended is true if correct applications commonly get the finding; see Selector.IsOverview.
	IsOftenIntended bool

	find func(*Analysis) []Finding
	// faults holds the APIs in which a test's fault rule can give a correct application the finding.
	faults apiSet
}

// Rules lists the rules, in the order in which their findings are shown.
//
//nolint:gochecknoglobals // read-only table
var Rules = []Rule{
	{
		Name: "rejected", find: findRejections,
		Mistake:  "The application ignores an error, or its library hides the cause.",
		Evidence: "The broker has rejected a request or a connection.",
	},
	{
		Name: "unknown-topic", find: findUnknownTopics,
		Mistake:  "A topic's name is misspelled, or nothing has created the topic.",
		Evidence: "A client subscribes to or asks for a topic that does not exist.",
	},
	{
		Name: "misspelled-topic", find: findMisspelledTopics,
		Mistake:  "A misspelled name has created a topic automatically.",
		Evidence: "An automatically created topic has almost the name of another.",
	},
	{
		Name: "started-at-latest", find: findStartsAtLatest,
		Mistake:  "A new consumer starts at the latest offset, after the records were written.",
		Evidence: "It has no committed offset, asks for the end of a log that has records, and fetches from there.",
	},
	{
		Name: "resumed-at-end", find: findResumptionsAtEnd, IsOftenIntended: true,
		Mistake:  "A group is expected to read records again that it has already committed.",
		Evidence: "Its members start at committed offsets, which are the ends of the logs, and receive nothing.",
	},
	{
		Name: "empty-topic", find: findEmptyTopics, faults: produceAPIs, IsOftenIntended: true,
		Mistake:  "The producer uses another topic or broker, or exits before it has sent its records.",
		Evidence: "A consumer waits for a topic that has never had a record, and has received nothing from others.",
	},
	{
		Name: "unread-partitions", find: findUnreadPartitions, IsOftenIntended: true,
		Mistake:  "A consumer that assigns partitions itself reads only some of them.",
		Evidence: "Other partitions of its topic have records that it has not asked for.",
	},
	{
		Name: "left-before-fetching", find: findEarlyDepartures, faults: readAPIs | membershipAPIs,
		Mistake:  "The application stops polling before its consumer has joined the group.",
		Evidence: "The only member of a group has left without fetching, although its topic has records.",
	},
	{
		Name: "repeated-offset", find: findRepeatedOffsets, faults: readAPIs | commitAPIs | membershipAPIs,
		Mistake:  "A consumer fails on one record, and retries it forever.",
		Evidence: "A group has fetched one offset three times, and has not committed past it since.",
	},
	{
		Name: "stalled-commit", find: findStalledCommits, faults: readAPIs | commitAPIs,
		Mistake: "A handler is blocked, or fails on one record without fetching it again.",
		Evidence: "A member that still runs has not committed past a record for 10 seconds, and for three times as " +
			"long as its group's recent commits took. One that sends only heartbeats is reported after 50 seconds.",
	},
	{
		Name: "commit-last-offset", find: findCommitsOfLastOffset, faults: commitAPIs,
		Mistake: "A consumer commits the offset of the last record instead of the next.",
		Evidence: "The committed offset stays at the last record that was delivered for 7 seconds, and for three " +
			"times as long as the group's recent commits took.",
	},
	{
		Name: "commit-unfetched", find: findCommitsOfUnfetchedOffsets,
		Mistake:  "A consumer commits a wrong offset, or the offset of another partition.",
		Evidence: "A member has committed an offset beyond the records that were delivered to its group.",
	},
	{
		Name: "never-commits", find: findMissingCommits, faults: readAPIs | commitAPIs,
		Mistake:  "A consumer has disabled automatic commits and does not commit, or exits before the first one.",
		Evidence: "A group has received records, and has committed nothing after 7 seconds or when it left.",
	},
	{
		Name: "idle-member", find: findIdleMembers,
		Mistake:  "A group has more consumers than partitions, or applications that each need all records share it.",
		Evidence: "A member's assignment is empty.",
	},
	{
		Name: "different-subscriptions", find: findDifferentSubscriptions,
		Mistake:  "Unrelated consumers share a group ID.",
		Evidence: "The members of a group subscribe to different topics.",
	},
	{
		Name: "blocked-rebalance", find: findBlockedRebalances, faults: membershipAPIs,
		Mistake:  "A member is busy or was killed, and a new member waits for it.",
		Evidence: "A new member has had no assignment for longer than the others need to send a heartbeat.",
	},
	{
		Name: "poll-timeout", find: findPollTimeouts, faults: membershipAPIs,
		Mistake:  "Processing takes longer than the maximum poll interval.",
		Evidence: "A member has left or was removed for that reason, or has left and rejoined on the same connection.",
		WarnsIf:  "the reason is certain, and it has happened three times in 15 minutes",
	},
	{
		Name: "session-timeout", find: findSessionTimeouts, faults: membershipAPIs,
		Mistake:  "A handler blocks the heartbeats, or the process is paused.",
		Evidence: "A member's session has expired while it was connected.",
	},
	{
		Name: "not-closed", find: findUnclosedConsumers, faults: membershipAPIs,
		Mistake:  "The application exits without closing its consumer.",
		Evidence: "A member was removed after its connection had closed.",
	},
	{
		Name: "frequent-rebalances", find: findFrequentRebalances, faults: membershipAPIs | commitAPIs,
		Mistake:  "The application creates a consumer or resubscribes for each request, or keeps restarting.",
		Evidence: "Members have restarted or resubscribed five times within a minute, other than in one deployment.",
	},
	{
		Name: "client-per-record", find: findShortLivedProducers, faults: produceAPIs,
		Mistake:  "The application creates a producer for each record.",
		Evidence: "Within a minute, a producer has opened 20 connections, and sent at most two batches on each.",
	},
	{
		Name: "timestamp-in-seconds", find: findTimestampsInSeconds,
		Mistake:  "A producer gives timestamps in seconds instead of milliseconds.",
		Evidence: "A batch has a timestamp in January 1970 that is plausible as seconds.",
	},
	{
		Name: "shared-transactional-id", find: findSharedTransactionalIDs,
		Mistake:  "Two producers have the same transactional ID.",
		Evidence: "A producer is fenced after another one has initialized its ID.",
	},
	{
		Name: "open-transaction", find: findOpenTransactions, faults: produceAPIs | transactionAPIs,
		Mistake:  "A producer neither commits nor aborts its transaction.",
		Evidence: "A read_committed consumer has waited at the start of an open transaction for 2 seconds.",
	},
	{
		Name: "transaction-timeout", find: findTransactionTimeouts, faults: produceAPIs | transactionAPIs,
		Mistake:  "A transaction takes longer than its timeout.",
		Evidence: "The coordinator has aborted it.",
	},
	{
		Name: "reads-aborted", find: findReadsOfAbortedRecords,
		Mistake:  "A consumer of transactional records has the isolation level read_uncommitted.",
		Evidence: "It has received records of a producer that aborts transactions.",
	},
}

const (
	// maxAge is the time after its latest evidence at which a finding is no longer reported.
	maxAge = 15 * time.Minute
	// maxFindingsPerRule limits the selected findings of a rule to the latest ones.
	maxFindingsPerRule = 10
)

// Findings returns the selected findings: the warnings, and then the notes in the order of Rules.
func (a *Analysis) Findings(s Selector) []Finding {
	scoped := *a
	scoped.selector = s.cleaned()
	findings := []Finding{}
	for i := range Rules {
		if s.IsOverview && Rules[i].IsOftenIntended {
			continue
		}
		findings = append(findings, scoped.applyRule(&Rules[i])...)
	}
	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return findings
}

// Warnings returns the findings that a broker logs, given its own snapshot.
func Warnings(s *activity.Snapshot) (warnings []Finding) {
	a := analyzeMembers(s)
	for i := range Rules {
		if Rules[i].WarnsIf != "" {
			warnings = append(warnings, a.applyRule(&Rules[i])...)
		}
	}
	return slices.DeleteFunc(warnings, func(f Finding) bool { return f.Severity != Warning })
}

func (a *Analysis) applyRule(rule *Rule) []Finding {
	findings := a.selectLatest(rule.find(a))
	for i := range findings {
		findings[i].Rule = rule.Name
		findings[i].Severity = cmp.Or(findings[i].Severity, Note)
		a.attributeToFault(&findings[i], rule.faults)
	}
	return findings
}

// selectLatest returns the latest of the selected findings. It modifies its argument.
func (a *Analysis) selectLatest(findings []Finding) []Finding {
	findings = slices.DeleteFunc(findings, func(f Finding) bool {
		return !a.selector.matches(&f) || a.Now.Sub(f.Time) > maxAge
	})
	slices.SortStableFunc(findings, func(a, b Finding) int { return b.Time.Compare(a.Time) })
	return findings[:min(len(findings), maxFindingsPerRule)]
}

func (s Selector) matches(f *Finding) bool {
	return !f.Time.Before(s.Since) &&
		(s.Group == "" || s.Group == f.Group) &&
		(s.Topic == "" || s.Topic == f.Topic) &&
		(s.Client == "" || s.Client == f.Client)
}

// String formats the finding on three lines, without a final newline.
func (f Finding) String() string {
	prefix := ""
	if f.Severity == Note {
		prefix = "Note: "
	}
	return fmt.Sprintf("%s%s\n  Cause: %s\n  Remedy: %s",
		prefix, humanize.Line(f.Problem), humanize.Line(f.Cause), humanize.Line(f.Remedy))
}

// Report returns the text that a fixture prints under a failed test: the selected findings and the
// end of the timeline. Its remedies have no commands, and it has no final newline.
func (a *Analysis) Report(s Selector) string {
	const maxEntries = 30
	forTest := *a
	forTest.omitsCommands = true
	var lines []string
	for _, f := range forTest.Findings(s) {
		lines = append(lines, f.String(), "")
	}

	entries := slices.DeleteFunc(a.Timeline(s), func(e Entry) bool {
		return e.Kind == activity.Connected || (activity.IsOwnClient(e.Client.ID) && e.Kind != activity.Produced)
	})
	entries = CollapseRepeats(entries)
	switch {
	case len(entries) == 0:
		lines = append(lines, "No client has produced, fetched or joined a group.")
	case len(entries) > maxEntries:
		lines = append(lines, fmt.Sprintf("The last %d of %d events:", maxEntries, len(entries)))
		entries = entries[len(entries)-maxEntries:]
	default:
		lines = append(lines, "What the clients did:")
	}
	for i := range entries {
		lines = append(lines, "  "+entries[i].String())
	}
	return strings.Join(append(lines, a.Gaps(s)...), "\n")
}

// String formats the entry as one line with the local time.
func (e *Entry) String() string {
	return fmt.Sprintf("%s  %s  %s", timeOfDay(e.Time), e.Subject(), e.Text)
}
