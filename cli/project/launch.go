package project

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	logName = "dev.log"
	// maxLogBytes is the size above which the log replaces its only predecessor.
	maxLogBytes = 4 << 20
	// maxReportedLines limits the part of the log that Launch returns.
	maxReportedLines = 20
)

// LogFile returns the path of the log of the detached broker of the project dir.
func LogFile(dir string) string { return filepath.Join(dir, DataDir, logName) }

// Launch is the outcome of File.Launch.
type Launch struct {
	Broker *Broker
	// IsNew is false if the broker was already running.
	IsNew bool
	// Log holds the last lines that a new broker has logged, such as the cause of a failed start.
	Log string
}

// Launch runs this program in the background, unless the project has a broker, and waits until the
// broker is Ready, has exited, or ctx is done. The new process gets args as its command line, and must
// call ReceiveArgs for privateArgs, which other users cannot see.
func (f *File) Launch(ctx context.Context, args, privateArgs []string) (Launch, error) {
	for hasTurn := false; ; {
		var err error
		if !hasTurn {
			if hasTurn, err = f.tryLock(launchLock); err != nil {
				return Launch{}, err
			}
		}
		switch b := f.Read(); {
		case b.State == Ready:
			return Launch{Broker: b}, nil
		case b.State == Stopped && hasTurn:
			return f.start(ctx, args, privateArgs)
		case !pause(ctx):
			return Launch{}, ctx.Err()
		}
	}
}

func (f *File) start(ctx context.Context, args, privateArgs []string) (Launch, error) {
	TrimLog(f.dir)
	log, err := openOwn(LogFile(f.dir), os.O_RDWR|os.O_CREATE|os.O_APPEND)
	if err != nil {
		return Launch{}, err
	}
	defer func() { _ = log.Close() }() // Only the child writes to it.
	makePrivate(log)
	logStart, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return Launch{}, err
	}
	exited, err := spawn(args, privateArgs, log)
	if err != nil {
		return Launch{}, fmt.Errorf("failed to start a process: %w", err)
	}
	b := f.Read()
	for ; b.State != Ready && err == nil; b = f.Read() {
		select {
		case err = <-exited:
		default:
			if !pause(ctx) {
				err = ctx.Err()
			}
		}
	}
	return Launch{Broker: b, IsNew: true, Log: readLastLines(log.Name(), logStart)}, err
}

// spawn starts this program with its standard error in log. exited receives an error when the process ends.
func spawn(args, privateArgs []string, log *os.File) (exited <-chan error, _ error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	discard, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = discard.Close() }()
	input, pipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { _ = pipe.Close() }()
	process, err := startDetached(program, args, []*os.File{input, discard, log})
	_ = input.Close()
	if err != nil {
		return nil, err
	}
	// A write fails only if the process has ended, which the result reports.
	_, _ = io.WriteString(pipe, strings.Join(append(slices.Clone(privateArgs), endOfArgs), "\x00"))
	result := make(chan error, 1)
	go func() {
		state, err := process.Wait()
		if err == nil {
			err = fmt.Errorf("its process has ended (%v)", state)
		}
		result <- err
	}()
	return result, nil
}

// endOfArgs follows the last argument. Without it, a launcher that is killed could start a broker without --user.
const endOfArgs = "end"

// ReceiveArgs returns the privateArgs of File.Launch from the standard input of the new process.
func ReceiveArgs(stdin io.Reader) ([]string, error) {
	text, err := io.ReadAll(stdin)
	args := strings.Split(string(text), "\x00")
	if last := len(args) - 1; err == nil && args[last] == endOfArgs {
		return args[:last], nil
	}
	return nil, errors.Join(errors.New("the command that starts the broker has not sent its flags"), err)
}

// readLastLines returns the last lines of a log from an offset on, or "" if it cannot be read.
func readLastLines(path string, offset int64) string {
	text, _ := os.ReadFile(path)
	if offset <= int64(len(text)) { // Otherwise the log has been trimmed since.
		text = text[offset:]
	}
	lines := slices.Collect(strings.Lines(string(text)))
	return strings.Join(lines[max(len(lines)-maxReportedLines, 0):], "")
}

// TrimLog moves the content of the project's log to dev.log.1 if it is large. It empties the file instead
// of renaming it, because it is the broker's standard error, which must also receive a panic. Lines that
// are written during the copy are lost.
func TrimLog(dir string) {
	path := LogFile(dir)
	if info, err := os.Stat(path); err != nil || info.Size() <= maxLogBytes {
		return
	}
	log, err := openOwn(path, os.O_RDWR)
	if err != nil {
		return
	}
	defer func() { _ = log.Close() }()
	// There is nowhere to report an error, and the log must shrink even if the disk is full.
	if previous, err := openOwn(path+".1", os.O_WRONLY|os.O_CREATE|os.O_TRUNC); err == nil {
		makePrivate(previous)
		_, _ = io.Copy(previous, log)
		_ = previous.Close()
	}
	_ = log.Truncate(0)
}
