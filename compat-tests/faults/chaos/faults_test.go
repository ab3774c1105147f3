package chaos

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestDrainAndRefillDetectsAndLogsFailures(t *testing.T) {
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:1"), kgo.RequestRetries(0))
	require.NoError(t, err)
	defer client.Close()
	var lines []string
	n := &faultInjector{rng: rand.New(rand.NewPCG(0, 0)), cluster: &cluster{
		admin: kadm.NewClient(client), replicas: 3, recoveryTimeout: 50 * time.Millisecond,
		log: func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) },
	}}
	require.NoError(t, n.drainAndRefill(&node{id: 2}))
	require.Len(t, lines, 2)
	require.Regexp(t, `^failed to drain node 2: .*127.0.0.1:1`, lines[0])
	require.Regexp(t, `^failed to refill node 2 within 50ms; .*127.0.0.1:1`, lines[1])
}
