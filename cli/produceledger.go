package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"minikafka/internal/lib/humanize"
	"minikafka/records/recordwriter"
)

// sedScript returns the sed commands that delete ranges of lines.
func sedScript(ranges recordwriter.Ranges, separator string) string {
	commands := make([]string, len(ranges))
	for i, r := range ranges {
		commands[i] = fmt.Sprintf("%d,%dd", r[0], r[1])
	}
	return strings.Join(commands, separator)
}

// describeLedger says which records are stored, and if index has their lines, how to produce the others. skipped
// is nil unless the input is CSV.
func describeLedger(l *recordwriter.Ledger, topic string, index *recordwriter.LineIndex, skipped *skippedLines) string {
	stored, unknown := l.Ranges(recordwriter.Stored), l.Ranges(recordwriter.Unknown)
	var lines []string
	if len(stored) > 0 {
		lines = append(lines, "Stored "+stored.String())
	} else if len(unknown) == 0 {
		lines = append(lines, "No record was stored")
	}
	if len(unknown) > 0 {
		lines = append(lines, fmt.Sprintf("%v got no acknowledgement, but may be stored. To avoid duplicates, "+
			"see where each partition ends: minikafka consume %s --offset -1", unknown, humanize.Arg(topic, "TOPIC")))
	}
	if len(stored) > 0 && index.HasEmbedded {
		lines = append(lines, "To resume, remove the stored records from the input")
	} else if storedLines := index.Find(stored); storedLines != nil && skipped != nil {
		lines = append(lines, skipped.describeResumption(storedLines))
	} else if storedLines != nil {
		lines = append(lines, describeResumption(storedLines, index.IsUTF16))
	}
	return strings.Join(lines, "\n")
}

// describeResumption names a filter that omits the stored lines. A long script, which has only line numbers, goes
// into a temporary file.
func describeResumption(stored recordwriter.Ranges, isUTF16 bool) string {
	text := "To resume, pass the same input through: "
	if isUTF16 {
		text += "iconv -f UTF-16 -t UTF-8 | "
	}
	text += "sed "
	if len(stored) > recordwriter.MaxListedRanges {
		if path, err := writeTempFile("minikafka-produce-*.sed", sedScript(stored, "\n")+"\n"); err == nil {
			return text + "-f " + humanize.ShellQuote(path)
		}
	}
	return text + "'" + sedScript(stored, ";") + "'"
}

func writeTempFile(pattern, text string) (path string, err error) {
	file, err := os.CreateTemp("", pattern)
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(text)
	return file.Name(), errors.Join(err, file.Close())
}
