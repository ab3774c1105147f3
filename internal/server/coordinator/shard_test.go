package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/memlog"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/testutil/clocktest"
	"minikafka/protocol"
)

// counterMachine is a test state machine that sums the lengths of record values.
type counterMachine struct {
	total  int
	wake   time.Time
	ticks  int
	loaded bool
	aborts int
}

func (c *counterMachine) Replay(_, producerID int64, r Record) error {
	if string(r.Key) == "odd" {
		return errors.New("not a number")
	}
	if string(r.Key) == "unknown" {
		return ErrUnknownRecordType
	}
	if producerID >= 0 {
		return nil
	}
	c.total += len(r.Value)
	return nil
}

func (c *counterMachine) ReplayMarker(_ int64, commit bool) {
	if !commit {
		c.aborts++
	}
}

func (c *counterMachine) OnLoaded(time.Time) Result { c.loaded = true; return Result{} }
func (c *counterMachine) NextDeadline() time.Time   { return c.wake }

func (c *counterMachine) Tick(time.Time) Result {
	c.ticks++
	c.wake = time.Time{}
	return Result{Records: []Record{{Key: []byte("tick"), Value: []byte{0}}}}
}

// addStep returns a step that adds n and replies with the new total.
func addStep(n int) Step[*counterMachine] {
	return func(c *counterMachine, _ time.Time, from Token) Result {
		return Result{
			Records: []Record{{Key: []byte("add"), Value: make([]byte, n)}},
			Replies: []Reply{{from, c.total + n}},
		}
	}
}

func readTotal(c *counterMachine, _ time.Time, from Token) Result {
	return Result{Replies: []Reply{{from, c.total}}}
}

func startShard(t *testing.T, l *MemLog) *Shard[*counterMachine] {
	t.Helper()
	s := Start(testOptions(l))
	t.Cleanup(s.Stop)
	return s
}

func testOptions(l *MemLog) Options[*counterMachine] {
	return Options[*counterMachine]{
		Log: l, NewMachine: func() *counterMachine { return &counterMachine{} }, Clock: clock.Real(),
		Logger: slog.New(slog.DiscardHandler), CommitTimeout: 5 * time.Second, LoadBufferBytes: 100,
	}
}

func mustWait(t *testing.T, c *Call) int {
	t.Helper()
	got, err := c.Wait(t.Context())
	require.NoError(t, err)
	return got.(int)
}

func TestFollowingShardReplaysTheRecordsOfAnotherWriter(t *testing.T) {
	l := &MemLog{}
	o := testOptions(l)
	o.Follow = true
	follower, writer := Start(o), startShard(t, l)
	defer follower.Stop()
	require.Equal(t, 0, mustWait(t, follower.Read(readTotal)))
	mustWait(t, writer.Write(addStep(2)))
	require.Equal(t, 2, mustWait(t, follower.Read(readTotal)))
	mustWait(t, writer.Write(addStep(3)))
	require.Equal(t, 9, mustWait(t, follower.Write(addStep(4))))
	require.Equal(t, 9, mustWait(t, follower.Read(readTotal)), "it must not replay its own records again")
}

func TestShardRestoresStateFromLog(t *testing.T) {
	l := &MemLog{}
	s := startShard(t, l)
	sum := 0
	for n := range 20 {
		sum += n
		require.Equal(t, sum, mustWait(t, s.Write(addStep(n))))
	}
	reloaded := Start(testOptions(l))
	defer reloaded.Stop()
	require.Eventually(t, func() bool {
		got, err := reloaded.Read(readTotal).Wait(t.Context())
		return err == nil && got == sum
	}, time.Minute, time.Millisecond)
}

func TestShardRateLimitsLogEvents(t *testing.T) {
	var output strings.Builder
	o := testOptions(&MemLog{})
	o.Clock = clocktest.NewManual(time.Unix(1000, 0))
	o.Logger = slog.New(slog.NewTextHandler(&output, nil))
	s := Start(o)
	emit := func(e LogEvent) {
		mustWait(t, s.Write(func(_ *counterMachine, _ time.Time, from Token) Result {
			return Result{Replies: []Reply{{from, 0}}, Events: []LogEvent{e}}
		}))
	}
	for i := range 1000 {
		emit(LogEvent{Message: "frequent", Args: []any{"group", fmt.Sprint("g", i)}})
	}
	emit(LogEvent{Message: "rare", Warning: true})
	s.Stop()

	require.Equal(t, 50, strings.Count(output.String(), "msg=frequent group="))
	require.Contains(t, output.String(), "msg=frequent suppressed=950 examples=g50,g51,")
	require.Contains(t, output.String(), "level=WARN msg=rare")
}

func TestQueuedWritesShareOneAppend(t *testing.T) {
	l := &MemLog{}
	s := startShard(t, l)
	block := make(chan struct{})
	s.Read(func(*counterMachine, time.Time, Token) Result { <-block; return Result{} })
	var calls []*Call
	for range 100 {
		calls = append(calls, s.Write(addStep(1)))
	}
	close(block)
	for i, c := range calls {
		require.Equal(t, i+1, mustWait(t, c), "each request must see the effects of earlier requests")
	}
	require.LessOrEqual(t, l.Appended, 2)
}

func TestReplyWaitsForTheHighWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &MemLog{HoldHW: true}
		s := Start(testOptions(l))
		defer s.Stop()
		write, read := s.Write(addStep(7)), s.Read(readTotal)
		synctest.Wait()
		_, _, ready := write.Poll()
		require.False(t, ready)
		_, _, ready = read.Poll()
		require.False(t, ready, "a read must not expose uncommitted state")
		l.Update(func() { l.HW = l.End })
		require.Equal(t, 7, mustWait(t, write))
		require.Equal(t, 7, mustWait(t, read))
	})
}

func TestUncommittedWriteTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(testOptions(&MemLog{HoldHW: true}))
		defer s.Stop()
		startTime := time.Now()
		_, err := s.Write(addStep(1)).Wait(t.Context())
		require.ErrorIs(t, err, ErrTimedOut)
		require.Equal(t, 5*time.Second, time.Since(startTime))
	})
}

func TestUnwritableLogRejectsWriteWithoutStateChange(t *testing.T) {
	l := &MemLog{WritableErr: ErrUnavailable}
	s := startShard(t, l)
	_, err := s.Write(addStep(5)).Wait(t.Context())
	require.ErrorIs(t, err, ErrUnavailable)
	require.Equal(t, 0, mustWait(t, s.Read(readTotal)))
}

func TestFormerLeaderRejectsReads(t *testing.T) {
	s := startShard(t, &MemLog{WritableErr: ErrNotCoordinator})
	_, err := s.Read(readTotal).Wait(t.Context())
	require.ErrorIs(t, err, ErrNotCoordinator)
}

func TestTickRunsAtNextDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &MemLog{}
		s := Start(testOptions(l))
		defer s.Stop()
		s.Read(func(c *counterMachine, now time.Time, _ Token) Result { c.wake = now.Add(time.Hour); return Result{} })
		time.Sleep(time.Hour + time.Second)
		ticks := func(c *counterMachine, _ time.Time, from Token) Result {
			return Result{Replies: []Reply{{from, c.ticks}}}
		}
		require.Equal(t, 1, mustWait(t, s.Read(ticks)))
		require.Equal(t, int64(1), l.LogEndOffset())
	})
}

func TestTickWaitsUntilLogIsWritable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &MemLog{}
		s := Start(testOptions(l))
		defer s.Stop()
		s.Read(func(c *counterMachine, now time.Time, _ Token) Result {
			c.wake = now.Add(time.Second)
			return Result{}
		})
		l.Update(func() { l.WritableErr = ErrUnavailable })
		time.Sleep(time.Minute)
		require.Zero(t, l.LogEndOffset())
		l.Update(func() { l.WritableErr = nil })
		time.Sleep(time.Second)
		require.Zero(t, l.LogEndOffset(), "timers must not fire during the grace period")
		time.Sleep(expiryGracePeriod)
		require.Equal(t, int64(1), l.LogEndOffset())
	})
}

// slowLog delays its first append.
type slowLog struct {
	*MemLog
	delay time.Duration
}

func (l *slowLog) Append(b []byte) (int64, error) {
	time.Sleep(l.delay)
	l.delay = 0
	return l.MemLog.Append(b)
}

// Members that were waiting for a response during the stall must not expire.
func TestTickIsPostponedAfterEventLoopStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &slowLog{&MemLog{}, time.Minute}
		o := testOptions(l.MemLog)
		o.Log = l
		s := Start(o)
		defer s.Stop()
		s.Read(func(c *counterMachine, now time.Time, _ Token) Result {
			c.wake = now.Add(10 * time.Second)
			return Result{}
		})
		mustWait(t, s.Write(addStep(1)))
		ticks := func(c *counterMachine, _ time.Time, from Token) Result {
			return Result{Replies: []Reply{{from, c.ticks}}}
		}
		time.Sleep(expiryGracePeriod / 2)
		require.Zero(t, mustWait(t, s.Read(ticks)))
		time.Sleep(expiryGracePeriod)
		require.Equal(t, 1, mustWait(t, s.Read(ticks)))
	})
}

func TestQueueLimitsRequestsAndItems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(testOptions(&MemLog{}))
		defer s.Stop()
		started, resume := make(chan struct{}), make(chan struct{})
		busy := s.Read(func(*counterMachine, time.Time, Token) Result { close(started); <-resume; return Result{} })
		<-started
		large := s.ReadMany(maxQueued, readTotal)
		_, err := s.ReadMany(maxSmallRequestItems+1, readTotal).Wait(t.Context())
		require.ErrorIs(t, err, ErrBusy)
		small := s.ReadMany(maxSmallRequestItems, readTotal)
		for range maxQueued - 2 {
			s.Read(readTotal)
		}
		_, err = s.Read(readTotal).Wait(t.Context())
		require.ErrorIs(t, err, ErrBusy)
		notified := s.Notify(readTotal)
		close(resume)
		require.Equal(t, 0, mustWait(t, large))
		require.Equal(t, 0, mustWait(t, small), "small requests must be exempt from the item limit")
		require.Equal(t, 0, mustWait(t, notified), "Notify must bypass the queue limit")
		require.Equal(t, 0, mustWait(t, s.ReadMany(maxSmallRequestItems+1, readTotal)),
			"the drained queue must accept large requests")
		_, _, ready := busy.Poll()
		require.False(t, ready)
	})
}

func TestShardReloadsAfterFailedAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &MemLog{}
		s := Start(testOptions(l))
		defer s.Stop()
		require.Equal(t, 3, mustWait(t, s.Write(addStep(3))))
		parked := s.Read(func(*counterMachine, time.Time, Token) Result { return Result{} })
		l.Update(func() { l.AppendErr = errors.New("broken disk") })
		_, err := s.Write(addStep(4)).Wait(t.Context())
		require.ErrorIs(t, err, ErrNotCoordinator)
		_, err = parked.Wait(t.Context())
		require.ErrorIs(t, err, ErrNotCoordinator)
		l.Update(func() { l.AppendErr = nil })
		time.Sleep(time.Second)
		require.Equal(t, 3, mustWait(t, s.Read(readTotal)), "the failed write must be rolled back")
	})
}

func TestShardLogsAnErrorUnlessAppendLostTheLeadership(t *testing.T) {
	for appendErr, isError := range map[error]bool{errors.New("broken disk"): true, ErrNotCoordinator: false} {
		var output strings.Builder
		o := testOptions(&MemLog{AppendErr: appendErr})
		o.Logger = slog.New(slog.NewTextHandler(&output, nil))
		s := Start(o)
		_, err := s.Write(addStep(1)).Wait(t.Context())
		require.ErrorIs(t, err, ErrNotCoordinator)
		s.Stop()
		require.Contains(t, output.String(), appendErr.Error())
		require.Equal(t, isError, strings.Contains(output.String(), "level=ERROR"), output.String())
	}
}

// unreadableLog fails reads while failing is set, and counts these failures.
type unreadableLog struct {
	*MemLog
	failing  atomic.Bool
	failures atomic.Int32
}

func (l *unreadableLog) Read(offset int64, maxBytes int32) ([]byte, error) {
	if l.failing.Load() {
		l.failures.Add(1)
		return nil, errors.New("corrupt records")
	}
	return l.MemLog.Read(offset, maxBytes)
}

func TestShardBacksOffWhileLogIsUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &unreadableLog{MemLog: &MemLog{}}
		mustWait(t, startShard(t, l.MemLog).Write(addStep(3)))
		l.failing.Store(true)
		o := testOptions(l.MemLog)
		o.Log = l
		s := Start(o)
		defer s.Stop()
		time.Sleep(time.Minute)
		require.Less(t, l.failures.Load(), int32(20))
		l.failing.Store(false)
		time.Sleep(maxReadBackoff)
		require.Equal(t, 3, mustWait(t, s.Read(readTotal)))
	})
}

func TestShardReloadsAfterExternalAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &MemLog{}
		s := Start(testOptions(l))
		defer s.Stop()
		require.Equal(t, 3, mustWait(t, s.Write(addStep(3))))
		var b protocol.Builder
		b.Reset(protocol.NoProducer())
		b.Append(1, []byte("add"), make([]byte, 10), nil)
		foreign, err := b.AppendTo(nil)
		require.NoError(t, err)
		_, err = l.Append(foreign)
		require.NoError(t, err)
		_, err = s.Write(addStep(1)).Wait(t.Context())
		require.ErrorIs(t, err, ErrFailed)
		time.Sleep(time.Second)
		require.Equal(t, 14, mustWait(t, s.Read(readTotal)))
	})
}

func TestShardRecoversFromStepPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(testOptions(&MemLog{}))
		defer s.Stop()
		bad := s.Write(func(*counterMachine, time.Time, Token) Result { panic("a bug") })
		behind := s.Write(addStep(2))
		_, err := bad.Wait(t.Context())
		require.ErrorIs(t, err, ErrFailed)
		_, err = behind.Wait(t.Context())
		if err != nil {
			require.ErrorIs(t, err, ErrFailed)
		}
		time.Sleep(time.Second)
		_, err = s.Write(addStep(2)).Wait(t.Context())
		require.NoError(t, err)
	})
}

// Only a test build lets the violation end the process. Any other build reloads the shard.
func TestShardDoesNotHideInvariantViolationFromTests(t *testing.T) {
	s := &Shard[*counterMachine]{o: testOptions(&MemLog{}), wake: make(chan struct{}, 1)}
	require.NoError(t, s.load())
	s.Write(func(*counterMachine, time.Time, Token) Result { panic(invariant.Prefix + "a bug") })
	serve := func() { require.ErrorIs(t, s.loadAndServe(true), ErrFailed) }
	if invariant.Enabled {
		require.PanicsWithValue(t, invariant.Prefix+"a bug", serve)
	} else {
		require.NotPanics(t, serve)
	}
}

func TestOversizedResultIsSplitIntoBatches(t *testing.T) {
	l := &MemLog{BatchSize: 1000}
	s := startShard(t, l)
	call := s.Write(func(_ *counterMachine, _ time.Time, from Token) Result {
		o := Result{Replies: []Reply{{from, 0}}}
		for i := range 50 {
			o.Records = append(o.Records, Record{Key: fmt.Append(nil, i), Value: make([]byte, 100)})
		}
		return o
	})
	mustWait(t, call)
	require.Equal(t, 5000, mustWait(t, s.Read(readTotal)))
	require.Greater(t, l.Appended, 5)
}

func TestLoadSkipsUnrecognizedRecords(t *testing.T) {
	l := &MemLog{}
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(1, []byte("odd"), make([]byte, 10), nil)
	b.Append(1, []byte("add"), make([]byte, 4), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	_, err = l.Append(batch)
	require.NoError(t, err)
	_, err = l.Append(protocol.AppendMarker(nil, 5, 0, protocol.Marker{}, 1))
	require.NoError(t, err)
	s := startShard(t, l)
	require.Eventually(t, func() bool {
		got, err := s.Read(func(c *counterMachine, _ time.Time, from Token) Result {
			return Result{Replies: []Reply{{from, c.total + 100*c.aborts}}}
		}).Wait(t.Context())
		return err == nil && got == 104
	}, time.Minute, time.Millisecond)
}

func TestLoadWarnsOfInvalidRecordsButNotOfUnknownTypes(t *testing.T) {
	for key, level := range map[string]string{"odd": "WARN", "unknown": "INFO"} {
		var b protocol.Builder
		b.Reset(protocol.NoProducer())
		b.Append(1, []byte(key), nil, nil)
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		l := &MemLog{}
		_, err = l.Append(batch)
		require.NoError(t, err)

		var output strings.Builder
		o := testOptions(l)
		o.Logger = slog.New(slog.NewTextHandler(&output, nil))
		s := Start(o)
		require.Eventually(t, func() bool {
			_, err := s.Read(func(_ *counterMachine, _ time.Time, from Token) Result {
				return Result{Replies: []Reply{{Token: from}}}
			}).Wait(t.Context())
			return err == nil
		}, time.Minute, time.Millisecond)
		s.Stop()
		require.Contains(t, output.String(), "level="+level+` msg="skipped`)
		require.Equal(t, 1, strings.Count(output.String(), "skipped"))
	}
}

func TestLoadHandlesCompactionGaps(t *testing.T) {
	l := &MemLog{}
	s := startShard(t, l)
	for range 10 {
		mustWait(t, s.Write(addStep(1)))
	}
	l.Update(func() { l.Batches = slices.Concat(l.Batches[1:3], l.Batches[5:8]) })
	reloaded := startShard(t, l)
	require.Eventually(t, func() bool {
		got, err := reloaded.Read(readTotal).Wait(t.Context())
		return err == nil && got == 5
	}, time.Minute, time.Millisecond)
	require.Equal(t, 6, mustWait(t, reloaded.Write(addStep(1))))
	require.Equal(t, int64(11), l.LogEndOffset())
}

func TestStopFailsPendingCalls(t *testing.T) {
	l := &MemLog{HoldHW: true}
	s := Start(testOptions(l))
	never := s.Read(func(*counterMachine, time.Time, Token) Result { return Result{} })
	uncommitted := s.Write(addStep(1))
	s.Stop()
	for _, c := range []*Call{never, uncommitted, s.Write(addStep(1))} {
		_, err := c.Wait(t.Context())
		require.ErrorIs(t, err, ErrNotCoordinator)
	}
}

func TestWaitHonorsContextCancellation(t *testing.T) {
	s := startShard(t, &MemLog{HoldHW: true})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Write(addStep(1)).Wait(ctx)
	require.ErrorIs(t, err, context.Canceled)
}

func TestShardAppliesAllConcurrentWrites(t *testing.T) {
	l := &MemLog{}
	s := startShard(t, l)
	var g sync.WaitGroup
	for range 16 {
		g.Go(func() {
			for range 500 {
				_, err := s.Write(addStep(1)).Wait(t.Context())
				require.NoError(t, err)
			}
		})
	}
	g.Wait()
	require.Equal(t, 8000, mustWait(t, s.Read(readTotal)))
	require.Equal(t, int64(8000), l.LogEndOffset())
}

type MemLog = memlog.Log[ProducerRules]
