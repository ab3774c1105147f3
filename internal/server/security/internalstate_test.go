package security

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

func TestOnlyNamedACLsOrAdministratorsChangeInternalState(t *testing.T) {
	const denied = "InternalStateNeedsNamedAcl"
	for acls, want := range map[string]string{
		"ALLOW ALL literal *":                   denied,
		"ALLOW ALL prefixed _":                  denied,
		"ALLOW ALL prefixed __minikafka":        denied,
		"ALLOW WRITE prefixed __minikafka_":     "resourceName=__minikafka_,",
		"ALLOW WRITE literal __minikafka_state": "resourceName=__minikafka_state,",
		"":                                      denied, // Only allow.everyone.if.no.acl.found applies.
		"ALLOW ALL literal *;ALLOW READ literal __minikafka_state":         denied,
		"ALLOW ALL literal *;ALLOW WRITE literal __minikafka_locks":        denied,
		"ALLOW ALL literal *;ALLOW WRITE literal __minikafka_state User:b": denied,
		"ALLOW ALL prefixed _;ALLOW WRITE literal __minikafka_state":       "resourceName=__minikafka_state,",
		"DENY WRITE literal *;ALLOW WRITE literal __minikafka_state":       "permissionType=DENY",
	} {
		administrator := parseTestACL(t, "ALLOW ALTER literal kafka-cluster User:root")
		administrator.ResourceType = int8(kmsg.ACLResourceTypeCluster)
		records := []*metadata.AccessControlEntryRecord{administrator}
		for text := range strings.FieldsFuncSeq(acls, func(r rune) bool { return r == ';' }) {
			records = append(records, parseTestACL(t, text))
		}
		a := newTestAuthorizer(t, map[string]string{"allow.everyone.if.no.acl.found": "true"}, records...)
		d := a.Authorize(&Client{"User:a", "h"}, opWrite, resourceTopic, "__minikafka_state")
		require.Contains(t, d.Rule(), want, acls)
		require.Equal(t, strings.HasPrefix(want, "resourceName"), d.Allowed, acls)
		require.Equal(t, acls == "",
			a.Authorize(&Client{"User:root", "h"}, opWrite, resourceTopic, "__minikafka_state").Allowed,
			"%s: the rule grants an administrator nothing that Kafka denies", acls)
	}
}
