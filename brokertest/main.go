package brokertest

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// Main calls setup, runs the tests of m, and stops the brokers that setup has started with t. It returns the exit
// code. The tests use a shared broker through [Broker.For], and a shared cluster through [Cluster.For].
// t supports Cleanup, Context, TempDir, Helper, Name, and the Log, Error, Fail and Fatal methods.
func Main(m interface{ Run() int }, setup func(t testing.TB)) (code int) {
	ctx, cancel := context.WithCancel(context.Background())
	t := &mainTB{ctx: ctx}
	defer func() {
		failure := recover()
		cancel()
		for _, cleanup := range slices.Backward(t.cleanups) {
			cleanup()
		}
		if message, ok := failure.(fatalMessage); ok {
			t.Errorf("%s", message)
		} else if failure != nil {
			panic(failure)
		}
		if t.failed.Load() {
			code = max(code, 1)
		}
	}()
	setup(t)
	return m.Run()
}

// fatalMessage is the value with which mainTB panics.
type fatalMessage string

// mainTB implements the part of testing.TB that brokers need. It logs to the standard error.
type mainTB struct {
	testing.TB
	ctx      context.Context //nolint:containedctx // It implements testing.TB.Context.
	cleanups []func()
	failed   atomic.Bool
}

func (t *mainTB) Helper()                           {}
func (t *mainTB) Context() context.Context          { return t.ctx }
func (t *mainTB) Cleanup(f func())                  { t.cleanups = append(t.cleanups, f) }
func (t *mainTB) Name() string                      { return "TestMain" }
func (t *mainTB) Fail()                             { t.failed.Store(true) }
func (t *mainTB) Failed() bool                      { return t.failed.Load() }
func (t *mainTB) Skipped() bool                     { return false }
func (t *mainTB) FailNow()                          { t.Fatal("brokertest: FailNow was called in TestMain") }
func (t *mainTB) Log(args ...any)                   { _, _ = fmt.Fprintln(os.Stderr, formatLine(args)) }
func (t *mainTB) Logf(format string, args ...any)   { t.Log(fmt.Sprintf(format, args...)) }
func (t *mainTB) Error(args ...any)                 { t.Errorf("%s", formatLine(args)) }
func (t *mainTB) Fatal(args ...any)                 { panic(fatalMessage(formatLine(args))) }
func (t *mainTB) Fatalf(format string, args ...any) { t.Fatal(fmt.Sprintf(format, args...)) }

func (t *mainTB) Errorf(format string, args ...any) {
	t.Fail()
	t.Logf(format, args...)
}

func formatLine(args []any) string { return strings.TrimSpace(fmt.Sprintln(args...)) }

func (t *mainTB) TempDir() string {
	dir, err := os.MkdirTemp("", "brokertest")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
