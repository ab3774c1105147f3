package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testbuffer"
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

// The active controller keeps the records in its image, and encodes them after a canceled request has
// returned its buffer to the pool.
func TestScramRecordsDoNotRetainRequestBuffer(t *testing.T) {
	req := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "alice", Mechanism: metadata.ScramSHA256, Iterations: minScramIterations,
		Salt: []byte("salt"), SaltedPassword: []byte("salted"),
	}}}
	var records []metadata.Record
	testbuffer.RequireRequestReleased(t, req, func(req *kmsg.AlterUserSCRAMCredentialsRequest) {
		records, _ = new(Machine).alterUserScramCredentials(View{Image: metadata.Empty("cluster")}, req)
	})
	require.Len(t, records, 1)
	require.Equal(t, []byte("salt"), records[0].(*metadata.UserScramCredentialRecord).Salt)
}
