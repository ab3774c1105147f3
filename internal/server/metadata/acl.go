package metadata

import "strings"

// ACL resource pattern types, with their wire protocol values.
const (
	// PatternAny, valid only in filters, matches ACLs with the given resource name and any pattern
	// type.
	PatternAny int8 = 1
	// PatternMatch, valid only in filters, matches the literal, wildcard and prefixed ACLs that
	// apply to a resource name.
	PatternMatch int8 = 2
	// PatternLiteral matches an exact resource name, or all names if the name is "*".
	PatternLiteral  int8 = 3
	PatternPrefixed int8 = 4 // PatternPrefixed matches the resource names that start with a prefix.
)

// filterAny is the ANY value for resource types, operations and permission types in ACL filters.
const filterAny int8 = 1

// ACLFilter selects ACLs in DescribeAcls and DeleteAcls requests. A nil field matches any value.
type ACLFilter struct {
	ResourceType, PatternType, Operation, PermissionType int8
	ResourceName, Principal, Host                        *string
}

// Matches reports whether the filter selects e. Principals and hosts are compared as exact strings.
func (f *ACLFilter) Matches(e *AccessControlEntryRecord) bool {
	matchCode := func(want, have int8) bool { return want == filterAny || want == have }
	matchString := func(want *string, have string) bool { return want == nil || *want == have }
	return matchCode(f.ResourceType, e.ResourceType) &&
		matchCode(f.Operation, e.Operation) &&
		matchCode(f.PermissionType, e.PermissionType) &&
		matchString(f.Principal, e.Principal) && matchString(f.Host, e.Host) && f.matchesPattern(e)
}

func (f *ACLFilter) matchesPattern(e *AccessControlEntryRecord) bool {
	switch {
	case f.PatternType != PatternAny && f.PatternType != PatternMatch && f.PatternType != e.PatternType:
		return false
	case f.ResourceName == nil || *f.ResourceName == e.ResourceName:
		return true
	case f.PatternType != PatternMatch:
		return false
	case e.PatternType == PatternPrefixed:
		return strings.HasPrefix(*f.ResourceName, e.ResourceName)
	}
	return e.ResourceName == "*"
}
