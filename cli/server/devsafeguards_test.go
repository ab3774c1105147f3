package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

func TestRestartWithoutSettingThatKeepsRecordsIsRefused(t *testing.T) {
	t.Parallel()
	for setting, confirmation := range map[string]string{
		"log.retention.hours=2400":   "log.retention.hours=168",
		"log.retention.minutes=-1":   "log.retention.ms=604800000",
		"log.cleanup.policy=compact": "log.cleanup.policy=delete",
	} {
		dir := t.TempDir()
		startDev(t, dir, "--topic=orders", "--override="+setting).stop()
		for range 2 { // A refused start does not replace the record.
			require.Regexp(t, "previous start had "+setting+" .* orders\n.*--override "+setting+"\n.*"+confirmation,
				devError(t, "--data-dir", dir))
		}
		startDev(t, dir, "--override="+confirmation).stop()
		startDev(t, dir).stop()
	}
}

func TestRestartThatLosesNoRecordsIsAccepted(t *testing.T) {
	t.Parallel()
	const long = "--override=log.retention.hours=2400"
	dir := t.TempDir()
	startDev(t, dir, long).stop()
	startDev(t, dir, "--topic=orders", "--override=log.retention.bytes=1000000").stop() // There was no topic.
	// The default size is unlimited.
	startDev(t, dir, "--override=log.cleanup.policy=compact,delete").stop()
	startDev(t, dir, long).stop()
	startDev(t, dir, long).stop()
	require.NoError(t, os.WriteFile(filepath.Join(dir, ".configured-safeguards"), []byte("{\x00"), 0o600))
	startDev(t, dir).stop()

	r := startDev(t, dir, long)
	own := admin.ConfigChange{Set: map[string]*string{"retention.ms": new("-1")}}
	require.NoError(t, admin.NewCluster(r.client()).ChangeTopicConfigs(t.Context(), "orders", own))
	r.stop()
	startDev(t, dir).stop()
}

func TestRestartWithoutSettingThatKeepsOffsetsIsRefused(t *testing.T) {
	t.Parallel()
	const long = "--override=offsets.retention.minutes=43200"
	dir := t.TempDir()
	startDev(t, dir, "--topic=orders", long).stop()
	startDev(t, dir).stop() // No group has committed.

	r := startDev(t, dir, long)
	reset := admin.OffsetReset{Topics: []string{"orders"}, To: "earliest", Create: true}
	_, err := admin.NewCluster(r.client()).ResetGroupOffsets(t.Context(), "billing", reset)
	require.NoError(t, err)
	r.stop()
	require.Regexp(t, "had offsets.retention.minutes=43200 .* committed offsets.*\n.*=43200\n.*minutes=10080",
		devError(t, "--data-dir", dir))

	startDev(t, dir, "--override=offsets.retention.minutes=60").stop()
	startDev(t, dir).stop() // The default is longer.
}

func TestRestartWithoutSettingThatKeepsBackupsOrOldValuesIsRefused(t *testing.T) {
	t.Parallel()
	const longBackups, noCleaner = "--override=minikafka.backup.retention.ms=-1", "--override=log.cleaner.enable=false"
	dir, store := t.TempDir(), "--override=minikafka.backup.url="+t.TempDir()
	startDev(t, dir, "--topic=orders", longBackups, noCleaner).stop()
	startDev(t, dir).stop() // There are no backups and no compacted topics.

	r := startDev(t, dir, store, longBackups, noCleaner)
	compact := admin.ConfigChange{Set: map[string]*string{"cleanup.policy": new("compact")}}
	require.NoError(t, admin.NewCluster(r.client()).ChangeTopicConfigs(t.Context(), "orders", compact))
	r.stop()
	require.Regexp(t, "(?s)scheduled backups sooner.*older values of each key", devError(t, "--data-dir", dir, store))
}

func TestRestartThatIgnoresStoredACLsIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := startDev(t, dir, "--user=root:1", "--user=eve:1")
	_, err := r.logIn("root", "1").CreateACL(t.Context(), admin.ACL{
		Principal: "User:eve", PermissionType: "deny", Operation: "read", ResourceType: "topic", ResourceName: "pay",
	})
	require.NoError(t, err)
	r.stop()
	require.Regexp(t, "ignore 1 ACL .*\n.*--user.*\n.*--override authorizer.class.name=",
		devError(t, "--data-dir", dir))

	r = startDev(t, dir, "--user=root:1", "--user=eve:1")
	require.Equal(t, allMechanisms, r.acceptedMechanisms("eve", "1"))
	r.stop()
	startDev(t, dir, "--override=authorizer.class.name=").stop()
	startDev(t, dir).stop()
}

func TestRestartThatIgnoresOnlyTheACLsOfUserFlagsIsAccepted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startDev(t, dir, "--user=root:1", "--user=app:1").stop()
	r := startDev(t, dir)
	require.NoError(t, r.client().Ping(t.Context()))
	r.stop()
	require.Empty(t, startDev(t, dir, "--user=root:1").listACLs(), "the next user named app must inherit nothing")
}
