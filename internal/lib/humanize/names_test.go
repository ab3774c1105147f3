package humanize

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNameQuotesOnlyWhatCouldMislead(t *testing.T) {
	for _, name := range []string{"billing", "User:CN=a,OU=b", "订单-消费者", "Größe", "שלום", `CORP\alice`, "a$(b)", "-x"} {
		require.Equal(t, name, Name(name))
	}
	for name, want := range map[string]string{
		"":                 `""`,
		"订单 服务":            `"订单 服务"`,
		"a   b":            `"a \x20 b"`,
		`"a"\n`:            `"\"a\"\\n"`,
		"a\r\n\tb":         `"a\r\n\tb"`,
		"\x1b[2J\u009b":    `"\x1b[2J\u009b"`,
		"a\u202eb\u2028":   `"a\u202eb\u2028"`,
		"a\u200b\u00a0":    `"a\u200b\u00a0"`,
		"\u3164\u2800":     `"\u3164\u2800"`,
		"\ufe0f\U000e0041": `"\ufe0f\U000e0041"`,
		"a\xff\xe8\xae":    `"a\xff\xe8\xae"`,
	} {
		require.Equal(t, want, Name(name))
		unquoted, err := strconv.Unquote(want)
		require.NoError(t, err)
		require.Equal(t, name, unquoted)
	}
	require.Equal(t, `a, "b c"`, Names([]string{"a", "b c"}, ", "))
}

func TestNameTruncatesLongNames(t *testing.T) {
	longest := strings.Repeat("a", maxNameBytes)
	require.Equal(t, longest, Name(longest))
	require.Equal(t, `"`+longest+`"... (513 bytes)`, Name(longest+"a"))
	require.Equal(t, `"`+strings.Repeat("订", 171)+`"... (3000 bytes)`, Name(strings.Repeat("订", 1000)))
	require.Equal(t, `"`+strings.Repeat(`\x00`, 128)+`"... (32767 bytes)`, Name(strings.Repeat("\x00", 32767)))
}

func TestArgReplacesUnsafeNames(t *testing.T) {
	for _, name := range []string{"a", "_schemas", "team-a.v2", "User:alice@example.com", ":.ctx:a/b"} {
		require.Equal(t, name, Arg(name, "NAME"))
	}
	unsafe := []string{"", "-x", "--yes", "@a", "/a", "订单", "a\xff", strings.Repeat("a", 256)}
	for _, char := range " \t\n\x00!\"#$%&'()*+,;<=>?[\\]^`{|}~" {
		unsafe = append(unsafe, "a"+string(char)+"b")
	}
	for _, name := range unsafe {
		require.Equal(t, "NAME", Arg(name, "NAME"), "%q", name)
	}
}

func TestSprintfLetsOnlyFormatStartLines(t *testing.T) {
	require.Equal(t, "a b\t订单   7\n", Sprintf("%s\t%-*s %d\n", "a b", 4, "订单", 7))
	require.Equal(t, `"a\nb" "[\x1b]"`, Sprintf("%s %v", "a\nb", []string{"\x1b"}))
	require.Equal(t, "a\nb c\nd", Sprintf("%s %v", Lines("a\nb"), errors.New("c\nd")))
}

func TestLineEscapesInvisibleCharacters(t *testing.T) {
	require.Equal(t, `group "订单" \ a\n\u200b\xffb`, Line("group \"订单\" \\ a\n\u200b\xffb"))
}
