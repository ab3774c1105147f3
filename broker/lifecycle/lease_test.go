package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLease(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(1000+seconds, 0) }
	l := lease{session: 9 * time.Second}
	require.False(t, l.holds(at(0), 0), "nobody has answered")
	l.answered(renewal{at(0), -1}, 0)
	require.True(t, l.holds(at(8), 0))
	require.False(t, l.holds(at(9), 0), "one session from when it was asked")

	l.answered(renewal{at(2), 10}, 0)
	l.answered(renewal{at(4), 20}, 0)
	require.False(t, l.holds(at(9), 0), "an answer counts when its metadata are there")
	require.True(t, l.holds(at(10), 15), "the metadata of a busy cluster are always a little behind")
	require.False(t, l.holds(at(11), 15))

	l.answered(renewal{at(30), -1}, 20)
	l.answered(renewal{at(35), -1}, 20)
	require.False(t, l.holds(at(38), 20), "the doubt after it had run out")
	require.True(t, l.holds(at(39), 20))

	l.answered(renewal{at(40), 30}, 20)
	l.answered(renewal{at(42), 30}, 20)
	require.True(t, l.holds(at(50), 30), "the later of two answers with the same metadata counts")
}
