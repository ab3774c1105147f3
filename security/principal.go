package security

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// Anonymous is a client that has not said who it is.
const Anonymous = "User:ANONYMOUS"

// keywords are the attribute types that have names in RFC 2253.
var keywords = map[string]string{ //nolint:gochecknoglobals // a table
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

type attributeSET []attribute // the package asn1 goes by the name's end

// DistinguishedName is a certificate's subject as Java writes it, which mapping rules and ACLs are made for: the last part
// first, and a type without a keyword as oid=#hex of its value.
func DistinguishedName(c *x509.Certificate) string {
	var parts []attributeSET
	if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
		return c.Subject.String() // x509 has read it before
	}
	var b strings.Builder
	for i := len(parts) - 1; i >= 0; i-- {
		for j, a := range parts[i] {
			if j > 0 {
				b.WriteByte('+')
			}
			b.WriteString(a.String())
		}
		if i > 0 {
			b.WriteByte(',')
		}
	}
	return b.String()
}

func (a attribute) String() string {
	keyword, ok := keywords[a.Type.String()]
	if !ok {
		keyword = a.Type.String()
	}
	var text string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); !ok || err != nil {
		return keyword + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	return keyword + "=" + escaped(text)
}

func escaped(text string) string {
	var b strings.Builder
	inner := strings.TrimLeft(text, " \r")
	lead := len(text) - len(inner)
	trail := lead + len(strings.TrimRight(inner, " \r"))
	for i, c := range text {
		switch {
		case c == 0:
			b.WriteString(`\00`)
			continue
		case i < lead, i >= trail, strings.ContainsRune(`,=+<>#;"\`, c):
			b.WriteByte('\\')
		}
		b.WriteRune(c)
	}
	return b.String()
}

// MappingRules make names of users from names of certificates: ssl.principal.mapping.rules.
type MappingRules []mappingRule

type mappingRule struct {
	pattern, whole *regexp.Regexp // nil: DEFAULT
	replacement    string
	change         func(string) string
}

// lazyRegexp is compiled at its first use: most brokers need none, and each would delay their start.
func lazyRegexp(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

// ruleForm is one rule.
//
//nolint:gochecknoglobals // never changed
var ruleForm = lazyRegexp(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)

const ruleSpace = " \t\r\n"

// ParseMappingRules reads RULE:pattern/replacement/[L|U] and DEFAULT, with commas between.
func ParseMappingRules(text string) (rules MappingRules, err error) {
	for rest := strings.Trim(text, ruleSpace); rest != ""; {
		m := ruleForm().FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("ssl.principal.mapping.rules: Invalid rule: %s", rest)
		}
		rest = strings.TrimLeft(rest[len(m[0]):], ruleSpace)
		rule := mappingRule{replacement: m[3]}
		if m[1] == "" {
			if rule.pattern, err = regexp.Compile(m[2]); err != nil {
				return nil, fmt.Errorf("ssl.principal.mapping.rules: Invalid rule: %s: %w (look-ahead and back references are not known here)", m[0], err)
			}
			rule.whole = regexp.MustCompile(`^(?:` + m[2] + `)$`)
		}
		switch m[4] {
		case "L":
			rule.change = strings.ToLower
		case "U":
			rule.change = strings.ToUpper
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// errNoMapping says that no rule is for the certificate's name. Its owner is not let in.
var errNoMapping = errors.New("no rule of ssl.principal.mapping.rules matches the certificate's name")

// Name is the user's name for a certificate's.
func (r MappingRules) Name(dn string) (string, error) {
	for _, rule := range r {
		if name, ok := rule.apply(dn); ok {
			return name, nil
		}
	}
	return "", fmt.Errorf("%w: %s", errNoMapping, dn)
}

func (r mappingRule) apply(dn string) (name string, ok bool) {
	if r.pattern == nil {
		return dn, true
	}
	if !r.whole.MatchString(dn) {
		return "", false
	}
	var b strings.Builder
	end := 0
	for _, m := range r.pattern.FindAllStringSubmatchIndex(dn, -1) {
		b.WriteString(dn[end:m[0]])
		r.expand(&b, dn, m)
		end = m[1]
	}
	b.WriteString(dn[end:])
	if r.change != nil {
		return r.change(b.String()), true
	}
	return b.String(), true
}

// expand writes the replacement as Java does: $n is a group, as many digits as make one; \x is x.
func (r mappingRule) expand(b *strings.Builder, dn string, match []int) {
	groups := len(match)/2 - 1
	for i := 0; i < len(r.replacement); i++ {
		c := r.replacement[i]
		if c == '\\' && i+1 < len(r.replacement) {
			i++
			b.WriteByte(r.replacement[i])
			continue
		}
		group, digits := 0, 0
		for c == '$' && i+digits+1 < len(r.replacement) {
			d := r.replacement[i+digits+1]
			if d < '0' || d > '9' || group*10+int(d-'0') > groups {
				break
			}
			group = group*10 + int(d-'0')
			digits++
		}
		if digits == 0 {
			b.WriteByte(c)
			continue
		}
		i += digits
		if from := match[2*group]; from >= 0 {
			b.WriteString(dn[from:match[2*group+1]])
		}
	}
}
