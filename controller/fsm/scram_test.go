package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

func TestScramErrorOfFirstEntryPrecedesDuplicateError(t *testing.T) {
	const unknownMechanism = 10
	req := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: "alice", Mechanism: unknownMechanism, Iterations: minScramIterations},
		{Name: "alice", Mechanism: metadata.ScramSHA256, Iterations: minScramIterations},
		{Name: "bob", Mechanism: metadata.ScramSHA256, Iterations: minScramIterations},
		{Name: "bob", Mechanism: unknownMechanism, Iterations: minScramIterations},
	}}
	records, resp := new(Machine).alterUserScramCredentials(View{Image: metadata.Empty("cluster")}, req)
	require.Empty(t, records)
	require.Len(t, resp.Results, 2)
	require.Equal(t, kerr.UnsupportedSaslMechanism.Code, resp.Results[0].ErrorCode)
	require.Equal(t, kerr.DuplicateResource.Code, resp.Results[1].ErrorCode)
}
