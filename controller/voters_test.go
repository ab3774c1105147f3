package controller

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// votersInLog are the voters that the metadata log names, one element for each record of them.
func votersInLog(t *testing.T, o Options) (records [][]metadata.KRaftVoter) {
	t.Helper()
	found, err := inspect(o, logDir)
	require.NoError(t, err)
	_, _, _, err = scanLog(o.FS, logDir, 0, func(b protocol.Batch) error {
		if !b.IsControl() {
			return nil
		}
		controls, err := controlsOf(b)
		for _, c := range controls {
			if v, ok := c.(*metadata.VotersRecord); ok {
				records = append(records, v.Voters)
			}
		}
		return err
	})
	require.NoError(t, err)
	if len(records) > 0 {
		require.Equal(t, records[len(records)-1], found.image.Voters)
	}
	return records
}

// restart opens a controller and closes it again.
func restart(t *testing.T, o Options) *metadata.Image {
	t.Helper()
	c := open(t, o)
	require.NoError(t, c.Close())
	return c.Image()
}

func TestNewClusterNamesItsVoterInTheLog(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Endpoints = []metadata.Endpoint{{Name: "CONTROLLER", Host: "a", Port: 1}}
	voter := metadata.KRaftVoter{
		VoterID: 1, VoterDirectoryID: o.DirectoryID, Endpoints: []metadata.KRaftVoterEndpoint{{Name: "CONTROLLER", Host: "a", Port: 1}},
		KRaftVersionFeature: metadata.KRaftVersionRange{MaxSupportedVersion: 1},
	}
	image := restart(t, o)
	require.Equal(t, []metadata.KRaftVoter{voter}, image.Voters)
	require.Equal(t, int16(1), image.KRaftVersion)
	restart(t, o)
	require.Equal(t, [][]metadata.KRaftVoter{{voter}}, votersInLog(t, o), "a restart has nothing new to say")

	o.Endpoints[0].Port = 2
	require.Equal(t, uint16(2), restart(t, o).Voters[0].Endpoints[0].Port, "brokers find the new address")
	require.Len(t, votersInLog(t, o), 2)
	o.Endpoints = nil
	require.Equal(t, uint16(2), restart(t, o).Voters[0].Endpoints[0].Port)
	require.Len(t, votersInLog(t, o), 2)
}

func TestStaticVotersStayStaticUntilTheFeatureIsRaised(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"controller.quorum.voters": "1@a:1"})
	c := open(t, o)
	require.Zero(t, c.Image().KRaftVersion)
	require.Empty(t, votersInLog(t, o))
	boot(t, c)

	update := kmsg.NewPtrUpdateFeaturesRequest()
	update.Version = 2
	update.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: metadata.KRaftVersion, MaxVersionLevel: 1, UpgradeType: 1}}
	for range 2 { // the second time there is nothing left to do
		resp, err := c.Request(t.Context(), update)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.UpdateFeaturesResponse).ErrorCode)
		require.Equal(t, int16(1), c.Image().KRaftVersion)
	}
	code, err := createTopic(c, "after", 1)
	require.NoError(t, err)
	require.Zero(t, code)
	require.NoError(t, c.Close())
	require.Len(t, votersInLog(t, o), 1)
	image := restart(t, o)
	require.Equal(t, o.DirectoryID, image.Voters[0].VoterDirectoryID)
	require.NotNil(t, image.TopicByName("after"))
	require.NotContains(t, image.Features(), metadata.KRaftVersion, "it is no metadata record")
}

// endsAt is a log of which only the end is known.
type endsAt struct {
	metadataLog
	end int64
}

func (l endsAt) LogEndOffset() int64 { return l.end }

func TestFirstOfSeveralLeadersNamesAllVotersInTheLog(t *testing.T) {
	members := voters{voterAt(1, metadata.UUID{1}, nil), voterAt(2, metadata.UUID{2}, nil), voterAt(3, metadata.UUID{3}, nil)}
	q := &quorum{members: members, store: &raftStore{log: endsAt{end: 0}, history: newHistory(0, members.controls())}}
	require.Equal(t, members.controls(), q.namedVoters(), "brokers do not fetch the snapshot that has them")
	q.store.log = endsAt{end: 12}
	require.Empty(t, q.namedVoters(), "the log has them")
}
