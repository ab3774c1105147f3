package controller

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// votersInLog returns the voter set of each VotersRecord in the metadata log.
func votersInLog(t *testing.T, o Options) (records [][]metadata.KRaftVoter) {
	t.Helper()
	inspection, err := inspectLogDir(o, logDir)
	require.NoError(t, err)
	_, _, _, err = scanLog(o.FS, logDir, 0, func(b protocol.Batch) error {
		if !b.IsControl() {
			return nil
		}
		controls, err := decodeControlRecords(b)
		for _, c := range controls {
			if v, ok := c.(*metadata.VotersRecord); ok {
				records = append(records, v.Voters)
			}
		}
		return err
	})
	require.NoError(t, err)
	if len(records) > 0 {
		require.Equal(t, records[len(records)-1], inspection.image.Voters)
	}
	return records
}

// openAndClose opens and closes a controller and returns its last image.
func openAndClose(t *testing.T, o Options) *metadata.Image {
	t.Helper()
	c := openController(t, o)
	require.NoError(t, c.Close())
	return c.Image()
}

func TestSoleVoterWritesVotersRecordOnlyOnChange(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Endpoints = []metadata.Endpoint{{Name: "CONTROLLER", Host: "a", Port: 1}}
	voter := metadata.KRaftVoter{
		VoterID:             1,
		VoterDirectoryID:    o.DirectoryID,
		Endpoints:           []metadata.KRaftVoterEndpoint{{Name: "CONTROLLER", Host: "a", Port: 1}},
		KRaftVersionFeature: metadata.KRaftVersionRange{MaxSupportedVersion: 1},
	}
	image := openAndClose(t, o)
	require.Equal(t, []metadata.KRaftVoter{voter}, image.Voters)
	require.Equal(t, int16(1), image.KRaftVersion)
	openAndClose(t, o)
	require.Equal(t, [][]metadata.KRaftVoter{{voter}}, votersInLog(t, o),
		"a restart must not append an unchanged voter set")

	o.Endpoints[0].Port = 2
	require.Equal(t, uint16(2), openAndClose(t, o).Voters[0].Endpoints[0].Port,
		"the voter set must have the new address")
	require.Len(t, votersInLog(t, o), 2)
	o.Endpoints = nil
	require.Equal(t, uint16(2), openAndClose(t, o).Voters[0].Endpoints[0].Port)
	require.Len(t, votersInLog(t, o), 2)
}

func TestQuorumStaysStaticUntilKRaftVersionUpgrade(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"controller.quorum.voters": "1@a:1"})
	c := openController(t, o)
	require.Zero(t, c.Image().KRaftVersion)
	require.Empty(t, votersInLog(t, o))
	startBroker1(t, c)

	update := kmsg.NewPtrUpdateFeaturesRequest()
	update.Version = 2
	update.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{
		Feature:         metadata.KRaftVersion,
		MaxVersionLevel: 1,
		UpgradeType:     1,
	}}
	for range 2 { // The second upgrade is a no-op.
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
	image := openAndClose(t, o)
	require.Equal(t, o.DirectoryID, image.Voters[0].VoterDirectoryID)
	require.NotNil(t, image.TopicByName("after"))
	require.NotContains(t, image.Features(), metadata.KRaftVersion,
		"kraft.version must not be stored as a FeatureLevelRecord")
}

// endOffsetStub is a metadataLog that implements only LogEndOffset.
type endOffsetStub struct {
	metadataLog
	end int64
}

func (l endOffsetStub) LogEndOffset() int64 { return l.end }

func TestFirstLeaderAppendsVoterSet(t *testing.T) {
	members := voterSet{
		newVoter(1, metadata.UUID{1}, nil), newVoter(2, metadata.UUID{2}, nil), newVoter(3, metadata.UUID{3}, nil),
	}
	q := &quorum{
		members: members,
		store:   &raftStore{log: endOffsetStub{end: 0}, history: newVoterSetHistory(0, members.controlRecords())},
	}
	require.Equal(t, members.controlRecords(), q.voterRecordsToAppend(),
		"the voter set must be appended because brokers do not fetch the bootstrap snapshot")
	q.store.log = endOffsetStub{end: 12}
	require.Empty(t, q.voterRecordsToAppend(), "the log already contains the voter set")
}
