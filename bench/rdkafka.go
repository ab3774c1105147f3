package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

// rdkafkaClientPath returns the path of the compiled librdkafka client.
func rdkafkaClientPath(o options) string { return filepath.Join(o.dir, "rdkafka-client") }

// buildRdkafka compiles the librdkafka client, installing gcc and librdkafka with apt-get if
// necessary. On failure it prints a warning, and the librdkafka workloads are skipped.
func buildRdkafka(o options) {
	build := func() error {
		source := filepath.Join(o.root, "bench", "rdkafka", "client.c")
		out, err := exec.Command("cc", "-O2", "-Wall", "-o", rdkafkaClientPath(o), source, "-lrdkafka").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	}
	_ = os.Remove(rdkafkaClientPath(o))
	err := os.MkdirAll(o.dir, 0o755)
	if err == nil {
		err = build()
	}
	if err != nil {
		if exec.Command("apt-get", "install", "-y", "-q", "gcc", "libc6-dev", "librdkafka-dev").Run() == nil {
			err = build()
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench: failed to build the librdkafka client; skipping its workloads:", err)
	}
}

func (e *environment) hasRdkafka() bool {
	_, err := os.Stat(rdkafkaClientPath(e.options))
	return err == nil
}

func (e *environment) runRdkafka(c *target, mode, topic string, count, size int) error {
	out, err := combinedOutput(exec.Command(
		rdkafkaClientPath(e.options), mode, c.addr, topic, strconv.Itoa(count), strconv.Itoa(size),
	))
	if err != nil {
		return fmt.Errorf("librdkafka client failed to %s: %w\n%s", mode, err, out)
	}
	return nil
}

// rdkafkaProduce produces with librdkafka, using idempotence and acks=all.
func rdkafkaProduce(size, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if err := c.createTopic(topic, 1); err != nil {
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error { return e.runRdkafka(c, "produce", topic, count, size) })
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		v[recordRate] = float64(count) / u.seconds / 1e3
		return v, u, c.deleteTopic(topic)
	}
}

func rdkafkaConsume(size, count int) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		count := scaled(e, count)
		topic := e.newTopicName()
		if _, _, err := fillTopic(c, topic, size, int64(count)*int64(size+12)); err != nil {
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error { return e.runRdkafka(c, "consume", topic, count, size) })
		if err != nil {
			return nil, u, err
		}
		v := transferMetrics(u, int64(size)*int64(count))
		v[recordRate] = float64(count) / u.seconds / 1e3
		return v, u, c.deleteTopic(topic)
	}
}
