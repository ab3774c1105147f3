package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
	"minikafka/records/recordwriter"
)

// skippedLines is the value of --skip-lines, which resumes a CSV file. Its ranges ascend and do not overlap.
//
// A filter cannot remove the stored rows, because they may show the separator, the decimal mark or the order of a date.
type skippedLines recordwriter.Ranges

// parse adds the ranges of a flag such as 2-5,8 or @FILE.
func (l *skippedLines) parse(text string) error {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		data, err := textfile.ReadFile(path, 64<<20)
		if err != nil {
			return err
		}
		text = string(data)
	}
	var ranges recordwriter.Ranges
	for item := range strings.SplitSeq(strings.TrimSpace(text), ",") {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(to)
		if firstErr != nil || lastErr != nil || first < 1 || last < first {
			return errors.New("must be line numbers such as 2-5,8, or @FILE")
		}
		ranges = append(ranges, [2]int{first, last})
	}
	*l = l.with(ranges)
	return nil
}

// with returns the union of l and more.
func (l *skippedLines) with(more recordwriter.Ranges) (union skippedLines) {
	all := slices.Concat(recordwriter.Ranges(*l), more)
	slices.SortFunc(all, func(a, b [2]int) int { return cmp.Compare(a[0], b[0]) })
	for _, r := range all {
		if n := len(union); n > 0 && r[0]-1 <= union[n-1][1] {
			union[n-1][1] = max(union[n-1][1], r[1])
		} else {
			union = append(union, r)
		}
	}
	return union
}

// apply returns the records of next that start in other lines. next still converts all rows, to learn from them.
// An error that belongs to no row, such as io.EOF, has line 0 and is never skipped.
func (l *skippedLines) apply(next recordwriter.Source) recordwriter.Source {
	remaining := *l
	return func(r *recordwriter.Record) error {
		for {
			err := next(r)
			for len(remaining) > 0 && remaining[0][1] < r.Position.Line {
				remaining = remaining[1:]
			}
			if len(remaining) == 0 || r.Position.Line < remaining[0][0] {
				return err
			}
			*r = recordwriter.Record{}
		}
	}
}

// describeResumption names the flag that skips both l and the stored lines. A long list goes into a temporary file.
func (l *skippedLines) describeResumption(stored recordwriter.Ranges) string {
	var items []string
	for _, r := range l.with(stored) {
		items = append(items, fmt.Sprintf("%d-%d", r[0], r[1]))
	}
	value := strings.Join(items, ",")
	if len(items) > recordwriter.MaxListedRanges {
		if path, err := writeTempFile("minikafka-produce-*.txt", value+"\n"); err == nil {
			value = humanize.ShellQuote("@" + path)
		}
	}
	return "To resume, pass the whole input again with: --skip-lines " + value
}
