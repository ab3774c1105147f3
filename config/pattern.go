package config

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode"
)

// ErrCostlyPattern refuses a regular expression that would take the broker's time or memory from other clients.
var ErrCostlyPattern = errors.New("expression too costly")

// A step is the parser's work for one letter of a range, or for one part of the expression that it looks at again.
const (
	mostReadingSteps = 500_000 // about 15 ms
	classSteps       = 5_000   // stands for the memory of a class such as \pL: some kilobytes
	casedLetters     = 125_000 // letters from here on have no other case
	escapedLetters   = 512     // the highest that \xFF or \777 can name
)

var ignoresCase = regexp.MustCompile(`\(\?[a-zA-Z-]*i`)

// ReadPattern parses a regular expression that a client has sent, in RE2's syntax. The error is ErrCostlyPattern or a *syntax.Error.
func ReadPattern(text string) (*syntax.Regexp, error) {
	if readingSteps(text) > mostReadingSteps {
		return nil, ErrCostlyPattern
	}
	return syntax.Parse(text, syntax.Perl)
}

// readingSteps is about the most that Go's parser needs. Nothing can stop the parser once it has begun, and 32 KB could take half a minute.
func readingSteps(text string) int { return classesSteps(text) + nestingSteps(text) }

// classesSteps: the parser copies the table of each \p, and where case is ignored it visits each letter of a range.
func classesSteps(text string) (steps int) {
	folds := ignoresCase.MatchString(text)
	var last [3]rune // the newest first
	for _, c := range text {
		switch {
		case last[0] == '\\' && (c == 'p' || c == 'P'):
			steps += classSteps
		case folds && last[0] == '-' && c > unicode.MaxASCII:
			steps += min(int(c), casedLetters)
		case folds && last[0] == '-' && c == '\\':
			steps += escapedLetters
		case folds && last == [3]rune{'x', '\\', '-'} && c == '{':
			steps += casedLetters
		}
		last = [3]rune{c, last[0], last[1]}
	}
	return steps
}

// nestingSteps: the parser may look at all parts again for each bracket, and for each part that alternatives begin with. A long list of names
// has many parts, but few in each alternative.
func nestingSteps(text string) int {
	parts, inThis, inLongest := 0, 0, 0
	for i := range len(text) {
		switch {
		case text[i] == '|' && (i == 0 || text[i-1] != '\\'):
			parts, inThis = parts+1, 0
		case strings.IndexByte(`\.+*?()[{^$`, text[i]) >= 0:
			parts, inThis = parts+1, inThis+1
			inLongest = max(inLongest, inThis)
		}
	}
	brackets := strings.Count(text, "(") + strings.Count(text, "[") + strings.Count(text, `\Q`)
	return parts * (brackets + inLongest) / 2
}
