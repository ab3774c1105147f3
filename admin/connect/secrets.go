package connect

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
)

// This file hides the secrets of a connector. Any plugin can define any config, so the rule fails closed: a value is
// secret unless both its key and its form are known to be harmless.

// hidden replaces a secret.
const hidden = "[hidden]"

// secretWords is the pattern of the words that label a secret, in a key or in a message.
const secretWords = `(?:pass(?:w|phrase|code|\b)|pwd|secret|token|credential|jaas|authorization|signature|` +
	`(?:api|access|account|private|shared)[._-]?key)`

type patternSet struct {
	secretKey, publicKey, numericKey, urlKey, publicValue, url, optionName *regexp.Regexp
	frame, header, exceptionClass, pem, labeled, login, proseWord, escape  *regexp.Regexp
}

// patterns compiles the expressions on first use, so that they cost an idle broker no memory.
//
//nolint:gochecknoglobals // Read-only table.
var patterns = sync.OnceValue(func() *patternSet {
	const class = `(?:[a-z]\w*\.)+([A-Z][\w$]*(?:Exception|Error|Throwable)[\w$]*)`
	return &patternSet{
		secretKey: regexp.MustCompile(`(?i)` + secretWords),
		publicKey: regexp.MustCompile(`^(?:transforms|predicates|file)$|(?:^|\.)(?:` +
			`class|converter|type|mode|format|strategy|protocol|mechanism|tolerance|predicate|timezone|region|` +
			`delim|delimiter|separator|` +
			`topics?|topics\.regex|topic\.prefix|group\.id|offset\.reset|isolation\.level|bootstrap\.servers|` +
			`host|hostname|dbname|database|collection|tables?|fields?|whitelist|blacklist|(?:in|ex)clude\.list|` +
			`(?:topic|table|column|slot|plugin|publication|server|bucket|schema|database)\.name)$`),
		numericKey: regexp.MustCompile(
			`\.(?:ms|seconds|max|size|bytes|port|count|retries|records|rows|partitions|factor|timeout|interval)$`),
		urlKey:      regexp.MustCompile(`(?i)(?:ur[il]s?|endpoint|connection\.string)$`),
		publicValue: regexp.MustCompile(`^(?:[\pL\pN _.,/\\*+?^$|()\[\]-]|:\d{1,5}\b)*$`),
		// An @ after the hosts could end a password that has a slash.
		url: regexp.MustCompile(
			`^([a-z][a-z\d+:]*://)([^@/?;=\s]*@)?([\w.-]+(?::\d+)?(?:,[\w.-]+(?::\d+)?)*)(?:([/?;])([^@]*))?$`),
		optionName: regexp.MustCompile(
			`\S+LoginModule\s+\w+|(?i:\b(?:user|username|password)\s*=)|"\w{4,}"\s*:|\$\{[^}]*:[^}]*\}`),

		frame:          regexp.MustCompile(`^\s+(?:at [\w.$/<>@-]+\([\w .:$-]*\)|\.\.\. \d+ more)\s*$`),
		header:         regexp.MustCompile(`^\s*(?:Caused by: |Suppressed: )?(?:` + class + `(?:: |\s*$))*`),
		exceptionClass: regexp.MustCompile(class),
		pem:            regexp.MustCompile(`(?s)-----BEGIN .*?(?:-----END [A-Z ]*-----|$)`),
		labeled: regexp.MustCompile(
			`(?i)(` + secretWords + `[\w.-]*\\?["']?\s*[=:]\s*|\b(?:Basic|Bearer) |\bInvalid value )\S.*?` +
				`( for configuration |$)`),
		escape:    regexp.MustCompile(`\\(?:u[[:xdigit:]]{4}|[nrt])|(?:%[[:xdigit:]]{2})+`),
		login:     regexp.MustCompile(`[:/].*@`),
		proseWord: regexp.MustCompile(`^\(?(?:\p{Lu}?\p{Ll}*(?:'[st])?|\p{Lu}+|\d{1,3})[.,:;)]*$`),
	}
})

// publicValue returns the part of a config's value that can be shown.
func publicValue(key, value string) string {
	p := patterns()
	text := strings.TrimSpace(value)
	isNumber := strings.Trim(text, "-0123456789") == ""
	switch {
	case text == "", key == "name":
		return value
	case p.secretKey.MatchString(key):
		return hidden
	case strings.EqualFold(text, "true"), strings.EqualFold(text, "false"), isNumber && p.numericKey.MatchString(key),
		p.publicKey.MatchString(key) && p.publicValue.MatchString(text):
		return value
	case p.urlKey.MatchString(key):
		return publicURL(text)
	}
	return hidden
}

// publicURL returns only the scheme and the hosts of a URL. Drivers accept a password in each of the other parts.
func publicURL(text string) string {
	match := patterns().url.FindStringSubmatch(text)
	if match == nil {
		return hidden
	}
	scheme, login, hosts, separator, rest := match[1], match[2], match[3], match[4], match[5]
	if login != "" {
		login = hidden + "@"
	}
	if rest != "" {
		rest = hidden
	}
	return scheme + login + hosts + separator + rest
}

// windowBytes is the length of the part by which a long secret is recognized if it is truncated or embedded.
const windowBytes = 8

// redactor hides the secrets of one connector in stack traces and messages.
//
// A message rarely has a value as the config has it: a driver takes the password out of a URL, and escapes or
// truncates it. So the redactor hides each word that shares a run of letters and digits with a secret.
type redactor struct {
	values *strings.Replacer // Hides the whole values that runs cannot find.
	runs   map[string]bool   // The short runs of the secrets, and each window of the long ones.
	public map[string]bool   // The values that the config shows.
	// isStrict is true if a secret is unknown, because a config provider supplies it or the worker withholds it.
	isStrict bool
}

func newRedactor(config map[string]string) *redactor {
	r := &redactor{runs: map[string]bool{}, public: map[string]bool{}, isStrict: len(config) == 0}
	var replacements []string
	for key, value := range config {
		shown := publicValue(key, value)
		switch {
		case value == hidden, strings.HasPrefix(value, "***"):
			r.isStrict = true
			continue
		case shown == value:
			r.public[value] = true
			continue
		case strings.Contains(value, "${") && strings.Contains(value, ":"):
			r.isStrict = true
		case !strings.ContainsFunc(value, isAlphanumeric):
			replacements = append(replacements, strings.TrimSpace(value), hidden)
		}
		secret := value
		if match := patterns().url.FindStringSubmatch(value); match != nil && shown != hidden {
			secret = match[2] + " " + match[5]
		}
		// The "is" of a query and the "1" of a version would make every message unreadable.
		minBytes := 1
		isNumber := strings.Trim(value, "0123456789") == ""
		if (isNumber || strings.HasSuffix(key, "query")) && !patterns().secretKey.MatchString(key) {
			minBytes = 3
		}
		// The names in "user=a&password=b" are words of many messages.
		r.addRuns(patterns().optionName.ReplaceAllString(secret, " "), minBytes)
	}
	r.values = strings.NewReplacer(replacements...)
	return r
}

func (r *redactor) addRuns(secret string, minBytes int) {
	for _, run := range runsOf(secret) {
		if len(run) >= minBytes && len(run) < windowBytes {
			r.runs[run] = true
		}
		for i := range len(run) - windowBytes + 1 {
			r.runs[run[i:i+windowBytes]] = true
		}
	}
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// runsOf returns the runs of letters and digits in text, both as it is and without its URL and JSON escapes.
func runsOf(text string) []string {
	if strings.ContainsAny(text, `%\`) {
		text += " " + patterns().escape.ReplaceAllStringFunc(text, func(escape string) string {
			fromURL, _ := url.PathUnescape(escape) // The pattern matches only valid escapes.
			fromJSON, _ := strconv.Unquote(`"` + fromURL + `"`)
			return cmp.Or(fromJSON, fromURL)
		})
	}
	return strings.FieldsFunc(text, func(r rune) bool { return !isAlphanumeric(r) })
}

// redact returns a stack trace or a message without secrets. It keeps the frames and the names of exceptions: they
// are code, and a gap in "io.debezium" would reveal the password "debezium".
func (r *redactor) redact(text string) string {
	p := patterns()
	lines := strings.Split(p.pem.ReplaceAllString(text, hidden), "\n")
	for i, line := range lines {
		if p.frame.MatchString(line) {
			continue
		}
		header := p.header.FindString(line)
		lines[i] = header + r.redactMessage(line[len(header):])
	}
	return strings.Join(lines, "\n")
}

// redactMessage also hides the rest of a line after a label such as "password=". That value can have spaces, and need
// not be in the connector's config.
func (r *redactor) redactMessage(line string) string {
	match := patterns().labeled.FindStringSubmatchIndex(line)
	if match == nil {
		return r.redactWords(line)
	}
	labelEnd, valueEnd := match[3], match[4]
	return strings.TrimSuffix(r.redactWords(line[:labelEnd]), hidden) + hidden + r.redactMessage(line[valueEnd:])
}

func (r *redactor) redactWords(text string) string {
	words := strings.Split(text, " ")
	for i, word := range words {
		words[i] = r.redactWord(word)
	}
	return r.values.Replace(strings.Join(words, " ")) // Replacing a ":" earlier would disguise a URL.
}

// redactWord returns the part of a word that can be shown.
func (r *redactor) redactWord(word string) string {
	p := patterns()
	bare := strings.TrimRight(strings.TrimLeft(word, `"'([`), `"')].,:;`)
	if strings.Contains(bare, "://") {
		word = strings.Replace(word, bare, publicURL(bare), 1)
	} else if p.login.MatchString(word) {
		return hidden
	}
	if r.isStrict && !r.public[bare] && !p.proseWord.MatchString(word) {
		return hidden
	}
	if slices.ContainsFunc(runsOf(strings.ReplaceAll(word, hidden, " ")), r.isSecret) {
		return hidden
	}
	return word
}

// isSecret reports whether a run is part of a secret, or looks like a token or like a secret in Base64.
func (r *redactor) isSecret(run string) bool {
	const minTokenBytes = 20
	if r.runs[run] || len(run) >= minTokenBytes && strings.ContainsFunc(run, unicode.IsDigit) {
		return true
	}
	for i := range len(run) - windowBytes + 1 {
		if r.runs[run[i:i+windowBytes]] {
			return true
		}
	}
	return false
}
