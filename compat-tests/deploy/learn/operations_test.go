package learn

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestOperationsGuideCommandOutput runs the pages of the operations guide in order, on one cluster.
func TestOperationsGuideCommandOutput(t *testing.T) {
	runOperationsPages(t, "", "deploy.md", "upgrade.md", "backup.md", "recovery.md")
}

func TestDisasterRecoveryDrillCommandOutput(t *testing.T) {
	// The delay would postpone the start of each mirror's sync task, which waits for a lock.
	runOperationsPages(t, "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0", "disaster-recovery.md")
}

func TestRecipesCommandOutput(t *testing.T) {
	// The page names no address, so these variables move its broker and commands to the run's subnet.
	const env = "KAFKA_LISTENERS=PLAINTEXT://127.0.0.61:9092 MINIKAFKA_BROKERS=127.0.0.61:9092"
	runOperationsPages(t, env, "../guides/recipes.md")
}

// runOperationsPages runs the commands of the given pages in one shell. env holds optional
// NAME=value environment variables, separated by spaces.
func runOperationsPages(t *testing.T, env string, pages ...string) {
	if runtime.GOOS != "linux" {
		t.Skip("the guide uses loopback addresses that only Linux configures")
	}
	t.Parallel()
	const dir = "../../../docs/operations"
	s := openShell(t)
	// The guide uses the default ports, so each run gets its own loopback subnet.
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	s.toTestPorts, s.toGuidePorts = strings.NewReplacer("127.0.0.", subnet), strings.NewReplacer(subnet, "127.0.0.")
	s.run(t, `unset KAFKA_LISTENERS; PATH=$PWD/bin:$PATH; ln -s '`+absPath(t, dir)+`' docs/operations`)
	if env != "" {
		s.run(t, "export "+env)
	}
	for _, page := range pages {
		path := filepath.Join(dir, page)
		steps := parseSteps(readFile(t, path))
		if len(steps) == 0 {
			t.Fatalf("%s has no commands", path)
		}
		if mismatches := s.runSteps(t, path, steps); *update {
			updateChapter(t, path, mismatches)
		}
	}
}
