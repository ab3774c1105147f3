package security

import (
	"crypto/x509"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// testdata/names.tsv holds DER-encoded names and the output of Java 17's X500Principal.getName.
func TestDistinguishedNameMatchesJavaFormat(t *testing.T) {
	text, err := os.ReadFile("testdata/names.tsv")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		der, want, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		raw, err := hex.DecodeString(der)
		require.NoError(t, err)
		require.Equal(t, want, DistinguishedName(&x509.Certificate{RawSubject: raw}))
	}
}

// The expected usernames were recorded from Apache Kafka.
func TestPrincipalMappingRulesMatchKafka(t *testing.T) {
	const multipleRules = `RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, ` +
		`RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L, DEFAULT`
	for _, c := range []struct{ rules, dn, name string }{
		{multipleRules, "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "serviceuser"},
		{multipleRules, "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown", "adminuser@admin"},
		{multipleRules, "CN=Foo,O=Bar", "foo"},
		{multipleRules, "O=Bar", "O=Bar"},
		{`RULE:CN=([^,]*)/$1/,DEFAULT`, "CN=Foo,O=Bar", "CN=Foo,O=Bar"},
		{`RULE:^CN=(.*?),O=(.*)$/$1-$2-$3/U`, "CN=Foo,O=Bar", "FOO-BAR-$3"},
		{`RULE:^CN=(.*?),O=(.*)$/$1x\/$12/`, "CN=Foo,O=Bar", "Foox/Foo2"},
		{"DEFAULT", "CN=Foo", "CN=Foo"},
	} {
		rules, err := ParseMappingRules(c.rules)
		require.NoError(t, err, c.rules)
		name, err := rules.Username(c.dn)
		require.NoError(t, err)
		require.Equal(t, c.name, name, c.rules)
	}
}

func TestParseMappingRulesRejectsInvalidRules(t *testing.T) {
	for _, text := range []string{
		"RULE:^CN=(.*)$/$1", "rule:a/b/", "RULE:a/b/X", "DEFAULT DEFAULT", "RULE:(a/b/", `RULE:(?=a)/b/`, "/X",
	} {
		_, err := ParseMappingRules(text)
		require.ErrorContains(t, err, "ssl.principal.mapping.rules: Invalid rule", text)
	}
}

func TestPrincipalMappingFailsWhenNoRuleMatches(t *testing.T) {
	for _, text := range []string{"", "RULE:^CN=x$/y/"} {
		rules, err := ParseMappingRules(text)
		require.NoError(t, err)
		_, err = rules.Username("CN=Foo")
		require.ErrorIs(t, err, errNoMapping)
	}
}

func FuzzMappingRules(f *testing.F) {
	f.Add(`RULE:^CN=(.*?),O=(.*)$/$1-$2-$3/U, DEFAULT`, "CN=Foo,O=Bar")
	f.Add(`RULE:()\//$$0\\$/L`, "")
	f.Fuzz(func(t *testing.T, text, dn string) {
		rules, err := ParseMappingRules(text)
		if err == nil {
			_, _ = rules.Username(dn)
		}
	})
}

func TestParseMappingRulesRejectsUnterminatedQuote(t *testing.T) {
	_, err := ParseMappingRules(`RULE:CN=\Qa.b/user/`)
	require.ErrorContains(t, err, "Invalid rule")
}
