package controller

import (
	"crypto/rand"
	"encoding/binary"
	mathrand "math/rand/v2"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// newStateMachine returns this node's metadata state machine with randomly seeded replica
// placement.
func newStateMachine(opts Options) *fsm.Machine {
	var seed [16]byte
	// crypto/rand.Read never fails.
	_, _ = rand.Read(seed[:])
	//nolint:gosec // replica placement is not security-sensitive
	rng := mathrand.New(mathrand.NewPCG(binary.BigEndian.Uint64(seed[:]), binary.BigEndian.Uint64(seed[8:])))
	newID := func() metadata.UUID { return protocol.NewUUID() }
	return fsm.New(opts.NodeID, metadata.VoterSet(soleVoterSet(opts, nil)), newID, rng)
}
