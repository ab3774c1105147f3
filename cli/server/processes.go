package server

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// procDir is where Linux shows its processes. Other systems have none: no broker is found there.
const procDir = "/proc"

// process is a broker that runs beside this program, not in a container of its own.
type process struct {
	id   int
	args []string // without the program's name
	dir  string   // in procDir
}

// brokerProcesses are those that this user may look at.
func brokerProcesses(proc string) (found []process) {
	here, err := os.Readlink(filepath.Join(proc, "self", "ns", "pid"))
	if err != nil {
		return nil
	}
	entries, _ := os.ReadDir(proc)
	for _, e := range entries {
		id, err := strconv.Atoi(e.Name())
		if err != nil || id == os.Getpid() {
			continue
		}
		dir := filepath.Join(proc, e.Name())
		if there, err := os.Readlink(filepath.Join(dir, "ns", "pid")); err != nil || there != here {
			continue
		}
		if line := zeroEnded(filepath.Join(dir, "cmdline")); len(line) > 0 && isBroker(filepath.Base(line[0]), line[1:]) {
			found = append(found, process{id, line[1:], dir})
		}
	}
	return found
}

func isBroker(name string, args []string) bool {
	if name != "minikafka" {
		return strings.TrimSuffix(name, ".sh") == "kafka-server-start"
	}
	return len(args) == 0 || strings.HasPrefix(args[0], "-") || slices.Contains([]string{"server", "container", "dev"}, args[0])
}

// zeroEnded reads a list as the kernel writes it.
func zeroEnded(path string) []string {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}
