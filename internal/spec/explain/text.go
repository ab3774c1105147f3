package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
)

func (p partitionKey) String() string { return fmt.Sprintf("%s-%d", p.topic, p.partition) }

// Subject returns the name under which a timeline lists the entry.
func (e *Entry) Subject() string {
	if e.Client == (activity.Client{}) {
		return "(broker)"
	}
	return clientName(e.Client)
}

// clientName returns the client ID, or the host if it has none.
func clientName(c activity.Client) string {
	if c.ID == "" {
		return "a client on " + c.Host
	}
	return humanize.Name(c.ID)
}

func library(c activity.Client) string { return strings.TrimSpace(c.Software + " " + c.Version) }

// offsetRange formats the offsets from first up to end, which is exclusive, as "5" or "5-9".
func offsetRange(first, end int64) string {
	if end <= first+1 {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d-%d", first, end-1)
}

// series formats names as "a, b and c". It replaces all after the tenth by their number.
func series(names []string, conjunction string) string {
	const maxNames = 10
	if len(names) > maxNames {
		names = append(slices.Clip(names[:maxNames]), fmt.Sprintf("%d more", len(names)-maxNames))
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// Command returns the command line for a remedy that applies a subcommand to a topic or group. rest has
// either flags or further arguments, and may be empty. A name that starts with a hyphen follows "--", so
// that it is not parsed as a flag. A name that is unsafe in a shell becomes GROUP or TOPIC.
func Command(subcommand, name, rest string) string {
	if !humanize.IsSafeArg(strings.TrimLeft(name, "-")) {
		name = "TOPIC"
		if strings.HasPrefix(subcommand, "group ") {
			name = "GROUP"
		}
	}
	var words []string
	switch {
	case !strings.HasPrefix(name, "-"):
		words = []string{"minikafka", subcommand, name, rest}
	case strings.HasPrefix(rest, "-"):
		words = []string{"minikafka", subcommand, rest, "--", name}
	default:
		words = []string{"minikafka", subcommand, "--", name, rest}
	}
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

// withCommand ends the last sentence of a remedy with the command that carries it out.
func (a *Analysis) withCommand(sentence, command string) string {
	if a.omitsCommands {
		return sentence + "."
	}
	return sentence + ": " + command
}

// parenthesized returns " (text)", or "" if text is empty.
func parenthesized(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// repetitions returns " 3 times", or "" for a single action.
func repetitions(e *activity.Event) string { return times(e.Count) }

func times[N int | int64](n N) string {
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

// elapsed returns the time since t, in whole seconds.
func (a *Analysis) elapsed(t time.Time) time.Duration { return a.Now.Sub(t).Round(time.Second) }

func (a *Analysis) ago(t time.Time) string { return a.elapsed(t).String() + " ago" }

// timeOfDay formats t as a local time with milliseconds.
func timeOfDay(t time.Time) string { return t.Local().Format("15:04:05.000") }
