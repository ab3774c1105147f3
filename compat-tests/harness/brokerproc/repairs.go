package brokerproc

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/storagematrix"
)

// FrequentScrubs is the property that [Broker.AwaitScrubbedAndHealthy] needs. Apache Kafka ignores it.
const FrequentScrubs = "minikafka.log.scrub.interval.ms=2000"

// storageRepairLine matches the warnings and errors with which Mini Kafka reports or repairs damaged files.
var storageRepairLine = regexp.MustCompile(`(?m)^.*level=(WARN|ERROR) msg="[^"]*(` +
	`corrupt|damaged|malformed|manifest|offset gap|is lost|is missing|records are missing|` +
	`rebuilding|restor|resigning replica|again from the leader|aside|stray|giving up leadership).*$`)

// StorageRepairs returns the log lines and files that show that Mini Kafka has repaired or set aside
// anything, in any run of the node. The node must belong to a Cluster.
func (b *Broker) StorageRepairs() []string {
	evidence := storageRepairLine.FindAllString(b.Log(), -1)
	for _, dir := range b.spec.LogDirs {
		for _, pattern := range []string{"*.truncated.log", "*.damaged", "*/corruption-checkpoint"} {
			paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // The patterns are valid.
			evidence = append(evidence, paths...)
		}
	}
	return evidence
}

// AwaitScrubbedAndHealthy waits until a Mini Kafka broker has verified all of its records, of which it must
// have at least 1 MiB, and then until it reports a healthy cluster.
func (b *Broker) AwaitScrubbedAndHealthy(t testing.TB) {
	t.Helper()
	const completed = "log scrub completed"
	// The first pass to complete may have started before all logs were loaded.
	passes := strings.Count(b.Log(), completed) + 2
	Await(t, 2*time.Minute, fmt.Sprintf("node %d to be scrubbed and healthy", b.ID), func(ctx context.Context) error {
		if strings.Count(b.Log(), completed) < passes {
			return errors.New("the scrubber has not completed")
		}
		report, err := storagematrix.Health(ctx, b.Addr)
		if err == nil && report.Status != health.Healthy {
			err = fmt.Errorf("the problems are %+v", report.Problems)
		}
		return err
	})
}
