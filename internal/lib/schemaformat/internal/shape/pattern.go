package shape

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// lookaround is the name of the group that replaces an assertion which package syntax lacks.
const lookaround = "lookaround"

// SetPattern sets s.Pattern.
func (s *Shape) SetPattern(source string) {
	s.Pattern = source
	s.patternTree = sync.OnceValue(func() *syntax.Regexp {
		const group = "(?P<" + lookaround + ">"
		source = strings.NewReplacer("(?=", group, "(?!", group, "(?<=", group, "(?<!", group).Replace(source)
		source = regexp.MustCompile(`\\u([[:xdigit:]]{4})`).ReplaceAllString(source, `\x{$1}`)
		// Package syntax rejects larger counts.
		source = regexp.MustCompile(`(\{\d+,)\d{4,}}`).ReplaceAllString(source, `${1}}`)
		if tree, err := syntax.Parse(source, syntax.Perl); err == nil {
			return tree
		}
		return &syntax.Regexp{Op: syntax.OpEmptyMatch}
	})
}

// followPattern returns a string that matches the pattern, unless that has assertions besides those at its ends.
func (s *Shape) followPattern(r Random, try int) string {
	f := patternFollower{Random: r}
	if try%2 == 0 { // One repetition often makes up most of the length.
		f.repetitions = int(min(max(s.Min, 0), maxTextLength)) - r.IntN(1+try/2)
	}
	text := string(f.appendMatch(nil, s.patternTree()))
	switch { // A pattern such as ^cus_ describes only one end of the text.
	case f.hasStart == f.hasEnd:
		return text
	case f.hasStart:
		return text + r.Word()
	}
	// fitLength would cut the match instead of the word.
	if word := r.Word(); float64(utf8.RuneCountInString(word+text)) <= s.Max {
		return word + text
	}
	return text
}

type patternFollower struct {
	Random
	repetitions int // The count that a repetition has if it can, unless it is not positive.
	steps       int
	// hasStart and hasEnd are true once the match has passed ^ and $.
	hasStart, hasEnd bool
}

func (f *patternFollower) appendMatch(dst []byte, tree *syntax.Regexp) []byte {
	subs, count := tree.Sub, 1
	switch tree.Op { //nolint:exhaustive // The others match the empty string, or their parts once.
	case syntax.OpLiteral:
		f.steps += len(tree.Rune)
		return append(dst, string(tree.Rune)...)
	case syntax.OpBeginText:
		f.hasStart = true
	case syntax.OpEndText:
		f.hasEnd = true
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return append(dst, byte('a'+f.IntN(26)))
	case syntax.OpCharClass:
		return utf8.AppendRune(dst, f.pickRune(tree.Rune))
	case syntax.OpAlternate:
		subs = subs[f.IntN(len(subs)):][:1]
	case syntax.OpCapture:
		if tree.Name == lookaround {
			return dst
		}
	case syntax.OpQuest:
		count = f.IntN(2)
	case syntax.OpStar, syntax.OpPlus:
		count = f.pickCount(1, -1)
	case syntax.OpRepeat:
		count = f.pickCount(tree.Min, tree.Max)
	}
	for range count {
		for _, sub := range subs {
			if f.steps++; f.steps > maxTextLength/16 {
				return dst
			}
			dst = f.appendMatch(dst, sub)
		}
	}
	return dst
}

// pickCount returns the count of a repetition. high is negative if it has no limit.
func (f *patternFollower) pickCount(low, high int) int {
	const spread = 8
	if high < 0 {
		high = maxTextLength
	}
	if f.repetitions > 0 {
		return min(max(f.repetitions, low), high)
	}
	return low + f.IntN(min(high-low, spread)+1)
}

// pickRune returns a member of a character class, which holds pairs of bounds. It prefers printable ASCII, and in a
// class such as \S letters and digits.
func (f *patternFollower) pickRune(class []rune) rune {
	const narrowClass = 80
	printable := make([]rune, 0, '~')
	for bounds := range slices.Chunk(class, 2) {
		if bounds[0] > '~' {
			break
		}
		for r := max(bounds[0], ' '); r <= min(bounds[1], '~'); r++ {
			printable = append(printable, r)
		}
	}
	if len(printable) > narrowClass {
		isSymbol := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
		printable = slices.DeleteFunc(printable, isSymbol)
	}
	switch {
	case len(printable) > 1 && printable[0] == ' ':
		return printable[1+f.IntN(len(printable)-1)]
	case len(printable) > 0:
		return printable[f.IntN(len(printable))]
	case len(class) == 0:
		return ' '
	}
	return class[len(class)-2] + f.Int32N(class[len(class)-1]-class[len(class)-2]+1)
}
