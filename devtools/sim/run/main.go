// Command run tells stories of a simulated cluster (devtools/sim) until they have lasted for some virtual hours, and then
// plants the bugs of planted.go, which such stories must find. `make sim` calls it.
//
// Next: [minikafka/devtools/mutate], which plants bugs for the unit tests.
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

// summary is what all stories had together.
type summary struct {
	mu                                   sync.Mutex
	virtual                              time.Duration
	stories, steps, faults, acknowledged int
	reigns, answered, owners             int
}

func (s *summary) add(r sim.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.virtual += r.Virtual
	s.stories++
	s.steps += r.Steps
	s.faults += r.Faults
	s.acknowledged += r.Acknowledged
	s.reigns += r.Reigns
	s.answered += r.Answered
	s.owners += r.Owners
}

// progressEvery so many stories a line says how far it is.
const progressEvery = 30

// tell tells the stories of some seeds, as many at once as there are processors. It ends with the first that fails.
func tell(out io.Writer, first uint64, stories int64) (sum *summary, err error) {
	sum = &summary{}
	var next atomic.Int64
	var failed sync.Once
	var tellers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		tellers.Go(func() {
			for i := next.Add(1) - 1; i < stories; i = next.Add(1) - 1 {
				seed := first + uint64(i)
				if i > 0 && i%progressEvery == 0 {
					_, _ = fmt.Fprintf(out, "story %d of %d\n", i, stories)
				}
				r, broken := sim.Tell(seed, sim.Length)
				sum.add(r)
				if broken != nil {
					failed.Do(func() {
						next.Store(stories)
						_, _ = fmt.Fprintf(out, "%s\n\nBROKEN: %v\nThe same again: make sim SEED=%d\n", strings.Join(r.Trace, "\n"), broken, seed)
						err = broken
					})
				}
			}
		})
	}
	tellers.Wait()
	return sum, err
}

func run() error {
	hours := flag.Float64("hours", 0, "virtual hours; 0: one story")
	seed := flag.Uint64("seed", 1, "of the first story; the others have the next ones")
	planted := flag.String("planted", "", "plant the bugs whose names match this regular expression, too; \"all\": all")
	binary := flag.String("broker", "", "only build a broker there that has the bugs in it: SIM_PLANTED in its environment is the name of one")
	flag.Parse()
	if *binary != "" {
		return plantBroker(*binary)
	}
	began := time.Now()
	stories := max(1, int64(*hours*float64(time.Hour)/float64(sim.Length)))
	sum, err := tell(os.Stdout, *seed, stories)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(os.Stdout, "%.1f virtual hours in %d stories from seed %d on: %d faults, %d elections of controllers, %d batches acknowledged, "+
		"%d answers of %d coordinators, %d steps, no promise broken (%v)\n",
		sum.virtual.Hours(), sum.stories, *seed, sum.faults, sum.reigns, sum.acknowledged, sum.answered, sum.owners, sum.steps, time.Since(began).Round(time.Second))
	if *planted == "" {
		return nil
	}
	return plantAll(strings.TrimPrefix(*planted, "all"))
}

// gcPercent spends memory on time. A story keeps little and drops much: with Go's 100 it takes a fifth longer.
const gcPercent = 400

func main() {
	debug.SetGCPercent(gcPercent)
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}
