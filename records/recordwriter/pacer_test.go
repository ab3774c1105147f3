package recordwriter

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPacerMakesUpForLateTimerButNotForPause(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	clock := func() time.Time { return now }
	p := newPacer(10)
	require.Zero(t, p.reserve(clock))
	require.Equal(t, 100*time.Millisecond, p.reserve(clock))
	now = now.Add(130 * time.Millisecond)
	require.Equal(t, 70*time.Millisecond, p.reserve(clock))
	now = now.Add(time.Minute)
	require.Zero(t, p.reserve(clock))
	require.Equal(t, 100*time.Millisecond, p.reserve(clock))

	unlimited := newPacer(0)
	require.Zero(t, unlimited.reserve(clock)+unlimited.reserve(clock))
}
