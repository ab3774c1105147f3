package controller

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
)

func TestUntrustedClockSuspendsTokenRemoval(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{
		"delegation.token.secret.key":               "secret",
		"delegation.token.expiry.time.ms":           "1",
		"delegation.token.expiry.check.interval.ms": "5",
	})
	var trusted atomic.Bool
	var checks atomic.Int64
	o.IsClockTrusted = func() bool {
		checks.Add(1)
		return trusted.Load()
	}
	c := openController(t, o)
	defer func() { require.NoError(t, c.Close()) }()
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.Version = 3
	resp, err := sendRequest[*kmsg.CreateDelegationTokenResponse](c, req)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode)
	tokens := func() int { return len(slices.Collect(c.Image().DelegationTokens())) }

	before := checks.Load()
	isRetained := func() bool { return checks.Load() > before+3 && tokens() == 1 }
	require.Eventually(t, isRetained, time.Minute, time.Millisecond)
	trusted.Store(true)
	require.Eventually(t, func() bool { return tokens() == 0 }, time.Minute, time.Millisecond)
}
