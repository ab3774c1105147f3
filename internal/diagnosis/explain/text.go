package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
)

func (p partitionKey) String() string {
	return fmt.Sprintf("%s-%d", humanize.Name(p.topic), p.partition)
}

// Subject returns the name under which a timeline lists the entry.
func (e *Entry) Subject() string {
	if e.Client == (activity.Client{}) {
		return "(broker)"
	}
	return clientName(e.Client)
}

// rawClientName returns the client ID, or the host if it has none.
func rawClientName(c activity.Client) string { return cmp.Or(c.ID, c.Host) }

// clientName formats the client ID, or the host if it has none.
func clientName(c activity.Client) string {
	if c.ID == "" {
		return "a client on " + c.Host
	}
	return humanize.Name(c.ID)
}

func memberName(c activity.Client) string { return humanize.Name(c.ID) + " on " + c.Host }

func (c recordCount) String() string {
	if c.isBound {
		return "up to " + humanize.Count(c.n, "record")
	}
	return humanize.Count(c.n, "record")
}

// perhaps returns a sentence that lists possible causes.
func perhaps(causes ...string) string {
	last := len(causes) - 1
	if last == 0 {
		return "Perhaps " + causes[0] + "."
	}
	return "Perhaps " + strings.Join(causes[:last], ", ") + ", or " + causes[last] + "."
}

func verb(n int64, singular, plural string) string {
	if n == 1 {
		return singular
	}
	return plural
}

// partitionList formats partitions as "partition 1" or "partitions 0 and 2".
func partitionList(ids []int32) string {
	var names []string
	for _, id := range slices.Sorted(slices.Values(ids)) {
		names = append(names, fmt.Sprint(id))
	}
	return verb(int64(len(ids)), "partition ", "partitions ") + series(names, "and")
}

// offsetRange formats the offsets from first up to end, which is exclusive, as "5" or "5-9".
func offsetRange(first, end int64) string {
	if end <= first+1 {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d-%d", first, end-1)
}

// series formats names as "a, b and c". It replaces all after the tenth by their number.
func series(names []string, conjunction string) string { return seriesOf(names, conjunction, 10) }

func seriesOf(names []string, conjunction string, maxNames int) string {
	if len(names) > maxNames {
		names = append(slices.Clip(names[:maxNames]), fmt.Sprintf("%d more", len(names)-maxNames))
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// withCommand ends a sentence with the arguments of minikafka that carry it out.
func (q *query) withCommand(sentence, arguments string) string {
	if q.isForTest {
		return sentence + "."
	}
	return sentence + ": minikafka " + arguments
}

// parenthesized returns " (text)", or "" if text is empty.
func parenthesized(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// times returns " 3 times", or "" for a single action.
func times(n int64) string {
	if n <= 1 {
		return ""
	}
	return fmt.Sprintf(" %d times", n)
}

// timeout returns " of 45s", or "" if the event has no timeout.
func timeout(e *activity.Event) string {
	if e.TimeoutMs <= 0 {
		return ""
	}
	return " of " + (time.Duration(e.TimeoutMs) * time.Millisecond).String()
}

// formatAge rounds d down to seconds, minutes or hours.
func formatAge(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d h", d/time.Hour)
}

func (a *Analysis) age(t time.Time) string { return formatAge(a.Now.Sub(t)) }

// minAge formats the age of a time that is only an upper bound, such as one from a merged or evicted event.
func (a *Analysis) minAge(t time.Time) string { return "at least " + a.age(t) }

func (a *Analysis) ago(t time.Time) string {
	if a.Now.Sub(t) < 2*time.Second {
		return "just now"
	}
	return a.age(t) + " ago"
}

// timeOfDay formats t as a local time with milliseconds.
func timeOfDay(t time.Time) string { return t.Local().Format("15:04:05.000") }

// String formats the entry as one line with the local time.
func (e *Entry) String() string {
	return fmt.Sprintf("%s  %s  %s", timeOfDay(e.Time), e.Subject(), humanize.Line(e.Text))
}

// similarTopic returns an existing topic whose name differs from name by a slip, or "".
func (q *query) similarTopic(name string) (similar string) {
	q.comparisons -= len(q.Topics)
	if q.comparisons < 0 {
		return ""
	}
	for topic := range q.Topics {
		if topic != name && (similar == "" || topic < similar) && isMisspelling(name, topic) {
			similar = topic
		}
	}
	return similar
}

// isMisspelling reports whether two names differ only in case and separators, or in one slip: a missing, wrong or
// transposed letter in a word of at least four. Names that enumerate, such as orders-1 and orders-2 or topicA and
// topicB, are no misspellings.
func isMisspelling(a, b string) bool {
	const minWordLength = 4
	if max(len(a)-len(b), len(b)-len(a)) > 1 {
		return false
	}
	isSeparator := func(r rune) bool { return r == '-' || r == '_' || r == '.' }
	x, y := strings.FieldsFunc(strings.ToLower(a), isSeparator), strings.FieldsFunc(strings.ToLower(b), isSeparator)
	if isSame := strings.Join(x, "") == strings.Join(y, ""); isSame || len(x) != len(y) {
		return isSame
	}
	i := 0
	for x[i] == y[i] {
		i++
	}
	return max(len(x[i]), len(y[i])) >= minWordLength && slices.Equal(x[i+1:], y[i+1:]) && isSlip(x[i], y[i])
}

// isSlip reports whether two different words differ in one letter, or in the order of two.
func isSlip(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	isLetter := func(s string) bool { return s == "" || unicode.IsLetter(rune(s[0])) }
	isSwap := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && a[2:] == b[2:]
	isEnumeration := len(a) == 1 && len(b) == 1
	return isLetter(a) && isLetter(b) && !isEnumeration && (isSwap || humanize.EditDistance(a, b) == 1)
}
