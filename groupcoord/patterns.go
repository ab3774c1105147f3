package groupcoord

import (
	"context"
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"sync"
	"time"

	"minikafka/config"
)

// MatchTopics are the names of the topics that a pattern matches, ascending: RE2, which Kafka's RE2/J is too. A pattern matches
// a name as a whole. As in Kafka a pattern can match internal topics: Kafka leaves them out nowhere in the coordinator, and
// the client's exclude.internal.topics is of patterns that the client resolves. seenBy takes out
// what a member may not describe.
func MatchTopics(pattern string, topics Topics) ([]string, error) {
	whole, err := ParsePattern(pattern)
	if err != nil {
		return nil, err
	}
	end, err := whole.Begin(context.Background(), "")
	if err != nil {
		return nil, err
	}
	defer end()
	return whole.topics(topics)
}

func (p *Pattern) topics(topics Topics) ([]string, error) {
	names, began := []string{}, time.Now()
	for t := range topics.All() {
		if p.Matches(t.Name) {
			names = append(names, t.Name)
		}
		if time.Since(began) > mostMatching {
			return nil, config.ErrCostlyPattern
		}
	}
	slices.Sort(names)
	return names, nil
}

// Pattern is a client's: it matches a text as a whole. One goroutine uses it.
type Pattern struct {
	text         string
	instructions int
	compiled     *regexp.Regexp // by the first match
}

// ParsePattern reads a pattern; the error is in RE2's words.
func ParsePattern(pattern string) (*Pattern, error) {
	n, err := checkPattern(pattern) // alone: "a)(b" must not become valid in brackets
	if err != nil {
		return nil, err
	}
	p := &Pattern{text: `\A(?:` + pattern + `)\z`, instructions: n}
	if _, err := syntax.Parse(p.text, syntax.Perl); err != nil {
		return nil, patternError(err)
	}
	return p, nil
}

// Begin comes before the first match. It may have to wait for its turn, until the context ends; the error is then the context's.
// What it returns comes after the last match. host is whose pattern it is: see costlyPatterns.
func (p *Pattern) Begin(ctx context.Context, host string) (end func(), err error) {
	if p.instructions < costlyPattern {
		return func() {}, nil
	}
	done, err := costlyPatterns.Acquire(ctx, host)
	if err != nil {
		return nil, err
	}
	return func() {
		p.compiled = nil
		done()
	}, nil
}

// Matches says whether the pattern matches a text.
func (p *Pattern) Matches(text string) bool {
	if p.compiled == nil {
		p.compiled = regexp.MustCompile(p.text)
	}
	return p.compiled.MatchString(text)
}

// Cost is about how many steps a match takes; a processor does some hundred million in a second.
func (p *Pattern) Cost(text string) int { return p.instructions * len(text) }

const (
	// mostInstructions is the size of a pattern with its repetitions written out. A match takes time for each of them, and for
	// each letter of a name.
	mostInstructions = 50_000
	// mostMatching is some thirty times what 35,000 topics take with a usual pattern.
	mostMatching = time.Second
)

func checkPattern(pattern string) (size int, err error) {
	tree, err := config.ReadPattern(pattern)
	if err != nil {
		return 0, patternError(err)
	}
	if size = instructions(tree); size > mostInstructions {
		return 0, config.ErrCostlyPattern
	}
	return size, nil
}

// instructions is about how many a pattern is compiled to. Go itself allows millions.
func instructions(r *syntax.Regexp) int {
	n := 1 + len(r.Rune)
	if r.Op == syntax.OpCharClass {
		n = 1
	}
	for _, sub := range r.Sub {
		n += instructions(sub)
	}
	if r.Op == syntax.OpRepeat {
		n *= max(r.Min, r.Max, 1)
	}
	return n
}

// patternError is what is wrong with a pattern, in RE2's words, which Kafka passes on to the client.
func patternError(err error) error {
	if e := (*syntax.Error)(nil); errors.As(err, &e) {
		return errors.New(e.Code.String())
	}
	return err
}

// patterns remember what was matched lately: the members of a group all have the same pattern. The zero value is ready.
type patterns struct {
	mu      sync.Mutex
	version int64 // of the Topics that known is of
	known   map[string]Match
	size    int // of known, in bytes
}

// mostKnownBytes is what is remembered: `.*` over 35,000 topics takes half a megabyte.
const mostKnownBytes = 4 << 20

// seenBy is the match without the topics that the client may not describe.
func (m Match) seenBy(c Client) Match {
	if c.Describes != nil {
		m.Topics = slices.DeleteFunc(slices.Clone(m.Topics), func(topic string) bool { return !c.Describes(topic) })
	}
	return m
}

// match fails only when the context ends before it is the pattern's turn.
func (p *patterns) match(ctx context.Context, host, pattern string, topics Topics) (Match, error) {
	if match, known := p.recall(pattern, topics.Version()); known {
		return match, nil
	}
	match := Match{Version: topics.Version()}
	if whole, err := ParsePattern(pattern); err != nil {
		match.Err = err
	} else {
		end, err := whole.Begin(ctx, host)
		if err != nil {
			return Match{}, err
		}
		defer end()
		if match, known := p.recall(pattern, topics.Version()); known { // another member had it matched meanwhile
			return match, nil
		}
		match.Topics, match.Err = whole.topics(topics)
	}
	p.keep(pattern, match)
	return match, nil
}

// recall is what was matched lately; false: nothing.
func (p *patterns) recall(pattern string, version int64) (Match, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	match, known := p.known[pattern]
	return match, known && p.version == version
}

func (p *patterns) keep(pattern string, match Match) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.known == nil || p.version != match.Version || p.size > mostKnownBytes {
		p.known, p.version, p.size = map[string]Match{}, match.Version, 0
	}
	p.known[pattern] = match
	p.size += 100 + len(pattern) + 16*len(match.Topics)
}
