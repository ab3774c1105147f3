package cli

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// runWithStreams is like run for a command that prints to out, and returns only its error.
func (t testCLI) runWithStreams(in io.Reader, out io.Writer, line string) error {
	root := t.newRootCommand()
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(io.Discard)
	root.SetContext(t.Context())
	return Execute(root, splitWords(line))
}

// runIntoPipe runs a command whose output goes to read, which closes the pipe when it returns.
func (t testCLI) runIntoPipe(line string, read func(*bufio.Reader)) error {
	var ends [2]int
	require.NoError(t, syscall.Pipe2(ends[:], syscall.O_CLOEXEC))
	reader, writer := os.NewFile(uintptr(ends[0]), "reader"), os.NewFile(uintptr(ends[1]), "writer")
	done := make(chan error, 1)
	go func() {
		done <- t.runWithStreams(strings.NewReader(""), writer, line)
		_ = writer.Close()
	}()
	read(bufio.NewReaderSize(reader, 64<<10))
	require.NoError(t, reader.Close())
	return <-done
}

func TestGroupKeepsRecordsThatFailedToPrint(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "group.initial.rebalance.delay.ms=0")
	s.run(numberLines(1, 2000), "produce", "orders")
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	require.NoError(t, err)
	defer func() { _ = full.Close() }()
	for _, flags := range []string{"--group a", "--group b -n 3", "--group c --follow"} {
		require.ErrorContains(t, s.runWithStreams(nil, full, "consume orders "+flags), "no space left", flags)
		require.Equal(t, numberLines(1, 2000), s.runLine("consume orders -o value --group "+strings.Fields(flags)[1]))
	}
}

func TestGroupCommitsOnlyWhatItsPipeHasRead(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "group.initial.rebalance.delay.ms=0")
	s.run(numberLines(1, 100), "produce", "orders")
	head := func(lines int) func(*bufio.Reader) {
		return func(r *bufio.Reader) {
			for range lines {
				_, err := r.ReadString('\n')
				require.NoError(t, err)
			}
		}
	}
	for _, group := range []string{"--group a", "--group b --follow", "--share-group c --from-beginning"} {
		line := "consume orders -o value " + group
		for _, lines := range []int{1, 99} {
			require.ErrorContains(t, s.runIntoPipe(line, head(lines)), "use --count", group)
		}
		require.NoError(t, s.runIntoPipe(line+" -n 2", head(2)), group)
		require.Equal(t, numberLines(3, 100), s.runLine(line+" -n 98"), group)
	}
}

// The test is not parallel, because the signal reaches every command in the process.
func TestInterruptedGroupFailsAndResumesExactly(t *testing.T) {
	s := startBrokerAndCLI(t, "group.initial.rebalance.delay.ms=0")
	s.run(numberLines(1, 3), "produce", "orders")
	for i, test := range []struct {
		flags     string
		isFailure bool
	}{{"--follow", false}, {"--follow -n 4", true}} {
		line := fmt.Sprintf("consume orders -o value --group g%d ", i)
		err := s.runWithStreams(nil, writerFunc(func(string) { raiseInterrupt(t) }), line+test.flags)
		require.Equal(t, test.isFailure, err != nil, "%s: %v", test.flags, err)
		require.Empty(t, s.runLine(line))
	}

	s.run(numberLines(4, 6), "produce", "refunds")
	const line = "consume orders refunds -o value --group export"
	printed := ""
	err := s.runWithStreams(nil, writerFunc(func(text string) {
		printed += text
		raiseInterrupt(t)
	}), line)
	require.ErrorContains(t, err, "interrupted\nGroup export has committed the printed records")
	require.Equal(t, numberLines(1, 6), printed+s.runLine(line))
}

// raiseInterrupt sends SIGINT to this process, and returns when a running command has received it.
func raiseInterrupt(t *testing.T) {
	ctx, stop := (&session{ctx: t.Context()}).interruptible()
	defer stop()
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGINT))
	<-ctx.Done()
}

// The test is not parallel, because the signal reaches every command in the process.
func TestInterruptedProduceCountsWholeLines(t *testing.T) {
	s := startBrokerAndCLI(t)
	for topic, afterSignal := range map[string]func(){"ended": func() {}, "blocked": func() { <-t.Context().Done() }} {
		in := io.MultiReader(strings.NewReader("1\n2\n3\nhalf a li"), readerFunc(func([]byte) (int, error) {
			raiseInterrupt(t)
			afterSignal()
			return 0, io.EOF
		}))
		require.EqualError(t, s.runWithStreams(in, io.Discard, "produce "+topic),
			"interrupted\nStored 3 records (1-3)\nTo resume, pass the same input through: sed '1,3d'")
		require.Equal(t, numberLines(1, 3), s.runLine("consume -o value "+topic))
	}
}

// A failure kills the test process. The test is not parallel, because the signal reaches every command in it.
func TestRepeatedSignalIsPartOfFirst(t *testing.T) {
	ctx, stop := untilSignal(t.Context(), time.Hour, syscall.SIGHUP)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	<-ctx.Done()
	stop()
	runtime.LockOSThread() // A thread handles its own signal before the call returns.
	defer runtime.UnlockOSThread()
	require.NoError(t, syscall.Tgkill(os.Getpid(), syscall.Gettid(), syscall.SIGHUP))
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
