package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// This file decides which errors are a healthy cluster's final answer: it does not support a request, or does
// not permit it to this principal. Such an error is never retried, and never reported as a fault of the cluster.
// An operation that needs the request fails with it. Any other continues, and calls Omit.

// IsDeclined reports whether err says that the cluster does not support a request or does not permit it.
func IsDeclined(err error) bool { return kclient.IsUnsupported(err) || IsAuthorizationError(err) }

// DeclineReason returns the reason for an error that IsDeclined accepts, as a clause, and otherwise "".
func DeclineReason(err error) string {
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = kclient.NameMissingAPI(err, shards.Name)
	}
	if missing, ok := errors.AsType[*kclient.UnsupportedError](kclient.NameMissingAPI(err, "this request")); ok {
		return missing.Error()
	}
	code, _ := errors.AsType[*kerr.Error](err)
	switch response, hasMessage := errors.AsType[*kclient.Error](err); {
	case IsAuthorizationError(err):
		resource := strings.ToLower(strings.TrimSuffix(code.Message, "_AUTHORIZATION_FAILED"))
		return "not permitted by the ACLs of the " + strings.Replace(resource, "_id", " ID", 1)
	case !kclient.IsUnsupported(err):
		return ""
	case hasMessage:
		return "the cluster does not support this request (" + response.Message + ")"
	}
	return "the cluster does not support this request"
}

// omitAction is the Action of a Gap that Omit records.
const omitAction = "left out"

// Omit reports whether IsDeclined(err). If so, it records that the result leaves out part, which is a noun phrase
// such as "the sizes of topics". The CLI and the console show that in one line, and the operation still succeeds.
// As for a Gap, the caller sets the values that it cannot determine to -1.
func (c *Cluster) Omit(part string, err error) bool {
	if !IsDeclined(err) {
		return false
	}
	c.RecordGaps(Omission(part, err))
	return true
}

// Omission returns the Gap that Omit records.
func Omission(part string, err error) Gap {
	return Gap{Action: omitAction, Subject: part, Cause: DeclineReason(err)}
}

// RequireMiniKafka returns a *kclient.UnsupportedError for feature, a noun phrase, if no broker runs Mini Kafka.
// It returns nil if a broker does not respond, so that the caller reports the outage in its own terms.
func (c *Cluster) RequireMiniKafka(ctx context.Context, feature string) error {
	seed, m, err := c.requestFirstSeed(ctx, false)
	if err != nil {
		return err
	}
	if isMini, _ := kclient.IsMiniKafka(ctx, seed); isMini {
		return nil
	}
	var ids []int32
	for _, b := range m.Brokers {
		ids = append(ids, b.NodeID)
	}
	isMini, errs := kclient.EachBroker(ctx, c.raw, ids, nodeTimeout, // A cluster has both kinds during a migration.
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (bool, error) {
			return kclient.IsMiniKafka(ctx, broker)
		})
	if len(errs) > 0 || slices.Contains(slices.Collect(maps.Values(isMini)), true) {
		return nil
	}
	return &kclient.UnsupportedError{API: feature + ", which only Mini Kafka has"}
}

func (g Gap) isOmission() bool { return g.Action == omitAction }

// Omissions returns the line that names all parts that Omit has recorded, or nothing. Messages does not include it.
func (gaps Gaps) Omissions() []string {
	parts := map[string][]string{}
	for _, g := range gaps {
		if g.isOmission() {
			parts[g.Cause] = append(parts[g.Cause], g.Subject)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	var clauses []string
	for reason, all := range parts {
		slices.Sort(all)
		clauses = append(clauses, humanize.Line(joinFirst(all, maxGapSubjects))+": "+reason)
	}
	slices.Sort(clauses)
	return []string{omitAction + " " + strings.Join(clauses, "; ")}
}
