package config

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode"
)

// ErrRegexTooCostly indicates a regular expression that would use too much CPU time or memory.
var ErrRegexTooCostly = errors.New("expression too costly")

// Regex parse costs. One unit is the work to visit one rune of a range or to revisit one
// subexpression.
const (
	maxRegexParseCost = 500_000 // maxRegexParseCost corresponds to about 15 ms of parsing.
	unicodeClassCost  = 5_000   // Accounts for the kilobytes that a class such as \pL allocates.
	maxCasedRune      = 125_000 // Approximate upper bound of runes that have case variants.
	// maxEscapedRune bounds the runes that escapes such as \xFF and \777 can denote.
	maxEscapedRune = 512
)

var caseInsensitiveFlag = regexp.MustCompile(`\(\?[a-zA-Z-]*i`)

// ParseRegex parses a client-supplied RE2 regular expression. The error is ErrRegexTooCostly or a
// *syntax.Error.
func ParseRegex(text string) (*syntax.Regexp, error) {
	if regexParseCost(text) > maxRegexParseCost {
		return nil, ErrRegexTooCostly
	}
	return syntax.Parse(text, syntax.Perl)
}

// regexParseCost estimates the worst-case work of Go's regex parser. Parsing cannot be canceled,
// and a 32 KB expression can take 30 seconds.
func regexParseCost(text string) int { return charClassCost(text) + nestingCost(text) }

// charClassCost estimates the cost of character classes. The parser copies a table for each \p and,
// in case-insensitive mode, visits every rune of a range.
func charClassCost(text string) (cost int) {
	folds := caseInsensitiveFlag.MatchString(text)
	var last [3]rune // The previous three runes, most recent first.
	for _, c := range text {
		switch {
		case last[0] == '\\' && strings.ContainsRune("pP", c):
			cost += unicodeClassCost
		case folds && last[0] == '-' && c > unicode.MaxASCII:
			cost += min(int(c), maxCasedRune)
		case folds && last[0] == '-' && c == '\\':
			cost += maxEscapedRune
		case folds && last == [3]rune{'x', '\\', '-'} && c == '{':
			cost += maxCasedRune
		}
		last = [3]rune{c, last[0], last[1]}
	}
	return cost
}

// nestingCost estimates the cost of groups and alternations. The parser may revisit every
// subexpression for each bracket and for each common prefix of alternatives. A long list of topic
// names stays cheap, because each alternative is short.
func nestingCost(text string) int {
	parts := 0
	branchParts := 0
	maxBranchParts := 0
	for i := range len(text) {
		isEscaped := i > 0 && text[i-1] == '\\'
		switch {
		case text[i] == '|' && !isEscaped:
			parts, branchParts = parts+1, 0
		case strings.IndexByte(`\.+*?()[{^$`, text[i]) >= 0:
			parts, branchParts = parts+1, branchParts+1
			maxBranchParts = max(maxBranchParts, branchParts)
		}
	}
	brackets := strings.Count(text, "(") + strings.Count(text, "[") + strings.Count(text, `\Q`)
	return parts * (brackets + maxBranchParts) / 2
}
