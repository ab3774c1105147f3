package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDefaultAccessIsKnownOnlyForKafkasAuthorizers(t *testing.T) {
	type entry = kmsg.DescribeConfigsResponseResourceConfig
	authorizer := func(class string) entry { return entry{Name: "authorizer.class.name", Value: &class} }
	allowEveryone := func(value *string) entry { return entry{Name: "allow.everyone.if.no.acl.found", Value: value} }
	standard := authorizer("org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for i, c := range []struct {
		configs []entry
		want    DefaultAccess
	}{
		{[]entry{standard}, ClosedByDefault},
		{[]entry{standard, allowEveryone(new("false"))}, ClosedByDefault},
		{[]entry{standard, allowEveryone(new("true"))}, OpenByDefault},
		{[]entry{standard, allowEveryone(nil)}, UnknownByDefault},
		{[]entry{authorizer("kafka.security.authorizer.AclAuthorizer")}, ClosedByDefault},
		{[]entry{authorizer("org.example.PolicyAuthorizer")}, DecidedByPlugin},
	} {
		require.Equal(t, c.want, DefaultAccessOf(c.configs), i)
	}
}
