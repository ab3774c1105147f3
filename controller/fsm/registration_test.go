package fsm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

func TestSessionBlocksDuplicateButNotSuccessor(t *testing.T) {
	const epoch, timeout = 7, 9 * time.Second
	process := func(host string, disk byte) *metadata.Broker {
		return &metadata.Broker{
			ID:          1,
			Epoch:       epoch,
			Endpoints:   []metadata.Endpoint{{Host: host}},
			Directories: []metadata.UUID{{disk}},
		}
	}
	for name, c := range map[string]struct {
		next                         *metadata.Broker
		previousEpoch                int64
		disconnected, exited, fenced bool
		age                          time.Duration
		blocked                      bool
	}{
		"connected": {next: process("a", 1), previousEpoch: epoch, blocked: true},
		"restart":   {next: process("a", 1), previousEpoch: epoch, disconnected: true},
		"duplicate after a reset": {
			next:          process("b", 2),
			previousEpoch: -1,
			disconnected:  true,
			blocked:       true,
		},
		"clone after a reset": {
			next:          process("a", 1),
			previousEpoch: -1,
			disconnected:  true,
			blocked:       true,
		},
		"duplicate after a refused probe": {
			next:          process("b", 2),
			previousEpoch: -1,
			exited:        true,
			fenced:        true,
			blocked:       true,
		},
		"duplicate after a controller hang": {
			next:          process("b", 2),
			previousEpoch: -1,
			age:           2 * timeout,
			blocked:       true,
		},
		"new disk after an exit":        {next: process("a", 2), previousEpoch: -1, exited: true, fenced: true},
		"new address after an exit":     {next: process("b", 1), previousEpoch: -1, exited: true, fenced: true},
		"replacement after the session": {next: process("b", 2), previousEpoch: -1, fenced: true, age: timeout},
	} {
		start, old := time.Unix(1, 0), process("a", 1)
		old.Fenced = c.fenced
		h := NewHeartbeatManager(metadata.Empty(""), NoBroker, timeout, start)
		h.startSession(old.ID, epoch, epoch, start)
		if c.disconnected || c.exited {
			h.markDisconnected(old.ID, epoch, c.exited)
		}
		require.Equal(t, c.blocked, h.blocksRegistration(old, c.next, c.previousEpoch, start.Add(c.age)), name)
	}
}
