package apply

import (
	"maps"
	"slices"
	"strings"

	"minikafka/internal/admin"
)

// widerAccessRemedy names the only way to permit such a change. Like a lockout, it is never permitted to a broker.
const widerAccessRemedy = "minikafka apply --allow-wider-access"

// markWiderAccess sets WiderAccess of the planned ACL deletions that can grant access.
func (p *planner) markWiderAccess() {
	deletions := slices.DeleteFunc(slices.Clone(p.changes), func(c *Change) bool { return c.step != stepDeleteACLs })
	if len(deletions) == 0 {
		return
	}
	after := slices.Collect(maps.Keys(aclsAfter(p.state.acls, p.changes)))
	mayAllowEveryone := p.state.mayAllowEveryone && !p.opts.Caller.DenyByDefault
	for _, c := range deletions {
		isCovering := func(acl admin.ACL) bool { return coversPattern(acl, c.acl) }
		switch {
		case c.acl.PermissionType == "deny":
			c.WiderAccess = "deleting a deny ACL can grant access"
		case mayAllowEveryone && !slices.ContainsFunc(after, isCovering):
			c.WiderAccess = "deleting the last ACL of a resource opens it to everyone " +
				"if allow.everyone.if.no.acl.found is true"
		}
	}
}

// unsafeSources returns the sources that need an end marker for changes, but have none. A truncated YAML file is
// often valid. Pruning deletes the resources in its missing part, and that part can hold the host of an allow ACL, the
// rest of its resource name or a deny ACL.
func unsafeSources(spec *Spec, changes []*Change, prune bool) []string {
	var isHarmful, createsAllow, deletesACL bool
	for _, c := range changes {
		isHarmful = isHarmful || c.DataLoss != "" || c.WiderAccess != ""
		if c.step == stepCreateACLs && c.acl.PermissionType == "allow" {
			createsAllow = true
		}
		deletesACL = deletesACL || c.step == stepDeleteACLs
	}
	replacesACL := createsAllow && deletesACL
	isPruningRisky := isHarmful || replacesACL
	switch {
	case prune && isPruningRisky:
		return spec.unterminated
	case createsAllow:
		return spec.shortened
	}
	return nil
}

// aclsAfter returns the ACLs that exist once changes have been made.
func aclsAfter(before map[admin.ACL]bool, changes []*Change) map[admin.ACL]bool {
	after := maps.Clone(before)
	for _, c := range changes {
		switch {
		case c.Kind != ACLs:
		case c.Action == Delete:
			delete(after, c.acl)
		default:
			after[c.acl] = true
		}
	}
	return after
}

// coversPattern reports whether acl applies to every resource that other applies to.
func coversPattern(acl, other admin.ACL) bool {
	isWildcard := func(a admin.ACL) bool { return a.PatternType == "literal" && a.ResourceName == "*" }
	switch {
	case acl.ResourceType != other.ResourceType:
		return false
	case isWildcard(acl) || isWildcard(other):
		return isWildcard(acl)
	case acl.PatternType == "prefixed":
		return strings.HasPrefix(other.ResourceName, acl.ResourceName)
	}
	return other.PatternType == "literal" && other.ResourceName == acl.ResourceName
}
