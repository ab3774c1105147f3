package security

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// ErrInvalidResolvedJAAS replaces the syntax error of a JAAS configuration that contains values from
// a config provider, because the syntax error may quote part of a secret.
var ErrInvalidResolvedJAAS = errors.New("invalid JAAS configuration after resolving config provider references; " +
	"check the syntax, enclose each reference in double quotes, and escape quotes and backslashes in its value")

// Login is one module of Java's JAAS: a class, which is a label here, and its options.
type Login struct {
	Module  string
	Options map[string]string
}

// users are the accounts of PLAIN: user_NAME="password".
func (l Login) users() map[string]string {
	users := map[string]string{}
	for option, value := range l.Options {
		if name, ok := strings.CutPrefix(option, "user_"); ok {
			users[name] = value
		}
	}
	return users
}

// has says whether there is an option whose name begins so.
func (l Login) has(prefix string) bool {
	for option := range l.Options {
		if strings.HasPrefix(option, prefix) {
			return true
		}
	}
	return false
}

// String is the text of sasl.jaas.config that says the same.
func (l Login) String() string {
	text := quoted(l.Module) + " required"
	for _, option := range slices.Sorted(maps.Keys(l.Options)) {
		text += " " + quoted(option) + `="` + escapes.Replace(l.Options[option]) + `"`
	}
	return text + ";"
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`) //nolint:gochecknoglobals // a table

// quoted leaves words as they are.
func quoted(text string) string {
	if text != "" && strings.Trim(text, wordCharacters) == "" {
		return text
	}
	return `"` + escapes.Replace(text) + `"`
}

// token is a word, a quoted text, or one of the characters = ; { }.
type token struct {
	text   string
	quoted bool
}

func (t token) is(sign string) bool { return !t.quoted && t.text == sign }

// ParseLogin reads the text of sasl.jaas.config: one module, its flag, options, and a semicolon. Errors never show a value.
func ParseLogin(text string) (Login, error) {
	tokens, err := tokenize(text, wordCharacters)
	if err != nil {
		return Login{}, err
	}
	login, rest, err := readModule(tokens)
	if err == nil && len(rest) > 0 {
		err = errors.New("JAAS config property contains more than one login module, should be exactly 1")
	}
	return login, err
}

// ParseLoginFile reads a JAAS file, which has sections: NAME { MODULE FLAG OPTION="VALUE" …; … };
func ParseLoginFile(text string) (sections map[string][]Login, err error) {
	sections = map[string][]Login{}
	tokens, err := tokenize(text, wordCharacters+"*")
	for err == nil && len(tokens) > 0 {
		name := tokens[0].text
		if len(tokens) < 2 || !tokens[1].is("{") {
			return nil, fmt.Errorf("JAAS file: after %s a { is missing", name)
		}
		for tokens = tokens[2:]; err == nil && len(tokens) > 0 && !tokens[0].is("}"); {
			var login Login
			login, tokens, err = readModule(tokens)
			sections[name] = append(sections[name], login)
		}
		if err == nil && (len(tokens) < 2 || !tokens[1].is(";")) {
			return nil, fmt.Errorf("JAAS file: section %s does not end with };", name)
		}
		tokens = tokens[min(2, len(tokens)):]
	}
	return sections, err
}

func readModule(tokens []token) (login Login, rest []token, err error) {
	if len(tokens) < 2 || tokens[0].is(";") {
		return login, nil, errors.New("Login module not specified in JAAS config")
	}
	login = Login{Module: tokens[0].text, Options: map[string]string{}}
	switch strings.ToLower(tokens[1].text) {
	case "required", "requisite", "sufficient", "optional":
	default:
		return login, nil, errors.New("Login module control flag not specified in JAAS config")
	}
	for tokens = tokens[2:]; len(tokens) > 0 && !tokens[0].is(";"); tokens = tokens[3:] {
		if len(tokens) < 3 || !tokens[1].is("=") || tokens[2].is(";") {
			return login, nil, fmt.Errorf("Value not specified for key '%s' in JAAS config", tokens[0].text) //nolint:staticcheck // Kafka's text
		}
		login.Options[tokens[0].text] = tokens[2].text
	}
	if len(tokens) == 0 {
		return login, nil, errors.New("JAAS config entry not terminated by semi-colon")
	}
	return login, tokens[1:], nil
}

const wordCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-$."

// tokenize parts a text as Java's StreamTokenizer does, by which Kafka reads it.
func tokenize(text, word string) (tokens []token, err error) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		switch {
		case strings.HasPrefix(text, "//"):
			_, text, _ = strings.Cut(text, "\n")
		case strings.HasPrefix(text, "/*"):
			_, text, _ = strings.Cut(text[2:], "*/")
		case text[0] == '"', text[0] == '\'':
			var value string
			if value, text, err = unquote(text[1:], text[0]); err != nil {
				return nil, err
			}
			tokens = append(tokens, token{value, true})
		default:
			end := len(text) - len(strings.TrimLeftFunc(text, func(r rune) bool { return r > 0x9f || strings.ContainsRune(word, r) }))
			end = max(end, 1)
			tokens = append(tokens, token{text: text[:end]})
			text = text[end:]
		}
	}
	return tokens, nil
}

// unquote reads up to the closing quote.
func unquote(text string, quote byte) (value, rest string, err error) {
	signs := map[byte]byte{'a': '\a', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v'}
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == quote:
			return b.String(), text[i+1:], nil
		case c != '\\' || i+1 == len(text):
			b.WriteByte(c)
		case signs[text[i+1]] != 0:
			i++
			b.WriteByte(signs[text[i]])
		default:
			digits := octal(text[i+1:])
			if code, err := strconv.ParseUint(digits, 8, 8); err == nil {
				b.WriteRune(rune(code))
				i += len(digits)
				continue
			}
			i++
			b.WriteByte(text[i])
		}
	}
	return "", "", errors.New("a quoted value in the JAAS config has no end")
}

// octal are the digits at the beginning that make up a character: three if the first is below 4, else two.
func octal(text string) string {
	n := 0
	for n < min(3, len(text)) && text[n] >= '0' && text[n] <= '7' && (n < 2 || text[0] < '4') {
		n++
	}
	return text[:n]
}
