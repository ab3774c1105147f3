package console

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
	"minikafka/lock"
)

// maxRequestBodyBytes is the size limit of a JSON request body.
const maxRequestBodyBytes = 1 << 20

// mutationRoutes returns the API handlers that modify the cluster, by URL pattern.
// Options.AuthorizeWrite controls anonymous access to them.
func (c *Console) mutationRoutes() map[string]mutation {
	const (
		adds       = "it only adds"
		isExplicit = "it sets only the value that the request names, and the opposite request undoes it"
		moves      = "the partitions keep all their records and replicas"
		restarts   = "a task continues from its committed offsets"
		version    = "version schemaId latestVersion "
	)
	return map[string]mutation{
		"DELETE /api/v1/topics/{topic}":              guarded(handleDeleteTopic, admin.Deletion),
		"POST /api/v1/topics/{topic}/delete-records": guarded(handleDeleteRecords, admin.Deletion),
		"PATCH /api/v1/topics/{topic}/configs":       guarded(handleChangeTopicConfigs, admin.DataLoss),
		"PATCH /api/v1/brokers/{broker}/configs":     guarded(handleChangeBrokerConfigs, admin.DataLoss),
		"POST /api/v1/topics/{topic}/replication":    guarded(handleSetReplicationFactor, admin.DataLoss),
		"POST /api/v1/topics/{topic}/partitions":     guarded(handleAddPartitions, admin.DataLoss),
		"POST /api/v1/delete-topics":                 guarded(deleteMatching(admin.TopicDeleter()), admin.Deletion),
		"POST /api/v1/delete-groups":                 guarded(deleteMatching(admin.GroupDeleter()), admin.Deletion),
		"POST /api/v1/elections":                     guarded(handleElectLeaders, admin.Deletion),
		"POST /api/v1/transactions/abort":            guarded(handleAbortTransaction, admin.Deletion),
		"POST /api/v1/transactions/hanging/abort":    guarded(handleAbortHangingTransaction, admin.Deletion),
		"POST /api/v1/groups/{group}/reset":          guarded(handleResetOffsets, admin.Deletion),
		"DELETE /api/v1/groups/{group}":              guarded(handleDeleteGroup, admin.Deletion, admin.DataLoss),
		"DELETE /api/v1/schemas/{subject}":           guarded(handleDeleteSchema, admin.Deletion).reading(version),
		"DELETE /api/v1/users/{user}":                guarded(handleDeleteUser, admin.Deletion),
		"DELETE /api/v1/acls":                        guarded(handleDeleteACL, admin.WiderAccess),
		"POST /api/v1/topics/{topic}/generate":       guarded(handleGenerate, admin.Disruption, admin.DataLoss),
		"POST /api/v1/topics/{topic}/messages": guarded(handleProduce, admin.Disruption, admin.DataLoss).
			reading("raw " + rawParameters),
		"POST /api/v1/topics/{topic}/redrive": guarded(handleRedrive, admin.Disruption, admin.DataLoss).
			reading(redriveParameters),

		"POST /api/v1/topics":                        harmless(handleCreateTopic, adds),
		"POST /api/v1/schemas/{subject}/versions":    harmless(handleRegisterSchema, adds),
		"POST /api/v1/balance/control":               harmless(handleBalanceControl, moves),
		"POST /api/v1/losses/acknowledge":            harmless(handleAcknowledgeLosses, "it keeps the removed data"),
		"POST /api/v1/groups/{group}/remove-members": harmless(handleRemoveMembers, "a running member rejoins"),
		"POST /api/v1/mirrors/{mirror}/pause":        harmless(handlePauseMirror, isExplicit),
		"POST /api/v1/mirrors/{mirror}/resume":       harmless(handleResumeMirror, isExplicit),
		"PUT /api/v1/schemas/{subject}/config":       harmless(handleSetCompatibility, isExplicit),
		"PUT /api/v1/schema-config":                  harmless(handleSetCompatibility, isExplicit),
		"POST /api/v1/users":                         harmless(c.handleUpsertUser, isExplicit),
		"POST /api/v1/acls":                          harmless(handleCreateACL, isExplicit),
		"POST /api/v1/quotas":                        harmless(handleAlterQuota, isExplicit),

		"POST /api/v1/connectors/{connector}/pause":   harmless(c.handlePauseConnector, isExplicit),
		"POST /api/v1/connectors/{connector}/resume":  harmless(c.handleResumeConnector, isExplicit),
		"POST /api/v1/connectors/{connector}/restart": harmless(c.handleRestartConnector, restarts),
	}
}

// requireWriteAccess wraps handle to reject read-only callers with status 403.
func requireWriteAccess(handle handlerFunc) handlerFunc {
	return func(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
		if c.readOnlyErr != nil {
			return nil, &httpError{http.StatusForbidden, c.readOnlyErr.Error()}
		}
		return handle(ctx, c, r)
	}
}

// decodeJSONBody decodes the request body into dst. Requiring application/json prevents CSRF: a
// cross-origin page cannot send that content type without a CORS preflight.
func decodeJSONBody(r *http.Request, dst any) error {
	if mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";"); mediaType != "application/json" {
		return httpErrorf(http.StatusUnsupportedMediaType, "Content-Type must be application/json")
	}
	body, err := textfile.Read("the request body", r.Body, maxRequestBodyBytes)
	if err != nil {
		return httpErrorf(http.StatusBadRequest, "%v", err)
	}
	err = json.Unmarshal(body, dst, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))
	if err == nil {
		return nil
	}
	// The message of a SemanticError names Go types.
	mismatch, ok := errors.AsType[*json.SemanticError](err)
	if !ok || mismatch.GoType == nil {
		return httpErrorf(http.StatusBadRequest, "invalid request body: %v", err)
	}
	field := strings.Join(slices.Collect(mismatch.JSONPointer.Tokens()), ".")
	if errors.Is(err, json.ErrUnknownName) {
		return httpErrorf(http.StatusBadRequest, "invalid request body: json: unknown field %q", field)
	}
	kind := map[jsontext.Kind]string{'{': "object", '[': "array"}[mismatch.JSONKind]
	found := strings.TrimSpace(cmp.Or(kind, mismatch.JSONKind.String()) + " " + string(mismatch.JSONValue))
	return httpErrorf(http.StatusBadRequest, "invalid %s: must be %s, but is the JSON %.60s",
		cmp.Or(field, "request body"), describeType(mismatch.GoType), found)
}

// describeType names the JSON values that a Go type accepts.
func describeType(t reflect.Type) string {
	switch zero := reflect.Zero(t); {
	case zero.CanInt():
		return fmt.Sprint("an integer of at most ", int64(math.MaxInt64>>(64-t.Bits())))
	case zero.CanFloat() || zero.CanUint():
		return "a number"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.String:
		return "a string"
	case t.Kind() == reflect.Slice:
		return "an array"
	}
	return "an object"
}

type resourceNameResponse struct {
	Name string `json:"name"`
}

type resetOffsetsRequest struct {
	Topic      string  `json:"topic"` // If empty, all topics with committed offsets are reset.
	Partitions []int32 `json:"partitions"`
	To         string  `json:"to"`
	ShiftBy    int64   `json:"shiftBy"`
	DryRun     bool    `json:"dryRun"`
	// Previewed holds the new offsets of a dry run by topic and partition; see admin.OffsetReset.
	Previewed offsetsByPartition `json:"previewed"`
	// Committed, if not nil, holds the old offsets of that dry run, which must not have changed.
	Committed offsetsByPartition `json:"committed"`
}

type offsetChangesResponse struct {
	Offsets []admin.OffsetChange `json:"offsets"`
	Done    bool                 `json:"done"` // Done is false for a dry run.
}

func handleResetOffsets(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req resetOffsetsRequest
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	to, err := resolvePosition("to", req.To, time.Now())
	if err != nil {
		return nil, err
	}
	reset := admin.OffsetReset{
		Partitions: req.Partitions, To: to, ShiftBy: req.ShiftBy, DryRun: true, Previewed: req.Previewed,
	}
	if req.Topic != "" {
		reset.Topics = []string{req.Topic}
	}
	group := r.PathValue("group")
	changes, err := c.ResetGroupOffsets(ctx, group, reset)
	if err != nil || req.DryRun {
		return offsetChangesResponse{changes, false}, err
	}
	if err := checkCommitted(req.Committed, changes); err != nil {
		return nil, err
	}
	if err := c.confirm(r, c.OffsetChangeEffects(ctx, group, changes)); err != nil {
		return nil, err
	}
	reset.DryRun = false
	changes, err = c.ResetGroupOffsets(ctx, group, reset)
	return offsetChangesResponse{changes, true}, err
}

type removedMembersResponse struct {
	Members []admin.RemovedMember `json:"members"`
	Done    bool                  `json:"done"` // Done is false for a dry run.
}

func handleRemoveMembers(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var removal admin.MemberRemoval
	if err := decodeJSONBody(r, &removal); err != nil {
		return nil, err
	}
	c.isWriting = !removal.DryRun
	members, err := c.RemoveGroupMembers(ctx, r.PathValue("group"), removal)
	return removedMembersResponse{members, !removal.DryRun}, err
}

func handleDeleteGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	name := r.PathValue("group")
	if r.ContentLength != 0 {
		if err := c.checkSeenGroup(ctx, name, r); err != nil {
			return nil, err
		}
	}
	effects := c.GroupDeletionEffects(ctx, name)
	if lockName, isLock := strings.CutPrefix(name, lock.GroupPrefix); isLock && len(effects) > 0 {
		effects = admin.Effectf(admin.DataLoss, "the group holds the fencing token of lock %s, so tokens can repeat",
			humanize.Name(lockName))
	}
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	return resourceNameResponse{name}, c.DeleteInactiveGroup(ctx, name)
}

// checkSeenGroup returns an error unless a group has the committed offsets in the request's body.
func (c *clusterClient) checkSeenGroup(ctx context.Context, name string, r *http.Request) error {
	var req struct {
		Committed offsetsByPartition `json:"committed"`
	}
	if err := decodeJSONBody(r, &req); err != nil {
		return err
	}
	g, err := c.VisibleGroup(ctx, name)
	if err != nil {
		return err
	}
	var current []admin.OffsetChange
	for _, o := range g.Offsets {
		current = append(current, admin.OffsetChange{Topic: o.Topic, Partition: o.Partition, From: o.Committed})
	}
	return checkCommitted(req.Committed, current)
}

func handleAcknowledgeLosses(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var req struct{ IDs []string }
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	if len(req.IDs) == 0 { // An empty list would select the losses that the caller has not seen.
		return nil, httpErrorf(http.StatusBadRequest, "ids must name at least one loss")
	}
	return c.AcknowledgeLosses(ctx, req.IDs, false)
}
