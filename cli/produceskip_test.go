package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/records/recordwriter"
)

func TestResumedCSVGivesRecordsOfWholeRun(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.run(`{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"p","type":"double"},
		{"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"note","type":"string"}]}`,
		"schema", "register", "row", "-")
	rows := []string{
		"id,p,day,note", `1,"2,5",31/01/2026,"a` + "\r" + `b"`, "X,7,01/02/2026,c", "X,1.234,03/02/2026,\"d\re\"", "",
	}
	advice := regexp.MustCompile(`again with: --skip-lines (\S+)`)
	for topic, lineEnd := range map[string]string{"lf": "\n", "cr": "\r", "crcrlf": "\r\r\n"} {
		s.runLine("topic create " + topic)
		table, args := strings.Join(rows, lineEnd), []string{"produce", topic, "--csv", "--schema", "row"}
		var skip []string
		for _, id := range []string{"2", "3"} {
			output := s.run(table, append(args, skip...)...)
			require.Regexp(t, advice, output)
			table = strings.Replace(table, "X", id, 1)
			skip = []string{"--skip-lines", advice.FindStringSubmatch(output)[1]}
		}
		require.Empty(t, s.run(table, append(args, skip...)...))
		require.Equal(t,
			"id,p,day,note\n1,2.5,2026-01-31,\"a\rb\"\n2,7,2026-02-01,c\n3,1234,2026-02-03,\"d\re\"\n",
			s.runLine("consume "+topic+" --select id,p,day,note -o csv"), topic)
	}
	require.Contains(t, s.run("a\n", "produce", "lf", "--skip-lines", "1"), "requires --csv")
}

func TestSkippedLinesParseTheirAdvice(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var lines, parsed skippedLines
	require.NoError(t, lines.parse("8,2-5,3-4,6"))
	require.Equal(t, skippedLines{{2, 6}, {8, 8}}, lines)
	for _, text := range []string{"", "0", "5-2", "2-", "a"} {
		require.Error(t, lines.parse(text), text)
	}
	var stored recordwriter.Ranges
	for i := range recordwriter.MaxListedRanges {
		stored = append(stored, [2]int{10 + 2*i, 10 + 2*i})
	}
	_, value, _ := strings.Cut(lines.describeResumption(stored), "--skip-lines ")
	require.Contains(t, value, "@")
	require.NoError(t, parsed.parse(strings.Trim(value, "'")))
	require.Equal(t, lines.with(stored), parsed)
}
