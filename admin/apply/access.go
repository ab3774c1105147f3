package apply

import (
	"maps"
	"slices"

	"minikafka/admin"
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
		c.WiderAccess = admin.ACLDeletionAccess(c.acl, after, mayAllowEveryone)
	}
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
