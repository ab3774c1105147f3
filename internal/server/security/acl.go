package security

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// Wildcards in access control entries.
const (
	WildcardResource  = "*"      // As a literal resource name, matches every resource of the type.
	WildcardHost      = "*"      // Matches every client address.
	WildcardPrincipal = "User:*" // Matches every principal of any type.
)

// Client identifies the sender of a request by its principal ("User:alice") and its IP address in
// Java's format ("127.0.0.1", "0:0:0:0:0:0:0:1").
type Client struct{ Principal, Host string }

// ACLIndex is an immutable index of the access control entries in a metadata image. WithDelta
// returns an updated copy.
type ACLIndex struct {
	types [kmsg.ACLResourceTypeUser + 1]resourceTypeACLs
}

// resourceTypeACLs indexes the ACLs of one resource type by resource pattern.
type resourceTypeACLs struct {
	literal  map[string]aclsByPrincipal
	prefixed []prefixedPattern // prefixed holds the PREFIXED patterns, sorted by name.
}

// aclsByPrincipal holds the ACLs of one resource pattern, keyed by principal.
type aclsByPrincipal map[string][]aclEntry

type aclEntry struct {
	*metadata.AccessControlEntryRecord
	network netip.Prefix // Valid only if the ACL host is a CIDR range, such as 10.1.2.0/24.
}

// prefixedPattern holds the ACLs for all resource names that start with name. parent is the index
// of the longest other pattern that is a prefix of name, or -1.
type prefixedPattern struct {
	name   string
	acls   aclsByPrincipal
	parent int
}

// WithDelta returns the index with a metadata delta applied. Unchanged parts are shared with the
// receiver.
func (a *ACLIndex) WithDelta(d *metadata.Delta) *ACLIndex {
	if len(d.ACLs)+len(d.DeletedACLs) == 0 {
		return a
	}
	changes := map[resourcePattern]aclsByPrincipal{} // Updated ACLs of each changed pattern.
	for _, acl := range d.DeletedACLs {
		if acl != nil && a.isKnownResourceType(acl.ResourceType) {
			g := a.copyOnWrite(changes, newResourcePattern(acl))
			g.set(acl.Principal, slices.DeleteFunc(slices.Clone(g[acl.Principal]), func(e aclEntry) bool {
				return e.ID == acl.ID
			}))
		}
	}
	for _, acl := range d.ACLs {
		if a.isKnownResourceType(acl.ResourceType) {
			g := a.copyOnWrite(changes, newResourcePattern(acl))
			g.set(acl.Principal, append(slices.Clip(g[acl.Principal]), newACLEntry(acl)))
		}
	}
	next := *a
	for t := range next.types {
		next.types[t] = next.types[t].withChanges(int8(t), changes)
	}
	return &next
}

type resourcePattern struct {
	resourceType, patternType int8
	name                      string
}

func newResourcePattern(acl *metadata.AccessControlEntryRecord) resourcePattern {
	return resourcePattern{acl.ResourceType, acl.PatternType, acl.ResourceName}
}

func (a *ACLIndex) isKnownResourceType(resourceType int8) bool {
	return resourceType >= 0 && int(resourceType) < len(a.types)
}

func newACLEntry(acl *metadata.AccessControlEntryRecord) aclEntry {
	// A non-CIDR host yields an invalid prefix, which matches no address.
	network, _ := netip.ParsePrefix(acl.Host)
	return aclEntry{acl, network.Masked()}
}

// copyOnWrite returns a mutable copy of the ACLs of pattern p and records it in changes.
func (a *ACLIndex) copyOnWrite(changes map[resourcePattern]aclsByPrincipal, p resourcePattern) aclsByPrincipal {
	if g, ok := changes[p]; ok {
		return g
	}
	g := aclsByPrincipal{}
	maps.Copy(g, a.types[p.resourceType].lookup(p))
	changes[p] = g
	return g
}

func (g aclsByPrincipal) set(principal string, entries []aclEntry) {
	if len(entries) == 0 {
		delete(g, principal)
		return
	}
	g[principal] = entries
}

func (t *resourceTypeACLs) lookup(p resourcePattern) aclsByPrincipal {
	if p.patternType != int8(kmsg.ACLResourcePatternTypePrefixed) {
		return t.literal[p.name]
	}
	if i, found := slices.BinarySearchFunc(t.prefixed, p.name, comparePrefix); found {
		return t.prefixed[i].acls
	}
	return nil
}

func comparePrefix(p prefixedPattern, name string) int { return cmp.Compare(p.name, name) }

// withChanges returns a copy of t with the ACLs of the changed patterns replaced.
func (t resourceTypeACLs) withChanges(resourceType int8, changes map[resourcePattern]aclsByPrincipal) resourceTypeACLs {
	var literal, prefixed map[string]aclsByPrincipal
	for p, g := range changes {
		switch {
		case p.resourceType != resourceType:
		case p.patternType == int8(kmsg.ACLResourcePatternTypePrefixed):
			prefixed = putPattern(prefixed, p.name, g)
		default:
			literal = putPattern(literal, p.name, g)
		}
	}
	if literal != nil {
		for name, g := range t.literal {
			if _, changed := literal[name]; !changed {
				literal[name] = g
			}
		}
		t.literal = dropEmptyPatterns(literal)
	}
	if prefixed != nil {
		for _, p := range t.prefixed {
			if _, changed := prefixed[p.name]; !changed {
				prefixed[p.name] = p.acls
			}
		}
		t.prefixed = sortedPrefixes(dropEmptyPatterns(prefixed))
	}
	return t
}

func putPattern(m map[string]aclsByPrincipal, name string, g aclsByPrincipal) map[string]aclsByPrincipal {
	if m == nil {
		m = map[string]aclsByPrincipal{}
	}
	m[name] = g
	return m
}

// dropEmptyPatterns deletes the patterns without ACLs from m and returns m.
func dropEmptyPatterns(m map[string]aclsByPrincipal) map[string]aclsByPrincipal {
	for name, g := range m {
		if len(g) == 0 {
			delete(m, name)
		}
	}
	return m
}

func sortedPrefixes(m map[string]aclsByPrincipal) []prefixedPattern {
	list := make([]prefixedPattern, 0, len(m))
	for name, g := range m {
		list = append(list, prefixedPattern{name: name, acls: g})
	}
	slices.SortFunc(list, func(a, b prefixedPattern) int { return cmp.Compare(a.name, b.name) })
	for i := range list { // In sorted order, names that share a prefix are contiguous.
		parent := i - 1
		for parent >= 0 && !strings.HasPrefix(list[i].name, list[parent].name) {
			parent = list[parent].parent
		}
		list[i].parent = parent
	}
	return list
}

// match returns the allow and deny ACLs that apply to a client's operation on a resource.
func (a *ACLIndex) match(c *Client, op kmsg.ACLOperation, resourceType kmsg.ACLResourceType, name string) aclMatch {
	f := aclMatch{client: c, op: int8(op)}
	t := &a.types[resourceType]
	f.scanPattern(t.literal[name])
	if name != WildcardResource {
		f.scanPattern(t.literal[WildcardResource])
	}
	if len(t.prefixed) > 0 {
		i, found := slices.BinarySearchFunc(t.prefixed, name, comparePrefix)
		if !found {
			i--
		}
		for ; i >= 0; i = t.prefixed[i].parent {
			if strings.HasPrefix(name, t.prefixed[i].name) {
				f.scanPattern(t.prefixed[i].acls)
			}
		}
	}
	return f
}

// aclMatch accumulates the ACLs that apply to one authorization check.
type aclMatch struct {
	client          *Client
	address         netip.Addr // Client address, parsed lazily for CIDR comparisons.
	op              int8
	resourceHasACLs bool // The resource has at least one ACL, for any principal or operation.
	allow, deny     *metadata.AccessControlEntryRecord
	// allowInternal is an allow ACL whose pattern matches only internal state.
	allowInternal *metadata.AccessControlEntryRecord
}

func (f *aclMatch) scanPattern(g aclsByPrincipal) {
	if len(g) == 0 {
		return
	}
	f.resourceHasACLs = true
	f.scanEntries(g[f.client.Principal])
	if f.client.Principal != WildcardPrincipal {
		f.scanEntries(g[WildcardPrincipal])
	}
}

func (f *aclMatch) scanEntries(entries []aclEntry) {
	for i := range entries {
		e := &entries[i]
		switch {
		case !f.matchesHost(e):
		case e.PermissionType == int8(kmsg.ACLPermissionTypeDeny) && operationMatches(e.Operation, f.op):
			f.deny = e.AccessControlEntryRecord
		case e.PermissionType == int8(kmsg.ACLPermissionTypeAllow) &&
			AllowsOperation(kmsg.ACLOperation(e.Operation), kmsg.ACLOperation(f.op)):
			f.allow = e.AccessControlEntryRecord
			if isInternalState(kmsg.ACLResourceType(e.ResourceType), e.ResourceName) {
				f.allowInternal = f.allow
			}
		}
	}
}

// matchesHost reports whether the ACL applies to the client's host.
func (f *aclMatch) matchesHost(e *aclEntry) bool {
	if e.Host == WildcardHost || e.Host == f.client.Host {
		return true
	}
	if !e.network.IsValid() {
		return false
	}
	if !f.address.IsValid() {
		address, err := netip.ParseAddr(f.client.Host)
		if err != nil {
			return false
		}
		f.address = address.WithZone("").Unmap()
	}
	return e.network.Contains(f.address)
}

func operationMatches(granted, requested int8) bool {
	return granted == requested || granted == int8(kmsg.ACLOperationAll)
}

// AllowsOperation reports whether an allow ACL with the granted operation permits the requested one.
func AllowsOperation(granted, requested kmsg.ACLOperation) bool {
	return operationMatches(int8(granted), int8(requested)) || operationImplies(int8(granted), int8(requested))
}

// operationImplies reports whether allowing the granted operation also allows the requested
// operation. Deny ACLs have no implied operations.
func operationImplies(granted, requested int8) bool {
	switch kmsg.ACLOperation(requested) { //nolint:exhaustive // no other operation is implied
	case kmsg.ACLOperationDescribe:
		switch kmsg.ACLOperation(granted) { //nolint:exhaustive // only these four imply DESCRIBE
		case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
			return true
		}
	case kmsg.ACLOperationDescribeConfigs:
		return granted == int8(kmsg.ACLOperationAlterConfigs)
	}
	return false
}

// allowsAnyResource reports whether the ACLs allow op on at least one resource of a type, that is,
// whether some allowed pattern is not fully covered by a deny ACL. op must not be DESCRIBE or
// DESCRIBE_CONFIGS, which other operations imply.
func (a *ACLIndex) allowsAnyResource(c *Client, op kmsg.ACLOperation, resourceType kmsg.ACLResourceType) bool {
	t := &a.types[resourceType]
	matchPattern := func(g aclsByPrincipal) aclMatch {
		f := aclMatch{client: c, op: int8(op)}
		f.scanPattern(g)
		return f
	}
	if all := matchPattern(t.literal[WildcardResource]); all.deny != nil || all.allow != nil {
		return all.deny == nil
	}
	// One pass propagates denials to longer prefixes, because a prefix sorts before its extensions.
	denied := make([]bool, len(t.prefixed))
	for i, p := range t.prefixed {
		f := matchPattern(p.acls)
		isParentDenied := p.parent >= 0 && denied[p.parent]
		denied[i] = f.deny != nil || isParentDenied
		if f.allow != nil && !denied[i] {
			return true
		}
	}
	for name, g := range t.literal {
		if f := matchPattern(g); f.allow == nil || f.deny != nil {
			continue
		}
		i, found := slices.BinarySearchFunc(t.prefixed, name, comparePrefix)
		if !found {
			i--
		}
		for i >= 0 && !strings.HasPrefix(name, t.prefixed[i].name) {
			i = t.prefixed[i].parent
		}
		if i < 0 || !denied[i] {
			return true
		}
	}
	return false
}
