package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/topics"
)

func TestRejoinWarnsOnlyOfDivergedSchemas(t *testing.T) {
	for _, c := range []struct {
		topic    string
		diverged int64
		warnings int
	}{{topics.Schemas, 1, 1}, {topics.Schemas, 0, 0}, {"other", 1, 0}} {
		r := &RejoinResult{Topics: []RejoinedTopic{{c.topic, []RejoinedPartition{{DivergedRecords: c.diverged}}}}}
		r.warnOfRemovedSchemas()
		require.Len(t, r.Warnings, c.warnings, c)
	}
}
