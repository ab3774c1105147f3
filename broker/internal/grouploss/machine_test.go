package grouploss

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/groupoffset"
)

func TestOnlyCommitsOfLostRecordsShowLoss(t *testing.T) {
	for name, c := range map[string]struct {
		offset      int64
		age, uptime time.Duration
		want        bool
	}{
		"old commit at the recovered end":  {10, time.Hour, time.Second, false},
		"old commit below the current end": {15, time.Hour, time.Second, true},
		"old commit that is found late":    {15, time.Hour, watchPeriod, true},
		"commit of new records":            {20, time.Second, time.Minute, false},
		"old position of a live consumer":  {21, time.Second, time.Minute, true},
		"future offset long after a start": {21, time.Second, watchPeriod, false},
	} {
		commit := groupoffset.Commit{Offset: c.offset, AgeMs: c.age.Milliseconds()}
		require.Equal(t, c.want, showsLoss(commit, logEnds{recovered: 10, current: 20}, c.uptime), name)
	}
}
