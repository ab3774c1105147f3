package groupcoord

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHeartbeatIntervalAdaptsToGroupStateAndSize(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	adaptive := ConsumerConfig{HeartbeatInterval: 5 * time.Second}
	fixed := ConsumerConfig{HeartbeatInterval: 5 * time.Second, HeartbeatIntervalSet: true}
	newGroup := func(members int, stable bool) *consumerGroup {
		g := newConsumerGroup(fmt.Sprint("g", members))
		for i := range members {
			c := newConsumerMember(fmt.Sprint(i))
			c.epoch = g.epoch
			g.putMember(c)
		}
		if stable {
			g.setAssignmentEpoch(g.epoch, 1)
		}
		g.lastProgress = now
		return g
	}
	for _, c := range []struct {
		members, others int
		stable          bool
		stalled         time.Duration // time since the last rebalance progress
		config          ConsumerConfig
		want            time.Duration
	}{
		{1, 0, true, 0, adaptive, 500 * time.Millisecond},
		{50, 0, true, 0, adaptive, 500 * time.Millisecond},
		{100, 0, true, 0, adaptive, time.Second},
		{10, 190, true, 0, adaptive, 2 * time.Second},
		{10_000, 0, true, 0, adaptive, 5 * time.Second},
		{50, 0, false, 0, adaptive, 100 * time.Millisecond},
		{50, 0, false, 200 * time.Millisecond, adaptive, 100 * time.Millisecond},
		{50, 0, false, time.Second, adaptive, 250 * time.Millisecond},
		{50, 0, false, time.Minute, adaptive, 500 * time.Millisecond},
		{1000, 0, false, 0, adaptive, 2 * time.Second},
		{1000, 0, false, 16 * time.Second, adaptive, 4 * time.Second},
		{1000, 0, false, time.Hour, adaptive, 5 * time.Second},
		{50, 0, false, 0, fixed, 5 * time.Second},
		{50, 0, true, 0, fixed, 5 * time.Second},
	} {
		m := NewMachine(Settings{})
		g := newGroup(c.members, c.stable)
		m.groups[g.id] = g
		if c.others > 0 {
			m.groups["others"] = newGroup(c.others, true)
		}
		m.now = now.Add(c.stalled)
		require.Equal(t, c.want, m.heartbeatInterval(g, &c.config), "%+v", c)
	}
}
