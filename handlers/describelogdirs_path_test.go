package handlers

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/logstore"
)

func TestRelativeLogDirIsKnownByAbsolutePath(t *testing.T) {
	workingDir, err := os.Getwd()
	require.NoError(t, err)
	dirs := []logstore.DirInfo{{Path: "data", Offline: true}}
	absolute := filepath.Join(workingDir, "data")
	require.Equal(t, absolute, reportedDirPath(dirs[0]))
	code := (&Handlers{}).alterLogDir(logstore.TopicPartition{Topic: "t"}, absolute, dirs, nil, 2)
	require.Equal(t, kerr.KafkaStorageError.Code, code, "the directory must be found")
}
