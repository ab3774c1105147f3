// Command run runs the cluster simulation (devtools/sim) for a number of virtual hours, then checks
// that it detects the mutants in mutants.go. `make sim` invokes it.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/devtools/sim"
)

// summary accumulates the results of all scenarios.
type summary struct {
	mu                                     sync.Mutex
	virtual                                time.Duration
	scenarios, steps, faults, acknowledged int
	elections, responses, shardLoads       int
	switchOvers, resyncs, outages          int
	majorityRestarts                       int
	journal                                sim.JournalCounts
}

func (s *summary) add(r sim.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.virtual += r.VirtualTime
	s.scenarios++
	s.steps += r.Steps
	s.faults += r.Faults
	s.acknowledged += r.Acknowledged
	s.elections += r.ControllerElections
	s.responses += r.CoordinatorResponses
	s.shardLoads += r.ShardLoads
	s.switchOvers += r.SwitchOvers
	s.resyncs += r.Resyncs
	s.outages += r.Outages
	s.journal.Add(r.Journal)
	s.majorityRestarts += r.MajorityRestarts
}

// progressInterval is the number of scenarios between progress lines.
const progressInterval = 30

// runScenarios runs consecutive seeds on all CPUs and stops at the first failure.
func runScenarios(out io.Writer, first uint64, scenarios int64) (sum *summary, err error) {
	sum = &summary{}
	var next atomic.Int64
	var failed sync.Once
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < scenarios; i = next.Add(1) - 1 {
				seed := first + uint64(i)
				if i > 0 && i%progressInterval == 0 {
					_, _ = fmt.Fprintf(out, "scenario %d of %d\n", i, scenarios)
				}
				r, violation := sim.Run(seed, sim.DefaultFaultPhase)
				sum.add(r)
				if violation != nil {
					failed.Do(func() {
						next.Store(scenarios)
						_, _ = fmt.Fprintf(out, "%s\n\n%s%v\nTo reproduce: make sim SEED=%d\n",
							strings.Join(r.Trace, "\n"), violationPrefix, violation, seed)
						err = violation
					})
				}
			}
		})
	}
	workers.Wait()
	return sum, err
}

func run() error {
	hours := flag.Float64("hours", 0, "virtual hours to simulate; 0 runs one scenario")
	seed := flag.Uint64("seed", 1, "seed of the first scenario; later scenarios use consecutive seeds")
	mutantPattern := flag.String("mutants", "",
		"also check the mutants whose names match this regular expression, or \"all\"")
	binary := flag.String("broker", "",
		"build a broker with all mutants at this path and exit; SIM_MUTANT enables one at run time")
	flag.Parse()
	if *binary != "" {
		return buildWithMutants("cmd/minikafka", *binary)
	}
	start := time.Now()
	scenarios := max(1, int64(*hours*float64(time.Hour)/float64(sim.DefaultFaultPhase)))
	sum, err := runScenarios(os.Stdout, *seed, scenarios)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(os.Stdout, "%.1f virtual hours in %d scenarios from seed %d: %d faults, %d controller elections, %d batches acknowledged, "+
		"%d coordinator responses, %d shard loads, %d steps, no invariant violations (%v)\n",
		sum.virtual.Hours(), sum.scenarios, *seed, sum.faults, sum.elections, sum.acknowledged, sum.responses,
		sum.shardLoads, sum.steps, time.Since(start).Round(time.Second))
	if *seed >= sim.MinTwoSiteSeed {
		_, _ = fmt.Fprintf(os.Stdout, "two sites: %d switch-overs, %d resyncs\n", sum.switchOvers, sum.resyncs)
	}
	if sum.outages > 0 {
		_, _ = fmt.Fprintf(os.Stdout, "%d power failures of all nodes; journals:", sum.outages)
		for event, n := range sum.journal {
			_, _ = fmt.Fprintf(os.Stdout, "\n%8d %v", n, sim.JournalEvent(event))
		}
		_, _ = fmt.Fprintln(os.Stdout)
	}
	if sum.majorityRestarts > 0 {
		_, _ = fmt.Fprintf(os.Stdout, "all brokers stopped together: %d restarts of a majority\n", sum.majorityRestarts)
	}
	if *mutantPattern == "" {
		return nil
	}
	return runMutants(*mutantPattern)
}

// gcPercent trades memory for speed. Scenarios have a small live heap and allocate heavily, so
// the default of 100 is about 20% slower.
const gcPercent = 400

func main() {
	debug.SetGCPercent(gcPercent)
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}
