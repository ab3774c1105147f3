package initialusers

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/topics"
)

// This file plans the ACLs of Options.GrantedLogins. A user gets them once, and loses them when it leaves that list.
// In between they are ordinary ACLs, so those that an administrator deletes stay deleted.

type acl = kmsg.CreateACLsRequestCreation

// grantOf returns the ACLs with which a user runs any application and views the cluster, but cannot administer it.
func grantOf(user string) []acl {
	allow := func(operation kmsg.ACLOperation, resourceType kmsg.ACLResourceType, name string) acl {
		return acl{
			ResourceType: resourceType, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:" + user, Host: security.WildcardHost,
			Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		}
	}
	return []acl{
		allow(kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic, security.WildcardResource),
		allow(kmsg.ACLOperationAll, kmsg.ACLResourceTypeGroup, security.WildcardResource),
		allow(kmsg.ACLOperationAll, kmsg.ACLResourceTypeTransactionalId, security.WildcardResource),
		allow(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, security.ClusterResourceName),
		allow(kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster, security.ClusterResourceName),
		// A wildcard permits neither a change of this topic nor the lock that `minikafka apply` takes.
		allow(kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic, topics.Locks),
		allow(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, topics.Locks),
		allow(kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, topics.LockGroupPrefix+topics.TaskLockPrefix+"apply"),
	}
}

// operationsOf returns the operations that ALL stands for on a topic, a group or a transactional ID.
func operationsOf(resourceType kmsg.ACLResourceType) []kmsg.ACLOperation {
	return map[kmsg.ACLResourceType][]kmsg.ACLOperation{
		kmsg.ACLResourceTypeTopic: {
			kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete,
			kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe,
			kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs,
		},
		kmsg.ACLResourceTypeGroup: {
			kmsg.ACLOperationRead, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe,
			kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs,
		},
		kmsg.ACLResourceTypeTransactionalId: {kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe},
	}[resourceType]
}

// binding is a stored ACL in a form that can be compared.
type binding struct {
	pattern
	principal, host string
	operation       kmsg.ACLOperation
	isAllow         bool
}

// pattern selects the resources of an ACL.
type pattern struct {
	resourceType kmsg.ACLResourceType
	name         string
	patternType  kmsg.ACLResourcePatternType
}

func bindingOf(a acl) binding {
	return binding{
		pattern{a.ResourceType, a.ResourceName, a.ResourcePatternType},
		a.Principal, a.Host, a.Operation, a.PermissionType == kmsg.ACLPermissionTypeAllow,
	}
}

func storedBindings(image *metadata.Image) map[binding]bool {
	stored := map[binding]bool{}
	for r := range image.ACLs() {
		stored[binding{
			pattern{kmsg.ACLResourceType(r.ResourceType), r.ResourceName, kmsg.ACLResourcePatternType(r.PatternType)},
			r.Principal, r.Host, kmsg.ACLOperation(r.Operation),
			kmsg.ACLPermissionType(r.PermissionType) == kmsg.ACLPermissionTypeAllow,
		}] = true
	}
	return stored
}

// covers reports whether p selects every resource that other selects.
func (p pattern) covers(other pattern) bool {
	switch {
	case p.resourceType != other.resourceType:
		return false
	case p.patternType == kmsg.ACLResourcePatternTypePrefixed:
		return strings.HasPrefix(other.name, p.name) && !other.isWildcard()
	}
	return p.isWildcard() || p == other
}

func (p pattern) isWildcard() bool {
	return p.patternType == kmsg.ACLResourcePatternTypeLiteral && p.name == security.WildcardResource
}

// planGrants adds the changes of ACLs to result, which must already have the changes of the passwords.
func (p planner) planGrants(result *plan) {
	if !p.hasAuthorizer {
		p.rememberGrants(result)
		return
	}
	wasDeniedByDefault := p.previous.wasDeniedByDefault()
	for _, name := range slices.Sorted(maps.Keys(p.previous)) {
		if p.previous[name].IsGranted && !slices.Contains(p.grantedLogins, name) {
			result.revoked = append(result.revoked, name)
		}
	}
	for name, known := range result.next {
		known.IsGranted = slices.Contains(p.grantedLogins, name)
		known.WasDeniedByDefault = known.IsLogin && p.deniesByDefault
		result.next[name] = known
	}
	if p.joinsCluster { // The other nodes have made the grants, which may have been deleted since.
		return
	}
	if !wasDeniedByDefault && p.isDevelopment { // Other nodes have never allowed access on their own.
		result.ungranted = p.findUngranted(result)
	}
	for _, name := range p.grantedLogins {
		switch {
		case !p.needsGrant(result, name):
		case wasDeniedByDefault:
			result.allows = append(result.allows, grantOf(name)...)
		default:
			planGrantOfOpenResources(result, name, storedBindings(p.image))
		}
	}
}

// findUngranted returns the stored users that are not logins, if the logins now have only what ACLs allow.
func (p planner) findUngranted(result *plan) (names []string) {
	if !result.next.wasDeniedByDefault() {
		return nil
	}
	for c := range p.image.ScramCredentials() {
		if !result.next[c.Name].IsLogin && !p.previous[c.Name].IsLogin {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// rememberGrants leaves the removal of the grants to a later start. Without an authorizer, ACLs have no effect and
// cannot be changed.
func (p planner) rememberGrants(result *plan) {
	for name, previous := range p.previous {
		if previous.IsGranted {
			known, isConfigured := result.next[name]
			known.IsLogin = known.IsLogin || !isConfigured
			known.IsGranted, known.WasDeniedByDefault = true, previous.WasDeniedByDefault
			result.next[name] = known
		}
	}
}

// needsGrant reports whether a user is new in grantedLogins, or is created again. A user that stays deleted gets no
// ACLs, because the next user of its name would inherit them.
func (p planner) needsGrant(result *plan, name string) bool {
	exists := p.image.ScramCredential(metadata.ScramSHA256, name) != nil ||
		p.image.ScramCredential(metadata.ScramSHA512, name) != nil
	if exists {
		return !p.previous[name].IsGranted
	}
	return !slices.Contains(result.overridden, name)
}

// planGrantOfOpenResources plans a grant for data whose resources may have been open until they had an ACL. The
// stored ACLs have then kept the user out of their resources, and the grant must not let it in.
//
// Another node may have made the same grant already. Its wildcards are then among stored, and nothing is added.
func planGrantOfOpenResources(result *plan, user string, stored map[binding]bool) {
	for _, allow := range grantOf(user) {
		if stored[bindingOf(allow)] {
			continue
		}
		denials, ok := denialsThatKeepOut(allow, stored)
		if !ok {
			result.restricted = append(result.restricted, user)
			continue
		}
		result.denials = append(result.denials, denials...)
		result.allows = append(result.allows, allow)
	}
}

// denialsThatKeepOut returns the ACLs with which allow permits nothing new on a resource that has a stored ACL. ok is
// false if all of its resources have one, or if a denial would override a stored allow ACL of the user.
func denialsThatKeepOut(allow acl, stored map[binding]bool) (denials []acl, ok bool) {
	granted := bindingOf(allow).pattern
	closed := map[pattern]bool{}
	var own []binding
	for b := range stored {
		if b.covers(granted) {
			return nil, false
		}
		if !granted.covers(b.pattern) {
			continue
		}
		closed[b.pattern] = true
		if b.isAllow && (b.principal == allow.Principal || b.principal == security.WildcardPrincipal) {
			own = append(own, b)
		}
	}
	byName := func(a, b pattern) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.patternType, b.patternType))
	}
	for _, resources := range slices.SortedFunc(maps.Keys(closed), byName) {
		operations, ok := deniedOperations(resources, own)
		if !ok {
			return nil, false
		}
		for _, operation := range operations {
			denials = append(denials, acl{
				ResourceType: resources.resourceType, ResourceName: resources.name,
				ResourcePatternType: resources.patternType, Principal: allow.Principal, Host: security.WildcardHost,
				Operation: operation, PermissionType: kmsg.ACLPermissionTypeDeny,
			})
		}
	}
	return denials, true
}

// deniedOperations returns the operations on resources that none of allows permits. ok is false if they permit an
// operation only on some of the resources, or only from some hosts.
func deniedOperations(resources pattern, allows []binding) (denied []kmsg.ACLOperation, ok bool) {
	operations := operationsOf(resources.resourceType)
	for _, operation := range operations {
		isAllowed, isPartlyAllowed := false, false
		for _, b := range allows {
			if security.AllowsOperation(b.operation, operation) {
				isAllowed = isAllowed || b.covers(resources) && b.host == security.WildcardHost
				isPartlyAllowed = isPartlyAllowed || b.covers(resources) || resources.covers(b.pattern)
			}
		}
		if isAllowed {
			continue
		}
		if isPartlyAllowed {
			return nil, false
		}
		denied = append(denied, operation)
	}
	if len(denied) == len(operations) {
		return []kmsg.ACLOperation{kmsg.ACLOperationAll}, true
	}
	return denied, true
}
