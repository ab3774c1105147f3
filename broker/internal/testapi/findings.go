package testapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"minikafka/broker/internal/httpserver"
	"minikafka/config"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/lib/units"
)

// serveFindings implements GET /findings. The query parameter "since" is an RFC 3339 time on the host's
// clock, and "format" is json (the default) or text, which is the result of Findings.
func (k *Kit) serveFindings(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "method must be GET", http.StatusMethodNotAllowed)
		return
	}
	since, isText, err := parseFindingsQuery(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	analysis, selector, err := k.analyze(r.Context(), since)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	if isText {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff") // The report has text from clients.
		w.Header().Set("Cache-Control", "no-store")
		_, _ = io.WriteString(w, k.report(r.Context(), analysis, selector)+"\n") // The client may have disconnected.
		return
	}
	summary := analysis.Summarize(selector)
	httpserver.WriteJSON(w, http.StatusOK, map[string]any{
		"topics":   summary.Topics,
		"findings": summary.Findings,
		"timeline": analysis.Timeline(selector),
		"gaps":     append([]string{}, summary.Gaps...),
		"warnings": k.faultWarnings(r.Context()),
	})
}

func parseFindingsQuery(r *http.Request) (since time.Time, isText bool, err error) {
	for name, values := range r.URL.Query() {
		switch value := values[0]; name {
		case "since":
			since, err = units.ParseTime(value, time.Now().UTC())
			if err != nil {
				return since, false, fmt.Errorf("invalid since %q: %w", value, err)
			}
		case "format":
			isText = value == "text"
			if !isText && value != "json" {
				return since, false, fmt.Errorf("invalid format %q: must be json or text", value)
			}
		default:
			return since, false, fmt.Errorf("unknown parameter %q; use since or format", name)
		}
	}
	return since, isText, nil
}

// Findings returns explain.Analysis.Report for the brokers of k, from the later of since and
// the last reset. It applies no ACLs. It fails if none of the brokers records activity.
func (k *Kit) Findings(since time.Time) (_ string, err error) {
	defer explain.Recover(&err)
	analysis, selector, err := k.analyze(context.Background(), since)
	if err != nil {
		return "", err
	}
	return k.report(context.Background(), analysis, selector), nil
}

// report returns the text of an analysis, followed by the warnings of the rules that never fired.
func (k *Kit) report(ctx context.Context, analysis *explain.Analysis, selector explain.Selector) string {
	text := analysis.Report(selector)
	if warnings := k.faultWarnings(ctx); len(warnings) > 0 {
		text += "\n\nUnused fault rules:\n  " + strings.Join(warnings, "\n  ")
	}
	return text
}

// analyze returns the analysis of the brokers of k, and the selector for the time from since.
//
// The events before since remain as evidence, such as the start of a consumer that several tests share.
func (k *Kit) analyze(ctx context.Context, since time.Time) (*explain.Analysis, explain.Selector, error) {
	if clearedAt := k.clearedAt.Load(); clearedAt != nil && clearedAt.After(since) {
		since = *clearedAt
	}
	snapshots, missing := k.readActivity(ctx, since)
	if len(snapshots) == 0 {
		return nil, explain.Selector{}, errors.New("no broker records what its clients do; set " +
			config.ActivityEnable.Name() + "=true")
	}
	merged := activity.Merge(snapshots...)
	merged.Missing = append(merged.Missing, missing...)
	return explain.Analyze(merged), explain.Selector{Since: since}, nil
}

// readActivity returns the snapshot of each broker of k, and a sentence for each broker whose
// events from since on are incomplete. It uses no connection, so it needs no credentials and meets no
// injected fault. The cases are:
//   - A running broker has its events and the state of the topics.
//   - A stopped broker still has its events.
//   - A restarted broker has only the events since its start.
//   - A broker of another process, or one that does not record, has none.
func (k *Kit) readActivity(ctx context.Context, since time.Time) (snapshots []*activity.Snapshot, missing []string) {
	recorded := map[int32]bool{}
	var registered []int32
	for _, r := range k.allNodes() {
		if r.Activity == nil {
			continue
		}
		var s *activity.Snapshot
		if node, err := r.Lookup(); err == nil {
			s = node.Handlers.ActivitySnapshot(ctx)
			for b := range node.Cluster.Image().Brokers() {
				registered = append(registered, b.ID)
			}
		} else {
			s = r.Activity.Snapshot()
			missing = append(missing, fmt.Sprintf("Broker %d is stopped, so its groups and logs are not shown.", r.ID))
		}
		snapshots = append(snapshots, s)
		recorded[r.ID] = true
		if r.isRestarted.Load() && s.Since.After(since) {
			missing = append(missing, fmt.Sprintf(
				"The activity on broker %d before its restart is missing.", r.ID))
		}
	}
	for _, id := range registered {
		if !recorded[id] {
			missing = append(missing, fmt.Sprintf(
				"The activity on broker %d is missing: it runs in another process, or does not record it.", id))
		}
	}
	slices.Sort(missing)
	return snapshots, slices.Compact(missing)
}

// RecordEvent adds what a test has done to a node, such as "the test killed node 2", to the trace. It does
// nothing if k is nil.
func (k *Kit) RecordEvent(clause string) {
	if k != nil {
		k.recordEvent("", clause)
	}
}

// recordEvent uses the history of a running broker if there is one, because a restart discards it. topic may
// be empty.
func (k *Kit) recordEvent(topic, clause string) {
	event := activity.Event{Kind: activity.Injected, Topic: topic, Partition: noPartition, Reason: clause}
	if n, err := k.latestBroker(); err == nil {
		n.Activity.Record(event)
	} else if all := k.allNodes(); len(all) > 0 {
		all[0].Activity.Record(event)
	}
}
