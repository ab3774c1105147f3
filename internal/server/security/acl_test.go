package security

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

const (
	resourceTopic = kmsg.ACLResourceTypeTopic
	opRead        = kmsg.ACLOperationRead
	opWrite       = kmsg.ACLOperationWrite
)

var lastACLID int

// parseTestACL parses a topic ACL such as "ALLOW READ literal foo User:a *". The principal and host
// are optional.
func parseTestACL(t testing.TB, text string) *metadata.AccessControlEntryRecord {
	t.Helper()
	f := strings.Fields(text)
	permission, err := kmsg.ParseACLPermissionType(f[0])
	require.NoError(t, err)
	op, err := kmsg.ParseACLOperation(f[1])
	require.NoError(t, err)
	match, err := kmsg.ParseACLResourcePatternType(f[2])
	require.NoError(t, err)
	lastACLID++
	r := &metadata.AccessControlEntryRecord{
		ID:             metadata.UUID{1, byte(lastACLID >> 16), byte(lastACLID >> 8), byte(lastACLID)},
		ResourceType:   int8(resourceTopic),
		ResourceName:   f[3],
		PatternType:    int8(match),
		Principal:      "User:a",
		Host:           "*",
		Operation:      int8(op),
		PermissionType: int8(permission),
	}
	if len(f) > 4 {
		r.Principal = f[4]
	}
	if len(f) > 5 {
		r.Host = f[5]
	}
	return r
}

func newTestAuthorizer(
	t testing.TB, properties map[string]string, acls ...*metadata.AccessControlEntryRecord,
) *Authorizer {
	t.Helper()
	values := map[string]string{"authorizer.class.name": StandardAuthorizer}
	for k, v := range properties {
		values[k] = v
	}
	a, err := NewAuthorizer(config.New(values))
	require.NoError(t, err)
	a.OnMetadataUpdate(nil, aclDelta(acls...))
	return a
}

func aclDelta(acls ...*metadata.AccessControlEntryRecord) *metadata.Delta {
	d := &metadata.Delta{ACLs: map[metadata.UUID]*metadata.AccessControlEntryRecord{}}
	for _, r := range acls {
		d.ACLs[r.ID] = r
	}
	return d
}

// The expected decisions were recorded from Apache Kafka 4.4.0.
func TestAuthorizeMatchesKafka(t *testing.T) {
	for _, c := range []struct{ acls, yes, no string }{
		{"ALLOW READ literal foo", "READ foo, DESCRIBE foo", "WRITE foo, DESCRIBE_CONFIGS foo, READ foobar, READ fo"},
		{"ALLOW READ prefixed foo", "READ foo, READ foobar", "READ fo, READ fop, READ a, READ z"},
		{"ALLOW READ literal *", "READ foo, READ *", "WRITE foo"},
		{"ALLOW READ prefixed *", "READ *x", "READ foo"},
		{"ALLOW READ literal foobar; DENY READ prefixed foo", "DESCRIBE foobar", "READ foobar"},
		{"ALLOW READ literal foo; DENY DESCRIBE literal foo", "READ foo", "DESCRIBE foo"},
		{"ALLOW WRITE literal foo; DENY READ literal foo", "WRITE foo, DESCRIBE foo", "READ foo"},
		{"ALLOW ALL literal foo; DENY ALL literal foo", "", "READ foo, DESCRIBE foo, ALTER foo"},
		{"ALLOW ALTER_CONFIGS literal foo", "DESCRIBE_CONFIGS foo", "DESCRIBE foo"},
		{"ALLOW CREATE literal foo", "CREATE foo", "DESCRIBE foo"},
		{"ALLOW READ literal foo User:*", "READ foo", ""},
		{"ALLOW READ literal foo User:A; ALLOW READ literal foo User:a*", "", "READ foo"},
		{"ALLOW READ literal foo User:a 10.1.2.3", "READ foo", ""},
		{"ALLOW READ literal foo User:a 10.1.2.4; ALLOW READ literal foo User:a 10.1.2.*", "", "READ foo"},
		{"ALLOW READ literal foo User:a 10.1.2.0/24", "READ foo", ""},
		{"ALLOW READ literal foo User:a 10.1.3.0/24; ALLOW READ literal foo User:a ::/0", "", "READ foo"},
		{
			"ALLOW READ prefixed a; ALLOW READ prefixed ab; ALLOW READ prefixed abc; DENY READ prefixed abd",
			"READ abx, READ ac, READ abcd",
			"READ abd, READ abdx",
		},
	} {
		var records []*metadata.AccessControlEntryRecord
		for text := range strings.SplitSeq(c.acls, "; ") {
			records = append(records, parseTestACL(t, text))
		}
		a := newTestAuthorizer(t, nil, records...)
		for allowed, list := range map[bool]string{true: c.yes, false: c.no} {
			for action := range strings.SplitSeq(list, ", ") {
				if action == "" {
					continue
				}
				f := strings.Fields(action)
				op, err := kmsg.ParseACLOperation(f[0])
				require.NoError(t, err)
				d := a.Authorize(&Client{"User:a", "10.1.2.3"}, op, resourceTopic, f[1])
				require.Equal(t, allowed, d.Allowed, "%s: %s", c.acls, action)
			}
		}
	}
}

func TestACLHostMatchesIPv6ByJavaFormatAndCIDR(t *testing.T) {
	for host, matches := range map[string]bool{
		"0:0:0:0:0:0:0:1": true,
		"::1":             false,
		"::1/128":         true,
		"::/0":            true,
		"0.0.0.0/0":       false,
	} {
		a := newTestAuthorizer(t, nil, parseTestACL(t, "ALLOW READ literal foo User:a "+host))
		require.Equal(t, matches,
			a.Authorize(&Client{"User:a", FormatACLHost("::1")}, opRead, resourceTopic, "foo").Allowed, host)
	}
	require.Equal(t, "10.0.0.1", FormatACLHost("::ffff:10.0.0.1"))
	require.Equal(t, "2001:db8:0:0:0:0:0:a", FormatACLHost("2001:db8::a"))
}

func TestSuperUsersBypassDenyACLs(t *testing.T) {
	a := newTestAuthorizer(
		t, map[string]string{"super.users": "User:root; User:CN=x,O=y"}, parseTestACL(t, "DENY ALL literal * User:*"),
	)
	for principal, allowed := range map[string]bool{
		"User:root":     true,
		"User:CN=x,O=y": true,
		"User:Root":     false,
		"Group:root":    false,
	} {
		require.Equal(t, allowed, a.Authorize(&Client{principal, "h"}, opWrite, resourceTopic, "foo").Allowed,
			principal)
	}
	require.Equal(t, "SuperUser", a.Authorize(&Client{"User:root", "h"}, opWrite, resourceTopic, "foo").Rule())
}

func TestAuthorizerAllowsOnlySuperUsersBeforeACLsLoad(t *testing.T) {
	a, err := NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name":          StandardAuthorizer,
		"super.users":                    "User:root",
		"allow.everyone.if.no.acl.found": "true",
	}))
	require.NoError(t, err)
	for range 2 {
		require.True(t, a.Authorize(&Client{"User:root", "h"}, opWrite, resourceTopic, "foo").Allowed)
		require.False(t, a.Authorize(&Client{"User:a", "h"}, opWrite, resourceTopic, "foo").Allowed)
		require.False(t, a.AuthorizeByResourceType(&Client{"User:a", "h"}, opWrite, resourceTopic))
	}
	a.OnMetadataUpdate(nil, aclDelta())
	require.True(t, a.Authorize(&Client{"User:a", "h"}, opWrite, resourceTopic, "foo").Allowed)
}

func TestAllowEveryoneAppliesOnlyToResourcesWithoutACLs(t *testing.T) {
	everyone := map[string]string{"allow.everyone.if.no.acl.found": "true"}
	other := parseTestACL(t, "DENY CREATE prefixed foo User:other 1.2.3.4")
	a := newTestAuthorizer(t, everyone, other)
	client := &Client{"User:a", "h"}
	require.Equal(t, "DefaultDeny", a.Authorize(client, opRead, resourceTopic, "foobar").Rule())
	require.Equal(t, "DefaultAllow", a.Authorize(client, opRead, resourceTopic, "bar").Rule())
	a.OnMetadataUpdate(nil, &metadata.Delta{DeletedACLs: aclDelta(other).ACLs})
	require.Equal(t, "DefaultAllow", a.Authorize(client, opRead, resourceTopic, "foobar").Rule())
}

// The expected decisions were recorded from Apache Kafka 4.4.0's InitProducerId responses.
func TestAuthorizeByResourceTypeMatchesKafka(t *testing.T) {
	for acls, want := range map[string]bool{
		"ALLOW WRITE literal foo":                                true,
		"ALLOW WRITE prefixed foo":                               true,
		"ALLOW WRITE literal *":                                  true,
		"DENY WRITE literal *; ALLOW WRITE literal foo":          false,
		"ALLOW WRITE literal foo; DENY WRITE literal foo":        false,
		"ALLOW WRITE literal foo; DENY WRITE prefixed f":         false,
		"ALLOW WRITE prefixed f; DENY WRITE prefixed foo":        true,
		"ALLOW WRITE prefixed foo; DENY WRITE prefixed f":        false,
		"ALLOW READ literal foo":                                 false,
		"ALLOW WRITE literal foo User:b":                         false,
		"ALLOW ALL literal foo; DENY WRITE literal other":        true,
		"ALLOW WRITE literal foo User:a 1.1.1.1":                 false,
		"ALLOW WRITE literal foo; DENY WRITE prefixed fo User:b": true,
	} {
		var records []*metadata.AccessControlEntryRecord
		for text := range strings.SplitSeq(acls, "; ") {
			records = append(records, parseTestACL(t, text))
		}
		require.Equal(t, want,
			newTestAuthorizer(t, nil, records...).AuthorizeByResourceType(
				&Client{"User:a", "h"}, opWrite, resourceTopic,
			),
			acls)
	}
}

func TestNewAuthorizerRejectsCustomClassAndInvalidSuperUsers(t *testing.T) {
	_, err := NewAuthorizer(config.New(map[string]string{"authorizer.class.name": "com.example.Mine"}))
	require.ErrorContains(t, err, "Use "+StandardAuthorizer)
	_, err = NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": StandardAuthorizer,
		"super.users":           "admin",
	}))
	require.ErrorContains(t, err, "Write it as User:admin")
	a, err := NewAuthorizer(config.New(nil))
	require.NoError(t, err)
	require.Nil(t, a)
}

// authorizeByLinearScan is a reference implementation that checks every ACL.
func authorizeByLinearScan(
	acls map[metadata.UUID]*metadata.AccessControlEntryRecord, c *Client, op kmsg.ACLOperation, name string,
) bool {
	allowed := false
	for _, e := range acls {
		onName := e.ResourceName == name || e.ResourceName == "*"
		if e.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed) {
			onName = strings.HasPrefix(name, e.ResourceName)
		}
		if !onName || e.Principal != c.Principal && e.Principal != "User:*" || e.Host != "*" && e.Host != c.Host {
			continue
		}
		exact := e.Operation == int8(op) || e.Operation == int8(kmsg.ACLOperationAll)
		if e.PermissionType == int8(kmsg.ACLPermissionTypeDeny) {
			if exact {
				return false
			}
			continue
		}
		allowed = allowed || exact || operationImplies(e.Operation, int8(op))
	}
	return allowed
}

// TestACLIndexMatchesLinearScan compares the index with the reference implementation under random
// ACL changes.
func TestACLIndexMatchesLinearScan(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(s ...string) string { return s[r.IntN(len(s))] }
	name := func() string {
		n := ""
		for range 1 + r.IntN(4) {
			n += pick("a", "b", "*")
		}
		return n
	}
	current, index := map[metadata.UUID]*metadata.AccessControlEntryRecord{}, &ACLIndex{}
	for range 600 {
		d := aclDelta()
		d.DeletedACLs = map[metadata.UUID]*metadata.AccessControlEntryRecord{}
		for id, e := range current {
			if r.IntN(8) == 0 {
				d.DeletedACLs[id] = e
				delete(current, id)
			}
		}
		for range r.IntN(4) {
			e := parseTestACL(t,
				strings.Join([]string{pick("ALLOW", "ALLOW", "DENY"), pick("READ", "WRITE", "ALL", "DESCRIBE"),
					pick("literal", "prefixed"), name(), pick("User:a", "User:b", "User:*"), pick("*", "h", "i")}, " "))
			d.ACLs[e.ID], current[e.ID] = e, e
		}
		index = index.WithDelta(d)
		for range 20 {
			c := &Client{pick("User:a", "User:b"), pick("h", "i")}
			op := []kmsg.ACLOperation{opRead, opWrite, kmsg.ACLOperationDescribe}[r.IntN(3)]
			resource := name()
			f := index.match(c, op, resourceTopic, resource)
			require.Equal(t, authorizeByLinearScan(current, c, op, resource), f.allow != nil && f.deny == nil,
				"%v %v %s", c, op, resource)
		}
	}
}

// BenchmarkAuthorize uses 10,000 ACLs, of which 1,000 apply to the requested topic.
func BenchmarkAuthorize(b *testing.B) {
	var all []*metadata.AccessControlEntryRecord
	for i := range 9000 {
		all = append(all, parseTestACL(b, fmt.Sprintf("ALLOW READ %s team%d.topic%d User:u%d",
			[]string{"literal", "prefixed"}[i%2], i%100, i, i%500)))
	}
	for i := range 1000 {
		all = append(all, parseTestACL(b, fmt.Sprintf("ALLOW READ literal team1.topic User:u%d", i)))
	}
	a, client := newTestAuthorizer(b, nil, all...), &Client{"User:u7", "127.0.0.1"}
	b.ReportAllocs()
	for b.Loop() {
		if !a.Authorize(client, opRead, resourceTopic, "team1.topic").Allowed {
			b.Fatal("authorization denied")
		}
	}
}
