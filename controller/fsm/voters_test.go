package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

func TestAddAndUpdateVoterRejectOversizedListeners(t *testing.T) {
	image := metadata.Empty("")
	image.KRaftVersion, image.Voters = 1, metadata.VoterSet{metadata.NewVoter(1, metadata.UUID{1}, nil)}
	for _, c := range []struct {
		listeners, bytes int
		want             int16
	}{{8, 255, 0}, {100, 1, kerr.InvalidRequest.Code}, {1, 70_000, kerr.InvalidRequest.Code}} {
		var controls []metadata.ControlRecord
		m, v, host := &Machine{nodeID: 1}, View{Image: image, ControlRecords: &controls}, strings.Repeat("h", c.bytes)
		_, added := m.addRaftVoter(v, &kmsg.AddRaftVoterRequest{
			VoterID: 2, VoterDirectoryID: metadata.UUID{2},
			Listeners: slices.Repeat([]kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: host}}, c.listeners),
		})
		update := &kmsg.UpdateRaftVoterRequest{
			VoterID: 1, VoterDirectoryID: metadata.UUID{1},
			Listeners: slices.Repeat([]kmsg.UpdateRaftVoterRequestListener{{
				Name: "CONTROLLER",
				Host: host,
			}}, c.listeners),
		}
		update.KRaftVersionFeature.MaxSupportedVersion = 1
		_, updated := m.updateRaftVoter(v, update)
		require.Equal(t, []int16{c.want, c.want}, []int16{added.ErrorCode, updated.ErrorCode}, "%+v", c)
		require.Equal(t, c.want == 0, len(controls) > 0)
	}
}
