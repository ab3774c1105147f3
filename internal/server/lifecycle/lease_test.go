package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLeaseRenewalAndExpiry(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(1000+seconds, 0) }
	l := lease{session: 9 * time.Second}
	require.False(t, l.valid(at(0), 0), "no heartbeat acknowledged yet")
	l.addRenewal(leaseRenewal{at(0), -1}, 0)
	require.True(t, l.valid(at(8), 0))
	require.False(t, l.valid(at(9), 0), "lease expires one session timeout after the heartbeat was sent")

	l.addRenewal(leaseRenewal{at(2), 10}, 0)
	l.addRenewal(leaseRenewal{at(4), 20}, 0)
	require.False(t, l.valid(at(9), 0), "renewal must wait for the metadata to catch up")
	require.True(t, l.valid(at(10), 15), "metadata that lags slightly must still renew the lease")
	require.False(t, l.valid(at(11), 15))

	l.addRenewal(leaseRenewal{at(30), -1}, 20)
	l.addRenewal(leaseRenewal{at(35), -1}, 20)
	require.False(t, l.valid(at(38), 20), "expired lease stays invalid for one session timeout")
	require.True(t, l.valid(at(39), 20))

	l.addRenewal(leaseRenewal{at(40), 30}, 20)
	l.addRenewal(leaseRenewal{at(42), 30}, 20)
	require.True(t, l.valid(at(50), 30), "the later of two renewals with the same offset applies")
}

func TestLeaseIsNotRecentAfterMissedHeartbeat(t *testing.T) {
	start := time.Unix(1000, 0)
	l := lease{session: time.Minute}
	l.addRenewal(leaseRenewal{sentAt: start, offset: 5}, 5)
	require.True(t, l.renewedWithin(3*time.Second, start.Add(2*time.Second), 5))
	later := start.Add(4 * time.Second)
	require.True(t, l.valid(later, 5))
	require.False(t, l.renewedWithin(3*time.Second, later, 5))
	l.addRenewal(leaseRenewal{sentAt: later, offset: 6}, 5)
	require.False(t, l.renewedWithin(3*time.Second, later, 5), "the unapplied record may name another leader")
	require.True(t, l.renewedWithin(3*time.Second, later, 6))
}
