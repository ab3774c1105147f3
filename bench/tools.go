package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file compares the record tools with kcat and jq. toolrows.go lists the rows.

const (
	// peerTarget takes the place of a target in the results of a toolRow.
	peerTarget     = "peer"
	toolsRoundTrip = 20 * time.Millisecond
	// kcatFlags avoid librdkafka's pauses when its queue is full, and at the end of a partition.
	kcatFlags = "-q -X fetch.wait.max.ms=10 -X queued.min.messages=1000000 -X queued.max.messages.kbytes=1000000"
)

// toolPorts are the ports at which a client reaches the broker.
type toolPorts struct{ kafka, console, testAPI, registry int }

var (
	nearPorts = toolPorts{9092, 9580, 8079, 8081}
	farPorts  = toolPorts{9193, 9581, 8179, 8181} // Delay proxies.
)

// farListenerPort is the listener behind farPorts.kafka, which it advertises.
const farListenerPort = 9192

// toolColumn is one case in which rows are measured.
type toolColumn struct {
	title string
	data  dataSet
	ports toolPorts
}

// toolColumns returns the cases. A title is also the name of the metric, in milliseconds.
func toolColumns(largeRecords int) []toolColumn {
	small, large := dataSet{"small", 100}, dataSet{"large", largeRecords}
	return []toolColumn{{"Small", small, nearPorts}, {"Small, far", small, farPorts}, {"Large", large, nearPorts}}
}

// toolBench runs commands against one broker.
type toolBench struct {
	binary, dir string
	broker      *exec.Cmd
}

// measureTools measures the pending toolRows, if Mini Kafka is a target.
func (e *environment) measureTools() (failed error) {
	rows := slices.DeleteFunc(slices.Clone(toolRows), func(r toolRow) bool { return !e.isPending(r.name()) })
	b := &toolBench{binary: e.binaries[minikafkaTarget], dir: filepath.Join(e.dir, "tools")}
	if len(rows) == 0 || b.binary == "" {
		return nil
	}
	e.logf("loading the topics of the record tools")
	if err := cmp.Or(findPeers(), os.RemoveAll(b.dir), os.Mkdir(b.dir, 0o755)); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	if err := b.startBroker(); err != nil {
		return err
	}
	defer func() { _, _ = b.broker.Process.Kill(), b.broker.Wait() }()
	columns := toolColumns(e.ToolRecords)
	if err := cmp.Or(b.loadOrders(columns[0].data, columns[2].data), syncFileSystem(b.dir)); err != nil {
		return err
	}
	for _, r := range rows {
		result, err := b.compare(r, columns, cmp.Or(e.Runs, 3))
		e.logf("%-41s %s", r.name(), toolCells(result))
		failed = errors.Join(failed, e.saveRow(r.name(), result, err))
	}
	return failed
}

func findPeers() error {
	for _, name := range []string{"bash", "kcat", "jq", "curl"} {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("%w; install it", err)
		}
	}
	return nil
}

func (b *toolBench) startBroker() error {
	const listeners = "PLAINTEXT://127.0.0.1:%d,FAR://127.0.0.1:%d"
	b.broker = exec.Command(b.binary, "--data-dir", filepath.Join(b.dir, "data"),
		"--http", localAddress(nearPorts.console), "--control-port", strconv.Itoa(nearPorts.testAPI),
		"--schema-registry-port", strconv.Itoa(nearPorts.registry),
		"--override", fmt.Sprintf("listeners="+listeners, nearPorts.kafka, farListenerPort),
		"--override", fmt.Sprintf("advertised.listeners="+listeners, nearPorts.kafka, farPorts.kafka),
		"--override", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT")
	b.broker.Stderr = os.Stderr
	return cmp.Or(
		startDelayProxy(farPorts.kafka, farListenerPort, toolsRoundTrip),
		startDelayProxy(farPorts.console, nearPorts.console, toolsRoundTrip),
		startDelayProxy(farPorts.testAPI, nearPorts.testAPI, toolsRoundTrip),
		startDelayProxy(farPorts.registry, nearPorts.registry, toolsRoundTrip),
		startChild(b.broker))
}

// loadOrders loads the data sets, with the schemas and topics that toolRows need.
func (b *toolBench) loadOrders(sets ...dataSet) error {
	err := cmp.Or(b.writeFile("order.avsc", []byte(orderAvro)), b.writeFile("order.proto", []byte(orderProtobuf)),
		b.prepare(dataSet{}, `for _ in {1..100}; do $MK topic create sink -p 12 && break; sleep 0.1; done &&
			$MK schema register avro order.avsc && $MK schema register protobuf order.proto &&
			curl -sf --json '{"schema":"\"string\""}' "$REGISTRY/subjects/s[1-498]/versions"`))
	for i := 0; err == nil && i < len(sets); i++ {
		err = cmp.Or(b.load(sets[i]), b.prepare(sets[i], `$MK topic create $T-avro -p 12 &&
			$MK topic create $T-wide -p 200 &&
			$MK consume $T --select id,email,total,createdAt,note,status -o csv >$T.csv &&
			$MK produce $T-avro -K '|' --schema avro <$T.keyed && $KCAT -P -t $T-wide -K '|' -l $T.keyed`))
	}
	return err
}

// load creates the topic and the files of d.
func (b *toolBench) load(d dataSet) error {
	var keyed bytes.Buffer
	records := make([]map[string]string, d.records)
	for i := range records {
		key, value := fmt.Sprint("k", i), d.value(i)
		records[i] = map[string]string{"key": key, "value": value}
		keyed.WriteString(key + "|" + value + "\n")
	}
	seed, err := json.Marshal(map[string]any{"topic": "sink", "records": records})
	return cmp.Or(err, b.writeFile(d.topic+".keyed", keyed.Bytes()), b.writeFile(d.topic+".seed", seed),
		b.prepare(d, `$MK topic create $T -p 12 && $KCAT -P -t $T -K '|' -l $T.keyed &&
			$MK consume $T | jq -c '{key, value}' >$T.jsonl`))
}

func (b *toolBench) writeFile(name string, data []byte) error {
	return os.WriteFile(filepath.Join(b.dir, name), data, 0o600)
}

// prepare runs a command that is not measured.
func (b *toolBench) prepare(d dataSet, command string) error {
	_, err := b.run(toolColumn{data: d, ports: nearPorts}, command+" && echo")
	return err
}

// run returns the milliseconds that a command of a toolRow takes. It fails if the command prints
// nothing, as a search without a match does.
func (b *toolBench) run(c toolColumn, command string) (float64, error) {
	out, err := os.Create(filepath.Join(b.dir, "out"))
	if err != nil {
		return 0, err
	}
	defer out.Close()
	ctx, cancel := context.WithTimeout(context.Background(), trialTimeout)
	defer cancel()
	var stderr bytes.Buffer
	server := localAddress(c.ports.kafka)
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", command)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = b.dir, out, &stderr, time.Second
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "MK="+b.binary, "B="+server, "MINIKAFKA_BROKERS="+server,
		"KCAT=kcat "+kcatFlags+" -b "+server, "T="+c.data.topic, "N="+strconv.Itoa(c.data.records),
		"TESTAPI=http://"+localAddress(c.ports.testAPI), "REGISTRY=http://"+localAddress(c.ports.registry),
		"API=http://"+localAddress(c.ports.console)+"/api/v1/topics")

	start := time.Now()
	if err := cmp.Or(startChild(cmd), cmd.Wait()); err != nil {
		return 0, fmt.Errorf("%s failed on topic %s: %w\n%s", command, c.data.topic, err, &stderr)
	}
	elapsed := time.Since(start)
	info, err := out.Stat()
	if err == nil && info.Size() == 0 {
		err = fmt.Errorf("%s printed nothing on topic %s\n%s", command, c.data.topic, &stderr)
	}
	return elapsed.Seconds() * 1000, err
}

// compare runs the two commands of a row alternately, in each column.
func (b *toolBench) compare(row toolRow, columns []toolColumn, runs int) (rowResult, error) {
	result := rowResult{Runs: map[string][]values{}}
	for range runs {
		ours, peer := values{}, values{}
		for _, c := range columns {
			var ourErr, peerErr error
			ours[c.title], ourErr = b.run(c, row.ours)
			peer[c.title], peerErr = b.run(c, row.peer.command)
			if err := errors.Join(ourErr, peerErr); err != nil {
				return rowResult{}, err
			}
		}
		result.Runs[minikafkaTarget] = append(result.Runs[minikafkaTarget], ours)
		result.Runs[peerTarget] = append(result.Runs[peerTarget], peer)
	}
	if !strings.Contains(row.peer.command, "sink") {
		return result, nil
	}
	return result, b.prepare(dataSet{}, `$MK topic delete sink $($KCAT -L | grep -o 'copy-[0-9]*') &&
		$MK topic create sink -p 12`)
}
