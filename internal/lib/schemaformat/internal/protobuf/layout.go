package protobuf

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bufbuild/protocompile/reporter"
)

// maxColumn is the column after which a line is broken at the next separator.
const maxColumn = 1024

// layout is a .proto file as the compiler receives it. The compiler scans a token's line to compute
// its position, and does so for each comment, import and reserved name. That takes quadratic time in
// a long line, so comments are replaced with spaces and long lines are broken.
type layout struct {
	original string
	text     []byte
	breaks   []int // offsets of the added newlines in text
}

func newLayout(original string) *layout {
	l := &layout{original: original, text: make([]byte, 0, len(original))}
	lineStart := 0
	for rest := original; rest != ""; {
		token := rest[:tokenLength(rest)]
		rest = rest[len(token):]
		// An unterminated comment is left for the compiler to report.
		isBlockComment := strings.HasPrefix(token, "/*") && strings.HasSuffix(token[2:], "*/")
		isComment := strings.HasPrefix(token, "//") || isBlockComment
		for _, b := range []byte(token) {
			if b == '\n' {
				lineStart = len(l.text)
			} else if isComment {
				b = ' '
			}
			l.text = append(l.text, b)
		}
		if len(l.text)-lineStart > maxColumn && strings.IndexByte(";,{}<>", token[0]) >= 0 {
			lineStart = len(l.text)
			l.breaks = append(l.breaks, lineStart)
			l.text = append(l.text, '\n')
		}
	}
	return l
}

// locate gives a compiler error its position in the original text, without the file name.
func (l *layout) locate(err error) error {
	positioned, ok := errors.AsType[reporter.ErrorWithPos](err)
	if !ok {
		return err
	}
	position := positioned.GetPosition()
	if added, _ := slices.BinarySearch(l.breaks, position.Offset); added > 0 {
		before := l.original[:min(position.Offset-added, len(l.original))]
		position.Line = 1 + strings.Count(before, "\n")
		position.Col = 1 + utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:])
	}
	return fmt.Errorf("line %d, column %d: %w", position.Line, position.Col, positioned.Unwrap())
}
