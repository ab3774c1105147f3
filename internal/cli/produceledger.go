package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"minikafka/internal/lib/humanize"
)

// maxListedRanges limits the ranges of record numbers in a message.
const maxListedRanges = 10

// recordOutcome is what produce knows about a record.
type recordOutcome byte

const (
	recordNotStored recordOutcome = iota
	recordStored
	recordUnknown // It has no acknowledgement, but may have reached the broker.
)

// produceLedger holds the outcomes of records by their numbers, which count from 1. Partitions acknowledge
// independently, so the stored records need not be the first ones.
type produceLedger struct {
	storedPrefix int             // The records up to this number are stored.
	rest         []recordOutcome // The outcomes of the following ones.
	hasUnknown   bool
}

func (l *produceLedger) set(number int, outcome recordOutcome) {
	l.hasUnknown = l.hasUnknown || outcome == recordUnknown
	i := number - l.storedPrefix - 1
	if i == 0 && len(l.rest) == 0 && outcome == recordStored { // The usual case needs no memory.
		l.storedPrefix++
		return
	}
	for len(l.rest) <= i {
		l.rest = append(l.rest, recordNotStored)
	}
	l.rest[i] = outcome
	for len(l.rest) > 0 && l.rest[0] == recordStored {
		l.storedPrefix++
		l.rest = l.rest[1:]
	}
}

// recordRanges holds the first and the last number of each run of records.
type recordRanges [][2]int

// ranges returns the records that are stored, or those that are unknown.
func (l *produceLedger) ranges(outcome recordOutcome) (ranges recordRanges) {
	if outcome == recordStored && l.storedPrefix > 0 {
		ranges = recordRanges{{1, l.storedPrefix}}
	}
	for i, other := range l.rest {
		switch number, last := l.storedPrefix+1+i, len(ranges)-1; {
		case other != outcome:
		case last >= 0 && ranges[last][1] == number-1:
			ranges[last][1] = number
		default:
			ranges = append(ranges, [2]int{number, number})
		}
	}
	return ranges
}

// String returns the count and the numbers of the records, such as "3 records (1-2, 7)".
func (ranges recordRanges) String() string {
	count := 0
	var listed []string
	for i, r := range ranges {
		count += r[1] - r[0] + 1
		switch {
		case i == maxListedRanges:
			listed = append(listed, "…")
		case i > maxListedRanges:
		case r[0] == r[1]:
			listed = append(listed, fmt.Sprint(r[0]))
		default:
			listed = append(listed, fmt.Sprintf("%d-%d", r[0], r[1]))
		}
	}
	return fmt.Sprintf("%s (%s)", humanize.Count(count, "record"), strings.Join(listed, ", "))
}

// sedScript returns the sed commands that delete the lines of the records.
func (ranges recordRanges) sedScript(separator string) string {
	commands := make([]string, len(ranges))
	for i, r := range ranges {
		commands[i] = fmt.Sprintf("%d,%dd", r[0], r[1])
	}
	return strings.Join(commands, separator)
}

// describe says which records are stored, and for records from lines, how to produce the others.
func (l *produceLedger) describe(topic string, isFromLines bool) string {
	stored := l.ranges(recordStored)
	var lines []string
	if len(stored) > 0 {
		lines = append(lines, "Stored "+stored.String())
	} else if !l.hasUnknown {
		lines = append(lines, "No record was stored")
	}
	if l.hasUnknown {
		lines = append(lines, fmt.Sprintf("%v got no acknowledgement, but may be stored. To avoid duplicates, see where "+
			"each partition ends: minikafka consume %s --offset -1", l.ranges(recordUnknown), humanize.Arg(topic, "TOPIC")))
	}
	if len(stored) > 0 && isFromLines {
		lines = append(lines, describeResumption(stored))
	}
	return strings.Join(lines, "\n")
}

// describeResumption names a filter that omits the stored lines. A long script, which has only line numbers, goes
// into a temporary file.
func describeResumption(stored recordRanges) string {
	const text = "To resume, pass the same input through: sed "
	if len(stored) > maxListedRanges {
		if path, err := writeTempFile("minikafka-produce-*.sed", stored.sedScript("\n")+"\n"); err == nil {
			return text + "-f " + humanize.ShellQuote(path)
		}
	}
	return text + "'" + stored.sedScript(";") + "'"
}

func writeTempFile(pattern, text string) (path string, err error) {
	file, err := os.CreateTemp("", pattern)
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(text)
	return file.Name(), errors.Join(err, file.Close())
}
