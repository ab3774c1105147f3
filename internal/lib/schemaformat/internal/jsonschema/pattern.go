package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"

	"minikafka/internal/lib/schemaformat/internal/base"
)

const (
	maxPatternBytes = 16 << 10
	// maxRepetition limits the product of the counts in nested repetitions such as (a{10}){10}.
	maxRepetition = 100_000
	// maxBacktracking limits the total time of one matcher's patterns that need backtracking.
	maxBacktracking = 500 * time.Millisecond
	// maxBacktrackingInput limits the pattern's size times the text's, which bounds the engine's stack.
	maxBacktrackingInput = 2 << 20
)

// pattern is a regular expression whose syntax has been checked. It is compiled only when used,
// since a compiled pattern can be a thousand times larger than its source.
type pattern struct {
	source string
	// size is the approximate number of instructions, or 0 if package regexp does not support the
	// pattern. Such patterns, as with lookahead, need a backtracking engine.
	size int
	// repetition is the result of mandatoryIterations, if size is 0.
	repetition int
}

// patternCost estimates the cost of parsing. A character class takes quadratic time, a Unicode class
// expands to a table of ranges, and case folding visits each code point of a range.
func patternCost(source string) int {
	cost := len(source)*(16+len(source)/64) + 4096*(strings.Count(source, `\p`)+strings.Count(source, `\P`))
	if foldsCase(source) {
		cost += 64 << 10 * strings.Count(source, "-")
	}
	return cost
}

// foldsCase reports whether the pattern may set the flag i.
func foldsCase(source string) bool {
	for _, group := range strings.Split(source, "(?")[1:] {
		if strings.HasPrefix(strings.TrimLeft(group, "msUxn-"), "i") {
			return true
		}
	}
	return false
}

func parsePattern(source string) (*pattern, error) {
	if len(source) > maxPatternBytes {
		return nil, base.TooLargef("the pattern %s is longer than %d bytes", base.Quote(source), maxPatternBytes)
	}
	tree, err := syntax.Parse(source, syntax.Perl)
	if err == nil {
		return &pattern{source: source, size: programSize(tree)}, nil
	}
	if _, backtrackingErr := compileBacktracking(source); backtrackingErr != nil && !isJavaSyntax(err) {
		return nil, fmt.Errorf("the pattern %s is not a regular expression: %w", base.Quote(source), backtrackingErr)
	}
	return &pattern{source: source, repetition: mandatoryIterations(source)}, nil
}

// compileBacktracking compiles a pattern as ECMAScript, which JSON Schema prescribes. That dialect
// reads escapes such as \p{L} and \z as plain letters, so a pattern with one gets the dialect of
// package regexp, where they mean what they do in Java.
func compileBacktracking(source string) (*regexp2.Regexp, error) {
	dialect := regexp2.ECMAScript
	escapes := strings.ReplaceAll(source, `\\`, "")
	for _, letter := range "pPAzZGae" {
		if strings.Contains(escapes, `\`+string(letter)) {
			dialect = regexp2.RE2
		}
	}
	// maxBacktrackingInput bounds the stack. The engine's own limit would reject texts of 100 kB.
	return regexp2.Compile(source, dialect, regexp2.OptionMaxBacktrackingStackSize(-1))
}

// isJavaSyntax reports whether err may be about syntax that only Java supports, such as a++ or
// \p{Alpha}. Confluent's registry accepts it, so such a pattern is an error only when it is used.
func isJavaSyntax(err error) bool {
	e, ok := errors.AsType[*syntax.Error](err)
	if !ok {
		return false
	}
	isPossessive := e.Code == syntax.ErrInvalidRepeatOp && strings.HasSuffix(e.Expr, "+")
	isJavaClass := e.Code == syntax.ErrInvalidCharRange && strings.HasPrefix(strings.ToLower(e.Expr), `\p`)
	return isPossessive || isJavaClass
}

// programSize recurses at most 1000 levels, the limit of package syntax.
func programSize(tree *syntax.Regexp) int {
	size := 1
	if tree.Op == syntax.OpLiteral {
		size = len(tree.Rune)
	}
	for _, sub := range tree.Sub {
		size += programSize(sub)
	}
	if tree.Op == syntax.OpRepeat {
		size *= max(tree.Min, tree.Max, 1)
	}
	return size
}

// matcher matches patterns for one validation or compatibility check.
type matcher struct {
	linear       map[*pattern]*regexp.Regexp
	backtracking map[*pattern]*regexp2.Regexp
	elapsed      time.Duration
}

// match reports whether text contains a match. It first passes the cost in steps to spend.
func (m *matcher) match(p *pattern, text string, spend func(steps int) bool) (bool, error) {
	if m.linear == nil {
		m.linear, m.backtracking = map[*pattern]*regexp.Regexp{}, map[*pattern]*regexp2.Regexp{}
	}
	// Few instructions are active at once in practice, but all can be.
	steps := 1 + int(min(int64(p.size+1)*int64(len(text))/16, 1<<30))
	if m.linear[p] == nil && m.backtracking[p] == nil {
		steps += 50*p.size + patternCost(p.source)
	}
	if !spend(steps) {
		return false, tooSlow(p)
	}
	if p.size == 0 {
		return m.matchBacktracking(p, text)
	}
	if m.linear[p] == nil {
		// The empty group disables the one-pass compiler, which requires a leading ^. It would copy
		// a character class for each repetition, and p.size does not account for that.
		compiled, err := regexp.Compile("()" + p.source)
		if err != nil {
			return false, err
		}
		m.linear[p] = compiled
	}
	return m.linear[p].MatchString(text), nil
}

func tooSlow(p *pattern) error {
	return base.TooLargef("matching the pattern %s takes too long", base.Quote(p.source))
}

func (m *matcher) matchBacktracking(p *pattern, text string) (bool, error) {
	if m.elapsed >= maxBacktracking || p.repetition > maxRepetition ||
		len(text) > maxBacktrackingInput/(len(p.source)+p.repetition) {
		return false, tooSlow(p)
	}
	if m.backtracking[p] == nil {
		compiled, err := compileBacktracking(p.source)
		if err != nil {
			return false, fmt.Errorf("the pattern %s is not supported: %w", base.Quote(p.source), err)
		}
		compiled.MatchTimeout = maxBacktracking
		m.backtracking[p] = compiled
	}
	start := time.Now()
	matched, err := m.backtracking[p].MatchString(text)
	m.elapsed += time.Since(start)
	if err != nil {
		return false, tooSlow(p)
	}
	return matched, nil
}

// mandatoryIterations bounds the iterations that the minimum counts of repetitions require, up to
// maxRepetition+1. The engine records each, even one that consumes no text, as of () or \1.
// A repeated character, class or escape cannot contain another repetition, so only the largest of
// those counts. Anything else may be a group, and is assumed to contain all other repetitions.
func mandatoryIterations(source string) int {
	const atomEnds = "].0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	groups, atom := 1.0, 1.0
	parts := strings.Split(source, "{")
	for i, rest := range parts[1:] {
		count, _ := strconv.ParseFloat(rest[:len(rest)-len(strings.TrimLeft(rest, "0123456789"))], 64)
		if before := parts[i]; strings.TrimRight(before, atomEnds) != before {
			atom = max(atom, count)
		} else {
			groups *= max(count, 1)
		}
	}
	return int(min(groups*atom, maxRepetition+1))
}
