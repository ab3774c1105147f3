package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"minikafka/admin"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/catchup"
)

const (
	// maxForecasts is the number of forecasts in a table, and of the groups that "trace" forecasts.
	maxForecasts = 5
	// terminalMeasureTime covers three commits at the clients' default interval.
	terminalMeasureTime = 20 * time.Second
	measureInterval     = time.Second
)

// needsMeasuring reports whether watching a group may reveal a trend that matters.
func needsMeasuring(f catchup.Forecast) bool {
	const usualLagSeconds = 10
	isUsual := f.LagSeconds != nil && *f.LagSeconds < usualLagSeconds
	return f.Trend == catchup.Unknown && !isUsual
}

// measureLag adds the offsets of a group to polls until each topic has a clear trend, or for at most limit.
// It returns the last forecasts, or previous if the group could not be read again.
func (s *session) measureLag(
	group string, polls *catchup.Store, limit time.Duration, previous []catchup.Forecast,
) []catchup.Forecast {
	_ = s.out.Flush() // The final flush reports a failed write.
	s.printAsyncNotice("measuring the rates for up to %s; --measure 0 skips this", limit)
	cluster, release := s.Unrecorded()
	defer release()
	isUnclear := func(r catchup.Rates) bool {
		return r.Trend == catchup.Unknown || r.Trend == catchup.Steady || r.In == nil
	}
	var last *admin.GroupDetail
	for deadline := time.Now().Add(limit); time.Now().Before(deadline) && kclient.Sleep(s.ctx, measureInterval); {
		ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
		g, err := cluster.VisibleGroup(ctx, group)
		cancel()
		if err != nil {
			continue
		}
		last = g
		if !slices.ContainsFunc(g.SampleLag(polls), isUnclear) {
			break
		}
	}
	if last == nil || s.ctx.Err() != nil {
		return previous
	}
	if s.output == "table" { // The table above is already printed.
		s.printf("\nAt the end of the measurement:\n")
	}
	return cluster.ForecastLag(s.ctx, last, polls)
}

// traceForecasts returns the forecasts of the selected group. Without one, it covers the groups of a summary
// whose lag clearly grows or shrinks. align gives a group the offsets that the summary describes.
func (s *session) traceForecasts(
	selector explain.Selector, summary explain.Summary, trends map[catchup.Key]catchup.Rates,
	align func(*admin.GroupDetail),
) []catchup.Forecast {
	if selector.Group != "" {
		forecasts := s.forecastGroups(selector.Topic, []string{selector.Group}, align)
		return slices.DeleteFunc(forecasts, func(f catchup.Forecast) bool {
			hasWarning := f.LossSeconds != nil || f.HotPartition != nil || f.HotKey != nil
			saysLittle := f.Trend == catchup.KeepingUp || (f.Trend == catchup.Unknown && !hasWarning)
			return saysLittle || !hasWaitingRecords(summary, f.Topic)
		})
	}
	var groups []string
	for _, t := range summary.Topics {
		for _, r := range t.Readers {
			trend := trends[catchup.Key{Group: r.Name, Topic: t.Name}].Trend
			isChanging := trend == catchup.FallingBehind || trend == catchup.CatchingUp
			if r.IsGroup && isChanging && !slices.Contains(groups, r.Name) {
				groups = append(groups, r.Name)
			}
		}
	}
	return s.forecastGroups(selector.Topic, groups, align)
}

// hasWaitingRecords reports whether records wait in a topic of a summary. Unlike a lag, the ledger knows those that
// a reader has skipped.
func hasWaitingRecords(summary explain.Summary, topic string) bool {
	waits := func(r *explain.Reader) bool { return r.AtRisk > r.Missed || r.State == explain.FallingBehind }
	return slices.ContainsFunc(summary.Topics, func(t *explain.Topic) bool {
		return t.Name == topic && slices.ContainsFunc(t.Readers, waits)
	})
}

// laggingGroups returns the selected group, or else the groups with lag, starting with the highest.
func (s *session) laggingGroups(selector explain.Selector) (names []string, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	defer cancel()
	var groups []admin.Group
	switch {
	case selector.Group != "":
		_, err = s.VisibleGroup(ctx, selector.Group)
		return []string{selector.Group}, err
	case selector.Topic != "":
		groups, err = s.TopicConsumers(ctx, selector.Topic)
	default:
		groups, err = s.Groups(ctx)
	}
	slices.SortStableFunc(groups, func(a, b admin.Group) int { return cmp.Compare(b.Lag, a.Lag) })
	for _, g := range groups {
		if g.Lag > 0 {
			names = append(names, g.Name)
		}
	}
	return names, err
}

// forecastGroups returns the forecasts of the first groups, for one topic or, if it is empty, for all.
// It omits a group that cannot be described.
func (s *session) forecastGroups(topic string, groups []string, align func(*admin.GroupDetail)) []catchup.Forecast {
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	defer cancel()
	cluster, release := s.Unrecorded()
	defer release()
	results := make([][]catchup.Forecast, min(len(groups), maxForecasts))
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() {
			if g, err := cluster.VisibleGroup(ctx, groups[i]); err == nil {
				align(g)
				results[i] = cluster.ForecastLag(ctx, g, new(catchup.Store))
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(slices.Concat(results...), func(f catchup.Forecast) bool {
		return topic != "" && f.Topic != topic
	})
}

func (s *session) printForecasts(forecasts []catchup.Forecast) {
	for _, f := range forecasts[:min(len(forecasts), maxForecasts)] {
		lag := "?"
		if f.Lag >= 0 {
			lag = strconv.FormatInt(f.Lag, 10)
		}
		if f.Trend != catchup.Unknown { // It would seem to contradict a state that the history shows.
			lag += ", " + string(f.Trend)
		}
		s.printf("\n%s in %s: lag %s\n", humanize.Name(f.Group), humanize.Name(f.Topic), lag)
		for _, sentence := range f.Sentences {
			s.printf("  %s\n", sentence)
		}
	}
	if omitted := len(forecasts) - maxForecasts; omitted > 0 {
		s.printf("\nFor %s, add --output json.\n", humanize.Count(omitted, "more forecast"))
	}
}
