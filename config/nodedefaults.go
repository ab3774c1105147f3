package config

import "slices"

// This file holds the two defaults that depend on the kind of node (ADR 0073):
//
//   - A development broker records its clients' activity.
//   - Any other broker that is its quorum's only voter is durable, unless the node has a flush config.
//
// DescribeConfigs reports both as DEFAULT_CONFIG, because they are not set.

// nodeKind holds the facts about a node that select its defaults.
type nodeKind struct {
	isDevelopment bool // See IsDevelopmentBroker. Only Load sets it.
	isOnlyVoter   bool // The node is a broker and its quorum's only voter. Only WithVoters sets it.
}

// IsDevelopmentBroker reports whether the node is a development broker: a node of `minikafka dev` or of
// a test fixture, or a container without TLS, SASL or an authorizer that is configured as a broker and
// the only controller. The result depends only on the static configuration.
func (v *Values) IsDevelopmentBroker() bool { return v.kind.isDevelopment }

// isDevelopmentBroker implements IsDevelopmentBroker for v, which was loaded from s.
func (s Sources) isDevelopmentBroker(v *Values) bool {
	isOpenSingleContainer := s.InImage && IsOnlyVoterAndBroker(v) && !IsSecured(v)
	return s.IsDevelopment || isOpenSingleContainer
}

// WithVoters returns v with the defaults for a voter set of the controller quorum. ids is nil for a
// static quorum. It returns v itself if the defaults are the same.
func (v *Values) WithVoters(ids []int32) *Values {
	isOnlyVoter := slices.Equal(ids, []int32{Get(v, NodeID)})
	if ids == nil {
		isOnlyVoter = len(Get(v, quorumVoters)) <= 1
	}
	kind := v.kind
	kind.isOnlyVoter = isOnlyVoter && IsBroker(v) && IsController(v)
	return v.withKind(kind)
}

func (v *Values) withKind(kind nodeKind) *Values {
	if kind == v.kind {
		return v
	}
	next := *v
	next.kind = kind
	next.topicDefaults = &topicDefaultsCache{}
	next.computeEffective()
	return &next
}

// IsDurableByDefault reports whether log.flush.interval.messages is 1 although no flush config is set.
func (v *Values) IsDurableByDefault() bool {
	if !v.kind.isOnlyVoter || v.IsDevelopmentBroker() {
		return false
	}
	return !v.IsSet(FlushMessages.Name()) && !v.IsSet(FlushMs.Name()) && !v.IsSet(LogFlushSchedulerIntervalMs.Name())
}

// defaultOf is like r.Default, but returns the default on this node.
func (v *Values) defaultOf(r *Definition) (string, bool) {
	switch r.Name {
	case ActivityEnable.Name():
		if v.IsDevelopmentBroker() {
			return "true", true
		}
	case FlushMessages.Name(), FlushMessages.def.topic.Name:
		if v.IsDurableByDefault() {
			return "1", true
		}
	}
	return r.Default()
}

// DescribeDurability returns a sentence that says what a power failure can cost, and which setting changes that.
// isDurable is true if log.flush.interval.messages is 1.
func DescribeDurability(isDurable bool) string {
	if isDurable {
		return "a power failure of the broker loses no acknowledged record, because log.flush.interval.messages is 1"
	}
	return "a power failure of all replicas can lose the latest acknowledged records; " +
		"log.flush.interval.messages=1 prevents that"
}
