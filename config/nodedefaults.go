package config

// This file holds the two defaults that depend on the kind of node:
//
//   - A development broker records its clients' activity.
//   - A node whose data is removed when it stops does not flush.
//
// DescribeConfigs reports both as DEFAULT_CONFIG, because they are not set.

// NeverFlush is the value of flush.messages and log.flush.interval.messages with which a broker acknowledges
// records without flushing them. It is Apache Kafka's default.
const NeverFlush = "9223372036854775807"

// nodeKind holds the facts about a node that select its defaults. Only Load sets them.
type nodeKind struct {
	isDevelopment bool // See IsDevelopmentBroker.
	isTemporary   bool // See Sources.IsTemporary.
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

// defaultOf is like r.Default, but returns the default on this node.
func (v *Values) defaultOf(r *Definition) (string, bool) {
	switch r.Name {
	case ActivityEnable.Name():
		if v.IsDevelopmentBroker() {
			return "true", true
		}
	case FlushMessages.Name(), FlushMessages.def.topic.Name:
		if v.kind.isTemporary {
			return NeverFlush, true
		}
	}
	return r.Default()
}
