package security

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// Names with a meaning of their own in access control entries.
const (
	EveryName      = "*"      // as a literal resource name: every resource of the type
	EveryHost      = "*"      // every client address
	EveryPrincipal = "User:*" // every principal, of whatever type
)

// Client is who asks: "User:alice", and the address as Java writes it ("127.0.0.1", "0:0:0:0:0:0:0:1").
type Client struct{ Principal, Host string }

// ACLs is an index over the access control entries of a metadata image. It never changes: With makes the next one.
type ACLs struct {
	types [kmsg.ACLResourceTypeUser + 1]patterns
}

// patterns are what entries of one resource type are about.
type patterns struct {
	literal  map[string]grants
	prefixed []prefix // by name
}

// grants are the entries of one pattern, by principal.
type grants map[string][]entry

type entry struct {
	*metadata.AccessControlEntryRecord
	network netip.Prefix // of a host like 10.1.2.0/24
}

// prefix is a pattern that covers all names that begin with its own. parent is the index of the longest other one that covers
// this; -1: none.
type prefix struct {
	name   string
	grants grants
	parent int
}

// With is the index after a change of the metadata. Only what the change is about is copied.
func (a *ACLs) With(d *metadata.Delta) *ACLs {
	if len(d.ACLs)+len(d.DeletedACLs) == 0 {
		return a
	}
	changes := map[pattern]grants{} // the patterns' new entries
	for _, acl := range d.DeletedACLs {
		if acl != nil && a.knows(acl.ResourceType) {
			g := a.copied(changes, patternOf(acl))
			g.set(acl.Principal, slices.DeleteFunc(slices.Clone(g[acl.Principal]), func(e entry) bool { return e.ID == acl.ID }))
		}
	}
	for _, acl := range d.ACLs {
		if a.knows(acl.ResourceType) {
			g := a.copied(changes, patternOf(acl))
			g.set(acl.Principal, append(slices.Clip(g[acl.Principal]), newEntry(acl)))
		}
	}
	next := *a
	for t := range next.types {
		next.types[t] = next.types[t].with(int8(t), changes)
	}
	return &next
}

type pattern struct {
	kind, match int8
	name        string
}

func patternOf(acl *metadata.AccessControlEntryRecord) pattern {
	return pattern{acl.ResourceType, acl.PatternType, acl.ResourceName}
}

func (a *ACLs) knows(resourceType int8) bool {
	return resourceType >= 0 && int(resourceType) < len(a.types)
}

func newEntry(acl *metadata.AccessControlEntryRecord) entry {
	network, _ := netip.ParsePrefix(acl.Host) // of another host it is invalid, and contains nothing
	return entry{acl, network.Masked()}
}

// copied are a pattern's entries that may be changed.
func (a *ACLs) copied(changes map[pattern]grants, p pattern) grants {
	if g, ok := changes[p]; ok {
		return g
	}
	g := grants{}
	for principal, entries := range a.types[p.kind].at(p) {
		g[principal] = entries
	}
	changes[p] = g
	return g
}

func (g grants) set(principal string, entries []entry) {
	if len(entries) == 0 {
		delete(g, principal)
		return
	}
	g[principal] = entries
}

func (t *patterns) at(p pattern) grants {
	if p.match != int8(kmsg.ACLResourcePatternTypePrefixed) {
		return t.literal[p.name]
	}
	if i, found := slices.BinarySearchFunc(t.prefixed, p.name, comparePrefix); found {
		return t.prefixed[i].grants
	}
	return nil
}

func comparePrefix(p prefix, name string) int { return cmp.Compare(p.name, name) }

// with replaces the entries of the patterns that have changed.
func (t patterns) with(kind int8, changes map[pattern]grants) patterns {
	var literal, prefixed map[string]grants
	for p, g := range changes {
		switch {
		case p.kind != kind:
		case p.match == int8(kmsg.ACLResourcePatternTypePrefixed):
			prefixed = put(prefixed, p.name, g)
		default:
			literal = put(literal, p.name, g)
		}
	}
	if literal != nil {
		for name, g := range t.literal {
			if _, changed := literal[name]; !changed {
				literal[name] = g
			}
		}
		t.literal = filled(literal)
	}
	if prefixed != nil {
		for _, p := range t.prefixed {
			if _, changed := prefixed[p.name]; !changed {
				prefixed[p.name] = p.grants
			}
		}
		t.prefixed = sortedPrefixes(filled(prefixed))
	}
	return t
}

func put(m map[string]grants, name string, g grants) map[string]grants {
	if m == nil {
		m = map[string]grants{}
	}
	m[name] = g
	return m
}

// filled drops the patterns without entries.
func filled(m map[string]grants) map[string]grants {
	for name, g := range m {
		if len(g) == 0 {
			delete(m, name)
		}
	}
	return m
}

func sortedPrefixes(m map[string]grants) []prefix {
	list := make([]prefix, 0, len(m))
	for name, g := range m {
		list = append(list, prefix{name: name, grants: g})
	}
	slices.SortFunc(list, func(a, b prefix) int { return cmp.Compare(a.name, b.name) })
	for i := range list { // all that lies between a name and one that it covers is covered, too
		parent := i - 1
		for parent >= 0 && !strings.HasPrefix(list[i].name, list[parent].name) {
			parent = list[parent].parent
		}
		list[i].parent = parent
	}
	return list
}

// find collects what the entries say of an operation on a resource.
func (a *ACLs) find(c *Client, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) finding {
	f := finding{client: c, op: int8(op)}
	t := &a.types[kind]
	f.look(t.literal[name])
	if name != EveryName {
		f.look(t.literal[EveryName])
	}
	if len(t.prefixed) > 0 {
		i, found := slices.BinarySearchFunc(t.prefixed, name, comparePrefix)
		if !found {
			i--
		}
		for ; i >= 0; i = t.prefixed[i].parent {
			if strings.HasPrefix(name, t.prefixed[i].name) {
				f.look(t.prefixed[i].grants)
			}
		}
	}
	return f
}

// finding is what entries say of one question.
type finding struct {
	client      *Client
	address     netip.Addr // of the client, once a network was to be compared with it
	op          int8
	covered     bool // there is an entry on the resource, whatever it says
	allow, deny *metadata.AccessControlEntryRecord
}

func (f *finding) look(g grants) {
	if len(g) == 0 {
		return
	}
	f.covered = true
	f.among(g[f.client.Principal])
	if f.client.Principal != EveryPrincipal {
		f.among(g[EveryPrincipal])
	}
}

func (f *finding) among(entries []entry) {
	for i := range entries {
		e := &entries[i]
		switch {
		case !f.from(e):
		case e.PermissionType == int8(kmsg.ACLPermissionTypeDeny) && matches(e.Operation, f.op):
			f.deny = e.AccessControlEntryRecord
		case e.PermissionType == int8(kmsg.ACLPermissionTypeAllow) && (matches(e.Operation, f.op) || implies(e.Operation, f.op)):
			f.allow = e.AccessControlEntryRecord
		}
	}
}

// from says whether an entry is about the client's host.
func (f *finding) from(e *entry) bool {
	if e.Host == EveryHost || e.Host == f.client.Host {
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

func matches(granted, asked int8) bool {
	return granted == asked || granted == int8(kmsg.ACLOperationAll)
}

// implies: a client that may do the one may do the other. Of what is denied nothing follows.
func implies(granted, asked int8) bool {
	switch kmsg.ACLOperation(asked) { //nolint:exhaustive // no others are implied
	case kmsg.ACLOperationDescribe:
		switch kmsg.ACLOperation(granted) { //nolint:exhaustive // these four imply it
		case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
			return true
		}
	case kmsg.ACLOperationDescribeConfigs:
		return granted == int8(kmsg.ACLOperationAlterConfigs)
	}
	return false
}

// anywhere says whether a client may do something, which nothing implies, on at least one resource of a type, as far as
// entries tell: where some names are denied, an allowed one must be left.
func (a *ACLs) anywhere(c *Client, op kmsg.ACLOperation, kind kmsg.ACLResourceType) bool {
	t := &a.types[kind]
	on := func(g grants) finding {
		f := finding{client: c, op: int8(op)}
		f.look(g)
		return f
	}
	if all := on(t.literal[EveryName]); all.deny != nil || all.allow != nil {
		return all.deny == nil
	}
	denied := make([]bool, len(t.prefixed)) // parents come first
	for i, p := range t.prefixed {
		f := on(p.grants)
		denied[i] = f.deny != nil || p.parent >= 0 && denied[p.parent]
		if f.allow != nil && !denied[i] {
			return true
		}
	}
	for name, g := range t.literal {
		if f := on(g); f.allow == nil || f.deny != nil {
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
