package admin

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/groupmember"
)

func TestRebalanceDiagnosisBlamesSlowPollOnlyWithoutBetterCause(t *testing.T) {
	owned := []TopicPartitions{{"t", []int32{0}}}
	for state, member := range map[string]Member{
		"PreparingRebalance": {ID: "a"},
		"Reconciling":        {ID: "a", Partitions: owned, Target: []TopicPartitions{}},
	} {
		diagnose := func(disconnected []groupmember.Disconnected) string {
			g := &GroupDetail{Group: Group{Name: "my app", State: state}, Disconnected: disconnected}
			g.Members = []Member{member, {ID: "b"}}
			return fmt.Sprint(diagnoseRebalance(g))
		}
		require.Contains(t, diagnose(nil), "or has stopped. The broker does not report which.", state)
		require.Contains(t, diagnose(nil), "minikafka group remove-member GROUP MEMBER", state)
		require.Equal(t, "[]", diagnose([]groupmember.Disconnected{{MemberID: "a", ExpiresInMs: 1}}), state)
		// b had rejoined before it disconnected.
		require.Contains(t, diagnose([]groupmember.Disconnected{{MemberID: "b", ExpiresInMs: -1}}),
			"usually because it is still processing its last poll", state)
	}
}

func TestUnknownDisconnectsAreNotRemovedAsNone(t *testing.T) {
	g := &GroupDetail{Members: []Member{{ID: "a", ClientID: "app", Host: "/h"}}}
	_, err := g.selectMembers(MemberRemoval{Disconnected: true})
	require.ErrorIs(t, err, ErrRejected)
	require.ErrorContains(t, err, "name one of: a (client app on h)")
}

func TestMembersOfLocksAreNotRemoved(t *testing.T) {
	const group = "minikafka.lock.job"
	_, err := new(Cluster).RemoveGroupMembers(t.Context(), group, MemberRemoval{Disconnected: true})
	require.ErrorContains(t, err, "minikafka lock break job")
	g := &GroupDetail{Group: Group{Name: group}, Disconnected: []groupmember.Disconnected{{IsExempt: true}}}
	require.Equal(t, "Wait for the session timeout.", diagnoseDisconnected(g).Remedy)
}
