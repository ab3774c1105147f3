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

// Quota is what somebody may use.
type Quota struct {
	// Entity is whose it is, by user, client-id, both, or ip; null: each one that has no quota of its own.
	Entity map[string]*string `json:"entity"`
	// Limits are by Kafka's names, like producer_byte_rate. Of a change, null takes one away.
	Limits map[string]*float64 `json:"limits"`
}

// whose is a text to search in, and to sort by.
func (q Quota) whose() string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(q.Entity)) {
		parts = append(parts, kind+"="+string(bytesOf(q.Entity[kind])))
	}
	return strings.Join(parts, "\n")
}

// listQuotas: ?filter=a part of a name.
func listQuotas(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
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
	slices.SortFunc(all, func(a, b Quota) int { return strings.Compare(a.whose(), b.whose()) })
	return filtered(r, all, Quota.whose)
}

func changeQuota(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var q Quota
	if err := body(r, &q); err != nil {
		return nil, err
	}
	if len(q.Entity) == 0 || len(q.Limits) == 0 {
		return nil, problemf(http.StatusBadRequest, `a quota has to say whose it is and what it limits: {"entity":{"user":"alice"},"limits":{"producer_byte_rate":1000000}}`)
	}
	var change kadm.AlterClientQuotaEntry
	for kind, name := range q.Entity {
		change.Entity = append(change.Entity, kadm.ClientQuotaEntityComponent{Type: kind, Name: name})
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
