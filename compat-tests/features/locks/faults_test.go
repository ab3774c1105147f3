package locks

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// faultTTL is the TTL of the lock under faults.
const faultTTL = 1500 * time.Millisecond

const (
	lockGroup     = "minikafka.lock.job"
	maxFaultCount = 200
)

// scenario is a cluster, a counter and the contenders for the lock "job".
type scenario struct {
	*cluster
	cli        cli
	counter    *counter
	client     *kgo.Client
	contenders []*host
}

func startScenario(t *testing.T) *scenario {
	s := &scenario{cluster: startCluster(t), counter: startCounter(t)}
	s.cli = newCLI(t, s.addrs...)
	var err error
	s.client, err = kgo.NewClient(
		kgo.SeedBrokers(s.addrs...),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RequestTimeoutOverhead(2*time.Second),
	)
	require.NoError(t, err)
	t.Cleanup(s.client.Close)
	s.cli.awaitOutput("status 0$", "lock", "run", "job", "--", "true")
	return s
}

// startContender runs a worker under the lock and restarts it until the test ends.
func (s *scenario) startContender(ttl time.Duration) *host {
	h := s.addHost()
	s.contenders = append(s.contenders, h)
	self, err := os.Executable()
	require.NoError(s.t, err)
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() {
		for s.t.Context().Err() == nil {
			cmd := s.cli.command("lock", "run", "job", "--ttl", ttl.String(), "--", self)
			cmd.Env = append(cmd.Env, counterEnv+"="+s.counter.addr)
			if brokerproc.StartChild(cmd) == nil {
				h.pid.Store(int64(cmd.Process.Pid))
				_ = cmd.Wait()
				h.pid.Store(0)
				// Statuses 1 and 2 mean that a transient error was taken for a permanent error.
				assert.NotContains(s.t, []int{1, 2}, cmd.ProcessState.ExitCode())
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	return h
}

// hostOf returns the contender that runs w, or nil if it has exited.
func (s *scenario) hostOf(w *worker) *host {
	for _, h := range s.contenders {
		if h.pid.Load() == int64(w.parent) {
			return h
		}
	}
	return nil
}

// coordinator returns the index of the broker that coordinates the lock's group.
func (s *scenario) coordinator() int {
	for {
		ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
		found := kadm.NewClient(s.client).FindGroupCoordinators(ctx, lockGroup)[lockGroup]
		cancel()
		if found.Err == nil && found.NodeID > 0 || s.t.Context().Err() != nil {
			return max(int(found.NodeID)-1, 0)
		}
		time.Sleep(pollInterval)
	}
}

// pause stops the processes until resume is called, which continues them in the same order.
func pause(pids ...int) (resume func()) {
	var processes []*os.Process // A handle cannot signal a process that reuses the ID.
	for _, pid := range pids {
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Signal(syscall.SIGSTOP)
			processes = append(processes, p)
		}
	}
	return func() {
		for _, p := range processes {
			_ = p.Signal(syscall.SIGCONT)
			time.Sleep(60 * time.Millisecond) // Let a worker write before lock run kills it.
		}
	}
}

// injectContenderFault starts a fault of the holder or, less often, of any contender. It returns the
// fault's name, or "" if the target has exited.
func (s *scenario) injectContenderFault(holder *worker, recoveries *sync.WaitGroup) string {
	role, target := "holder", s.hostOf(holder)
	if other := s.contenders[rand.IntN(len(s.contenders))]; rand.IntN(5) == 0 && other != target {
		role, target = "waiter", other
	}
	if target == nil {
		return ""
	}
	pid := int(target.pid.Load())
	if pid == 0 {
		return ""
	}
	recoverLater := func(undo func()) {
		recoveries.Go(func() {
			time.Sleep(faultTTL/2 + rand.N(2*faultTTL))
			undo()
		})
	}
	switch rand.IntN(3) {
	case 0:
		_ = syscall.Kill(pid, syscall.SIGKILL)
		return "kill " + role
	case 1:
		if role == "holder" {
			recoverLater(pause(holder.pid, pid))
		} else {
			recoverLater(pause(pid))
		}
		return "pause " + role
	}
	recoverLater(s.isolate(target))
	return "partition " + role
}

// injectBrokerFault runs a fault of the coordinator or of a random broker until it has recovered.
func (s *scenario) injectBrokerFault(kind int) string {
	i := rand.IntN(len(s.brokers))
	if rand.IntN(2) == 0 {
		i = s.coordinator()
	}
	b, duration := s.brokers[i], time.Second+rand.N(6*time.Second)
	switch kind % 3 {
	case 0:
		assert.NoError(s.t, b.Kill())
		time.Sleep(duration)
		assert.NoError(s.t, b.Run())
		s.brokerHosts[i].pid.Store(int64(b.Pid()))
		return "kill broker"
	case 1:
		defer pause(b.Pid())()
		time.Sleep(duration)
		return "pause broker"
	}
	defer s.isolate(s.brokerHosts[i])()
	time.Sleep(duration)
	return "partition broker"
}

// deleteGroup removes all members and deletes the group before they rejoin.
func (s *scenario) deleteGroup() {
	admin := kadm.NewClient(s.client)
	require.Eventually(s.t, func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
		defer cancel()
		groups, _ := admin.DescribeGroups(ctx, lockGroup)
		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Group = lockGroup
		for _, m := range groups[lockGroup].Members {
			leave.Members = append(leave.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID})
		}
		_, _ = leave.RequestWith(ctx, s.client)
		deleted, err := admin.DeleteGroup(ctx, lockGroup)
		return err == nil && deleted.Err == nil
	}, testTimeout, pollInterval)
}

// checkGrants reads every commit of the lock's group from the coordinator's log, which orders the
// grants even if their commands start out of order. It returns the granted tokens.
func (s *scenario) checkGrants(lastToken int64) (tokens []int64) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.addrs...), kgo.ConsumeTopics("__consumer_offsets"))
	require.NoError(s.t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	holder, token := "", int64(-1)
	for token < lastToken {
		require.NoError(s.t, ctx.Err())
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			var key kmsg.OffsetCommitKey
			var commit kmsg.OffsetCommitValue
			if key.ReadFrom(r.Key) != nil || key.Version > 1 || key.Group != lockGroup || r.Value == nil {
				continue
			}
			var metadata struct{ Member string }
			require.NoError(s.t, commit.ReadFrom(r.Value))
			require.NoError(s.t, json.Unmarshal([]byte(commit.Metadata), &metadata))
			if commit.Offset != token || metadata.Member != holder {
				require.Greater(s.t, commit.Offset, token, "grant to %s follows grant to %s", metadata.Member, holder)
				holder, token, tokens = metadata.Member, commit.Offset, append(tokens, commit.Offset)
			}
		}
	}
	return tokens
}

func TestTokensIncreaseUnderFaults(t *testing.T) {
	s := startScenario(t)
	for range 5 {
		s.startContender(faultTTL)
	}
	var injected atomic.Int64
	var recoveries sync.WaitGroup
	defer recoveries.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	counts, brokerCounts := map[string]int{}, map[string]int{}
	recoveries.Go(func() {
		for kind := 0; ctx.Err() == nil; kind++ {
			brokerCounts[s.injectBrokerFault(kind)]++
			injected.Add(1)
			select {
			case <-ctx.Done():
			case <-time.After(10 * faultTTL):
			}
		}
	})
	faultCount := testtier.Size{CI: 15, Endurance: maxFaultCount}
	// Only some faults produce a stale holder, so a short run continues until one has written.
	needsMoreFaults := func() bool {
		limit := faultCount.Get(t)
		s.counter.locked(func() {
			if s.counter.rejected == 0 {
				limit = max(limit, maxFaultCount)
			}
		})
		return injected.Load() < int64(limit)
	}
	for round := 1; needsMoreFaults(); round++ {
		holder := s.counter.awaitWriter(t, nil)
		switch {
		case round%20 == 0:
			s.deleteGroup()
			counts["delete group"]++
		case round%10 == 0:
			_ = holder.conn.Close()
			counts["release"]++
		default:
			if name := s.injectContenderFault(holder, &recoveries); name != "" {
				counts[name]++
				injected.Add(1)
			}
		}
		time.Sleep(rand.N(faultTTL))
	}
	stop()
	recoveries.Wait()

	last := s.counter.awaitWriter(t, nil)
	granted := s.checkGrants(last.token)
	s.counter.locked(func() {
		c, used := s.counter, map[int64]bool{}
		for _, w := range c.workers {
			require.False(t, used[w.token], "two commands got token %d", w.token)
			require.True(t, w.token > last.token || slices.Contains(granted, w.token), "token %d was not committed",
				w.token)
			used[w.token] = true
		}
		t.Logf("%d faults: %v %v", injected.Load(), counts, brokerCounts)
		t.Logf("%d grants, %d commands, %d accepted and %d rejected writes; counter %d; without tokens, %d updates would be lost",
			len(granted), len(c.workers), c.accepted, c.rejected, c.value, c.accepted+c.rejected-c.unfenced)
		require.Equal(t, c.accepted, c.value, "the counter lost updates")
		require.Positive(t, c.rejected, "no stale holder wrote, so fencing was not tested")
	})
}

func TestCommandEndsBeforeSuccessorWhenIsolatedWithCoordinator(t *testing.T) {
	s := startScenario(t)
	s.startContender(6 * time.Second)
	s.startContender(6 * time.Second)
	s.cli.awaitWaiters(1)
	holder := s.counter.awaitWriter(t, nil)
	isolatedAt := time.Now()
	defer s.isolate(s.hostOf(holder), s.brokerHosts[s.coordinator()])()
	successor := s.counter.awaitWriter(t, holder)
	s.counter.locked(func() {
		require.NotZero(t, holder.ended, "the isolated command is still running")
		require.Less(t, holder.ended, successor.started)
		require.Greater(t, successor.token, holder.token)
		t.Logf("the command ended after %v and its successor started after %v",
			holder.ended.Sub(isolatedAt), successor.started.Sub(isolatedAt))
	})
}

func TestHolderKeepsTokenWhileWaitersJoin(t *testing.T) {
	const ttl = time.Minute
	s := startScenario(t)
	s.startContender(ttl)
	holder := s.counter.awaitWriter(t, nil)
	for range 10 {
		var waiters []*exec.Cmd
		for range 10 {
			waiters = append(waiters, s.cli.startScript("true").Cmd)
		}
		s.cli.awaitWaiters(len(waiters))
		for _, w := range waiters {
			require.NoError(t, w.Process.Signal(syscall.SIGTERM))
		}
		s.cli.awaitWaiters(0)
	}
	require.Equal(t, holder.token, s.counter.awaitWriter(t, nil).token)

	s.startContender(ttl)
	s.cli.awaitWaiters(1)
	time.Sleep(time.Second) // Let the rebalance finish, so that the waiter has to notice the release.
	releasedAt := time.Now()
	require.NoError(t, holder.conn.Close())
	handover := s.counter.awaitWriter(t, holder).started.Sub(releasedAt)
	t.Logf("100 waiters joined; clean handover took %v", handover)
	require.Less(t, handover, ttl/2, "the successor waited for the lease to expire")
	if testtier.JudgesSpeed() {
		require.Less(t, handover, 2*time.Second)
	}
}

// onKafka is true while TestOnApacheKafka runs. The tests that read it are not parallel.
var onKafka bool

func TestOnApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	onKafka = true
	t.Cleanup(func() { onKafka = false })
	testtier.Run(t, testtier.Release, TestTokensIncreaseUnderFaults,
		TestCommandEndsBeforeSuccessorWhenIsolatedWithCoordinator, TestHolderKeepsTokenWhileWaitersJoin)
}
