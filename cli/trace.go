package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/catchup"
)

// traceInterval is the time between the requests of "trace --follow".
const traceInterval = 500 * time.Millisecond

// traceResult is the output of "trace" without --follow.
type traceResult struct {
	explain.Summary
	Events    []explain.Entry    `json:"events,omitzero"` // Only with --events.
	Forecasts []catchup.Forecast `json:"forecasts,omitempty"`
}

func traceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace",
		Short: "Show who writes and reads each topic, and where the records stop",
		Long: `Show who writes and reads each topic. Each reader has a state, such as "caught up" or "not moving",
and one fact. A problem also has a remedy. Findings, such as rejected requests, follow.

--events shows what each client did: subscribed, assigned, produced, fetched, committed, rebalanced and why,
rejected, left. It ends with all facts about each reader. The brokers need minikafka.activity.enable=true, which is
the default in the development mode.`,
		Example: `minikafka trace --topic orders
minikafka trace --group billing
minikafka trace --topic orders --follow
minikafka trace
minikafka trace --events --client checkout --since 5m`,
	}
	var selector explain.Selector
	f := cmd.Flags()
	f.StringVarP(&selector.Group, "group", "g", "", "show only this group")
	f.StringVarP(&selector.Topic, "topic", "t", "", "show only this topic")
	f.StringVar(&selector.Client, "client", "", "show only this client ID")
	since := f.Duration("since", 0, "omit what is older than this, such as 30s or 5m")
	events := f.Bool("events", false, "print each event, and then all facts about each reader")
	follow := f.Bool("follow", false, "keep printing new events and findings; with --output json, one per line")
	return withOutputFlag(addConnectFlag(cmd), func(s *session, _ []string) error {
		switch {
		case *since < 0:
			return usageError("invalid --since %s: must be positive", *since)
		case *follow && s.output == "yaml":
			return usageError("--follow requires --output table or json")
		}
		connectors, err := s.startConnectCheck(selector)
		if err != nil {
			return err
		}
		defer connectors.print()
		needed := selector
		if *follow || *events {
			needed = explain.Selector{}
		}
		analysis, err := s.readActivity(needed)
		needsActivity := *follow || *events || selector.Client != ""
		if !needsActivity && (errors.Is(err, kclient.ErrNoActivity) || admin.IsDeclined(err)) {
			return s.printTraceWithoutActivity(selector, err, connectors)
		} else if err != nil {
			return err
		}
		if *since > 0 {
			selector.Since = analysis.Now.Add(-*since)
		}
		if *follow {
			return s.followTrace(analysis, selector, connectors)
		}
		return s.printTrace(analysis, selector, *events, connectors)
	})
}

func (s *session) readActivity(needed explain.Selector) (analysis *explain.Analysis, err error) {
	err = s.withTimeout(requestTimeout, func() error {
		analysis, err = s.SelectedActivity(s.ctx, needed)
		return err
	})
	return analysis, err
}

func (s *session) printTrace(
	analysis *explain.Analysis, selector explain.Selector, withEvents bool, connectors *connectCheck,
) error {
	readAt := time.Now()
	trends := s.AddTrends(s.ctx, analysis, selector)
	result := traceResult{Summary: analysis.Summarize(selector)}
	if withEvents {
		result.Events = analysis.Timeline(selector)
	} else {
		result.Forecasts = s.traceForecasts(selector, result.Summary, trends, func(g *admin.GroupDetail) {
			g.AlignWith(analysis.Snapshot, readAt)
		})
	}
	connectors.addTo(&result.Summary)
	return s.printResult(result, func() {
		s.warnAll(result.Gaps)
		var lines []string
		for _, e := range explain.CollapseRepeats(result.Events) {
			lines = append(lines, e.String())
		}
		switch {
		case withEvents && len(lines) > 0 && len(result.Topics) > 0:
			lines = append(lines, "", explain.Summary{Topics: result.Topics}.Details())
		case !withEvents && result.String() != "":
			lines = append(lines, result.String(), "", "For each event, add --events.")
		}
		if len(lines) == 0 {
			since := slices.MaxFunc([]time.Time{analysis.Since, selector.Since}, time.Time.Compare)
			format := "No current reader, write or finding to show since %s. For each event, add --events."
			if withEvents {
				format = "No matching event since %s."
			}
			lines = append(lines, fmt.Sprintf(format, since.Local().Format(time.DateTime)))
		}
		s.printf("%s\n", humanize.Lines(strings.Join(lines, "\n")))
		s.printForecasts(result.Forecasts)
	})
}

// printTraceWithoutActivity prints what offsets alone can tell. cause is the error of reading the activity. The
// command fails with it only on Mini Kafka with the activity turned off, where a config is the remedy.
func (s *session) printTraceWithoutActivity(selector explain.Selector, cause error, connectors *connectCheck) error {
	if !admin.IsDeclined(cause) {
		cause = cmp.Or(s.RequireMiniKafka(s.ctx, "a history of the clients"), cause)
	}
	groups, err := s.laggingGroups(selector)
	forecasts := s.forecastGroups(selector.Topic, groups, func(*admin.GroupDetail) {})
	if !s.Omit("what the clients do", cause) {
		if s.output == "table" {
			s.printForecasts(forecasts)
		}
		return cause
	} else if err != nil {
		return err
	}
	summary := explain.Summary{Topics: []*explain.Topic{}, Findings: []explain.Finding{}}
	connectors.addTo(&summary)
	return s.printResult(traceResult{Summary: summary, Forecasts: forecasts}, func() {
		s.printForecasts(forecasts)
		if len(forecasts) == 0 {
			s.printf("No records are known to wait. For the lag of each group, run minikafka group list.\n")
		} else if len(groups) > maxForecasts {
			s.printf("\nFor the lag of each group, run minikafka group list.\n")
		}
	})
}

// printSummary prints the end of "group show" and "topic show".
func (s *session) printSummary(summary explain.Summary) {
	for _, text := range []string{summary.String(), strings.Join(summary.Gaps, " ")} {
		if text != "" {
			s.printf("\n%s\n", humanize.Lines(text))
		}
	}
}

// followTrace prints each event, finding and gap when it first appears, and the new part of an event
// that grows, such as a range of offsets. It continues while the brokers restart.
func (s *session) followTrace(analysis *explain.Analysis, selector explain.Selector, connectors *connectCheck) error {
	var filter traceFilter
	for {
		filter.startPoll(len(analysis.Missing))
		for _, gap := range analysis.Gaps(selector) {
			// The age in a sentence about evicted events changes constantly.
			if filter.isNew(activity.WithoutDigits(gap)) {
				s.warnAll([]string{gap})
			}
		}
		for _, e := range filter.newEntries(analysis, selector) {
			s.printTraceLine(&e)
		}
		for _, f := range analysis.Findings(selector) {
			if filter.isNew(f.Rule, f.Group, f.Topic, f.Client) {
				s.printTraceLine(f)
			}
		}
		connectors.follow(&filter, analysis)
		if err := s.out.Flush(); err != nil {
			return err
		}

		analysis = s.awaitActivity()
		if analysis == nil {
			return nil
		}
	}
}

// traceFilter recognizes the lines that followTrace has printed. It keeps the keys of three polls, so that
// it is as bounded as the history.
type traceFilter struct {
	// The values are nil for findings and gaps.
	current, previous map[string]*explain.Entry
	// complete holds the keys of the last poll that lacked the fewest brokers, which is minMissing. They
	// appear again when a missing broker returns.
	complete   map[string]*explain.Entry
	minMissing int
	missing    int // The number of brokers that the current poll lacks.
	// lastTime is the latest time of a printed entry.
	lastTime time.Time
}

// startPoll starts a poll that lacks the given number of brokers.
func (f *traceFilter) startPoll(missing int) {
	if f.complete == nil || f.missing <= f.minMissing {
		f.complete = f.current
		f.minMissing = f.missing
	}
	f.previous = f.current
	f.current = map[string]*explain.Entry{}
	f.missing = missing
}

// isNew adds a key to the current poll, and reports whether its line must be printed.
func (f *traceFilter) isNew(key ...string) bool {
	text := fmt.Sprintf("%q", key)
	f.current[text] = nil
	_, isInPrevious := f.previous[text]
	_, isInComplete := f.complete[text]
	return !isInPrevious && !isInComplete
}

// newEntries adds the selected timeline to the current poll, and returns the lines to print in the order
// of their times. The cases for an entry are:
//   - It is in the first poll, or is the start of a wait: it is printed as without --follow.
//   - It is new: it is printed with the time of its last action.
//   - Further actions have changed its text: only those are printed.
func (f *traceFilter) newEntries(analysis *explain.Analysis, selector explain.Selector) (lines []explain.Entry) {
	isFirstPoll := f.previous == nil
	for _, e := range analysis.Timeline(selector) {
		key := fmt.Sprint(e.Node, e.ID, e.Time.UnixNano())
		f.current[key] = &e
		previous := cmp.Or(f.previous[key], f.complete[key])
		switch {
		case previous == nil:
			line := e
			if !isFirstPoll && e.Kind != activity.Waiting {
				line.Time = e.Last
			}
			lines = append(lines, line)
		case e.Count > previous.Count && e.Text != previous.Text:
			lines = append(lines, analysis.Remainder(&e, previous))
		}
	}
	slices.SortStableFunc(lines, func(a, b explain.Entry) int { return a.Time.Compare(b.Time) })

	// A consumer's start is known only once its first fetch has returned, which can be a poll later. The
	// older entries of a broker that returns keep their times.
	const maxDelay = 2 * traceInterval
	for i := range lines {
		delay := f.lastTime.Sub(lines[i].Time)
		if delay <= 0 {
			f.lastTime = lines[i].Time
		} else if delay <= maxDelay {
			lines[i].Time = f.lastTime
		}
	}
	return lines
}

// awaitActivity returns the next snapshot that it can read, or nil once the command is interrupted.
func (s *session) awaitActivity() *explain.Analysis {
	hasFailed := false
	for kclient.Sleep(s.ctx, traceInterval) {
		analysis, err := s.readActivity(explain.Selector{})
		if err == nil {
			return analysis
		}
		if !hasFailed && s.ctx.Err() == nil {
			s.printAsyncNotice("failed to read the activity, retrying: %s", admin.ErrorMessage(err))
		}
		hasFailed = true
	}
	return nil
}

func (s *session) printTraceLine(value fmt.Stringer) {
	if s.output == "table" {
		s.printf("%s\n", humanize.Lines(value.String()))
		return
	}
	_ = json.NewEncoder(s.out).Encode(value) // Flush reports a failed write.
}

// withSummary adds what is known about a topic or group that does not exist to err, the error for the
// user. cause is the error of the lookup.
func withSummary(err, cause error, summary explain.Summary) error {
	if text := summary.String(); text != "" && admin.IsNotFound(cause) {
		return fmt.Errorf("%w\n\n%s", err, text)
	}
	return err
}
