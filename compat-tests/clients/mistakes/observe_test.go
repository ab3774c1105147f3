package mistakes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// noticeTime is the broker's delay of 35 seconds, and time for the terminal to print a notice.
const noticeTime = 42 * time.Second

// correctApplication is a program that makes no mistake. It runs against its own development broker.
type correctApplication struct {
	name    string
	library string // That of its driver, if it uses one.
	needs   prereq.Name
	// isInRelease is true if it runs below the endurance level.
	isInRelease bool
	// topics exist at the start, and have the form of the flag --topic. inputs get a record every two seconds.
	topics, inputs []string
	// start returns when the application runs, or when it has finished if it has no inputs.
	start func(a *application)
	// readers holds the lines that must be there, as "TOPIC READER".
	readers []string
	// stalls holds those of the readers that rest for longer than 35 seconds while records wait.
	stalls []string
	// checkIdle, if set, runs when the application has caught up.
	checkIdle func(a *application)
	// finally is a regular expression for the summary with its details after the application has stopped.
	finally string
	// notice is a regular expression for a further line that the terminal may print, because it is true.
	notice string
}

// observation checks and records what the broker says about a correct application.
type observation struct {
	*application
	correctApplication
	transcript *os.File
	written    int             // The number of records in each input.
	stalled    map[string]bool // The readers that were seen to be not moving.
}

// starting limits the programs that start at once, because a JVM needs most of its CPU time then.
var starting = make(chan struct{}, 3)

// observe follows an application while it is busy, while it is idle, and after it has stopped. It writes the
// output of the commands to a file in testtier.OutputDir.
func observe(t *testing.T, c correctApplication, d driver) {
	a := &application{T: t, library: c.library, driver: d, id: "app", topic: "orders", group: "billing"}
	var flags []string
	for _, topic := range c.topics {
		flags = append(flags, "--topic", topic)
	}
	a.useDevelopmentBroker(flags...)
	transcript, err := os.Create(filepath.Join(testtier.OutputDir(t), c.name+".txt"))
	require.NoError(t, err)
	defer transcript.Close()
	o := &observation{application: a, correctApplication: c, transcript: transcript, stalled: map[string]bool{}}
	defer o.checkTerminal()
	hold := testtier.Duration{CI: 3 * time.Second, Endurance: noticeTime}.Get(t)

	endStart := func() {}
	if c.library == "" {
		starting <- struct{}{}
		endStart = sync.OnceFunc(func() { <-starting })
		defer endStart()
	}
	if len(c.inputs) == 0 {
		c.start(a)
		endStart()
	} else {
		stopWriting := o.startWriting()
		defer stopWriting()
		c.start(a)
		o.awaitReaders(explain.Reading, explain.CaughtUp, explain.NotMoving, explain.Unknown)
		endStart()
		if len(c.stalls) > 0 {
			a.await("readers that rest", func() bool { return o.checkRunning() && len(o.stalled) == len(c.stalls) })
		} else {
			o.hold(hold, o.checkRunning)
		}
		o.record("busy")

		stopWriting()
		if a.resume != nil {
			a.resume()
		}
		idle := explain.CaughtUp
		if a.mayFetchAhead {
			idle = explain.Unknown
		}
		o.awaitReaders(idle)
		o.hold(hold, o.checkRunning)
		o.awaitReaders(idle)
		o.checkCounts()
		if c.checkIdle != nil {
			c.checkIdle(a)
		}
		o.record("idle")
	}

	a.stop()
	o.record("stopped")
	o.hold(noticeTime, o.checkStopped)
	o.record("later")
	a.awaitText(c.finally, explain.Summary.Details)
}

// startWriting writes to the inputs as the client shop. The function that it returns may be called again.
func (o *observation) startWriting() (stop func()) {
	shop, err := kgo.NewClient(kgo.SeedBrokers(o.Addr), kgo.ClientID("shop"), kgo.UnknownTopicRetries(100))
	require.NoError(o, err)
	write := func() {
		for _, topic := range o.inputs {
			key, value := fmt.Sprint("customer-", o.written%7), fmt.Sprint("order-", o.written)
			record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
			assert.NoError(o, shop.ProduceSync(o.Context(), record).FirstErr())
		}
		o.written++
	}
	write()
	ctx, cancel := context.WithCancel(o.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		defer shop.Close()
		for kclient.Sleep(ctx, 2*time.Second) {
			write()
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// currentReaders returns the lines of the summary by "TOPIC READER". It fails the test if there is a finding.
func (o *observation) currentReaders() map[string]*explain.Reader {
	summary := o.recent().Summarize(explain.Selector{})
	for _, f := range summary.Findings {
		o.failOnce("a finding", f.String())
	}
	readers := map[string]*explain.Reader{}
	for _, topic := range summary.Topics {
		for _, r := range topic.Readers {
			readers[topic.Name+" "+r.Name] = r
		}
	}
	return readers
}

// failOnce fails the test, which continues so that the transcript is complete.
func (o *observation) failOnce(problem, line string) {
	if !o.Failed() {
		o.Errorf("%s: %s\n%s", problem, line, o.report())
	}
}

// awaitReaders waits until each of the application's readers has one of the states.
func (o *observation) awaitReaders(states ...explain.State) {
	o.await(fmt.Sprint(o.readers, " to be ", states), func() bool {
		current := o.currentReaders()
		return !slices.ContainsFunc(o.readers, func(name string) bool {
			return current[name] == nil || !slices.Contains(states, current[name].State)
		})
	})
}

// hold calls check repeatedly for the duration.
func (o *observation) hold(duration time.Duration, check func() bool) {
	for end := time.Now().Add(duration); check() && time.Now().Before(end); {
		time.Sleep(2 * pollInterval)
	}
}

// checkRunning checks the states of an application that runs. A rebalance may interrupt a reader at any time.
func (o *observation) checkRunning() bool {
	for name, r := range o.currentReaders() {
		switch {
		case (r.State == explain.Reading || r.State == explain.CaughtUp) && !listsCauses(r):
		case r.State == explain.Behind && strings.Contains(r.Sentence(), "last advanced") && !listsCauses(r):
		case r.State == explain.Behind && !r.IsGroup && !r.IsProblem: // Kafka Streams has restored a partition.
		case r.State == explain.NotMoving && slices.Contains(o.stalls, name):
			o.stalled[name] = true
		case r.State == explain.Behind && strings.Contains(r.Sentence(), "has not been sent"): // On a busy host.
		case r.State == explain.Unknown && o.mayFetchAhead:
		case r.State == explain.NoReader && strings.Contains(r.Sentence(), "a rebalance"):
		case r.State == explain.Unknown && strings.Contains(r.Sentence(), "client.id"): // Until its first commit.
		default:
			o.failOnce("a wrong state or a needless cause", fmt.Sprint(r.Sentence(), " ", r.Hints))
		}
	}
	return true
}

// checkStopped checks that nothing is blamed on an application that has ended.
func (o *observation) checkStopped() bool {
	for _, r := range o.currentReaders() {
		isQuiet := r.State == explain.NoReader || r.State == explain.CaughtUp
		if !isQuiet || listsCauses(r) {
			o.failOnce("a wrong state or a needless cause", fmt.Sprint(r.Sentence(), " ", r.Hints))
		}
	}
	return true
}

func listsCauses(r *explain.Reader) bool { return strings.Contains(fmt.Sprint(r.Hints), "erhaps") }

// checkCounts compares the summary's numbers with the records that the test has written.
func (o *observation) checkCounts() {
	for _, topic := range o.analyze(o.T, time.Now()).Summarize(explain.Selector{}).Topics {
		if !slices.Contains(o.inputs, topic.Name) || o.hasOtherWriters {
			continue
		}
		header := fmt.Sprintf(`^%s: %d records? from shop, the last [^;]*\n`, topic.Name, o.written)
		assert.Regexp(o, header, topic.String())
		for _, r := range topic.Readers {
			if !o.skipsRecords { // The broker cannot count for groups that share a client ID.
				assert.Regexp(o, fmt.Sprintf(`fetched %d records?|client\.id`, o.written), strings.Join(r.Facts, "; "))
			}
		}
	}
}

// record runs the commands that show states. None may fail.
func (o *observation) record(phase string) {
	commands := []string{"trace", "doctor"}
	for _, topic := range o.analyze(o.T, time.Now()).Summarize(explain.Selector{}).Topics {
		if topic.Name != "" {
			commands = append(commands, "topic show "+topic.Name)
		}
		for _, r := range topic.Readers {
			if r.IsGroup && !slices.Contains(commands, "group show "+r.Name) {
				commands = append(commands, "trace --group "+r.Name, "group show "+r.Name)
			}
		}
	}
	if phase == "later" {
		commands = commands[:2]
	}
	for _, command := range commands {
		out, err := o.command(command)
		assert.NoError(o, err, "minikafka %s\n%s", command, out)
		now := time.Now().Format(time.TimeOnly)
		_, _ = fmt.Fprintf(o.transcript, "[%s %s] $ minikafka %s\n%s\n", phase, now, command, out)
	}
}

var (
	terminalLine = regexp.MustCompile(`(?m)^.*\b(WARN|ERROR)\b.*|^\d\d:\d\d:\d\d .*`)
	startNotice  = regexp.MustCompile(`^\S+ \S+ reads \S+( from .*)?$`)
	stallNotice  = regexp.MustCompile(`^\S+ (\S+) (?:is not moving|moves again) in ([^\s:]+)`)
)

// checkTerminal checks that the terminal has no warning, and announces only starts and real stalls.
func (o *observation) checkTerminal() {
	log := o.broker.Log()
	events, _ := o.command("trace --events")
	_, _ = fmt.Fprintf(o.transcript, "[end] $ minikafka trace --events\n%s\n[terminal]\n%s", events, log)
	for _, line := range terminalLine.FindAllString(log, -1) {
		stall := stallNotice.FindStringSubmatch(line)
		isStall := stall != nil && slices.Contains(o.stalls, stall[2]+" "+stall[1])
		isExpected := o.notice != "" && regexp.MustCompile(o.notice).MatchString(line)
		if !isStall && !isExpected && !startNotice.MatchString(line) {
			o.Errorf("the terminal has the line: %s", line)
		}
	}
}
