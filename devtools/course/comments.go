package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"unicode"
)

// splitComment returns the English and the Chinese part of a comment. The Chinese part is the lines
// from the first with a Chinese character on or, in a single line, the text after the last "; "
// before that character. The result is false if either part is missing.
func splitComment(comment string) (english, chinese string, ok bool) {
	first := strings.IndexFunc(comment, func(r rune) bool { return unicode.Is(unicode.Han, r) })
	if first < 0 {
		return "", "", false
	}
	if newline := strings.LastIndexByte(comment[:first], '\n'); newline >= 0 {
		return strings.TrimSuffix(comment[:newline], "\n//"), strings.TrimSpace(comment[newline:]), true
	}
	separator := strings.LastIndex(comment[:first], "; ")
	if separator < 0 {
		return "", "", false
	}
	return comment[:separator], "// " + comment[separator+len("; "):], true
}

// selectComments returns Go source with only the comments in language, which is "en" or "zh". It
// returns an error for a comment that lacks either language.
func selectComments(source, language string) (string, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return "", err
	}
	for _, group := range slices.Backward(file.Comments) { // Later edits leave earlier offsets valid.
		start := files.Position(group.Pos()).Offset
		end := files.Position(group.End()).Offset
		selected, chinese, ok := splitComment(source[start:end])
		if !ok {
			return "", fmt.Errorf("comment is not in both English and Chinese: %s", source[start:end])
		}
		if language == "zh" {
			selected = chinese
		}
		source = source[:start] + selected + source[end:]
	}
	return source, nil
}
