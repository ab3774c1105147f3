package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// short is long enough for some dozen faults.
const short = 5 * time.Minute

func TestPromisesHoldWhateverGoesWrong(t *testing.T) {
	for _, seed := range []uint64{0, 1, 2, 3, fiveFrom + 3} {
		r, err := Tell(seed, short)
		require.NoError(t, err, "seed %d\n%s", seed, strings.Join(r.Trace, "\n"))
		require.Greater(t, r.Faults, 15)
		require.Greater(t, r.Acknowledged, 300)
		require.Greater(t, r.Reigns, 1)
		require.Greater(t, r.Answered, 100)
		require.Greater(t, r.Owners, 5, "coordinators are loaded anew")
	}
}

func TestTheSameSeedIsTheSameStory(t *testing.T) {
	first, _ := Tell(7, short)
	again, _ := Tell(7, short)
	other, _ := Tell(8, short)
	require.Equal(t, first, again)
	require.NotEqual(t, first.Digest, other.Digest)
}
