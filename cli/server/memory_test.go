package server

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// files are a machine's, as far as its control groups go.
type files map[string]string

func TestMemoryLimitIsNineTenthsOfTheLeastThatHoldsForTheProcess(t *testing.T) {
	const unit, slice = "sys/fs/cgroup/system.slice/minikafka.service/memory.max", "sys/fs/cgroup/system.slice/memory.max"
	const v1 = "9:name=systemd:/x\n4:cpu,memory:/docker/ab:c\n0::/x\n"
	for name, c := range map[string]struct {
		files files
		want  int64
	}{
		"a unit of systemd":                 {files{"proc/self/cgroup": "0::/system.slice/minikafka.service\n", unit: "1000\n", slice: "max\n"}, 900},
		"its slice has less":                {files{"proc/self/cgroup": "0::/system.slice/minikafka.service\n", unit: "1000\n", slice: "500\n"}, 450},
		"another unit's":                    {files{"proc/self/cgroup": "0::/user.slice\n", unit: "1000\n"}, 0},
		"no limit":                          {files{"proc/self/cgroup": "0::/system.slice/minikafka.service\n", unit: "max\n"}, 0},
		"a container, whose group is /":     {files{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1000\n"}, 900},
		"a group outside of the container":  {files{"proc/self/cgroup": "0::/../../x\n", "sys/fs/cgroup/memory.max": "1000\n"}, 900},
		"version 1":                         {files{"proc/self/cgroup": v1, "sys/fs/cgroup/memory/docker/ab:c/memory.limit_in_bytes": "1000\n"}, 900},
		"version 1, where / is the group's": {files{"proc/self/cgroup": v1, "sys/fs/cgroup/memory/memory.limit_in_bytes": "1000\n"}, 900},
		"version 1 without a limit":         {files{"proc/self/cgroup": v1, "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 0},
		"nonsense":                          {files{"proc/self/cgroup": "\n0:\n0::\n", "sys/fs/cgroup/memory.max": "0\n"}, 0},
		"not Linux":                         {files{}, 0},
	} {
		root := fstest.MapFS{}
		for path, text := range c.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		got, _ := memoryLimit(root)
		require.Equal(t, c.want, got, name)
	}
}
