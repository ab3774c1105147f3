package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// This file drives the programs in the directory producers. Each prints its version, and then reads
// lines of "BOOTSTRAP TOPIC RECORD_BYTES MILLISECONDS". For each line, it sends records with a new
// producer for that time, and prints how many were acknowledged. A process serves all runs, so that
// its JVM warms up only once.

// externalProducer is one of these programs.
type externalProducer struct {
	name    string
	warmup  time.Duration
	command func(options) (*exec.Cmd, error)
}

var (
	javaProducer = externalProducer{"Java", 6 * time.Second, func(o options) (*exec.Cmd, error) {
		return o.javaCommand("-Xmx512m", "-Dkafka.log.level=error", "producers/DefaultProducer.java"), nil
	}}
	rdkafkaProducer = externalProducer{"librdkafka", 0, compileRdkafkaProducer}
)

func compileRdkafkaProducer(o options) (*exec.Cmd, error) {
	path := filepath.Join(o.dir, "rdkafka-producer")
	cc := exec.Command("cc", "-O2", "-Wall", "-o", path, "producers/rdkafka.c", "-lrdkafka")
	if out, err := cc.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compiling the producer, which needs gcc and librdkafka-dev: %w\n%s", err, out)
	}
	return exec.Command(path), nil
}

// producerProcess is a running externalProducer.
type producerProcess struct {
	name   string
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *bufio.Scanner
}

func (p externalProducer) measure(t *trial) (values, error) {
	process, err := p.start(t)
	if err != nil {
		return nil, err
	}
	return t.measureWrites(1, func(topic string) (int, error) { return process.produce(t, topic, t.duration) })
}

// start returns the producer's process. A new one first warms up against the trial's broker.
func (p externalProducer) start(t *trial) (*producerProcess, error) {
	if process := t.producers[p.name]; process != nil {
		return process, nil
	}
	cmd, err := p.command(t.options)
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	stdin, stdinErr := cmd.StdinPipe()
	stdout, stdoutErr := cmd.StdoutPipe()
	if err := cmp.Or(stdinErr, stdoutErr, startChild(cmd)); err != nil {
		return nil, err
	}
	process := &producerProcess{p.name, cmd, stdin, bufio.NewScanner(stdout)}
	version, err := process.readLine(t)
	if err != nil {
		return nil, err
	}
	t.producers[p.name], t.results.Producers[p.name] = process, version
	if warmup := time.Duration(t.Warmup * float64(p.warmup)); warmup > 0 {
		_, err = t.withBulkTopic(1, func(topic string) (values, error) {
			_, err := process.produce(t, topic, warmup)
			return nil, err
		})
	}
	return process, err
}

// readLine returns the next line of output. If there is none, the process is gone and the next run starts another.
func (p *producerProcess) readLine(t *trial) (string, error) {
	defer context.AfterFunc(t.ctx, func() { _ = p.cmd.Process.Kill() })()
	if p.stdout.Scan() {
		return p.stdout.Text(), nil
	}
	delete(t.producers, p.name)
	return "", fmt.Errorf("the %s producer has exited: %w", p.name, cmp.Or(p.cmd.Wait(), io.ErrUnexpectedEOF))
}

func (p *producerProcess) produce(t *trial, topic string, duration time.Duration) (records int, err error) {
	// If the write fails, the process has exited, which readLine reports.
	_, _ = fmt.Fprintln(p.stdin, t.cluster.addr(), topic, recordBytes, duration.Milliseconds())
	line, err := p.readLine(t)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(line)
}

// measureJavaAgainstLimit compares Java's producer with what it could reach if each of its requests
// took as long as a single awaited send.
func measureJavaAgainstLimit(t *trial) (values, error) {
	single := *t
	single.duration = t.Short / 2
	latency, err := awaitingClients(1)(&single)
	if err != nil {
		return nil, err
	}
	v, err := javaProducer.measure(t)
	if err != nil {
		return nil, err
	}
	limit := maxInFlight * smallBatch * recordBytes / 1e3 / latency[p50] // In MB/s.
	v[shareOfLimit] = 100 * v[throughput] / limit
	return v, nil
}
