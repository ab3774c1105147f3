package clockcheck

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

func TestDedicatedControllerComparesWithOtherVoters(t *testing.T) {
	image := metadata.Empty("c")
	peers := Peers{
		Image: func() *metadata.Image { return image },
		Config: config.New(map[string]string{
			"process.roles": "controller", "controller.quorum.voters": "1@clone:1,2@clone:2",
		}),
	}
	addVoter := func(id int32) {
		endpoints := []metadata.Endpoint{{Host: "original", Port: uint16(id)}}
		image.Voters = append(image.Voters, metadata.NewVoter(id, metadata.UUID{}, endpoints))
	}
	addresses, alone := peers.addresses(1)
	require.False(t, alone, "the metadata of a static quorum has no voters")
	require.Equal(t, []string{"clone:2"}, addresses)

	addVoter(1)
	_, alone = peers.addresses(1)
	require.True(t, alone)

	addVoter(2)
	addVoter(3)
	addresses, alone = peers.addresses(1)
	require.False(t, alone)
	require.Equal(t, []string{"clone:2", "original:3"}, addresses)
}

func TestSingleNodeHasBothRolesAndNoOtherVoter(t *testing.T) {
	for _, c := range []struct {
		roles, voters string
		want          bool
	}{
		{"broker,controller", "1@a:1", true},
		{"broker,controller", "1@a:1,2@b:1", false},
		{"broker", "2@b:1", false},
		{"controller", "1@a:1", false},
	} {
		peers := Peers{
			Image:  func() *metadata.Image { return metadata.Empty("c") },
			Config: config.New(map[string]string{"process.roles": c.roles, "controller.quorum.voters": c.voters}),
		}
		require.Equal(t, c.want, peers.isSingleNode(1), "%+v", c)
	}
}
