package web

import (
	"context"
	"net/http"

	"minikafka/admin"
)

// handleListQuotas lists client quotas. The filter parameter matches a substring of the entity.
func handleListQuotas(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	all, err := c.Quotas(ctx)
	if err != nil {
		return nil, err
	}
	return filterAndPaginate(r, all, admin.Quota.EntityString)
}

func handleAlterQuota(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var q admin.Quota
	if err := decodeJSONBody(r, &q); err != nil {
		return nil, err
	}
	if len(q.Entity) == 0 || len(q.Limits) == 0 {
		return nil, httpErrorf(http.StatusBadRequest, `entity and limits are required, for example {"entity":{"user":"alice"},"limits":{"producer_byte_rate":1000000}}`)
	}
	return q, c.ChangeQuota(ctx, q)
}
