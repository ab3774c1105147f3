package groupcoord

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/topics"
)

// RemoveAbandoned removes from this broker's shards what the clients of an earlier test have left
// behind: the members that have closed their connection, and the groups that no client uses. It has no
// counterpart in Kafka. After an error, it can be repeated.
func (s *Service) RemoveAbandoned(ctx context.Context) *kerr.Error {
	for _, sh := range s.shards.All() {
		unused, err := Wait[[]string](ctx, sh.Write((*Machine).ExpireDisconnectedMembers))
		if err != nil {
			return err
		}
		if len(unused) == 0 {
			continue
		}
		// The result for a group does not matter: it fails if a member has joined meanwhile.
		deletion := func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.Delete(now, t, unused)
		}
		if _, err := Wait[any](ctx, sh.WriteMany(len(unused), deletion)); err != nil {
			return err
		}
	}
	return nil
}

// ExpireDisconnectedMembers ends the session of each member whose client has closed its connection. It
// replies with the groups that are then unused, as a []string.
//
// An empty group is in use while a former member's connection is open. That member may have been
// evicted and not know it yet: it would lose its offsets, and GROUP_ID_NOT_FOUND is fatal to it.
func (m *Machine) ExpireDisconnectedMembers(now time.Time, from coordinator.Token) coordinator.Result {
	return m.runEvent(now, func() {
		hasConnection := map[string]bool{}
		for _, keys := range m.connections {
			for _, key := range keys {
				hasConnection[key.group] = true
			}
		}
		unused := []string{}
		for _, id := range slices.Sorted(maps.Keys(m.groups)) {
			if strings.HasPrefix(id, topics.LockGroupPrefix) {
				continue // The holder of a lock acts until its session could have expired.
			}
			for _, member := range m.groups[id].memberIDs() {
				m.expireIfDisconnected(id, member)
			}
			if g := m.groups[id]; g != nil && g.isEmpty() && !hasConnection[id] {
				unused = append(unused, id)
			}
		}
		m.reply(from, unused)
	})
}

// expireIfDisconnected looks the group up again, because the removal of a member can convert it.
func (m *Machine) expireIfDisconnected(group, member string) {
	key := timerKey{disconnectTimer, group, member}
	if connection := m.findConnection(key); connection != nil && connection.isClosed {
		_, expire := m.lookupDisconnectTimer(m.groups[group], key)
		expire()
	}
}
