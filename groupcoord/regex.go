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

// matchingTopics returns the sorted names of the topics that fully match the pattern. As in Kafka,
// internal topics can match: exclude.internal.topics applies only to client-side regexes. The
// result is not filtered by authorization.
func (p *Pattern) matchingTopics(topics Topics) ([]string, error) {
	names := []string{}
	start := time.Now()
	for t := range topics.All() {
		if p.Matches(t.Name) {
			names = append(names, t.Name)
		}
		if time.Since(start) > maxRegexMatchTime {
			return nil, config.ErrRegexTooCostly
		}
	}
	slices.Sort(names)
	return names, nil
}

// Pattern is a client-supplied regex that must match an entire string. It is not safe for
// concurrent use.
type Pattern struct {
	text         string
	instructions int
	compiled     *regexp.Regexp // compiled lazily by Matches
}

// ParsePattern parses a regex. It returns RE2's message for a syntax error, and also rejects
// regexes that are too expensive.
func ParsePattern(pattern string) (*Pattern, error) {
	// Validate the pattern before wrapping it in a group, which would make "a)(b" valid.
	n, err := checkRegexSize(pattern)
	if err != nil {
		return nil, err
	}
	p := &Pattern{text: `\A(?:` + pattern + `)\z`, instructions: n}
	if _, err := syntax.Parse(p.text, syntax.Perl); err != nil {
		return nil, regexSyntaxError(err)
	}
	return p, nil
}

// AcquirePermit limits the process to matching one expensive regex at a time. Call it before the
// first match, and release after the last. For an expensive regex it blocks until no other is being
// matched, or returns the context's error. host is the client's host, used for fairness.
func (p *Pattern) AcquirePermit(ctx context.Context, host string) (release func(), err error) {
	if p.instructions < expensiveRegexInstructions {
		return func() {}, nil
	}
	done, err := regexLimiter.Acquire(ctx, host)
	if err != nil {
		return nil, err
	}
	return func() {
		p.compiled = nil
		done()
	}, nil
}

// Matches reports whether the regex matches all of text.
func (p *Pattern) Matches(text string) bool {
	if p.compiled == nil {
		p.compiled = regexp.MustCompile(p.text)
	}
	return p.compiled.MatchString(text)
}

// Cost estimates the number of steps needed to match text. A CPU runs a few hundred million steps
// per second.
func (p *Pattern) Cost(text string) int { return p.instructions * len(text) }

const (
	// maxRegexInstructions limits a regex's program size with repetitions expanded. Matching time
	// is proportional to the program size times the input length.
	maxRegexInstructions = 50_000
	// maxRegexMatchTime is about 30 times the time that a typical regex needs for 35,000 topics.
	maxRegexMatchTime = time.Second
)

func checkRegexSize(pattern string) (size int, err error) {
	tree, err := config.ParseRegex(pattern)
	if err != nil {
		return 0, regexSyntaxError(err)
	}
	size = estimateInstructions(tree)
	if size > maxRegexInstructions {
		return 0, config.ErrRegexTooCostly
	}
	return size, nil
}

// estimateInstructions returns the approximate size of a compiled regex. Go itself allows millions
// of instructions.
func estimateInstructions(r *syntax.Regexp) int {
	n := 1 + len(r.Rune)
	if r.Op == syntax.OpCharClass {
		n = 1
	}
	for _, sub := range r.Sub {
		n += estimateInstructions(sub)
	}
	if r.Op == syntax.OpRepeat {
		n *= max(r.Min, r.Max, 1)
	}
	return n
}

// regexSyntaxError reduces a syntax error to RE2's description, which Kafka returns to the client.
func regexSyntaxError(err error) error {
	var e *syntax.Error
	if errors.As(err, &e) {
		return errors.New(e.Code.String())
	}
	return err
}

// regexCache caches regex resolutions, since the members of a group usually share one regex. The
// zero value is ready to use.
type regexCache struct {
	mu      sync.Mutex
	version int64 // Topics.Version of the cached entries
	entries map[string]RegexMatch
	size    int // approximate size of the entries in bytes
}

// maxRegexCacheBytes limits the regex cache. Resolving `.*` against 35,000 topics takes 0.5 MB.
const maxRegexCacheBytes = 4 << 20

// filterAuthorized returns the match without the topics that the client may not describe.
func (m RegexMatch) filterAuthorized(c Client) RegexMatch {
	if c.CanDescribe != nil {
		m.Topics = slices.DeleteFunc(slices.Clone(m.Topics), func(topic string) bool { return !c.CanDescribe(topic) })
	}
	return m
}

// resolve returns the topics that match a regex. It fails only if ctx is done while waiting for
// another expensive regex to finish; regex errors are reported in the result.
func (p *regexCache) resolve(ctx context.Context, host, pattern string, topics Topics) (RegexMatch, error) {
	if match, known := p.get(pattern, topics.Version()); known {
		return match, nil
	}

	regex, err := ParsePattern(pattern)
	if err != nil {
		return p.putInvalid(pattern, topics.Version(), err), nil
	}

	release, err := regex.AcquirePermit(ctx, host)
	if err != nil {
		return RegexMatch{}, err
	}
	defer release()
	// Another request may have resolved the regex while this one waited.
	if cached, known := p.get(pattern, topics.Version()); known {
		return cached, nil
	}

	match := RegexMatch{Version: topics.Version()}
	match.Topics, match.Err = regex.matchingTopics(topics)
	p.put(pattern, match)
	return match, nil
}

// get returns the cached resolution of a regex for a Topics version, if there is one.
func (p *regexCache) get(pattern string, version int64) (RegexMatch, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	match, known := p.entries[pattern]
	return match, known && p.version == version
}

// putInvalid caches and returns the resolution of a regex that ParsePattern has rejected with err.
func (p *regexCache) putInvalid(pattern string, version int64, err error) RegexMatch {
	match := RegexMatch{Version: version, Err: err}
	p.put(pattern, match)
	return match
}

// put caches a resolution. It first empties a cache that is full or has another Topics version.
func (p *regexCache) put(pattern string, match RegexMatch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.entries == nil || p.version != match.Version || p.size > maxRegexCacheBytes {
		p.entries = map[string]RegexMatch{}
		p.version = match.Version
		p.size = 0
	}
	p.entries[pattern] = match
	p.size += 100 + len(pattern) + 16*len(match.Topics)
}
