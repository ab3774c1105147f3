package langs

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/prereq"
)

// blockingBalancer keeps its group in CompletingRebalance. Once armed, it blocks partition
// assignment until resume is closed.
type blockingBalancer struct {
	kgo.GroupBalancer
	armed, blocked atomic.Bool
	resume         chan struct{}
}

func (l *blockingBalancer) MemberBalancer(
	members []kmsg.JoinGroupResponseMember,
) (kgo.GroupMemberBalancer, map[string]struct{}, error) {
	if l.armed.Load() {
		l.blocked.Store(true)
		<-l.resume
	}
	return l.GroupBalancer.MemberBalancer(members)
}

// A cooperative member keeps consuming during a rebalance but cannot commit. If it closes at that
// point, its records are redelivered to the next owner. runGroupScenario hits this window only by
// chance. librdkafka is not tested here because it loses the commit only when it is the group
// leader.
func TestMemberCommitsBeforeLeavingDuringRebalance(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	s := startClusterParallel(t)
	name := createUniqueTopic(t, newFranzClient(t, s.addr), 2)
	startProducer(t, s.addr, name, 50*time.Millisecond, 6)
	slow := &blockingBalancer{GroupBalancer: kgo.CooperativeStickyBalancer(), resume: make(chan struct{})}
	leader := newFranzClient(t, s.addr, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.Balancers(slow),
		kgo.HeartbeatInterval(100*time.Millisecond), kgo.DisableAutoCommit())
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	// The first group of a cluster may be joined before its coordinator has loaded.
	err := leader.PollFetches(ctx).Err()
	for errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorLoadInProgress) {
		err = leader.PollFetches(ctx).Err()
	}
	require.NoError(t, err)
	m := java.startWorker(
		t, java.name, "member", "assignor=CooperativeSticky", "bootstrap="+s.addr, "topic="+name, "group="+name,
	)
	require.Eventually(t, func() bool { return len(m.events("done")) > 0 }, testTimeout, 20*time.Millisecond,
		"member did not commit")

	slow.armed.Store(true)
	leader.ForceRebalance()
	assert.Eventually(t, func() bool { return slow.blocked.Load() && len(m.events("got")) > len(m.events("done")) },
		testTimeout, 20*time.Millisecond, "member did not consume during the rebalance")
	_, err = io.WriteString(m.stdin, "leave\n")
	assert.NoError(t, err)
	// A member that does not wait for its commit closes during this sleep.
	time.Sleep(500 * time.Millisecond)
	close(slow.resume)
	m.awaitExit()
	require.Empty(t, m.events("error"))
	require.Empty(t, m.events("lost"))
	require.Equal(t, countRecords("got", m), countRecords("done", m))
}
