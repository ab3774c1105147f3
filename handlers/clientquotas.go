package handlers

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// handleDescribeClientQuotas serves DescribeClientQuotas v0-v1. It returns one entry per matching
// entity, with its quotas sorted by key. A strict filter excludes entities with additional types.
func (h *Handlers) handleDescribeClientQuotas(
	_ context.Context, _ *Request, req *kmsg.DescribeClientQuotasRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	if apiErr := checkQuotaFilter(req.Components); apiErr != nil {
		resp.ErrorCode = apiErr.Code.Code
		resp.ErrorMessage = apiErr.Message()
		return Result{Response: resp}
	}

	none := "" // Kafka returns an empty message on success.
	resp.ErrorMessage = &none
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	if req.Strict && len(req.Components) == 0 {
		return Result{Response: resp}
	}

	indexes := map[string]int{} // into resp.Entries, by entity
	for quota := range h.Image().ClientQuotas() {
		if req.Strict && len(quota.Entity) != len(req.Components) {
			continue
		}
		if !matchesQuotaFilter(req.Components, quota.Entity) {
			continue
		}
		id := metadata.QuotaEntityID(quota.Entity)
		index, ok := indexes[id]
		if !ok {
			index = len(resp.Entries)
			indexes[id] = index
			resp.Entries = append(resp.Entries, newQuotaResponseEntry(quota.Entity))
		}
		resp.Entries[index].Values = append(resp.Entries[index].Values, kmsg.DescribeClientQuotasResponseEntryValue{
			Key:   quota.QuotaKey,
			Value: quota.Value,
		})
	}

	for i := range resp.Entries {
		slices.SortFunc(resp.Entries[i].Values, func(a, b kmsg.DescribeClientQuotasResponseEntryValue) int {
			return cmp.Compare(a.Key, b.Key)
		})
	}
	return Result{Response: resp}
}

func newQuotaResponseEntry(entity []metadata.QuotaEntity) (entry kmsg.DescribeClientQuotasResponseEntry) {
	for _, e := range entity {
		entry.Entity = append(entry.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{
			Type: e.EntityType,
			Name: e.EntityName,
		})
	}
	return entry
}

// checkQuotaFilter returns the error for the first invalid component of a DescribeClientQuotas
// filter.
func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) *apiError {
	seen := map[string]bool{}
	for _, c := range components {
		switch {
		case c.EntityType == "":
			return invalidRequest("Invalid empty entity type.")
		case seen[c.EntityType]:
			return invalidRequest("Entity type " + c.EntityType + " cannot appear more than once in the filter.")
		case c.EntityType != metadata.QuotaUser &&
			c.EntityType != metadata.QuotaClientID &&
			c.EntityType != metadata.QuotaIP:
			return &apiError{Code: kerr.UnsupportedVersion, Text: "Unsupported entity type " + c.EntityType}
		case c.MatchType == kmsg.QuotasMatchTypeExact && c.Match == nil:
			return invalidRequest("Request specified MATCH_TYPE_EXACT, but set match string to null.")
		case c.MatchType == kmsg.QuotasMatchTypeDefault && c.Match != nil:
			return invalidRequest("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
		case c.MatchType == kmsg.QuotasMatchTypeAny && c.Match != nil:
			return invalidRequest("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return invalidRequest("Unknown match type " + strconv.Itoa(int(c.MatchType)))
		}
		seen[c.EntityType] = true
	}

	if seen[metadata.QuotaIP] && len(seen) > 1 {
		return invalidRequest("Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.")
	}
	return nil
}

// matchesQuotaFilter reports whether entity matches every component. It may have additional entity
// types.
func matchesQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent, entity []metadata.QuotaEntity) bool {
	for _, c := range components {
		matches := func(e metadata.QuotaEntity) bool { return matchesQuotaComponent(c, e) }
		if !slices.ContainsFunc(entity, matches) {
			return false
		}
	}
	return true
}

// matchesQuotaComponent reports whether one part of an entity matches a component. A nil name is
// the default entity.
func matchesQuotaComponent(c kmsg.DescribeClientQuotasRequestComponent, e metadata.QuotaEntity) bool {
	switch {
	case e.EntityType != c.EntityType:
		return false
	case c.MatchType == kmsg.QuotasMatchTypeAny:
		return true
	case c.Match == nil || e.EntityName == nil:
		return c.Match == nil && e.EntityName == nil
	}
	return *c.Match == *e.EntityName
}

// handleAlterClientQuotas serves AlterClientQuotas v0-v1. The broker resolves IP entity names; the
// controller validates the rest.
func (h *Handlers) handleAlterClientQuotas(ctx context.Context, r *Request, req *kmsg.AlterClientQuotasRequest) Result {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	resp.Entries = []kmsg.AlterClientQuotasResponseEntry{}
	reject := func(e *kmsg.AlterClientQuotasRequestEntry, apiErr *apiError) {
		entry := kmsg.AlterClientQuotasResponseEntry{ErrorCode: apiErr.Code.Code, ErrorMessage: apiErr.Message()}
		for _, part := range e.Entity {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasResponseEntryEntity(part))
		}
		resp.Entries = append(resp.Entries, entry)
	}

	forwarded := *req
	forwarded.Entries = nil
	allowed := r.authorizeCluster(opAlterConfigs)
	lookupCtx, cancel := context.WithTimeout(ctx, hostLookupTimeout)
	defer cancel()
	for i := range req.Entries {
		e := &req.Entries[i]
		switch host := quotaHost(e.Entity); {
		case !allowed:
			reject(e, authorizationError(resourceCluster))
		case host != "" && !isResolvableHost(lookupCtx, host):
			reject(e, invalidRequest(host+" is not a valid IP or resolvable host."))
		default:
			forwarded.Entries = append(forwarded.Entries, *e)
		}
	}

	if len(forwarded.Entries) == 0 {
		return Result{Response: resp}
	}

	controllerResp, apiErr := forward(ctx, h, r, &forwarded)
	if apiErr != nil {
		for i := range forwarded.Entries {
			reject(&forwarded.Entries[i], apiErr)
		}
		return Result{Response: resp}
	}

	resp.Entries = append(resp.Entries, controllerResp.Entries...)
	return Result{Response: resp}
}

// quotaHost returns the host of an IP-only entity, or "" for the default IP entity and all other
// entities.
func quotaHost(entity []kmsg.AlterClientQuotasRequestEntryEntity) string {
	if len(entity) != 1 || entity[0].Type != metadata.QuotaIP || entity[0].Name == nil {
		return ""
	}
	return *entity[0].Name
}

// hostLookupTimeout limits the total DNS time of one request.
const hostLookupTimeout = 5 * time.Second

// isResolvableHost reports whether host is an IP address or resolves. A name with a numeric last
// label is rejected without a DNS query.
func isResolvableHost(ctx context.Context, host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	last := host[strings.LastIndexByte(host, '.')+1:]
	if strings.Trim(last, "0123456789") == "" {
		return false
	}
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	return err == nil && len(found) > 0
}
