package groups

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// joinWithFranzGo returns a function that starts a franz-go group member. A record counts as
// processed once its offset commit succeeds.
func joinWithFranzGo(options ...kgo.Opt) func(t *testing.T, addr, topic, group, name string, l *recordTracker) member {
	return func(t *testing.T, addr, topic, group, name string, l *recordTracker) member {
		t.Helper()
		dial := &killableDialer{}
		cl, err := kgo.NewClient(append([]kgo.Opt{
			kgo.SeedBrokers(addr), kgo.Dialer(dial.DialContext), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
			kgo.ClientID(name),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
			kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(200 * time.Millisecond),
			kgo.FetchMaxWait(100 * time.Millisecond),
		}, options...)...)
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			for ctx.Err() == nil {
				fetches := cl.PollRecords(ctx, 40)
				records := fetches.Records()
				if len(records) > 0 && ctx.Err() == nil {
					commitCtx, cancelCommit := context.WithTimeout(context.Background(), testTimeout)
					if err := cl.CommitRecords(commitCtx, records...); err == nil {
						for _, r := range records {
							l.markProcessed(name, r.Partition, r.Offset)
						}
					}
					cancelCommit()
				}
				cl.AllowRebalance()
			}
		}()
		stop := func() { cancel(); <-done }
		t.Cleanup(func() { stop(); dial.kill(); go cl.CloseAllowingRebalance() })
		return member{
			leave: func() { stop(); cl.CloseAllowingRebalance() },
			kill:  func() { stop(); dial.kill(); go cl.CloseAllowingRebalance() },
		}
	}
}

func TestFranzGoEagerRebalance(t *testing.T) {
	runRebalanceScenario(t, brokerproc.Bootstrap(t), true, joinWithFranzGo(kgo.Balancers(kgo.RangeBalancer())))
}

func TestFranzGoCooperativeRebalance(t *testing.T) {
	runRebalanceScenario(
		t, brokerproc.Bootstrap(t), true, joinWithFranzGo(kgo.Balancers(kgo.CooperativeStickyBalancer())),
	)
}

// shortConsumerSession gives KIP-848 members the same session timeout as the classic members.
var shortConsumerSession = []string{
	"group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
}

// joinWithConsumerProtocol is like joinWithFranzGo but uses the KIP-848 consumer protocol.
func joinWithConsumerProtocol() func(t *testing.T, addr, topic, group, name string, l *recordTracker) member {
	return joinWithFranzGo(kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer())
}

func TestFranzGoConsumerProtocol(t *testing.T) {
	t.Parallel()
	runRebalanceScenario(t, brokerproc.BootstrapNew(t, shortConsumerSession...), true, joinWithConsumerProtocol())
}

// Classic and KIP-848 members share a group. The group is upgraded when the first KIP-848 member
// joins and downgraded when the last one leaves.
func TestOnlineGroupProtocolMigration(t *testing.T) {
	t.Parallel()
	classic := joinWithFranzGo(kgo.Balancers(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer()))
	consumer := joinWithConsumerProtocol()
	for label, usesConsumerProtocol := range map[string]map[string]bool{
		"upgrade": {"b": true, "c": true}, "downgrade": {"a": true},
	} {
		t.Run(label, func(t *testing.T) {
			t.Parallel()
			runRebalanceScenario(t, brokerproc.BootstrapNew(t, shortConsumerSession...), true,
				func(t *testing.T, addr, topic, group, name string, l *recordTracker) member {
					t.Helper()
					if usesConsumerProtocol[name] {
						return consumer(t, addr, topic, group, name, l)
					}
					return classic(t, addr, topic, group, name, l)
				})
		})
	}
}
