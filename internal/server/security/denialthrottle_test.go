package security

import (
	"bytes"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDenialThrottleBoundsEntriesOfReconnectingClient(t *testing.T) {
	var log bytes.Buffer
	now := time.Unix(0, 0)
	a := NewAuditLogger(slog.New(slog.NewTextHandler(&log, nil)), func() time.Time { return now })
	const api, perRequest, seconds = "DeleteTopics", 1000, 100
	handled := 0
	for i := range 10 * seconds { // The client ignores muting, and changes its address.
		now = now.Add(time.Second / 10)
		if _, ok := a.AdmitRequest("User:mallory", api, 10*perRequest); !ok {
			continue
		}
		handled++
		for j := range perRequest {
			action := Action{kmsg.ACLOperationDelete, resourceTopic, fmt.Sprint(j), api}
			a.LogDecision(&Client{"User:mallory", fmt.Sprint(i)}, action, Decision{})
		}
	}
	require.Equal(t, handled*perRequest, bytes.Count(log.Bytes(), []byte("operation=DELETE resource=TOPIC:")))
	require.InDelta(t, 100*seconds+2000, handled*perRequest, perRequest)
	require.True(t, a.IsThrottling())

	now = now.Add(time.Hour)
	_, ok := a.AdmitRequest("User:mallory", api, 1<<20)
	require.True(t, ok)
	require.False(t, a.IsThrottling())
	require.Empty(t, a.throttle.debts)
}

func TestDenialThrottleAffectsOnlyFloodedAPIsOfPrincipal(t *testing.T) {
	a := NewAuditLogger(slog.New(slog.DiscardHandler), func() time.Time { return time.Unix(0, 0) })
	client := &Client{"User:a", "h"}
	a.LogDecision(client, Action{opWrite, resourceTopic, "t", "Produce"}, Decision{})
	require.False(t, a.IsThrottling())
	for i := range 5000 {
		a.LogDecision(client, Action{kmsg.ACLOperationDelete, resourceTopic, fmt.Sprint(i), "DeleteTopics"}, Decision{})
	}
	admit := func(principal, api string, size int) string {
		return fmt.Sprint(a.AdmitRequest(principal, api, size))
	}
	require.Equal(t, "0s true", admit("User:a", "Produce", 1<<20))
	require.Equal(t, "0s true", admit("User:b", "DeleteTopics", 1<<20))
	require.Equal(t, "0s false", admit("User:a", "DeleteTopics", smallRequestBytes+1))
	for i := range 11 {
		require.Equal(t, fmt.Sprintf("%ds true", i), admit("User:a", "DeleteTopics", smallRequestBytes))
	}
	require.Equal(t, "0s false", admit("User:a", "DeleteTopics", smallRequestBytes), "the queue is full")
}
