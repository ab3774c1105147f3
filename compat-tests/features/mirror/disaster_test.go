package mirror

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// disaster is the state of TestWANSiteLossUnderTransactionalLoad. East is the primary site.
type disaster struct {
	t          *testing.T
	link       *wan
	east, west *site
	load       *transactionalLoad
	groups     consumerGroups
}

// Two three-node clusters are 80 ms apart. After two link outages the primary site is killed under
// transactional load, the other site takes over, and the applications later return.
func TestWANSiteLossUnderTransactionalLoad(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := &disaster{
		t:      t,
		link:   newWAN(t),
		load:   &transactionalLoad{topic: "orders", partitions: 6},
		groups: newConsumerGroups(t, "orders"),
	}
	d.east = startSiteOn(t, d.link.east, 3, sourceImplementation())
	d.west = startSiteOn(t, d.link.west, 3, brokerproc.MiniKafka)
	d.link.requireDelay(t)
	d.east.createTopic("orders", d.load.partitions)
	stopLoad := d.load.start(d.east)
	d.groups.start(d.east)
	d.west.mirror("create", mirrorName, "--from", d.east.Addr())
	d.awaitMirroredOffsets()
	for _, outage := range []time.Duration{3 * time.Second, 20 * time.Second} {
		d.interruptLink(outage)
	}
	checkpointed := d.load.committed.values()
	d.awaitCheckpointAfter(time.Now())

	d.killEast(stopLoad)
	lost := d.failOver(checkpointed)
	if !kafkaSource { // Failback requires Mini Kafka on both sites.
		d.failBack(lost)
	}
	for _, g := range d.groups {
		require.NoError(t, checkContains(d.load.committing.values(), g.values()), "group %s received aborted records",
			g.name)
	}
}

// awaitMirroredOffsets waits until west has a positive offset for each group and partition.
func (d *disaster) awaitMirroredOffsets() {
	for _, g := range d.groups {
		eventually(d.t, func(context.Context) error {
			offsets := d.west.committedOffsets(g.name, "orders")
			for p := range d.load.partitions {
				if offsets[p] <= 0 {
					return fmt.Errorf("group %s has offsets %v\n%s%s",
						g.name, offsets, d.west.mirror("describe", mirrorName), g.log.String())
				}
			}
			return nil
		})
	}
}

// awaitCheckpointAfter waits until west reports a recovery point later than the given time.
func (d *disaster) awaitCheckpointAfter(want time.Time) {
	eventually(d.t, func(context.Context) error {
		elapsed := time.Since(want)
		if got := d.west.describe(); got.RPOSeconds == nil || *got.RPOSeconds >= elapsed.Seconds() {
			return fmt.Errorf("no recent checkpoint:\n%s", d.west.mirror("describe", mirrorName))
		}
		return nil
	})
}

func (d *disaster) interruptLink(outage time.Duration) {
	d.link.down.Store(true)
	time.Sleep(outage)
	rpo := *d.west.describe().RPOSeconds
	require.GreaterOrEqual(d.t, rpo, outage.Seconds())
	d.link.down.Store(false)
	restoredAt := time.Now()
	d.awaitCheckpointAfter(restoredAt)
	d.t.Logf("link outage of %v: RPO %.1f s, caught up %v later",
		outage, rpo, time.Since(restoredAt).Round(time.Millisecond))
}

// killEast kills east's brokers and clients. The link fails first, so east has acknowledged and
// delivered records that west lacks. West has the records of two transactions without their
// markers: east commits the first and never completes the second.
func (d *disaster) killEast(stopLoad func(graceful bool)) {
	const straddling, open = "committed-after-the-link-failed", "never-committed"
	client := d.east.beginTransaction("straddling", "orders", straddling)
	d.east.beginTransaction("open", "orders", open)
	eventually(d.t, func(context.Context) error {
		return checkContains(valuesOf(d.west.read("orders", readUncommitted)), []string{straddling, open})
	})
	d.link.down.Store(true)
	d.load.committing.add(straddling)
	require.NoError(d.t, client.EndTransaction(d.t.Context(), kgo.TryCommit))
	d.load.committed.add(straddling)
	d.load.committed.awaitMore(d.t, 200)
	d.east.kill()
	stopLoad(false)
	d.groups.kill()
}

// failOver moves the applications to west and returns the committed values that west lacks.
func (d *disaster) failOver(checkpointed []string) (lost []string) {
	t, start := d.t, time.Now()
	out := d.west.mirror("failover", mirrorName)
	t.Logf("failover took %v:\n%s", time.Since(start).Round(time.Millisecond), out)
	mirrored := valuesOf(d.west.read("orders", readCommitted))
	require.NoError(t, checkContains(mirrored, checkpointed), "records older than the reported RPO are missing")
	lost = slices.DeleteFunc(slices.Clone(d.load.committed.values()), func(v string) bool {
		return slices.Contains(mirrored, v)
	})
	require.NotEmpty(t, lost)
	t.Logf("%d committed records were mirrored and %d were not", len(mirrored), len(lost))
	d.runApplications(d.west)
	return lost
}

// runApplications runs the producers and groups on a site. Each group must resume at its mirrored
// offsets and, counting what it has received on other sites, receive every committed record.
func (d *disaster) runApplications(s *site) {
	t := d.t
	stored := s.read("orders", readCommitted)
	consumed, received := map[string]map[string]bool{}, map[string]int{}
	for _, g := range d.groups {
		offsets := s.committedOffsets(g.name, "orders")
		require.Len(t, offsets, int(d.load.partitions), g.name)
		consumed[g.name], received[g.name] = map[string]bool{}, len(g.values())
		for _, r := range stored {
			consumed[g.name][r.value] = r.offset < offsets[r.partition]
		}
	}
	before := len(d.load.committed.values())
	stopLoad := d.load.start(s)
	d.groups.start(s)
	d.load.committed.awaitMore(t, 1000)
	stopLoad(true)
	var want []string
	eventually(t, func(context.Context) error {
		want = valuesOf(s.read("orders", readCommitted))
		return checkContains(want, d.load.committed.values()[before:])
	})
	require.NoError(t, checkContains(d.load.committing.values(), want), "aborted records are visible")
	requireNoDuplicates(t, want)
	d.groups.awaitValues(want)
	d.groups.stop()
	for _, g := range d.groups {
		values := g.values()
		for _, v := range values[received[g.name]:] {
			require.False(t, consumed[g.name][v], "group %s received %s, which precedes its committed offset", g.name,
				v)
		}
		distinct := len(slices.Compact(slices.Sorted(slices.Values(values))))
		t.Logf("group %s received all %d committed records; %d redeliveries so far",
			g.name, len(want), len(values)-distinct)
	}
}

// failBack restarts east as a mirror of west while west is under load, and then promotes east.
func (d *disaster) failBack(lost []string) {
	t := d.t
	d.link.down.Store(false)
	d.east.start()
	d.east.awaitFullISR()
	stopLoad := d.load.start(d.west)
	saveDir, start := t.TempDir(), time.Now()
	out := d.east.mirror("failback", mirrorName, "--from", d.west.Addr(), "--save", saveDir)
	t.Logf("failback took %v:\n%s", time.Since(start).Round(time.Millisecond), out)
	require.NoError(t, checkContains(savedValues(t, saveDir), lost),
		"committed records were neither mirrored nor saved")
	d.east.awaitRPO(10 * time.Second)
	stopLoad(true)

	start = time.Now()
	d.east.mirror("promote", mirrorName, "--reverse")
	t.Logf("promote --reverse took %v", time.Since(start).Round(time.Millisecond))
	d.runApplications(d.east)
	awaitCopy(d.east, d.west, "orders")
	require.NoError(t, checkContains(
		slices.Concat(valuesOf(d.east.read("orders", readCommitted)), lost), d.load.committed.values(),
	))
}
