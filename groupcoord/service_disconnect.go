package groupcoord

import (
	"slices"
	"time"

	"minikafka/internal/server/coordinator"
)

// Connection holds the coordinator's state for one client connection. The zero value is ready to use.
// It is not safe for concurrent use.
type Connection struct {
	id         ConnectionID
	partitions []int32 // The partitions of the groups whose members have used the connection.
}

// TrackConnection returns the Client.Connection for a request of a group's member. c may be nil.
func (s *Service) TrackConnection(c *Connection, group string) ConnectionID {
	if c == nil {
		return 0
	}
	if c.id == 0 {
		c.id = ConnectionID(s.lastConnectionID.Add(1))
	}
	if partition := s.PartitionFor(group); !slices.Contains(c.partitions, partition) {
		c.partitions = append(c.partitions, partition)
	}
	return c.id
}

// ConnectionClosed submits [Machine.ConnectionClosed] to the shards that know c. Call it after c's
// last request has been submitted.
func (s *Service) ConnectionClosed(c *Connection, byClient bool) {
	id := c.id
	for _, partition := range c.partitions {
		if sh, ok := s.shards.ForPartition(partition); ok {
			sh.Notify(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return m.ConnectionClosed(now, t, id, byClient)
			})
		}
	}
}

// DisconnectedMembers submits [Machine.DisconnectedMembers] to the group's shard.
func (s *Service) DisconnectedMembers(group string) *Call {
	return s.shards.Read(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.DisconnectedMembers(now, t, group)
	})
}
