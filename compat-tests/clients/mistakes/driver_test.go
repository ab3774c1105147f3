package mistakes

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// The libraries, in the order of the columns in README.md.
const (
	java       = "Java"
	librdkafka = "librdkafka"
	franzGo    = "franz-go"
	kafkaJS    = "KafkaJS"
)

var libraries = []string{java, librdkafka, franzGo, kafkaJS}

// args holds the arguments of an operation; see doc.go.
type args map[string]string

// with returns a copy of a with the entries of overrides.
func (a args) with(overrides args) args {
	merged := maps.Clone(a)
	maps.Copy(merged, overrides)
	return merged
}

// driver runs clients of one library.
type driver interface {
	execute(ctx context.Context, operation string, a args) (int, error)
	// kill ends all clients without closing them.
	kill()
}

var errExited = errors.New("the driver has exited")

// startDriver starts a driver, which ends with the test.
func startDriver(t *testing.T, library string) driver {
	var d driver
	switch library {
	case java:
		d = startProcess(t, exec.Command("java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-Dkafka.log.level=error", "-Dlog4j2.configurationFile=../../harness/kafka/log4j2.properties",
			"-cp", langsPath("java/jars/*"), "drivers/Driver.java"))
	case librdkafka:
		d = startProcess(t, exec.Command(langsPath("python/bin/python"), "drivers/confluent.py"))
	case kafkaJS:
		cmd := exec.Command("node", "drivers/kafkajs.js")
		cmd.Env = append(os.Environ(), "NODE_PATH="+langsPath("node/node_modules"))
		d = startProcess(t, cmd)
	default:
		d = newFranzDriver()
	}
	t.Cleanup(d.kill)
	return d
}

// processDriver sends the commands to a program in the directory drivers.
type processDriver struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	exited chan struct{}

	mu      sync.Mutex
	replies map[string]chan string // By the command's ID.
}

func startProcess(t *testing.T, cmd *exec.Cmd) *processDriver {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, brokerproc.StartChild(cmd))

	d := &processDriver{cmd: cmd, stdin: stdin, exited: make(chan struct{}), replies: map[string]chan string{}}
	go func() {
		defer close(d.exited)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			id, reply, _ := strings.Cut(lines.Text(), " ")
			d.mu.Lock()
			if replies := d.replies[id]; replies != nil {
				replies <- reply
			}
			d.mu.Unlock()
		}
		_ = cmd.Wait()
	}()
	t.Cleanup(func() {
		d.kill()
		if text := stderr.String(); t.Failed() {
			t.Logf("end of the driver's stderr:\n%s", text[max(0, len(text)-2000):])
		}
	})
	return d
}

func (d *processDriver) execute(ctx context.Context, operation string, a args) (int, error) {
	replies := make(chan string, 1)
	d.mu.Lock()
	id := strconv.Itoa(len(d.replies))
	d.replies[id] = replies
	d.mu.Unlock()

	line := id + " " + operation
	for key, value := range a {
		line += " " + key + "=" + value
	}
	if _, err := fmt.Fprintln(d.stdin, line); err != nil {
		return 0, err
	}
	select {
	case reply := <-replies:
		number, isOK := strings.CutPrefix(reply, "ok ")
		if !isOK {
			return 0, errors.New(reply)
		}
		return strconv.Atoi(number)
	case <-d.exited:
		return 0, errExited
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (d *processDriver) kill() {
	_ = d.cmd.Process.Kill()
	<-d.exited
}
