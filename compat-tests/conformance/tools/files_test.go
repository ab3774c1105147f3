package tools

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fileCommand is a command line that ends with the option for a file, and the files to give it.
type fileCommand struct {
	line string
	// Both tools accept the first files, with the same output, and reject the second.
	accepted, rejected []string
	// Mini Kafka reads these like the first accepted file. Kafka rejects or misreads them.
	onlyHere []string
}

func fileCommands() []fileCommand {
	list := func(entries string) string { return `{"version":1,"partitions":[` + entries + `]}` }
	const valid = `{"topic":"f","partition":0,"offset":0,"replicas":[1]}`
	invalid := []string{
		"", "[]", "null", "{}", `{"partitions":null}`, list(valid + ","), list(valid + "," + valid), list("null"),
		list(`{"topic":"f","partiton":1,"offset":1,"replicas":[1]}`),
		list(`{"topic":"f","Partition":0,"offset":1,"replicas":[1]}`),
		list(`{"topic":"f","partition":null,"offset":1,"replicas":[1]}`),
		list(`{"topic":"f","partition":"0","offset":1,"replicas":[1]}`),
		list(`{"topic":"f","partition":0.0,"offset":1,"replicas":[1]}`),
		list(`{"partition":0,"offset":1,"replicas":[1]}`),
	}
	accepted := []string{
		list(valid), "\r\n{\t\"partitions\":\r\n[" + valid + "],\"note\":null}\r\n", list(valid) + "\ntext",
		list(`{"topic":"f","partition":7,"partition":0,"offset":0,"replicas":[1]}`),
	}
	marked := []string{"\ufeff" + list(valid), asUTF16(list(valid))}
	const separator = "print.offset=true\nkey.separator"
	return []fileCommand{{
		line:     "kafka-delete-records --offset-json-file",
		accepted: accepted, onlyHere: marked,
		rejected: append(slices.Clone(invalid), list(`{"topic":"f","partition":0}`),
			`{"version":2,"partitions":[`+valid+`]}`, `{"version":null,"partitions":[`+valid+`]}`),
	}, {
		line:     "kafka-leader-election --election-type preferred --path-to-json-file",
		accepted: append([]string{list(valid), list("")}, accepted...), rejected: invalid, onlyHere: marked,
	}, {
		line:     "kafka-reassign-partitions --execute --reassignment-json-file",
		accepted: accepted, onlyHere: marked,
		rejected: append(slices.Clone(invalid), list(`{"topic":"f","partition":0}`),
			list(`{"topic":"f","partition":0,"replicas":[null]}`),
			list(`{"topic":"f","partition":0,"replicas":[1],"log_dirs":null}`)),
	}, {
		line:     "kafka-reassign-partitions --generate --broker-list 1 --topics-to-move-json-file",
		accepted: []string{`{"topics":[{"topic":"f"}]}`},
		rejected: []string{`{"topics":["f"]}`, `{"topics":[{"name":"f"}]}`},
	}, {
		line: "kafka-consumer-groups --group g --reset-offsets --dry-run --from-file",
		accepted: []string{
			"f,0,1\n", "f,0,1", "f,0,1\r\n", "f,0,1\n\n", "\"f\",\"0\",\"1\"\n", "f, 0, 1\n", "f,0,1,\n", "g,f,0,1\n",
			"f,0,2\nf,0,1\n", "\"a,b\",f,0,2\n\"order service\",f,0,2\ng,f,0,1\n",
		},
		rejected: []string{"topic,partition,offset\nf,0,1\n", "f,0,x\n", "\"f,0,1\n", "g,f,0,1,2\n", "other,f,0,1\n"},
		onlyHere: []string{"\ufeffg,f,0,1\n", asUTF16("f,0,1\r\n"), "f;0;1\n"},
	}, {
		line: "kafka-console-consumer --topic f --partition 0 --offset 0 --max-messages 1 --formatter-config",
		accepted: []string{
			separator + "=|", separator + " : | \r\n", separator + " \\\n  a\\\n  #b\\\\\n", separator + `=\u00e9\=\q\`,
			"# caf\xe9 \\\n! note\r" + separator + "=a\nkey.separator=b",
		},
		rejected: []string{separator + `=C:\users`},
		onlyHere: []string{"\ufeff" + separator + "=|", asUTF16(separator + "=|")},
	}}
}

// asUTF16 encodes ASCII as Windows does.
func asUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// compareFiles gives the same files to Apache Kafka's tools and to those in dir.
func compareFiles(t *testing.T, kafka *javaToolRunner, dir, broker string) {
	t.Helper()
	newStep := func(line string, arguments ...string) step {
		words := strings.Fields(line)
		return step{tool: words[0], arguments: append(append(words[1:], arguments...), "--bootstrap-server", broker)}
	}
	resetCluster(t, broker)
	produce := newStep("kafka-console-producer --topic f --sync")
	produce.input = "a\nb\nc\n"
	require.Zero(t, runMiniKafkaTool(t, dir, produce).status)

	isRejection := func(r toolResult) bool { return r.status != 0 || strings.Contains(r.out, "Error") }
	file := filepath.Join(t.TempDir(), "file")
	for _, c := range fileCommands() {
		s := newStep(c.line, file)
		run := func(text string) (want, got toolResult) {
			require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
			return kafka.run(t, s), runMiniKafkaTool(t, dir, s)
		}
		var outputs []string
		for _, text := range c.accepted {
			want, got := run(text)
			assert.False(t, isRejection(want), "%s %q: %v", c.line, text, want)
			assert.Equal(t, normalizeResult(s, want), normalizeResult(s, got), "%s %q", c.line, text)
			outputs = append(outputs, normalizeResult(s, want))
		}
		for _, text := range c.rejected {
			want, got := run(text)
			assert.True(t, isRejection(want), "Kafka: %s %q: %v", c.line, text, want)
			assert.True(t, isRejection(got), "Mini Kafka: %s %q: %v", c.line, text, got)
		}
		for _, text := range c.onlyHere {
			want, got := run(text)
			assert.NotEqual(t, outputs[0], normalizeResult(s, want), "Kafka: %s %q", c.line, text)
			assert.Equal(t, outputs[0], normalizeResult(s, got), "Mini Kafka: %s %q", c.line, text)
		}
	}
	earliest := runMiniKafkaTool(t, dir, newStep("kafka-get-offsets --topic f --time earliest"))
	require.Equal(t, "f:0:0\n", earliest.out, "a rejected file has deleted records")
}
