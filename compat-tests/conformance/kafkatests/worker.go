package kafkatests

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"minikafka/compat-tests/harness/brokerproc"
)

// eventPrefix starts the lines that adapter/Runner.java prints for the worker.
const eventPrefix = "@@kafkatests\t"

// namespaceSetup runs in the JVM's new namespaces. The tests use fixed ports and the local host name,
// and sync many files. $0 is the temporary directory.
const namespaceSetup = `ip link set lo up && echo localhost >/proc/sys/kernel/hostname &&
mount -t tmpfs tmpfs "$0" && cd "$0" && exec "$@"`

// worker runs test classes sequentially. It reuses a JVM while that is safe, because loading and
// compiling Kafka's classes takes more CPU time than most test classes.
type worker struct {
	cacheDir string
	tempDir  string
	journal  journal
	// binary is the path of minikafka. If it is empty, the tests run on Apache Kafka.
	binary string
	// hangTimeout limits the duration of one test. It replaces the tests' own limits, which assume an
	// idle machine.
	hangTimeout time.Duration

	jvm *jvm // nil if none is running
}

// jvm is a running adapter/Runner.java.
type jvm struct {
	version  string
	cmd      *exec.Cmd
	commands io.Writer
	output   *os.File
	lines    *bufio.Reader
}

func (w *worker) javaArguments(version string) ([]string, error) {
	build := filepath.Join(w.cacheDir, "kafkatests-"+version)
	jars, err := filepath.Glob(filepath.Join(w.cacheDir, "kafkatests-jars-"+version, "*.jar"))
	// Mockito cannot attach its agent to the first process of a PID namespace.
	agent := slices.IndexFunc(jars, func(jar string) bool { return strings.Contains(jar, "byte-buddy-agent") })
	if agent < 0 {
		return nil, errors.Join(err, fmt.Errorf("no byte-buddy-agent jar for %s in %s", version, w.cacheDir))
	}
	classPath := append([]string{filepath.Join(build, "adapter")}, jars...)
	args := []string{
		"java", "-ea", "-Xmx1g", "-Xms128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote", "-javaagent:" + jars[agent],
		"-Djava.io.tmpdir=" + w.tempDir,
		"-Dlog4j2.configurationFile=" + filepath.Join(w.cacheDir, "../conformance/kafkatests/log4j2.properties"),
		"-Dkafka.log.level=" + cmp.Or(os.Getenv("KAFKA_LOG_LEVEL"), "warn"),
		"-Djunit.jupiter.extensions.autodetection.enabled=true",
		"-Djunit.jupiter.execution.timeout.mode=disabled",
		// Kafka's harnesses read a test's parameters from its display name.
		"-Djunit.jupiter.params.displayname.default={displayName}.{argumentsWithNames}",
		"-Dkafkatests.logs=" + string(w.journal),
	}
	if w.binary != "" {
		classPath = slices.Insert(classPath, 0, filepath.Join(build, "instrumented"))
		args = append(args, "-Dkafkatests.binary="+w.binary)
	}
	return append(args, "-cp", strings.Join(classPath, ":"), "kafkatests.Runner"), err
}

// startJVM starts a JVM as the first process of a PID namespace, so that its nodes end with it.
func (w *worker) startJVM(version string) error {
	java, err := w.javaArguments(version)
	if err != nil {
		return err
	}
	namespaces := []string{"--net", "--uts", "--pid", "--mount-proc", "--kill-child"}
	cmd := exec.Command("unshare", slices.Concat(namespaces, []string{"sh", "-c", namespaceSetup, w.tempDir}, java)...)
	commands, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	output, writeEnd, err := os.Pipe()
	if err != nil {
		return err
	}
	defer writeEnd.Close()
	cmd.Stdout = writeEnd
	cmd.Stderr = writeEnd
	if err := brokerproc.StartChild(cmd); err != nil {
		return errors.Join(err, output.Close())
	}
	w.jvm = &jvm{version: version, cmd: cmd, commands: commands, output: output, lines: bufio.NewReader(output)}
	return nil
}

func (w *worker) stopJVM() {
	if w.jvm == nil {
		return
	}
	_ = w.jvm.cmd.Process.Kill()
	_ = w.jvm.cmd.Wait() // The error reports the signal.
	_ = w.jvm.output.Close()
	w.jvm = nil
}

// runClass runs the methods of a class and stores their results. If a test hangs or ends the JVM, it
// fails, and the remaining methods run in a new JVM.
func (w *worker) runClass(class testClass) ([]result, error) {
	if err := os.MkdirAll(w.journal.dir(class), 0o750); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(filepath.Join(w.journal.dir(class), "test.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	var results []result
	for remaining := slices.Clone(class.methods); len(remaining) > 0; {
		attempt, err := w.runMethods(class, remaining, log)
		if err == nil && len(attempt) == 0 {
			err = fmt.Errorf("JUnit did not run %v", remaining)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w; see %s", class.name, err, log.Name())
		}
		results = append(results, attempt...)
		remaining = slices.DeleteFunc(remaining, func(method string) bool {
			return slices.ContainsFunc(attempt, func(r result) bool { return r.Method == method })
		})
	}
	return numberVariants(results), w.journal.store(class, results)
}

// runMethods runs methods in one JVM, until they have finished or the JVM hangs or exits.
func (w *worker) runMethods(class testClass, methods []string, log io.Writer) ([]result, error) {
	if w.jvm == nil || w.jvm.version != class.version() {
		w.stopJVM()
		if err := w.startJVM(class.version()); err != nil {
			return nil, err
		}
	}
	if _, err := fmt.Fprintf(w.jvm.commands, "%s\t%s\n", class.javaName, strings.Join(methods, "\t")); err != nil {
		return nil, err
	}

	var results []result
	var running *result
	for {
		start := time.Now()
		event, err := w.nextEvent(log)
		if err != nil {
			w.stopJVM()
			if running == nil {
				return nil, fmt.Errorf("outside of a test: %w", err)
			}
			running.Message = err.Error()
			return append(results, *running), nil
		}
		switch event[0] {
		case "start":
			running = &result{Class: class.name, Method: event[1], Variant: event[2], Status: failed}
		case "result":
			running = nil
			results = append(results, result{
				Class: class.name, Method: event[1], Variant: event[2], Status: status(event[3]), Message: event[4],
				Seconds: time.Since(start).Round(time.Millisecond).Seconds(),
			})
		case "done":
			if event[1] != "reusable" {
				w.stopJVM()
			}
			return results, nil
		}
	}
}

// nextEvent copies the JVM's output to log, up to the next event, and returns the event's fields.
func (w *worker) nextEvent(log io.Writer) ([]string, error) {
	if err := w.jvm.output.SetReadDeadline(time.Now().Add(w.hangTimeout)); err != nil {
		return nil, err
	}
	for {
		line, err := w.jvm.lines.ReadString('\n')
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, fmt.Errorf("the test hung for %v", w.hangTimeout)
		}
		if err != nil {
			return nil, fmt.Errorf("the JVM exited: %w", err)
		}
		if _, err := io.WriteString(log, line); err != nil {
			return nil, err
		}
		if event, ok := strings.CutPrefix(line, eventPrefix); ok {
			return strings.Split(strings.TrimSuffix(event, "\n"), "\t"), nil
		}
	}
}
