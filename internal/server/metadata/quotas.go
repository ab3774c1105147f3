package metadata

import (
	"iter"
	"slices"
	"strconv"
	"strings"
)

// Client quota entity types. An entity is a user, a client ID, both, or an IP address.
const (
	QuotaUser     = "user"
	QuotaClientID = "client-id"
	QuotaIP       = "ip"
)

// ClientQuotas iterates over all client quotas in unspecified order.
func (i *Image) ClientQuotas() iter.Seq[*ClientQuotaRecord] {
	return func(yield func(*ClientQuotaRecord) bool) {
		i.yieldRecordsOfType(func(rec Record) bool { return yield(rec.(*ClientQuotaRecord)) }, KeyClientQuota)
	}
}

// ClientQuota returns the entity's value for a quota key, if it is set.
func (i *Image) ClientQuota(entity []QuotaEntity, key string) (value float64, found bool) {
	record, _ := i.keyed.get(quotaKey(entity, key))
	if quota, ok := record.(*ClientQuotaRecord); ok {
		return quota.Value, true
	}
	return 0, false
}

func (i *Image) quotaValues() map[recordKey]float64 {
	values := map[recordKey]float64{}
	for quota := range i.ClientQuotas() {
		values[quotaKey(quota.Entity, quota.QuotaKey)] = quota.Value
	}
	return values
}

func quotaKey(entity []QuotaEntity, key string) recordKey {
	return recordKey{KeyClientQuota, QuotaEntityID(entity) + " " + key}
}

// QuotaEntityID returns a canonical string for an entity, independent of the order of its
// components.
func QuotaEntityID(entity []QuotaEntity) string {
	parts := make([]string, 0, len(entity))
	for _, e := range entity {
		name := "default"
		if e.EntityName != nil {
			name = strconv.Quote(*e.EntityName)
		}
		parts = append(parts, e.EntityType+"="+name)
	}
	slices.Sort(parts)
	return strings.Join(parts, ",")
}
