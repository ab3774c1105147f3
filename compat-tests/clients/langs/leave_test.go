//go:build langs

package langs

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A slowLeader keeps its group in CompletingRebalance: once it is armed, it assigns nothing until goOn is closed.
type slowLeader struct {
	kgo.GroupBalancer
	armed, holds atomic.Bool
	goOn         chan struct{}
}

func (l *slowLeader) MemberBalancer(members []kmsg.JoinGroupResponseMember) (kgo.GroupMemberBalancer, map[string]struct{}, error) {
	if l.armed.Load() {
		l.holds.Store(true)
		<-l.goOn
	}
	return l.GroupBalancer.MemberBalancer(members)
}

// A cooperative member reads on during a rebalance, but cannot commit. If it closes then, the next owner is given those records
// again. The group's story meets this moment only by chance. librdkafka is not tried here: it loses its commit only when it leads the group itself.
func TestAMemberCommitsBeforeItLeavesInARebalance(t *testing.T) {
	s := start(t)
	name := topic(t, franz(t, s.addr), 2)
	produce(t, s.addr, name, 50*time.Millisecond, 6)
	slow := &slowLeader{GroupBalancer: kgo.CooperativeStickyBalancer(), goOn: make(chan struct{})}
	leader := franz(t, s.addr, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.Balancers(slow),
		kgo.HeartbeatInterval(100*time.Millisecond), kgo.DisableAutoCommit())
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	require.NoError(t, leader.PollFetches(ctx).Err())
	m := java.play(t, java.name, "member", "assignor=CooperativeSticky", "bootstrap="+s.addr, "topic="+name, "group="+name)
	require.Eventually(t, func() bool { return len(m.said("done")) > 0 }, within, 20*time.Millisecond, "the member commits nothing")

	slow.armed.Store(true)
	leader.ForceRebalance()
	assert.Eventually(t, func() bool { return slow.holds.Load() && len(m.said("got")) > len(m.said("done")) },
		within, 20*time.Millisecond, "the member does not read in a rebalance")
	_, err := io.WriteString(m.stdin, "leave\n")
	assert.NoError(t, err)
	time.Sleep(500 * time.Millisecond) // a member that does not wait closes now
	close(slow.goOn)
	m.finish()
	require.Empty(t, m.said("error"))
	require.Empty(t, m.said("lost"))
	require.Equal(t, records("got", m), records("done", m))
}
