package groupcoord

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/coordinator"
	"minikafka/protocol"
)

// Match is what a pattern matches. Patterns of clients can be costly: the machine is told, and never looks itself.
type Match struct {
	Topics  []string // ascending
	Version int64    // of the Topics that were looked through
	Err     error    // what is wrong with the pattern, in RE2's words
}

// Stale is an action: somebody is to look for the topics of a group's patterns again, and to call PatternsMatched.
type Stale struct {
	Group    string
	Patterns []string
	Client   Client // whose heartbeat it was: as in Kafka, the group gets the topics that this one may describe
}

// regexMinInterval is the least time between two looks through all topics for a group's patterns.
const regexMinInterval = time.Second

// checkRegex refuses a pattern whose topics the group does not have yet, and that cannot be read or recorded.
func (m *Machine) checkRegex(g *consumerGroup, known *consumerMember, b *beat) *refusal {
	if b.regex == nil || *b.regex == "" || known != nil && known.pattern() == *b.regex {
		return nil
	}
	if _, resolved := g.regexes[*b.regex]; resolved {
		return nil
	}
	if b.match.Err != nil {
		return protocol.Refuse(kerr.InvalidRegularExpression,
			"SubscribedTopicRegex `%s` is not a valid regular expression: %s.", *b.regex, b.match.Err)
	}
	if !m.fits(regexRecord(g.id, *b.regex, resolvedRegex{topics: b.match.Topics})) {
		return tooLarge("the topics of pattern "+*b.regex, g.id)
	}
	return nil
}

// resolveRegex keeps the topics of a pattern that is new, and drops one that nobody has any more; true: the member's pattern is
// another. The member has been put already.
func (m *Machine) resolveRegex(g *consumerGroup, old, next *consumerMember, match Match) (changed bool) {
	was, is := old.pattern(), next.pattern()
	if was == is {
		return false
	}
	if _, resolved := g.regexes[was]; resolved && g.byRegex[was] == 0 {
		m.dropRegex(g, was)
	}
	switch _, resolved := g.regexes[is]; {
	case is == "" || resolved:
	case len(next.topics) > 0 && !slices.Equal(old.topics, next.topics):
		g.regexVersion = -1 // librdkafka's users get the named topics first, as from Kafka; refreshRegexes brings the others
	default:
		m.saveRegex(g, is, resolvedRegex{match.Topics, match.Version, m.nowMs()})
		if len(g.byRegex) == 1 || match.Version < g.regexVersion { // topics have changed since it was matched
			g.regexVersion, g.regexAt = match.Version, m.nowMs()
		}
	}
	return true
}

// refreshRegexes asks for the topics of the group's patterns when they may be others by now.
func (m *Machine) refreshRegexes(g *consumerGroup, c Client) {
	age := m.now.Sub(time.UnixMilli(g.regexAt))
	if len(g.byRegex) == 0 || age < regexMinInterval || g.regexVersion == m.topics.Version() && age < m.settings.Consumer.RegexRefresh {
		return
	}
	g.regexVersion, g.regexAt = m.topics.Version(), m.nowMs()
	m.out.Actions = append(m.out.Actions, Stale{g.id, slices.Sorted(maps.Keys(g.byRegex)), c})
}

// PatternsMatched is the answer to Stale. If there are other topics, the group is assigned anew with the next heartbeat.
func (m *Machine) PatternsMatched(now time.Time, from coordinator.Token, group string, matches map[string]Match) coordinator.Outcome {
	return m.step(now, func() {
		m.reply(from, nil)
		g, changed := m.consumer(group), false
		if g == nil {
			return
		}
		for _, pattern := range slices.Sorted(maps.Keys(matches)) {
			match := matches[pattern]
			have, resolved := g.regexes[pattern]
			if g.byRegex[pattern] == 0 || match.Err != nil || resolved && slices.Equal(have.topics, match.Topics) {
				continue // an error is of a Kafka whose patterns are read otherwise: its topics stay
			}
			next := resolvedRegex{match.Topics, match.Version, m.nowMs()}
			if !m.fits(regexRecord(g.id, pattern, next)) {
				m.event(g, "the topics of a pattern are too many to be recorded", "pattern", pattern, "topics", len(next.topics))
				continue
			}
			m.saveRegex(g, pattern, next)
			changed = true
		}
		if changed {
			m.saveEpoch(g, g.epoch+1, m.topicsHash(g))
		}
	})
}
