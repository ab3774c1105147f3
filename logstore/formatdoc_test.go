package logstore

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStorageFormatDocReferencesExistingFiles(t *testing.T) {
	text, err := os.ReadFile("../docs/internals/storage-format.md")
	require.NoError(t, err)
	names := regexp.MustCompile("`((?:logstore|protocol|internal)/[a-z/]+\\.go)`").FindAllSubmatch(text, -1)
	require.Greater(t, len(names), 10)
	for _, name := range names {
		_, err := os.Stat(filepath.Join("..", string(name[1])))
		require.NoError(t, err)
	}
}

//go:generate go test -count=1 -vet=off -run AreCurrent . -update

var update = flag.Bool("update", false, "regenerate the private files in docs/internals/storage-format.md")

// privateFile describes a kind of file or directory that Apache Kafka does not write. version and checksum are
// empty if the format has none.
type privateFile struct {
	constant, path, content             string // constant has the name, or part of it, in the source.
	version, checksum, deletedBy, kafka string
}

// privateFiles lists the private files of packages logstore and controller. Each kind is a permanent cost, so
// extend an existing file instead of adding one.
var privateFiles = []privateFile{
	{
		"metaPropertiesCopyFile", "meta.properties.copy",
		"Copy of `meta.properties`, used if the original is damaged",
		"1", "CRC-32C", "Never", "Ignores it",
	},
	{
		"incarnationFile", ".incarnation",
		"The last two broker incarnations, which reveal a restored directory",
		"", "", "Never", "Ignores it",
	},
	{
		"", ".configured-users",
		"Password hashes of the users in the previous start's settings, and which of them were granted ACLs",
		"", "", "Never", "Ignores it",
	},
	{
		"", ".configured-safeguards",
		"The previous start's settings for the authorizer, compaction, and the retention of records, offsets and " +
			"backups, if it had any",
		"", "", "Never", "Ignores it",
	},
	{
		"", "dev-project",
		"The path of the directory that a " +
			"[development broker](../reference/development.md#the-broker-of-a-directory) " +
			"belongs to, if the log directory is outside it",
		"", "", "A development broker whose directory contains it", "Ignores it",
	},
	{
		"runningMarkerFile", ".running",
		"Boot and mount identity and broker epoch, for [fast recovery](#fast-recovery)",
		"", "", "Startup if it is stale; any failure", "Ignores it",
	},
	{
		"journalFilePrefix", ".journal-0`, `.journal-1",
		"Acknowledged bytes that their segments have not synced; see [the journal](#the-journal)",
		"", "CRC-32C", "A clean shutdown; startup, after its replay", "Ignores it",
	},
	{
		"probeFile", ".probe",
		"Written periodically to detect a stalled disk",
		"", "", "Shutdown; a full disk", "Ignores it",
	},
	{
		"reserveFilePrefix", ".reserve-NN",
		"Space and inodes for a full disk",
		"", "", "A full disk", "Ignores it",
	},
	{
		"setAsideSuffix", "*.truncated.log",
		"Committed records or invalid bytes that a log had to remove",
		"Segment", "Per batch", "An operator", "Ignores it",
	},
	{
		"divergedSuffix", "*.diverged.log",
		"Truncated records that may have been committed",
		"Segment", "Per batch", "After 7 days; a full disk", "Ignores it",
	},
	{
		"lossSuffix", "*.lost",
		"A text that reports lost offsets",
		"", "", "An operator; a repair", "Ignores it",
	},
	{
		"ReassignedDirSuffix", "*0000a5519ed00000-stray/",
		"A stray log whose replica was reassigned",
		"", "", "An operator", "Treats it as a stray log",
	},
	{
		"ReplicaLostDirSuffix", "*0000000010570000-stray/",
		"A stray log whose replica the cluster metadata has lost",
		"", "", "An operator", "Treats it as a stray log",
	},
	{
		"manifestFile", "<partition>/09223372036854775807.manifest.deleted",
		"[Summary](../design/recovery.md#damage-does-not-spread) of the other files",
		"", "CRC-32C", "Each removal of records, which then rewrites it", "Deletes it",
	},
	{
		"corruptionFile", "<partition>/corruption-checkpoint",
		"The known corrupt ranges",
		"0", "", "A repair; deletion of the records", "Ignores it",
	},
	{
		"futureMarkerFile", "<partition>/.copy",
		"Empty. Marks a future log that is being renamed",
		"", "", "The end of the move; the next load", "Ignores it",
	},
	{
		"validEndFile", "*-stray/00000000000000000000.valid-end.deleted",
		"The offset up to which a log that failed to load is valid. Without it, the log may have any record",
		"", "", "Restoring or superseding the log", "Ignores it",
	},
	{
		"supersededFile", "*-stray/00000000000000000000.superseded.deleted",
		"Empty. Another log has replaced the stray log, which is never restored",
		"", "", "With the log", "Ignores it",
	},
	{
		"raftIndexSuffix", "<metadata>/*.raft",
		"The raft index of a snapshot",
		"JSON field", "Complement", "With the snapshot", "Ignores it",
	},
	{
		"highWatermarkFile", "<metadata>/high-watermark",
		"An observer's high watermark",
		"", "", "Never", "Ignores it",
	},
	{
		"unsyncedOffsetFile", "<metadata>/unsynced-offset",
		"The offset from which a voter appends without syncing",
		"", "", "The next sync", "Ignores it",
	},
	{
		"voterStateFile", "<metadata>/voter-recovering",
		"Empty if the voter has lost state and must not vote. `rejoining` if the node may add itself to the voter set",
		"", "", "Regaining the vote", "Ignores it",
	},
	{
		"", "<metadata>.*.damaged/",
		"A quarantined metadata log, or its corrupt files",
		"", "", "An operator", "Rejects it in `log.dirs`",
	},
}

// kafkaFileConstants lists the constants that name Apache Kafka's files.
const kafkaFileConstants = `bootstrapFile checkpointSuffix CleanedSuffix CleanerFile CleanShutdownFile DeletedSuffix
	DeleteDirSuffix EpochsFile FutureDirSuffix HighWatermarkFile IndexSuffix lockFile LogStartFile LogSuffix
	MetaPropertiesFile PartitionMetadataFile quorumStateFileName RecoveryPointFile SnapshotSuffix StrayDirSuffix
	SwapSuffix TimeIndexSuffix TxnIndexSuffix`

func TestEveryFileNameConstantIsListed(t *testing.T) {
	listed := strings.Fields(kafkaFileConstants)
	for _, f := range privateFiles {
		if f.constant != "" {
			listed = append(listed, f.constant)
		}
	}
	constant := regexp.MustCompile(`(?m)^(?:const |\t)(\w+(?:File|FileName|FilePrefix|Suffix|Marker)) += .*"`)
	var declared []string
	for _, pattern := range []string{"*.go", "internal/*/*.go", "../controller/*.go"} {
		paths, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
			source, err := os.ReadFile(path)
			require.NoError(t, err)
			for _, match := range constant.FindAllSubmatch(source, -1) {
				declared = append(declared, string(match[1]))
			}
		}
	}
	slices.Sort(listed)
	require.ElementsMatch(t, slices.Compact(listed), slices.Compact(slices.Sorted(slices.Values(declared))),
		"update privateFiles or kafkaFileConstants")
}

func TestPrivateFileDocsAreCurrent(t *testing.T) {
	const path = "../docs/internals/storage-format.md"
	const begin, end = "<!-- Generated from logstore/formatdoc_test.go; do not edit. -->\n", "<!-- End. -->\n"
	table := "\n| Path | Content | Version | Checksum | Deleted by | Apache Kafka |\n|---|---|---|---|---|---|\n"
	for _, f := range privateFiles {
		table += fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |\n",
			f.path, f.content, cmp.Or(f.version, "None"), cmp.Or(f.checksum, "None"), f.deletedBy, f.kafka)
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	require.True(t, found, "%s lacks the comments around the table", path)
	want := before + begin + table + "\n" + end + after
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(text), "run go generate ./logstore")
}
