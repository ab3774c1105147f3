package controller

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

func TestBitFlipNeverChangesQuorumState(t *testing.T) {
	for _, want := range []quorumState{
		{version: 0, leaderID: 2, leaderEpoch: 14, votedID: 2, voters: []int32{1, 2, 3}},
		{version: 1, leaderID: -1, leaderEpoch: 14, votedID: 2, votedDir: metadata.UUID{9}},
	} {
		fsys, path := vfs.NewMem(), filepath.Join(logDir, quorumStateFileName)
		require.NoError(t, fsys.MkdirAll(logDir, 0o755))
		require.NoError(t, want.write(fsys, logDir))
		data, err := fsys.ReadFile(path)
		require.NoError(t, err)
		for bit := range 8 * len(data) {
			flipped := bytes.Clone(data)
			flipped[bit/8] ^= 1 << (bit % 8)
			writeFile(t, fsys, path, flipped)
			if got, err := readQuorumState(fsys, logDir); err == nil {
				require.Equal(t, want, got, "%s", flipped)
			} else {
				require.ErrorIs(t, err, protocol.ErrCorrupt, "%s", flipped)
			}
		}
	}
}
