package fsm

import (
	"math/rand/v2"

	"minikafka/metadata"
)

const (
	FeatureELR   = "eligible.leader.replicas.version"
	configMinISR = "min.insync.replicas"
)

// machine decides requests: a view of the metadata and a request in, records and a response out. It does
// no I/O and knows no clock; ids and the order of placement come from its sources of randomness.
type Machine struct {
	nodeID int32
	own    metadata.VoterSet // this node alone
	newID  func() metadata.UUID
	rand   *rand.Rand
}

// elr says whether eligible leader replicas (KIP-966) are on.
func elr(image *metadata.Image) bool { return image.Features()[FeatureELR] > 0 }

// New returns the state machine of controller nodeID. localVoter is the voter set that contains
// only that controller. newID generates topic, ACL and token IDs; rng drives replica placement.
func New(nodeID int32, localVoter metadata.VoterSet, newID func() metadata.UUID, rng *rand.Rand) *Machine {
	return &Machine{nodeID: nodeID, own: localVoter, newID: newID, rand: rng}
}
