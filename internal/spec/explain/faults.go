package explain

import (
	"slices"

	"minikafka/internal/spec/activity"
)

// apiSet is a set of classes of requests that a test's fault rule can fail, delay or disconnect.
type apiSet uint8

const (
	produceAPIs apiSet = 1 << iota
	readAPIs
	commitAPIs
	membershipAPIs
	transactionAPIs
)

// classesOf returns the classes of an API such as "Produce".
func classesOf(api string) apiSet {
	switch api {
	case "Produce":
		return produceAPIs
	case "Fetch", "ShareFetch", "ListOffsets", "OffsetFetch":
		return readAPIs
	case "OffsetCommit":
		return commitAPIs
	case "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat",
		"StreamsGroupHeartbeat":
		return membershipAPIs
	case "AddPartitionsToTxn":
		return transactionAPIs
	case "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn":
		return transactionAPIs | commitAPIs
	case "FindCoordinator":
		return membershipAPIs | commitAPIs | transactionAPIs
	case "Metadata":
		return produceAPIs | readAPIs
	}
	return 0
}

// faultsBehindError returns the APIs whose faults make the broker reject a correct client's later request
// with an error.
func faultsBehindError(errorName string) apiSet {
	switch errorName {
	case "OUT_OF_ORDER_SEQUENCE_NUMBER":
		return produceAPIs
	case "UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH":
		return membershipAPIs
	}
	return 0
}

// attributeToFault makes f a note that names the test's latest fault in one of apis, if that concerns f.
// It keeps the finding, because the test may have failed for the way in which the application handles
// the fault.
func (a *Analysis) attributeToFault(f *Finding, apis apiSet) {
	for _, e := range slices.Backward(a.faults) {
		isRecent := !e.Last.Before(a.selector.Since) && a.Now.Sub(e.Last) <= maxAge
		if !isRecent || classesOf(e.API)&apis == 0 || !a.faultConcerns(e, f) {
			continue
		}
		f.Severity = Note
		f.Cause += " The test may have caused this: " + clientName(e.Client) + " " + a.describe(e) + "."
		f.Remedy = "If the test expects this effect of its fault, nothing is wrong. " + f.Remedy
		return
	}
}

// faultConcerns reports whether a fault and a finding have a client, group or topic in common, and name no
// different groups or topics.
func (a *Analysis) faultConcerns(fault *activity.Event, f *Finding) bool {
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	if differ(fault.Group, f.Group) || differ(fault.Topic, f.Topic) {
		return false
	}
	g := a.groups[f.Group]
	hasSameGroup := g != nil && (fault.Group == f.Group || g.clients[fault.Client.Key()])
	hasSameTopic := f.Topic != "" && fault.Topic == f.Topic
	return fault.Client.ID == f.Client || hasSameGroup || hasSameTopic
}
