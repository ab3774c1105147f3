package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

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
	c.RecordGaps(Gap{Action: omitAction, Subject: part, Cause: DeclineReason(err)})
	return true
}

func (g Gap) isOmission() bool { return g.Action == omitAction }

// Omissions returns one sorted line for each reason that Omit has recorded. Messages does not include them.
func (gaps Gaps) Omissions() (lines []string) {
	parts := map[string][]string{}
	for _, g := range gaps {
		if g.isOmission() {
			parts[g.Cause] = append(parts[g.Cause], g.Subject)
		}
	}
	for reason, all := range parts {
		slices.Sort(all)
		lines = append(lines, fmt.Sprintf("left out %s: %s", humanize.Line(joinFirst(all, maxGapSubjects)), reason))
	}
	slices.Sort(lines)
	return lines
}
