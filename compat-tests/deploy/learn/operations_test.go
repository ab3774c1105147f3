package learn

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"minikafka/internal/testutil/prereq"
)

// TestOperationsGuideCommandOutput runs the pages of the operations guide in order, on one cluster.
func TestOperationsGuideCommandOutput(t *testing.T) {
	runOperationsPages(t, "", "deploy.md", "balancing.md", "backup.md", "recovery.md")
}

func TestDisasterRecoveryDrillCommandOutput(t *testing.T) {
	// The delay would postpone the start of each mirror's sync task, which waits for a lock.
	runOperationsPages(t, "export KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0", "../guides/mirroring.md")
}

// startBroker starts the broker that a guide's reader runs in another terminal. The variables move it and the
// page's commands to the run's subnet.
const startBroker = `export KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:9092 MINIKAFKA_BROKERS=127.0.0.1:9092
minikafka >broker.log 2>&1 &
minikafka cluster health --wait 1m`

func TestRecipesCommandOutput(t *testing.T) {
	prereq.Need(t, prereq.Kcat, prereq.Jq)
	s := runOperationsPages(t, startBroker+"\ncp examples/seed/* .", "../guides/recipes.md")
	again := step{command: "sh seed.sh >/dev/null && minikafka consume products | wc -l", want: []string{"2"}}
	if output, matched := s.runStep(t, again); !matched {
		t.Errorf("after a second run of seed.sh, got %q, want 2 records", output)
	}
}

func TestRecordsGuideCommandOutput(t *testing.T) {
	prereq.Need(t, prereq.DuckDB)
	runOperationsPages(t, startBroker, "../guides/records.md")
}

func TestDeadLettersGuideCommandOutput(t *testing.T) {
	runOperationsPages(t, startBroker, "../guides/dead-letters.md")
}

func TestKafkaConnectGuideCommandOutput(t *testing.T) {
	prereq.Need(t, prereq.Maven)
	// These are the files that the page shows. The shell maps the replacement text to the run's subnet.
	const saveFiles = `for file in pom.xml worker.properties; do
		sed 's/127[.]0[.]0[.]/127.0.0./' examples/connect/$file >$file
	done`
	runOperationsPages(t, startBroker+"\n"+saveFiles, "../guides/streams-groups.md")
}

// runOperationsPages runs the commands of the given pages in one shell, after the optional commands in setup.
// It returns that shell.
func runOperationsPages(t *testing.T, setup string, pages ...string) *shell {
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
	if setup != "" {
		s.run(t, setup)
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
	return s
}
