package recordwriter

import (
	"fmt"
	"strings"

	"minikafka/internal/lib/humanize"
)

// MaxListedRanges limits the ranges of record numbers in a message.
const MaxListedRanges = 10

// Outcome is what a Writer knows about a record.
type Outcome byte

// The outcomes of a record.
const (
	NotStored Outcome = iota
	Stored
	Unknown // It has no acknowledgement, but may have reached the broker.
)

// Ledger holds the outcomes of records by their numbers, which count from 1. Partitions acknowledge
// independently, so the stored records need not be the first ones.
type Ledger struct {
	storedPrefix int       // The records up to this number are stored.
	rest         []Outcome // The outcomes of the following ones.
}

// Set sets the outcome of a record that has none yet.
func (l *Ledger) Set(number int, outcome Outcome) {
	i := number - l.storedPrefix - 1
	if i == 0 && len(l.rest) == 0 && outcome == Stored { // The usual case needs no memory.
		l.storedPrefix++
		return
	}
	for len(l.rest) <= i {
		l.rest = append(l.rest, NotStored)
	}
	l.rest[i] = outcome
	for len(l.rest) > 0 && l.rest[0] == Stored {
		l.storedPrefix++
		l.rest = l.rest[1:]
	}
}

// Ranges holds the first and the last number of each run of records.
type Ranges [][2]int

// Ranges returns the records that are stored, or those that are unknown.
func (l *Ledger) Ranges(outcome Outcome) (ranges Ranges) {
	if outcome == Stored && l.storedPrefix > 0 {
		ranges = Ranges{{1, l.storedPrefix}}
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

// Count returns the number of records.
func (ranges Ranges) Count() (count int) {
	for _, r := range ranges {
		count += r[1] - r[0] + 1
	}
	return count
}

// String returns the count and the numbers of the records, such as "3 records (1-2, 7)".
func (ranges Ranges) String() string {
	var listed []string
	for i, r := range ranges {
		switch {
		case i == MaxListedRanges:
			listed = append(listed, "…")
		case i > MaxListedRanges:
		case r[0] == r[1]:
			listed = append(listed, fmt.Sprint(r[0]))
		default:
			listed = append(listed, fmt.Sprintf("%d-%d", r[0], r[1]))
		}
	}
	return fmt.Sprintf("%s (%s)", humanize.Count(ranges.Count(), "record"), strings.Join(listed, ", "))
}
