package fsm

import (
	"math/rand/v2"

	"minikafka/internal/server/metadata"
)

const (
	// FeatureELR is the feature that enables eligible leader replicas (KIP-966).
	FeatureELR   = "eligible.leader.replicas.version"
	configMinISR = "min.insync.replicas"
)

// Machine is the metadata state machine: it maps a View and a request to records and a response. It
// does no I/O and reads no clock. IDs and replica placement come from injected random sources.
type Machine struct {
	nodeID     int32
	localVoter metadata.VoterSet // voter set containing only this node
	newID      func() metadata.UUID
	rng        *rand.Rand
}

// elrEnabled reports whether eligible leader replicas (KIP-966) are enabled.
func elrEnabled(image *metadata.Image) bool { return image.Features()[FeatureELR] > 0 }

// New returns the state machine of controller nodeID. localVoter is the voter set that contains
// only that controller. newID generates topic, ACL and token IDs; rng drives replica placement.
func New(nodeID int32, localVoter metadata.VoterSet, newID func() metadata.UUID, rng *rand.Rand) *Machine {
	return &Machine{nodeID: nodeID, localVoter: localVoter, newID: newID, rng: rng}
}
