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

// Anonymous is the principal of unauthenticated clients.
const Anonymous = "User:ANONYMOUS"

// dnKeywords maps attribute type OIDs to their RFC 2253 keywords.
var dnKeywords = map[string]string{ //nolint:gochecknoglobals // read-only table
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

type dnAttribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

type dnAttributeSET []dnAttribute // The SET suffix makes encoding/asn1 parse a SET OF.

// DistinguishedName formats a certificate's subject like Java's X500Principal.getName, the format
// that mapping rules and ACLs expect. RDNs are in reverse order, and attribute types without a
// keyword are written as OID=#HEX.
func DistinguishedName(c *x509.Certificate) string {
	var parts []dnAttributeSET
	if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
		return c.Subject.String() // Unexpected: crypto/x509 already parsed the subject.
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

func (a dnAttribute) String() string {
	keyword, ok := dnKeywords[a.Type.String()]
	if !ok {
		keyword = a.Type.String()
	}
	var text string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); !ok || err != nil {
		return keyword + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	return keyword + "=" + escapeDNValue(text)
}

func escapeDNValue(text string) string {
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

// MappingRules maps certificate distinguished names to usernames (ssl.principal.mapping.rules).
type MappingRules []mappingRule

type mappingRule struct {
	pattern, anchored *regexp.Regexp // Nil for the DEFAULT rule.
	replacement       string
	convertCase       func(string) string
}

// lazyRegexp defers compiling a pattern until first use. Most brokers never use these patterns, and
// compiling them would delay startup.
func lazyRegexp(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

// mappingRulePattern matches one principal mapping rule.
//
//nolint:gochecknoglobals // read-only
var mappingRulePattern = lazyRegexp(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)

const ruleWhitespace = " \t\r\n"

// ParseMappingRules parses a comma-separated list of RULE:pattern/replacement/[L|U] and DEFAULT
// entries.
func ParseMappingRules(text string) (rules MappingRules, err error) {
	for rest := strings.Trim(text, ruleWhitespace); rest != ""; {
		m := mappingRulePattern().FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("ssl.principal.mapping.rules: Invalid rule: %s", rest)
		}
		rest = strings.TrimLeft(rest[len(m[0]):], ruleWhitespace)
		rule := mappingRule{replacement: m[3]}
		if m[1] == "" {
			rule.pattern, err = regexp.Compile(m[2])
			if err != nil {
				return nil, fmt.Errorf("ssl.principal.mapping.rules: Invalid rule: %s: %w (lookahead and backreferences are not supported)", m[0], err)
			}
			rule.anchored, err = regexp.Compile(`^(?:` + m[2] + `)$`)
			if err != nil {
				return nil, fmt.Errorf(`ssl.principal.mapping.rules: Invalid rule: %s: %w (\Q must be closed by \E)`,
					m[0], err)
			}
		}
		switch m[4] {
		case "L":
			rule.convertCase = strings.ToLower
		case "U":
			rule.convertCase = strings.ToUpper
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// errNoMapping indicates that no rule matches a certificate's distinguished name, which fails
// authentication.
var errNoMapping = errors.New("no rule of ssl.principal.mapping.rules matches the certificate's distinguished name")

// Username applies the first rule that matches the distinguished name dn. It fails if no rule
// matches.
func (r MappingRules) Username(dn string) (string, error) {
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
	if !r.anchored.MatchString(dn) {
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
	if r.convertCase != nil {
		return r.convertCase(b.String()), true
	}
	return b.String(), true
}

// expand writes the replacement using Java's syntax: $n is a capture group, using the longest digit
// sequence that is a valid group number, and \x is a literal x.
func (r mappingRule) expand(b *strings.Builder, dn string, match []int) {
	groups := len(match)/2 - 1
	for i := 0; i < len(r.replacement); i++ {
		c := r.replacement[i]
		if c == '\\' && i+1 < len(r.replacement) {
			i++
			b.WriteByte(r.replacement[i])
			continue
		}
		group := 0
		digits := 0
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
