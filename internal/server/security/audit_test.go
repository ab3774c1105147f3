package security

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAuditLoggerRateLimitsDenials(t *testing.T) {
	var log bytes.Buffer
	now := time.Unix(0, 0)
	a := NewAuditLogger(slog.New(slog.NewTextHandler(&log, nil)), func() time.Time { return now })
	lines := func() []string {
		text := strings.Split(strings.TrimSpace(log.String()), "\n")
		log.Reset()
		return text
	}
	client, action := &Client{"User:a", "10.0.0.1"}, Action{opRead, resourceTopic, "foo", "Fetch"}
	entry := parseTestACL(t, "DENY READ literal foo")
	for range 5 {
		a.LogDecision(client, action, Decision{Entry: entry})
	}
	a.LogDecision(client, action, Decision{Allowed: true}) // Allowed reads are not logged.
	only := lines()
	require.Len(t, only, 1)
	require.Contains(t, only[0], `msg=Denied principal=User:a host=10.0.0.1 operation=READ resource=TOPIC:foo request=Fetch rule="MatchingAcl(acl=StandardAcl[`+
		`resourceType=TOPIC, resourceName=foo, patternType=LITERAL, principal=User:a, host=*, operation=READ, permissionType=DENY])"`)

	a.LogDecision(client, Action{opWrite, resourceTopic, "foo", "Produce"}, Decision{})
	require.Contains(t, lines()[0], "operation=WRITE")

	now = now.Add(denialLogInterval)
	a.LogDecision(client, action, Decision{})
	after := lines()
	require.Len(t, after, 2)
	require.Contains(t, after[0], "suppressed=4")

	for i := range 5 * maxDistinctDenials {
		a.LogDecision(client, Action{opRead, resourceTopic, fmt.Sprint(i), "Fetch"}, Decision{})
	}
	require.LessOrEqual(t, len(lines()), maxDistinctDenials)
}

// The deduplication map must retain only the truncated resource names.
func TestAuditLoggerDoesNotRetainLongResourceNames(t *testing.T) {
	a := NewAuditLogger(slog.New(slog.DiscardHandler), time.Now)
	const names = 50
	for i := range names {
		a.LogDecision(&Client{"User:a", "h"}, Action{
			opRead, resourceTopic, fmt.Sprint(i) + strings.Repeat("x", 1<<20), "Fetch",
		}, Decision{})
	}
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	require.Len(t, a.logged, names)
	require.Less(t, memory.HeapAlloc, uint64(names/2)<<20)
}

func TestAuditLoggerLogsEveryMutation(t *testing.T) {
	var log bytes.Buffer
	a := NewAuditLogger(slog.New(slog.NewTextHandler(&log, nil)), time.Now)
	for range 2 {
		a.LogDecision(
			&Client{"User:a", "h"},
			Action{kmsg.ACLOperationDelete, resourceTopic, "foo", "DeleteTopics"},
			Decision{Allowed: true, SuperUser: true},
		)
	}
	a.LogACLChange(&Client{"User:a", "h"}, "ACL created", parseTestACL(t, "ALLOW READ literal foo"))
	require.Equal(t, 2, strings.Count(
		log.String(), "msg=Allowed principal=User:a host=h operation=DELETE resource=TOPIC:foo request=DeleteTopics rule=SuperUser",
	))
	require.Contains(t, log.String(), `msg="ACL created" principal=User:a host=h acl="StandardAcl[`)
}

func TestAuditFloodHidesNeitherChangesNorOtherClients(t *testing.T) {
	var log bytes.Buffer
	a := NewAuditLogger(slog.New(slog.NewTextHandler(&log, nil)), func() time.Time { return time.Unix(0, 0) })
	mallory, alice := &Client{"User:mallory", "h"}, &Client{"User:alice", "h"}
	for i := range 2 * maxDistinctDenials {
		a.LogDecision(mallory, Action{kmsg.ACLOperationDescribe, resourceTopic, fmt.Sprint(i), "Metadata"}, Decision{})
		a.LogFailedLogin("h", "EXT", Plain, fmt.Sprint(i))
	}
	require.Equal(t, maxFailedLogins, strings.Count(log.String(), "Authentication failed"))
	require.Zero(t, a.ThrottleTime(mallory))
	for i := range 2 * maxDistinctDenials {
		a.LogDecision(mallory, Action{
			kmsg.ACLOperationDescribe, resourceTopic, fmt.Sprint(i), "DeleteTopics",
		}, Decision{})
	}
	require.Equal(t, 2*maxDistinctDenials, strings.Count(log.String(), "request=DeleteTopics"))
	require.Positive(t, a.ThrottleTime(mallory))
	require.Zero(t, a.ThrottleTime(alice))
	a.LogDecision(alice, Action{opRead, resourceTopic, "payroll", "Fetch"}, Decision{})
	a.LogFailedLogin("other", "EXT", Plain, "admin")
	require.Contains(t, log.String(), "TOPIC:payroll")
	require.Contains(t, log.String(), "user=admin host=other")
}
