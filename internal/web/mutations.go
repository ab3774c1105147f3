package web

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"minikafka/internal/admin"
)

// maxRequestBodyBytes is the size limit of a JSON request body.
const maxRequestBodyBytes = 1 << 20

// mutationRoutes returns the API handlers that modify the cluster, by URL pattern.
// Options.AuthorizeWrite controls anonymous access to them.
func (c *Console) mutationRoutes() map[string]handlerFunc {
	return map[string]handlerFunc{
		"POST /api/v1/topics":                        handleCreateTopic,
		"DELETE /api/v1/topics/{topic}":              handleDeleteTopic,
		"POST /api/v1/topics/{topic}/messages":       handleProduce,
		"PATCH /api/v1/topics/{topic}/configs":       handleChangeTopicConfigs,
		"POST /api/v1/topics/{topic}/partitions":     handleAddPartitions,
		"POST /api/v1/topics/{topic}/replication":    handleSetReplicationFactor,
		"POST /api/v1/topics/{topic}/delete-records": handleDeleteRecords,
		"PATCH /api/v1/brokers/{broker}/configs":     handleChangeBrokerConfigs,
		"POST /api/v1/balance/control":               handleBalanceControl,
		"POST /api/v1/losses/acknowledge":            handleAcknowledgeLosses,
		"POST /api/v1/elections":                     handleElectLeaders,
		"POST /api/v1/transactions/abort":            handleAbortTransaction,
		"POST /api/v1/transactions/hanging/abort":    handleAbortHangingTransaction,
		"POST /api/v1/groups/{group}/reset":          handleResetOffsets,
		"POST /api/v1/groups/{group}/remove-members": handleRemoveMembers,
		"DELETE /api/v1/groups/{group}":              handleDeleteGroup,
		"POST /api/v1/mirrors/{mirror}/pause":        handlePauseMirror,
		"POST /api/v1/mirrors/{mirror}/resume":       handleResumeMirror,
		"POST /api/v1/schemas/{subject}/versions":    handleRegisterSchema,
		"DELETE /api/v1/schemas/{subject}":           handleDeleteSchema,
		"PUT /api/v1/schemas/{subject}/config":       handleSetCompatibility,
		"PUT /api/v1/schema-config":                  handleSetCompatibility,
		"POST /api/v1/users":                         c.handleUpsertUser,
		"DELETE /api/v1/users/{user}":                handleDeleteUser,
		"POST /api/v1/acls":                          handleCreateACL,
		"DELETE /api/v1/acls":                        handleDeleteACL,
		"POST /api/v1/quotas":                        handleAlterQuota,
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
	d := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxRequestBodyBytes))
	d.DisallowUnknownFields()
	if err := d.Decode(dst); err != nil {
		return httpErrorf(http.StatusBadRequest, "invalid request body: %v", err)
	}
	return nil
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
	Previewed map[string]map[int32]int64 `json:"previewed"`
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
	reset := admin.OffsetReset{
		Partitions: req.Partitions, To: req.To, ShiftBy: req.ShiftBy, DryRun: req.DryRun, Previewed: req.Previewed,
	}
	if req.Topic != "" {
		reset.Topics = []string{req.Topic}
	}
	changes, err := c.ResetGroupOffsets(ctx, r.PathValue("group"), reset)
	return offsetChangesResponse{changes, !req.DryRun}, err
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
	members, err := c.RemoveGroupMembers(ctx, r.PathValue("group"), removal)
	return removedMembersResponse{members, !removal.DryRun}, err
}

func handleDeleteGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	name := r.PathValue("group")
	return resourceNameResponse{name}, c.DeleteInactiveGroup(ctx, name)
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
