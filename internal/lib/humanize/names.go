package humanize

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxNameBytes limits the text that Name prints for one name. The protocol allows 32,767 bytes.
const maxNameBytes = 512

// Name formats text that a client chose, such as a group ID, a client ID or a principal, for a
// message, a table or a report. The result is one line, and a reader can tell where it ends.
//
// One word of visible characters, in any script, is unchanged. Any other name, including the empty
// one, becomes a Go string literal with its invisible characters and invalid UTF-8 escaped. A long
// name is truncated and followed by its size. The result is not safe in a command; see Arg.
func Name(name string) string {
	needsQuotes := func(r rune) bool { return r == ' ' || r == '"' || isInvisible(r) }
	if name != "" && len(name) <= maxNameBytes && !strings.ContainsFunc(name, needsQuotes) {
		return name
	}
	out := []byte{'"'}
	for i := 0; i < len(name); {
		if len(out) > maxNameBytes {
			return fmt.Sprintf(`%s"... (%d bytes)`, out, len(name))
		}
		r, size := utf8.DecodeRuneInString(name[i:])
		char := name[i : i+size]
		switch {
		case r == ' ' && out[len(out)-1] == ' ':
			// A run of spaces could imitate a column or, where the terminal wraps, a new line.
			out = append(out, `\x20`...)
		case r == '"' || r == '\\' || isInvisible(r):
			out = append(out, escapeChar(char)...)
		default:
			out = append(out, char...)
		}
		i += size
	}
	return string(out) + `"`
}

// Names formats each name with Name, and joins the results with separator.
func Names(names []string, separator string) string {
	texts := make([]string, len(names))
	for i, name := range names {
		texts[i] = Name(name)
	}
	return strings.Join(texts, separator)
}

// Lines is text that the program itself has formatted, and whose line breaks and tabs Sprintf keeps.
type Lines string

// Sprintf is like fmt.Sprintf, but only format can start a line. It passes each argument that has a line
// break or another invisible character through Name, unless that is Lines or an error. It is for the
// functions through which a command prints, so that a name is harmless even where Name was forgotten.
func Sprintf(format string, args ...any) string {
	printable := slices.Clone(args)
	for i, arg := range printable {
		switch arg.(type) {
		case Lines, error:
		default:
			if text := fmt.Sprint(arg); strings.ContainsFunc(text, isInvisible) {
				printable[i] = Name(text)
			}
		}
	}
	return fmt.Sprintf(format, printable...)
}

// Line returns a sentence that may contain names, such as a broker's error message, as one line. Unlike
// Name, it adds no quotes and does not truncate.
func Line(text string) string {
	var line strings.Builder
	for {
		i := strings.IndexFunc(text, isInvisible)
		if i < 0 {
			return line.String() + text
		}
		_, size := utf8.DecodeRuneInString(text[i:])
		line.WriteString(text[:i])
		line.WriteString(escapeChar(text[i : i+size]))
		text = text[i+size:]
	}
}

// isInvisible reports whether a terminal draws nothing for r, or r stands for invalid UTF-8. The ASCII
// space counts as visible.
func isInvisible(r rune) bool {
	if r < utf8.RuneSelf {
		return r < ' ' || r > '~'
	}
	const brailleBlank = '\u2800'
	isIgnorable := unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
	return isIgnorable || r == brailleBlank || !unicode.IsPrint(r) || r == utf8.RuneError
}

// escapeChar returns the Go escape sequence of one character or invalid byte.
func escapeChar(char string) string {
	quoted := strconv.QuoteToASCII(char)
	return quoted[1 : len(quoted)-1]
}

// IsSafeArg reports whether a suggested command may contain name. Quoting differs between shells, so
// the name must be one word without quotes in a POSIX shell, fish, PowerShell and cmd, and must not
// look like a flag. It has 1 to 255 ASCII letters, digits and "._:-/@", and starts with none of "-/@".
func IsSafeArg(name string) bool {
	const (
		anywhere = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._:"
		notFirst = "-/@"
	)
	if name == "" || len(name) > 255 {
		return false
	}
	return strings.Contains(anywhere, name[:1]) && strings.Trim(name, anywhere+notFirst) == ""
}

// Arg returns a name that a client chose as an argument of a suggested command. If the name does not
// satisfy IsSafeArg, it returns placeholder, such as "GROUP", which the reader has to replace.
func Arg(name, placeholder string) string {
	if IsSafeArg(name) {
		return name
	}
	return placeholder
}
