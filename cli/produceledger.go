package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"minikafka/internal/lib/humanize"
	"minikafka/records/recordwriter"
)

// lineIndex maps the numbers of records to their lines. The zero value is empty.
type lineIndex struct {
	count, lastLine int
	// irregular holds the records that are not simply on the line after their predecessor.
	irregular []recordLines
	// isUnusable is true if a record has no lines, or if they cannot be deleted from the input.
	isUnusable bool
	// hasEmbedded is true if a record is part of a larger value of the input, such as an array.
	hasEmbedded bool
	// isUTF16 is true if sed would corrupt the input.
	isUTF16 bool
}

type recordLines struct{ number, first, last int }

// watch returns in, whose first read sets isUTF16.
func (x *lineIndex) watch(in io.Reader) io.Reader {
	isFirst := true
	return readerFunc(func(p []byte) (int, error) {
		n, err := in.Read(p)
		if isFirst && n > 0 {
			isFirst, x.isUTF16 = false, recordwriter.IsUTF16(p[:n])
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// add appends the next record.
func (x *lineIndex) add(p recordwriter.Position) {
	const maxIrregular = 1 << 20
	x.count++
	x.hasEmbedded = x.hasEmbedded || p.IsEmbedded && p.LastLine > 0
	x.isUnusable = x.isUnusable || p.Line == 0 || p.IsEmbedded || len(x.irregular) == maxIrregular
	if isRegular := p.Line == x.lastLine+1 && p.LastLine == p.Line; !isRegular && !x.isUnusable {
		x.irregular = append(x.irregular, recordLines{x.count, p.Line, p.LastLine})
	}
	x.lastLine = p.LastLine
}

// find returns the first and the last line of a record.
func (x *lineIndex) find(number int) (first, last int) {
	i, isIrregular := slices.BinarySearchFunc(x.irregular, number,
		func(r recordLines, n int) int { return r.number - n })
	switch {
	case isIrregular:
		return x.irregular[i].first, x.irregular[i].last
	case i == 0:
		return number, number
	}
	line := x.irregular[i-1].last + number - x.irregular[i-1].number
	return line, line
}

// sedScript returns the sed commands that delete ranges of lines.
func sedScript(ranges recordwriter.Ranges, separator string) string {
	commands := make([]string, len(ranges))
	for i, r := range ranges {
		commands[i] = fmt.Sprintf("%d,%dd", r[0], r[1])
	}
	return strings.Join(commands, separator)
}

// describeLedger says which records are stored, and if index has their lines, how to produce the others.
// index may be nil.
func describeLedger(l *recordwriter.Ledger, topic string, index *lineIndex) string {
	stored, unknown := l.Ranges(recordwriter.Stored), l.Ranges(recordwriter.Unknown)
	var lines []string
	if len(stored) > 0 {
		lines = append(lines, "Stored "+stored.String())
	} else if len(unknown) == 0 {
		lines = append(lines, "No record was stored")
	}
	if len(unknown) > 0 {
		lines = append(lines, fmt.Sprintf("%v got no acknowledgement, but may be stored. To avoid duplicates, see where "+
			"each partition ends: minikafka consume %s --offset -1", unknown, humanize.Arg(topic, "TOPIC")))
	}
	switch {
	case len(stored) == 0 || index == nil:
	case index.hasEmbedded:
		lines = append(lines, "To resume, remove the stored records from the input")
	case !index.isUnusable:
		for i, records := range stored {
			stored[i][0], _ = index.find(records[0])
			_, stored[i][1] = index.find(records[1])
		}
		lines = append(lines, describeResumption(stored, index.isUTF16))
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
