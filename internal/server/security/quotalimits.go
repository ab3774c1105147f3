package security

import (
	"net/netip"
	"strings"
	"sync/atomic"

	"minikafka/internal/server/metadata"
)

// entityComponent is the user, client ID or IP address component of a quota entity.
type entityComponent struct {
	kind componentKind
	name string
}

type componentKind int8

const (
	componentAbsent  componentKind = iota
	componentNamed                 // The quota applies to one named user, client ID or IP address.
	componentDefault               // The quota is the default for names without their own quota.
)

type quotaEntity struct{ user, client, address entityComponent }

// quotaPrecedence lists the quota levels, most specific first; the first level with a quota
// applies. Clients with the same names at that level share the quota. For example, all clients of a
// user share a user quota.
var quotaPrecedence = []struct{ user, client componentKind }{ //nolint:gochecknoglobals // read-only table
	{componentNamed, componentNamed}, {componentNamed, componentDefault}, {componentNamed, componentAbsent},
	{componentDefault, componentNamed}, {componentDefault, componentDefault}, {componentDefault, componentAbsent},
	{componentAbsent, componentNamed}, {componentAbsent, componentDefault},
}

// entityComponentsForQuotaLevel returns, for a user or client ID at one quota precedence level, the
// component under which the limit is configured and the component to which usage is charged.
func entityComponentsForQuotaLevel(level componentKind, name string) (configured, entity entityComponent) {
	named := entityComponent{componentNamed, name}
	switch level {
	case componentAbsent:
		return entityComponent{}, entityComponent{}
	case componentDefault:
		return entityComponent{kind: componentDefault}, named
	case componentNamed:
	}
	return named, named
}

// quotaLimits holds the configured limits for one quota key.
type quotaLimits struct {
	key string
	// byEntity maps each quota entity to its limit per second. It is nil if no quota is configured.
	byEntity atomic.Pointer[map[quotaEntity]float64]
}

// reload replaces the limits with the client quotas in image.
func (l *quotaLimits) reload(image *metadata.Image) {
	all := map[quotaEntity]float64{}
	for quota := range image.ClientQuotas() {
		if quota.QuotaKey == l.key {
			all[newQuotaEntity(quota.Entity)] = quota.Value
		}
	}
	if len(all) == 0 {
		l.byEntity.Store(nil)
		return
	}
	l.byEntity.Store(&all)
}

func newQuotaEntity(parts []metadata.QuotaEntity) (e quotaEntity) {
	for _, p := range parts {
		part := entityComponent{kind: componentDefault}
		if p.EntityName != nil {
			part = entityComponent{componentNamed, *p.EntityName}
		}
		switch p.EntityType {
		case metadata.QuotaUser:
			e.user = part
		case metadata.QuotaClientID:
			e.client = part
		case metadata.QuotaIP:
			part.name = canonicalAddress(part.name)
			e.address = part
		}
	}
	return e
}

// lookupClient returns a client's limit and the entity that its usage is charged to.
func (l *quotaLimits) lookupClient(principal, clientID string) (entity quotaEntity, limit float64, ok bool) {
	all := l.byEntity.Load()
	if all == nil {
		return entity, 0, false
	}
	_, user, _ := strings.Cut(principal, ":")
	for _, level := range quotaPrecedence {
		var configured quotaEntity
		configured.user, entity.user = entityComponentsForQuotaLevel(level.user, user)
		configured.client, entity.client = entityComponentsForQuotaLevel(level.client, clientID)
		limit, ok = (*all)[configured]
		if ok {
			return entity, limit, true
		}
	}
	return entity, 0, false
}

// lookupAddress returns the limit and quota entity of an IP address. Each address is tracked
// separately, even under the default quota.
func (l *quotaLimits) lookupAddress(address string) (entity quotaEntity, limit float64, ok bool) {
	all := l.byEntity.Load()
	if all == nil {
		return entity, 0, false
	}
	entity.address = entityComponent{componentNamed, canonicalAddress(address)}
	limit, ok = (*all)[entity]
	if !ok {
		limit, ok = (*all)[quotaEntity{address: entityComponent{kind: componentDefault}}]
	}
	return entity, limit, ok
}

// canonicalAddress normalizes an IP address. Hostnames are returned unchanged.
func canonicalAddress(address string) string {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return address
	}
	return ip.Unmap().WithZone("").String()
}
