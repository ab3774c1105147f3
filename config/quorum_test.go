package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQuorumVotersParsesHostnamesAndIPv6(t *testing.T) {
	voters, err := QuorumVoters(New(map[string]string{"controller.quorum.voters": "1@kafka-1:9093, 2@[::1]:19093"}))
	require.NoError(t, err)
	require.Equal(t, []Voter{{1, "kafka-1", 9093}, {2, "::1", 19093}}, voters)
}
