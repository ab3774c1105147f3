package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The tree is that of a Podman container, which has no entries in /sys/dev/block.
func TestSysfsMountIDFindsMountOfDevice(t *testing.T) {
	t.Parallel()
	sysfs := t.TempDir()
	for _, dir := range []string{"fs/ext4/features", "fs/ext4/vda", "fs/ext4/vdb", "fs/xfs/dm-0"} {
		require.NoError(t, os.MkdirAll(filepath.Join(sysfs, dir), 0o700))
	}
	for name, device := range map[string]string{"vda": "254:1", "vdb": "254:16", "vdc": "254:32", "dm-0": "253:0"} {
		dir := filepath.Join(sysfs, "class/block", name)
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "dev"), []byte(device+"\n"), 0o600))
	}

	assert.Regexp(t, `^ext4-\d+$`, sysfsMountID(sysfs, 254, 1))
	assert.Regexp(t, `^ext4-\d+$`, sysfsMountID(sysfs, 254, 16))
	assert.NotEqual(t, sysfsMountID(sysfs, 254, 1), sysfsMountID(sysfs, 254, 16))
	assert.Regexp(t, `^xfs-\d+$`, sysfsMountID(sysfs, 253, 0))
	assert.Empty(t, sysfsMountID(sysfs, 254, 32), "the device has another file system")
}
