package fsm

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

const (
	clusterName = "kafka-cluster"
	// maxACLsPerRequest is Kafka's limit of the records that one request of an operator may make.
	maxACLsPerRequest = 10_000
	// mostMatchingACLs bounds an answer, where many filters find the same.
	mostMatchingACLs = 10 * maxACLsPerRequest
	// levelNetworks is the metadata.version 4.4-IV1, from which on hosts may be networks.
	levelNetworks = 32
)

// createACLs adds entries, each alone: one that is refused does not hinder the others, and one that is there already is
// not added again.
func (m *Machine) createACLs(v View, req *kmsg.CreateACLsRequest) (records []metadata.Record, _ *kmsg.CreateACLsResponse) {
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	resp.Results = []kmsg.CreateACLsResponseResult{}
	named := map[string]bool{}
	for i := range req.Creations {
		named[req.Creations[i].ResourceName] = true
	}
	there := map[metadata.AccessControlEntryRecord]bool{} // without their ids
	for e := range v.Image.ACLs() {
		if !named[e.ResourceName] {
			continue
		}
		known := *e
		known.ID = metadata.UUID{}
		there[known] = true
	}
	for i := range req.Creations {
		c := &req.Creations[i]
		result := kmsg.CreateACLsResponseResult{ErrorMessage: new(string)}
		wanted := metadata.AccessControlEntryRecord{
			ResourceType: int8(c.ResourceType), ResourceName: c.ResourceName, PatternType: int8(c.ResourcePatternType),
			Principal: c.Principal, Host: c.Host, Operation: int8(c.Operation), PermissionType: int8(c.PermissionType),
		}
		if r := checkACL(v.Image, c); r != nil {
			result.ErrorCode, result.ErrorMessage = r.Code.Code, r.Message()
		} else if !there[wanted] {
			there[wanted] = true
			made := wanted
			made.ID = m.newID()
			records = append(records, &made)
		}
		resp.Results = append(resp.Results, result)
	}
	return records, resp
}

// checkACL has Kafka's checks in Kafka's order.
func checkACL(image *metadata.Image, c *kmsg.CreateACLsRequestCreation) *refusal {
	bad := func(format string, args ...any) *refusal {
		return protocol.Refuse(kerr.InvalidRequest, format, args...)
	}
	switch {
	case c.ResourceType == kmsg.ACLResourceTypeCluster && c.ResourceName != clusterName:
		return bad("The only valid name for the CLUSTER resource is " + clusterName)
	case c.ResourceName == "":
		return bad("Invalid empty resource name")
	case c.ResourceType < kmsg.ACLResourceTypeTopic || c.ResourceType > kmsg.ACLResourceTypeUser:
		return bad("Invalid resourceType UNKNOWN")
	case c.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral && c.ResourcePatternType != kmsg.ACLResourcePatternTypePrefixed:
		return bad("Invalid patternType UNKNOWN")
	case !knownOperation(c.Operation):
		return bad("Invalid operation UNKNOWN")
	case !knownPermission(c.PermissionType):
		return bad("Invalid permissionType UNKNOWN")
	case !strings.Contains(c.Principal, ":"):
		return bad("Could not parse principal from `%s` (no colon is present separating the principal type from the principal name)", c.Principal)
	case c.Host == "":
		return bad("Host pattern cannot be null or empty")
	case strings.Contains(c.Host, "/") && image.MetadataVersion() < levelNetworks:
		return protocol.Refuse(kerr.UnsupportedVersion, "Networks as hosts need metadata.version 4.4-IV1 (%d); the cluster has %d.", levelNetworks, image.MetadataVersion())
	case strings.Contains(c.Host, "/"):
		if wrong := checkNetwork(c.Host); wrong != "" {
			return bad("Invalid CIDR notation '%s': %s", c.Host, wrong)
		}
	}
	return nil
}

func knownOperation(op kmsg.ACLOperation) bool {
	return op >= kmsg.ACLOperationAll && op <= maxOperation
}

// maxOperation is TWO_PHASE_COMMIT (KIP-939), which kmsg does not name yet.
const maxOperation kmsg.ACLOperation = 15

func knownPermission(p kmsg.ACLPermissionType) bool {
	return p == kmsg.ACLPermissionTypeAllow || p == kmsg.ACLPermissionTypeDeny
}

// checkNetwork says what is wrong with a network like 10.1.2.0/24, in Kafka's words.
func checkNetwork(network string) string {
	if p, err := netip.ParsePrefix(network); err == nil && !p.Addr().Is4In6() { // clients' addresses are IPv4 then, and would never match
		return ""
	}
	address, bits, _ := strings.Cut(network, "/")
	ip, err := netip.ParseAddr(address)
	n, notNumber := strconv.Atoi(bits)
	switch {
	case err != nil || notNumber != nil:
		return "Could not parse [" + network + "]"
	case ip.Is4():
		return fmt.Sprintf("Value [%d] not in range [0,32]", n)
	}
	return "Could not parse [" + network + "] - prefix length must be between 0 and 128"
}

// deleteACLs removes what each filter finds. An entry that several find is in the answer of each.
func (m *Machine) deleteACLs(v View, req *kmsg.DeleteACLsRequest) (records []metadata.Record, _ *kmsg.DeleteACLsResponse) {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = []kmsg.DeleteACLsResponseResult{}
	removed, found := map[metadata.UUID]bool{}, 0
	named := map[string][]*metadata.AccessControlEntryRecord{} // by the names that filters ask for: one request may have a thousand
	for i := range req.Filters {
		if name := req.Filters[i].ResourceName; name != nil {
			named[*name] = nil
		}
	}
	for e := range v.Image.ACLs() {
		if list, asked := named[e.ResourceName]; asked {
			named[e.ResourceName] = append(list, e)
		}
	}
	for i := range req.Filters {
		f := &req.Filters[i]
		result := kmsg.DeleteACLsResponseResult{MatchingACLs: []kmsg.DeleteACLsResponseResultMatchingACL{}}
		if r := checkACLFilter(f); r != nil {
			result.ErrorCode, result.ErrorMessage = r.Code.Code, r.Message()
			resp.Results = append(resp.Results, result)
			continue
		}
		filter := metadata.ACLFilter{
			ResourceType: int8(f.ResourceType), PatternType: int8(f.ResourcePatternType), ResourceName: f.ResourceName,
			Principal: f.Principal, Host: f.Host, Operation: int8(f.Operation), PermissionType: int8(f.PermissionType),
		}
		candidates := v.Image.ACLs()
		if f.ResourceName != nil && filter.PatternType != metadata.PatternMatch {
			candidates = slices.Values(named[*f.ResourceName])
		}
		for e := range candidates {
			if found > mostMatchingACLs || !filter.Matches(e) {
				continue
			}
			found++
			if !removed[e.ID] {
				removed[e.ID] = true
				records = append(records, &metadata.RemoveAccessControlEntryRecord{ID: e.ID})
			}
			result.MatchingACLs = append(result.MatchingACLs, deletedACL(e))
		}
		resp.Results = append(resp.Results, result)
	}
	if len(records) > maxACLsPerRequest || found > mostMatchingACLs {
		text := fmt.Sprintf("The filters match more than %d entries. Delete them in parts.", maxACLsPerRequest)
		for i := range resp.Results {
			resp.Results[i] = kmsg.DeleteACLsResponseResult{
				ErrorCode: kerr.InvalidRequest.Code, ErrorMessage: &text, MatchingACLs: []kmsg.DeleteACLsResponseResultMatchingACL{},
			}
		}
		return nil, resp
	}
	return records, resp
}

func checkACLFilter(f *kmsg.DeleteACLsRequestFilter) *refusal {
	known := func(code, most int8) bool { return code >= 1 && code <= most }
	switch {
	case !known(int8(f.ResourceType), int8(kmsg.ACLResourceTypeUser)), !known(int8(f.ResourcePatternType), metadata.PatternPrefixed):
		return protocol.Refuse(kerr.InvalidRequest, "Unknown patternFilter.")
	case !known(int8(f.Operation), int8(maxOperation)), !known(int8(f.PermissionType), int8(kmsg.ACLPermissionTypeAllow)):
		return protocol.Refuse(kerr.InvalidRequest, "Unknown entryFilter.")
	}
	return nil
}

func deletedACL(e *metadata.AccessControlEntryRecord) kmsg.DeleteACLsResponseResultMatchingACL {
	return kmsg.DeleteACLsResponseResultMatchingACL{
		ResourceType: kmsg.ACLResourceType(e.ResourceType), ResourceName: e.ResourceName, ResourcePatternType: kmsg.ACLResourcePatternType(e.PatternType),
		Principal: e.Principal, Host: e.Host, Operation: kmsg.ACLOperation(e.Operation), PermissionType: kmsg.ACLPermissionType(e.PermissionType),
	}
}
