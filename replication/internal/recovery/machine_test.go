package recovery

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// newPartition returns a partition with the replicas 1, 2 and 3. Each digit of isr and elr is a replica, and the first
// ISR member leads. dirs has one letter for each replica: Lost, Resigned, Degraded, or - for a real directory.
func newPartition(isr, elr, dirs string) *metadata.Partition {
	ids := func(digits string) (list []int32) {
		for _, digit := range digits {
			list = append(list, digit-'0')
		}
		return list
	}
	p := &metadata.Partition{Replicas: ids("123"[:len(dirs)]), Leader: metadata.NoLeader, ISR: ids(isr), ELR: ids(elr)}
	if isr != "" {
		p.Leader = p.ISR[0]
	} else if elr == "" {
		p.LastKnownELR = []int32{2}
	}
	p.LeaderEpoch = p.Leader + 5
	for _, d := range dirs {
		p.Directories = append(p.Directories, map[rune]metadata.UUID{
			'-': {1}, 'R': metadata.ResignedDirectory, 'D': metadata.DegradedDirectory, 'L': metadata.LostDirectory,
		}[d])
	}
	return p
}

func uncleanlyElected() *metadata.Partition {
	p := newPartition("1", "", "---")
	p.LeaderRecoveryState = leaderRecovering
	return p
}

func intactLog() LogFacts { return LogFacts{Exists: true, IsOnline: true, End: 10} }

func logWith(change func(*LogFacts)) LogFacts {
	log := intactLog()
	change(&log)
	return log
}

func killedLog() LogFacts    { return logWith(func(l *LogFacts) { l.EndUnconfirmed = true }) }
func emptyLog() LogFacts     { return logWith(func(l *LogFacts) { l.End = 0 }) }
func repairingLog() LogFacts { return logWith(func(l *LogFacts) { l.Corruption = corruptRange }) }

// failedLog returns a log that failed to load at offset 5.
func failedLog(reliesOnPeer bool) LogFacts {
	c := logstore.Condition{State: logstore.PartlyValid, ValidEnd: 5}
	if reliesOnPeer {
		c.State = logstore.ReliesOnPeer
	}
	return LogFacts{Exists: true, Condition: c}
}

var (
	corruptRange  = &logstore.Corruption{}
	corruptLog    = logstore.Condition{State: logstore.Corrupt}
	unreadableLog = logstore.Condition{State: logstore.Corrupt, IsUnreadable: true}
)

// replica is replica 1, with its last decision.
type replica struct {
	State
	Decision
	facts Facts
}

func newReplica(p *metadata.Partition, log LogFacts) *replica {
	return &replica{facts: Facts{Self: 1, Partition: p, Log: log, Now: time.Unix(1, 0), SelfRepair: true, MinISR: 2}}
}

func open(p *metadata.Partition, log LogFacts) *replica {
	return newReplica(p, log).send(Opened{plannedFor: p})
}

func (r *replica) send(e Event) *replica {
	r.State, r.Decision = Step(r.State, r.facts, e)
	return r
}

func (r *replica) apply(p *metadata.Partition) *replica {
	p.PartitionEpoch = r.facts.Partition.PartitionEpoch + 1
	r.facts.Partition = p
	return r.send(MetadataChanged{})
}

func (r *replica) changeLog(log LogFacts) *replica {
	r.facts.Log = log
	return r.send(LogChanged{})
}

func (r *replica) advance(d time.Duration) *replica {
	r.facts.Now = r.facts.Now.Add(d)
	return r
}

// fetchFrom returns a fetch from a leader that was elected with 10 records.
func fetchFrom(replica int32, offset int64) PeerFetched {
	return PeerFetched{Replica: replica, Offset: offset, IsLeading: true, ElectedEnd: 10, IsPrefix: offset <= 10}
}

func waitingLeader() *replica { return open(newPartition("1", "2", "---"), killedLog()) }

func TestHealthyReplicaDoesNothing(t *testing.T) {
	want := Decision{Status: Status{IsSettled: true, StopsFetchingAt: ReadOnly}}
	r := open(newPartition("123", "", "---"), intactLog())
	require.Equal(t, want, r.Decision)
	require.Equal(t, want, r.apply(newPartition("21", "", "---")).Decision)
	require.Equal(t, want, r.send(Tick{}).Decision)
}

func TestEndCheckRules(t *testing.T) {
	require.Equal(t, AwaitingPeer, waitingLeader().End)
	require.True(t, waitingLeader().ComparesLogs)
	require.False(t, open(newPartition("1", "", "---"), killedLog()).AwaitsPeer, "no peer could confirm it")
	require.False(t, open(newPartition("12", "", "---"), killedLog()).AwaitsPeer, "it has admitted a follower")
	require.Equal(t, Confirmed, open(newPartition("1", "", "-"), killedLog()).End)
	p := newPartition("1", "2", "---")
	require.Equal(t, Confirmed, newReplica(p, killedLog()).send(Opened{plannedFor: p, IsNew: true}).End)

	follower := open(newPartition("21", "", "---"), killedLog())
	require.Equal(t, Unconfirmed, follower.apply(newPartition("213", "", "---")).End, "the ISR may predate the kill")
	follower.apply(newPartition("2", "", "---")).apply(newPartition("21", "", "---"))
	require.True(t, follower.Actions.Has(ConfirmEnd))

	require.Equal(t, Confirmed, waitingLeader().send(fetchFrom(2, 10)).End)
	require.Equal(t, AwaitingPeer, waitingLeader().send(fetchFrom(3, 10)).End, "replica 3 may be as short")
	replaced := fetchFrom(2, 11)
	replaced.ElectedEpoch = 1
	require.Equal(t, Confirmed, waitingLeader().send(replaced).End, "a later leader has replaced that record")
	repairing := fetchFrom(2, 3)
	repairing.Retained = 8
	require.Equal(t, Yielded, waitingLeader().send(repairing).End)
	gap := waitingLeader()
	gap.facts.Log.UnconfirmedTail.Start, gap.facts.Log.UnconfirmedTail.End = 4, 10
	require.Equal(t, Yielded, gap.send(fetchFrom(2, 4)).End)

	r := waitingLeader().send(fetchFrom(2, 11))
	require.Equal(t, LostDirectory, r.Directory)
	require.True(t, r.send(fetchFrom(2, 10)).AwaitsPeer)
	require.Equal(t, LostDirectory, r.apply(newPartition("1", "23", "---")).send(Tick{}).Directory)
	require.Equal(t, Unconfirmed, r.apply(newPartition("2", "", "L--")).End)
	require.Equal(t, RealDirectory, r.Directory)
}

func TestComparisonRules(t *testing.T) {
	r := waitingLeader().apply(newPartition("1", "", "---"))
	require.Equal(t, AwaitingComparison, r.send(fetchFrom(3, 10)).End)
	require.False(t, r.apply(uncleanlyElected()).AwaitsPeer)

	short := logWith(func(l *LogFacts) { l.EndLoss = logstore.LostEnd })
	r = open(newPartition("1", "", "---"), short)
	withPeer := waitingLeader()
	for range 3 * MaxComparisonChecks {
		require.True(t, r.send(ProgressChecked{}).AwaitsPeer)
		require.True(t, withPeer.send(ProgressChecked{ControllerIgnoresLogs: true}).AwaitsPeer)
	}
	for range MaxComparisonChecks {
		require.True(t, r.send(ProgressChecked{ControllerIgnoresLogs: true}).AwaitsPeer)
	}
	require.False(t, r.send(ProgressChecked{ControllerIgnoresLogs: true}).AwaitsPeer)
	withPeer.facts.SelfRepair = false
	require.False(t, withPeer.send(ProgressChecked{}).AwaitsPeer)
}

func TestLostLogRules(t *testing.T) {
	r := open(newPartition("213", "", "---"), intactLog()).changeLog(LogFacts{Exists: true, Condition: corruptLog})
	require.Equal(t, LostDirectory, r.Directory)
	require.True(t, r.Actions.Has(ScheduleTick))
	require.Equal(t, LostDirectory, r.send(Tick{}).Directory)
	require.False(t, r.apply(newPartition("2", "1", "L--")).Actions.Has(Reopen), "an empty log could be elected")
	require.Equal(t, NoAssignment, r.send(Tick{}).Directory)
	r.facts.AnyDirOffline = true
	require.False(t, r.apply(newPartition("2", "", "L--")).Actions.Has(Reopen))
	r.facts.AnyDirOffline = false
	require.Equal(t, Reopen, r.send(MetadataChanged{}).Actions)

	p := newPartition("21", "", "---")
	r = newReplica(p, LogFacts{})
	require.Equal(t, LostDirectory, r.send(Opened{plannedFor: p, Failed: true}).Directory)
	r = newReplica(p, LogFacts{})
	r.facts.AnyDirOffline = true
	require.Equal(t, NoAssignment, r.send(Opened{plannedFor: p, Failed: true}).Directory, "it may have the log")

	r = open(newPartition("1", "2", "---"), failedLog(true))
	require.Equal(t, Reopen, r.apply(newPartition("1", "", "---")).Actions)
}

func TestOpenIsRepeatedIfItsPlanIsObsolete(t *testing.T) {
	reopens := func(plannedFor, p *metadata.Partition, log LogFacts) bool {
		e := Opened{plannedFor: plannedFor, skippedStray: true, StrayEnd: 5}
		return newReplica(p, log).send(e).Actions.Has(Reopen)
	}
	eligible, outOfSync := newPartition("1", "2", "---"), newPartition("2", "", "L--")
	require.False(t, reopens(eligible, eligible, failedLog(true)))
	require.True(t, reopens(eligible, outOfSync, failedLog(true)))
	require.True(t, reopens(eligible, newPartition("1", "", "---"), failedLog(true)))
	require.True(t, reopens(outOfSync, uncleanlyElected(), emptyLog()))
	require.True(t, reopens(outOfSync, newPartition("", "", "---"), emptyLog()), "the logs are compared")
	require.False(t, reopens(outOfSync, outOfSync, LogFacts{}), "the replacement would fail again")
}

func TestStrayLogRules(t *testing.T) {
	rebuild := func(log LogFacts, strayEnd int64) *replica {
		p := newPartition("2", "", "---")
		return newReplica(p, log).send(Opened{plannedFor: p, wasReplaced: true, skippedStray: true, StrayEnd: strayEnd})
	}
	r := rebuild(emptyLog(), 5)
	require.Equal(t, RealDirectory, r.Directory)
	require.Equal(t, Status{StrayEnd: 5, IsRebuilding: true, StopsFetchingAt: ReadOnly}, r.Status)
	r.facts.Partition = newPartition("", "", "---")
	require.False(t, r.MayReportPosition(r.facts))
	require.Equal(t, Reopen, r.send(MetadataChanged{}).Actions)
	require.False(t, rebuild(intactLog(), 5).apply(uncleanlyElected()).Actions.Has(Reopen), "it has later records")
	require.False(t, rebuild(emptyLog(), math.MaxInt64).apply(uncleanlyElected()).Actions.Has(Reopen))

	r = rebuild(intactLog(), 5).apply(newPartition("1", "", "---"))
	require.False(t, r.Actions.Has(RetireStrays), "no other replica has confirmed the log")
	require.False(t, r.IsRebuilding)
	require.True(t, r.apply(newPartition("12", "", "---")).Actions.Has(RetireStrays))
	require.True(t, r.send(Emptied{}).IsRebuilding)
}

func TestLastCopyRules(t *testing.T) {
	compare := func(fetches ...PeerFetched) *replica {
		r := open(newPartition("1", "", "---"), failedLog(false))
		for _, f := range fetches {
			r.send(f)
		}
		return r
	}
	short := PeerFetched{Replica: 2, Offset: 5}
	require.Equal(t, LastCopyCorrupt, compare(short).Log)
	require.Equal(t, new(int32(3)), compare(short, PeerFetched{Replica: 3, Offset: 6}).LongerReplica())
	require.Equal(t, LastCopyCorrupt, compare(short, PeerFetched{Replica: 3, Retained: 6}).Log)

	r := compare(short, PeerFetched{Replica: 3})
	require.Equal(t, LostDirectory, r.Directory)
	require.Equal(t, LostDirectory, r.send(Tick{}).Directory)
	require.Equal(t, Reopen|SalvageLog, r.apply(newPartition("", "1", "L--")).Actions)
	r = compare(short, PeerFetched{Replica: 3}).apply(newPartition("1", "", "---"))
	require.Equal(t, LastCopyCorrupt, r.Log, "the fetches are obsolete")
	require.Equal(t, RealDirectory, r.apply(newPartition("", "1", "L--")).Directory, "only a leader receives fetches")

	r = open(newPartition("1", "", "---"), LogFacts{Exists: true, Condition: unreadableLog})
	require.Equal(t, LostDirectory, r.Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("", "1", "L--")).Directory)
}

func TestRepairRules(t *testing.T) {
	irreparable := RepairFetched{Result: Irreparable}
	r := open(newPartition("21", "", "---"), intactLog()).changeLog(repairingLog())
	require.True(t, r.FetchesCorruptRange)
	require.False(t, r.send(irreparable).Actions.Has(DiscardLog), "an ISR member may be elected")
	require.Equal(t, ResignedDirectory, r.send(Tick{}).Directory)
	require.False(t, r.apply(newPartition("2", "", "RD-")).send(irreparable).Actions.Has(DiscardLog))
	require.False(t, r.FetchesCorruptRange)
	require.Equal(t, DegradedDirectory, r.send(Tick{}).Directory)
	require.Equal(t, Repairing, r.apply(newPartition("2", "", "D--")).send(Tick{}).Log)
	require.True(t, r.send(irreparable).Actions.Has(DiscardLog))
}

func TestOnlyCopyRules(t *testing.T) {
	sole := func() *metadata.Partition { return newPartition("1", "", "-") }
	yielded := func() *metadata.Partition { return newPartition("", "1", "L") }
	for _, log := range []LogFacts{repairingLog(), failedLog(false), {}} {
		r := newReplica(sole(), log)
		r.facts.IsStrict = true
		if log.Exists {
			r.send(Opened{plannedFor: sole()})
		} else {
			r.send(Opened{plannedFor: sole(), Failed: true, lastStep: StayOffline})
		}
		require.Equal(t, NoAssignment, r.send(Tick{}).Directory)
		r.facts.IsStrict = false
		require.Equal(t, LostDirectory, r.send(MetadataChanged{}).Directory)
		require.Equal(t, LostDirectory, r.send(Tick{}).Directory)
		require.Equal(t, Reopen|SalvageLog, r.apply(yielded()).Actions)
	}
	unreadable := LogFacts{Exists: true, Condition: unreadableLog}
	require.Equal(t, NoAssignment, open(sole(), unreadable).Directory, "the disk is failing")

	r := newReplica(sole(), repairingLog()).send(Opened{plannedFor: sole(), MaySalvage: true})
	require.Equal(t, NoAssignment, r.Directory, "the salvage has just failed")
	require.Equal(t, LostDirectory, r.advance(repairRetryInterval).send(Tick{}).Directory)
	r = newReplica(sole(), failedLog(false)).send(Opened{plannedFor: sole(), MaySalvage: true})
	require.True(t, r.send(Tick{}).Actions.Has(ScheduleTick))

	growing := newPartition("1", "", "--")
	require.Equal(t, NoAssignment, open(growing, repairingLog()).Directory, "replica 2 may have the records")
	growing.Adding = []int32{2}
	require.Equal(t, LostDirectory, open(growing, repairingLog()).Directory)
}

func TestFailedSalvageIsRepeatedOnceTheDiskHasSpace(t *testing.T) {
	for _, log := range []LogFacts{repairingLog(), failedLog(false)} {
		yielded := newPartition("", "1", "L")
		r := newReplica(yielded, log).send(Opened{plannedFor: yielded, MaySalvage: true})
		require.Equal(t, RealDirectory, r.Directory)
		r.apply(newPartition("1", "", "-")).send(Tick{})
		require.NotEqual(t, LostDirectory, r.Directory)
		require.True(t, r.Actions.Has(ScheduleTick))
		r.facts.Log.HasSalvageSpace = true
		require.Equal(t, LostDirectory, r.send(Tick{}).Directory)
		require.Equal(t, Reopen|SalvageLog, r.apply(newPartition("", "1", "L")).Actions)
	}
}

func TestRulesForLogThatIsMissingOnAllReplicas(t *testing.T) {
	missing := func(p *metadata.Partition, anyDirOffline bool) *replica {
		r := newReplica(p, LogFacts{})
		r.facts.AnyDirOffline = anyDirOffline
		return r.send(Opened{plannedFor: newPartition("", "1", "---"), Failed: true, lastStep: StayOffline})
	}
	require.Equal(t, NoAssignment, missing(newPartition("1", "", "-LL"), true).Directory)
	r := missing(newPartition("1", "", "-L-"), false)
	require.Equal(t, LostDirectory, r.Directory)
	require.False(t, r.apply(newPartition("", "1", "LL-")).Actions.Has(Reopen), "replica 3 may have records")
	require.False(t, r.apply(newPartition("", "12", "LLL")).Actions.Has(Reopen), "replica 2 cannot read its log")
	require.False(t, r.apply(newPartition("", "", "LLL")).Actions.Has(Reopen), "the controller waits for replica 2")
	require.True(t, r.apply(newPartition("", "1", "LLL")).Actions.Has(Reopen))
	require.True(t, missing(newPartition("", "1", "LLL"), false).Actions.Has(Reopen), "the plan is obsolete")

	growing := func(isr, elr, dirs string) *metadata.Partition {
		p := newPartition(isr, elr, dirs)
		p.Adding = []int32{2}
		return p
	}
	r = missing(growing("1", "", "--"), false)
	require.Equal(t, LostDirectory, r.Directory)
	require.False(t, r.apply(growing("", "12", "L-")).Actions.Has(Reopen), "replica 2 has caught up")
	require.True(t, r.apply(growing("", "1", "L-")).Actions.Has(Reopen))
}

// The follower has replaced its missing log before the leader reported that its own is missing too.
func TestEmptyReplacementDoesNotDelayEmptyStart(t *testing.T) {
	rebuild := func(log LogFacts, strayEnd int64) *replica {
		p := newPartition("2", "", "--")
		return newReplica(p, log).send(Opened{plannedFor: p, wasReplaced: true, StrayEnd: strayEnd})
	}
	leaderLost := func() *metadata.Partition { return newPartition("", "2", "-L") }
	r := rebuild(emptyLog(), 0)
	require.Equal(t, NoAssignment, r.apply(newPartition("", "2", "--")).Directory, "replica 2 has only stopped")
	require.Equal(t, LostDirectory, r.apply(leaderLost()).Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("", "2", "LL")).Directory)
	require.Equal(t, NoAssignment, r.send(Tick{}).Directory)
	require.Equal(t, RealDirectory, r.apply(newPartition("2", "", "L-")).Directory)

	require.Equal(t, NoAssignment, rebuild(intactLog(), 0).apply(leaderLost()).Directory, "it has fetched records")
	require.Equal(t, NoAssignment, rebuild(emptyLog(), 5).apply(leaderLost()).Directory, "its stray log has records")
}

func TestRepairWaitsForDiskSpace(t *testing.T) {
	r := open(newPartition("2", "", "R--"), repairingLog())
	r.facts.Log.LacksRepairSpace = true
	require.Equal(t, RepairBlocked, r.send(RepairFetched{}).Log)
	require.Equal(t, RepairBlocked, r.send(Tick{}).Log)
	r.facts.Log.LacksRepairSpace = false
	require.Equal(t, Repairing, r.send(Tick{}).Log)
}

func TestRepairResumesWhenDegradedLeaderRecovers(t *testing.T) {
	p := newPartition("2", "", "RD-")
	r := open(p, repairingLog()).send(RepairFetched{p.LeaderEpoch, LeaderFailed}).advance(repairFailureTimeout)
	require.Equal(t, Repairing, r.apply(newPartition("2", "", "D--")).send(Tick{}).Log)
}

func TestLeaderFetchesMissingRecordsFromFollowers(t *testing.T) {
	missing := repairingLog()
	fetches := func(r *replica) bool { return r.send(Tick{}).Actions.Has(FetchFromFollowers) }
	alone := newPartition("1", "", "---")
	require.True(t, fetches(open(alone, missing)))
	require.False(t, fetches(open(alone, intactLog())))
	require.False(t, fetches(open(newPartition("12", "", "---"), missing)), "it has a successor")
	require.False(t, fetches(open(newPartition("2", "", "---"), missing)))
	require.False(t, fetches(open(newPartition("1", "", "-"), missing)))
	r := open(alone, missing)
	r.facts.SelfRepair = false
	require.False(t, fetches(r))

	r = open(newPartition("2", "", "RD-"), missing).send(RepairFetched{Result: LeaderFailed})
	require.True(t, r.apply(newPartition("1", "", "DD-")).FetchesCorruptRange, "its repair was blocked as a follower")
}

func TestLeaderSalvagesRangesThatAllFollowersLack(t *testing.T) {
	p := newPartition("12", "", "DD")
	confirmed := func() *replica { return open(p, repairingLog()).send(LossConfirmed{p.LeaderEpoch}) }
	require.Equal(t, LostDirectory, confirmed().Directory)
	require.Equal(t, LostDirectory, confirmed().send(Tick{}).Directory)
	require.Equal(t, Reopen|SalvageLog, confirmed().apply(newPartition("2", "", "LD")).Actions)
	require.Equal(t, Reopen|SalvageLog, confirmed().apply(newPartition("", "1", "LD")).Actions)

	require.NotEqual(t, LostDirectory, confirmed().changeLog(repairingLog()).Directory, "the damage is new")
	require.NotEqual(t, LostDirectory, confirmed().apply(newPartition("21", "", "DD")).Directory, "the epoch has ended")
	require.Equal(t, LostDirectory, confirmed().apply(newPartition("1", "", "DD")).Directory, "it has no effect")
	require.Equal(t, NoAssignment, open(p, repairingLog()).send(LossConfirmed{p.LeaderEpoch - 1}).Directory)
	following := newPartition("21", "", "DD")
	require.Equal(t, NoAssignment, open(following, repairingLog()).send(LossConfirmed{following.LeaderEpoch}).Directory)
	r := open(p, repairingLog())
	r.facts.IsStrict = true
	require.Equal(t, NoAssignment, r.send(LossConfirmed{p.LeaderEpoch}).Directory)
}

// A recalled leader reports its real directory, so its followers see a healthy peer.
func TestRepairIsSuspendedWhenHealthyLookingLeaderKeepsFailing(t *testing.T) {
	p := newPartition("2", "", "R--")
	for name, c := range map[string]struct {
		leaderEpoch int32
		age         time.Duration
		want        LogState
	}{
		"persistent failure": {p.LeaderEpoch, repairFailureTimeout, RepairBlocked},
		"recent failure":     {p.LeaderEpoch, repairFailureTimeout - 1, Repairing},
		"previous leader":    {p.LeaderEpoch - 1, repairFailureTimeout, Repairing},
		"due for a retry":    {p.LeaderEpoch, repairRetryInterval, Repairing},
	} {
		r := open(p, repairingLog()).send(RepairFetched{c.leaderEpoch, LeaderFailed})
		require.Equal(t, c.want, r.advance(c.age).send(RepairFetched{p.LeaderEpoch, LeaderFailed}).Log, name)
	}
}

func TestLostEpochRules(t *testing.T) {
	log := logWith(func(l *LogFacts) { l.LatestEpoch = 20 })
	require.Zero(t, open(newPartition("", "", "---"), log).LostEpoch, "a raise would interrupt the comparison")
	r := open(newPartition("12", "", "---"), log)
	require.True(t, r.Actions.Has(RaiseEpoch))
	require.True(t, r.send(EpochRaiseRejected{}).Actions.Has(TakeOffline))

	r = open(newPartition("21", "", "---"), log)
	require.Equal(t, Healthy, r.StopsFetchingAt)
	require.Zero(t, r.send(EpochRaiseRejected{}).LostEpoch)
	require.False(t, r.send(Truncated{LastEpoch: 20, DivergingEpoch: 20}).Actions.Has(DiscardLog))
	require.True(t, r.send(Truncated{LastEpoch: 20, DivergingEpoch: 7}).Actions.Has(DiscardLog))
}

func TestPowerLossRules(t *testing.T) {
	log := logWith(func(l *LogFacts) { l.EndLoss, l.EndUnconfirmed = logstore.EndsBelowCheckpoint, true })
	r := open(newPartition("21", "", "---"), log)
	require.False(t, r.Actions.Has(ReportPowerLoss), "the ISR may predate the power failure")
	require.False(t, r.apply(newPartition("1", "2", "---")).Actions.Has(ReportPowerLoss), "the peer may have more")
	mirror := *r
	mirror.facts.IsCopy = true
	require.False(t, mirror.apply(uncleanlyElected()).Actions.Has(ReportPowerLoss))
	require.True(t, r.apply(uncleanlyElected()).Actions.Has(ReportPowerLoss))
}

func TestSlowReplicaKeepsFetchingAndLeavesAgainAfterRecall(t *testing.T) {
	slow := Tick{Dir: Slow}
	r := open(newPartition("123", "", "---"), intactLog())
	require.Equal(t, DegradedDirectory, r.send(slow).Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("23", "", "D--")).send(slow).Directory)
	require.Less(t, Slow, r.StopsFetchingAt)
	require.Equal(t, RealDirectory, r.apply(newPartition("2", "", "D--")).send(slow).Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("2", "", "---")).send(slow).Directory)
	require.Equal(t, DegradedDirectory, r.apply(newPartition("21", "", "---")).send(slow).Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("21", "", "D--")).send(slow).Directory, "it is needed")
	require.Equal(t, DegradedDirectory, r.apply(newPartition("213", "", "D--")).send(slow).Directory)
}

func TestResignationRules(t *testing.T) {
	stalled := Tick{Dir: Degraded, IsDirStalled: true}
	r := open(newPartition("123", "", "---"), intactLog()).send(stalled)
	require.Equal(t, r.facts.Now.Add(drainTimeout), r.DrainUntil)
	require.Equal(t, NoAssignment, r.send(stalled).Directory, "the followers lack records")
	require.Equal(t, DegradedDirectory, r.advance(maxDrainWait).send(stalled).Directory)
	require.Equal(t, Degraded, r.apply(newPartition("23", "", "D--")).StopsFetchingAt)
	require.True(t, r.send(stalled).Actions.Has(RefreshFetcher))
	require.Zero(t, r.DrainUntil)
	require.Equal(t, RealDirectory, r.apply(newPartition("2", "", "D--")).send(stalled).Directory)
	require.Equal(t, NoAssignment, r.apply(newPartition("21", "", "---")).send(stalled).Directory, "it was recalled")

	r = open(newPartition("123", "", "---"), intactLog())
	r.facts.SelfRepair = false
	require.Equal(t, NoAssignment, r.send(Tick{Dir: ReadOnly}).Directory)

	// Apache Kafka's controller elects a replica only when it repeats its assignment.
	r = open(newPartition("", "1", "L--"), intactLog())
	require.Equal(t, RealDirectory, r.send(Tick{}).Directory)
	require.Equal(t, RealDirectory, r.apply(newPartition("", "1", "---")).send(Tick{}).Directory)
}
