package web

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
)

// Quota holds the client quotas of one entity (KIP-546).
type Quota struct {
	// Entity maps entity types (user, client-id, both, or ip) to names. A nil name is the default
	// entity.
	Entity map[string]*string `json:"entity"`
	// Limits maps quota keys such as producer_byte_rate to values. In an update, nil removes the
	// quota.
	Limits map[string]*float64 `json:"limits"`
}

// entityString formats the quota entity for filtering and sorting.
func (q Quota) entityString() string {
	var parts []string
	for _, entityType := range slices.Sorted(maps.Keys(q.Entity)) {
		parts = append(parts, entityType+"="+string(nullableBytes(q.Entity[entityType])))
	}
	return strings.Join(parts, "\n")
}

// handleListQuotas lists client quotas. The filter parameter matches a substring of the entity.
func handleListQuotas(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	found, err := c.DescribeClientQuotas(ctx, false, nil)
	if err != nil {
		return nil, err
	}
	all := make([]Quota, 0, len(found))
	for _, f := range found {
		q := Quota{map[string]*string{}, map[string]*float64{}}
		for _, e := range f.Entity {
			q.Entity[e.Type] = e.Name
		}
		for _, v := range f.Values {
			q.Limits[v.Key] = &v.Value
		}
		all = append(all, q)
	}
	slices.SortFunc(all, func(a, b Quota) int { return strings.Compare(a.entityString(), b.entityString()) })
	return filterAndPaginate(r, all, Quota.entityString)
}

func handleAlterQuota(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var q Quota
	if err := decodeJSONBody(r, &q); err != nil {
		return nil, err
	}
	if len(q.Entity) == 0 || len(q.Limits) == 0 {
		return nil, httpErrorf(http.StatusBadRequest, `entity and limits are required, for example {"entity":{"user":"alice"},"limits":{"producer_byte_rate":1000000}}`)
	}
	var change kadm.AlterClientQuotaEntry
	for entityType, name := range q.Entity {
		change.Entity = append(change.Entity, kadm.ClientQuotaEntityComponent{Type: entityType, Name: name})
	}
	for name, limit := range q.Limits {
		op := kadm.AlterClientQuotaOp{Key: name, Remove: limit == nil}
		if limit != nil {
			op.Value = *limit
		}
		change.Ops = append(change.Ops, op)
	}
	altered, err := c.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{change})
	if err != nil {
		return nil, err
	}
	for _, a := range altered {
		if a.Err != nil {
			return nil, admin.MutationError(a.Err, a.ErrMessage)
		}
	}
	return q, nil
}
