package metadata

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func newTestACL(id byte, pattern int8, name string) *AccessControlEntryRecord {
	return &AccessControlEntryRecord{
		ID:             UUID{id},
		ResourceType:   2,
		ResourceName:   name,
		PatternType:    pattern,
		Principal:      "User:a",
		Host:           "*",
		Operation:      3,
		PermissionType: 3,
	}
}

func TestDeltaTracksAddedAndDeletedACLs(t *testing.T) {
	a, b := newTestACL(1, PatternLiteral, "a"), newTestACL(2, PatternLiteral, "b")
	one, delta := mustApply(t, Empty("c"), 1, a, b)
	require.Equal(t, map[UUID]*AccessControlEntryRecord{a.ID: a, b.ID: b}, delta.ACLs)
	require.Equal(t, delta.ACLs, FullDelta(one).ACLs)

	c := newTestACL(3, PatternLiteral, "c")
	two, delta := mustApply(
		t, one, 4, &RemoveAccessControlEntryRecord{ID: a.ID}, c, &RemoveAccessControlEntryRecord{ID: c.ID},
	)
	require.Empty(t, delta.ACLs, "an ACL created and removed in one batch must not be in the delta")
	require.Equal(t, map[UUID]*AccessControlEntryRecord{a.ID: a}, delta.DeletedACLs)
	require.Equal(t, []*AccessControlEntryRecord{b}, slices.Collect(two.ACLs()))

	back := Diff(two, one)
	require.Equal(t, []UUID{a.ID}, slices.Collect(maps.Keys(back.ACLs)))
	require.Equal(t, []UUID{a.ID}, slices.Collect(maps.Keys(Diff(one, two).DeletedACLs)))
}

func TestACLFilterMatchesLikeKafka(t *testing.T) {
	acls := []*AccessControlEntryRecord{
		newTestACL(1, PatternLiteral, "foo"), newTestACL(2, PatternPrefixed, "foo"), newTestACL(3, PatternLiteral, "*"),
		newTestACL(4, PatternPrefixed, "f"),
	}
	for _, c := range []struct {
		pattern int8
		name    *string
		want    string
	}{
		{PatternLiteral, ptr("foo"), "1"}, {PatternPrefixed, ptr("foo"), "2"}, {PatternAny, ptr("foo"), "12"},
		{PatternMatch, ptr("foo"), "1234"}, {PatternMatch, ptr("fo"), "34"}, {PatternMatch, ptr("x"), "3"},
		{PatternLiteral, ptr("*"), "3"}, {PatternLiteral, nil, "13"}, {PatternAny, nil, "1234"},
	} {
		f := ACLFilter{ResourceType: 1, PatternType: c.pattern, ResourceName: c.name, Operation: 1, PermissionType: 1}
		var got strings.Builder
		for _, e := range acls {
			if f.Matches(e) {
				got.WriteByte('0' + e.ID[0])
			}
		}
		require.Equal(t, c.want, got.String(), "%+v", c)
	}
	f := ACLFilter{ResourceType: 2, PatternType: PatternAny, Operation: 3, PermissionType: 3, Principal: ptr("User:A")}
	require.False(t, f.Matches(acls[0]), "principals are case-sensitive")
}
