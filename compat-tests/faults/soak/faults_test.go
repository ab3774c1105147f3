package soak

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// fault is a failure of a site that has recovered from the previous one. inject returns when all nodes run again.
type fault struct {
	name string
	// restarts is true if the fault ends the process. Such a fault never selects node 1.
	restarts bool
	inject   func(s *site, b *brokerproc.Broker, rng *rand.Rand)
}

var faults = []fault{
	{"kill -9", true, func(s *site, b *brokerproc.Broker, rng *rand.Rand) {
		require.NoError(s.t, b.Kill())
		time.Sleep(outageDuration(rng))
		require.NoError(s.t, b.Run())
	}},
	{"clean restart", true, func(s *site, b *brokerproc.Broker, _ *rand.Rand) {
		s.stopCleanly(b)
		require.NoError(s.t, b.Run())
	}},
	{"kill -9 during recovery", true, func(s *site, b *brokerproc.Broker, rng *rand.Rand) {
		require.NoError(s.t, b.Kill())
		require.NoError(s.t, b.Launch())
		time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
		require.True(s.t, b.Running(), "node %d exited during startup", b.ID)
		require.NoError(s.t, b.Kill())
		require.NoError(s.t, b.Run())
	}},
	{"kill -9 of a majority", true, func(s *site, _ *brokerproc.Broker, rng *rand.Rand) {
		require.NoError(s.t, brokerproc.ForEachConcurrently(s.Nodes[1:], (*brokerproc.Broker).Kill))
		time.Sleep(outageDuration(rng))
		require.NoError(s.t, s.Run())
	}},
	{"wiped disk", true, func(s *site, b *brokerproc.Broker, _ *rand.Rand) {
		require.NoError(s.t, b.Kill())
		require.NoError(s.t, os.RemoveAll(dataDir(b)))
		require.NoError(s.t, b.Run())
	}},
	{"SIGSTOP", false, func(s *site, b *brokerproc.Broker, rng *rand.Rand) {
		require.NoError(s.t, b.Signal(syscall.SIGSTOP))
		time.Sleep(outageDuration(rng))
		require.NoError(s.t, b.Signal(syscall.SIGCONT))
	}},
	{"corrupt segment", false, corruptSegment},
}

// outageDuration returns a time that may be below or above the broker session timeout of 9 seconds.
func outageDuration(rng *rand.Rand) time.Duration { return time.Duration(1+rng.IntN(16)) * time.Second }

func dataDir(b *brokerproc.Broker) string { return filepath.Join(b.Dir, "data") }

func (s *site) stopCleanly(b *brokerproc.Broker) {
	require.NoError(s.t, b.Stop())
	status, _ := b.Wait() // The process has exited.
	require.Zero(s.t, status, "exit status of node %d", b.ID)
}

// corruptSegment inverts a byte of a running node's log, and waits until the node has found and replaced it.
// The topic has no retention, so the final checks read the affected records.
func corruptSegment(s *site, b *brokerproc.Broker, rng *rand.Rand) {
	topic := txncheckTopics[rng.IntN(len(txncheckTopics))]
	path := filepath.Join(dataDir(b), topic+"-0", "00000000000000000000.log")
	fraction := rng.Float64()
	var position int
	var original byte
	var corruptions float64
	const metric = "minikafka_log_corruptions_total"
	s.await("records in "+path, func(ctx context.Context) error {
		metrics, scrapeErr := s.scrape(ctx, b.ID)
		data, err := os.ReadFile(path)
		if err != nil || scrapeErr != nil || len(data) < 1000 {
			return errors.Join(err, scrapeErr, errors.New("too few records"))
		}
		// The consumers have passed the first half. They could not detect a changed base offset.
		position = int(fraction * float64(len(data)/2))
		original, corruptions = data[position], metrics[metric]
		return nil
	})
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(s.t, err)
	_, err = f.WriteAt([]byte{^original}, int64(position))
	require.NoError(s.t, errors.Join(err, f.Close()))
	s.await("the repair of "+path, func(ctx context.Context) error {
		data, err := os.ReadFile(path)
		if err != nil || len(data) <= position || data[position] != original {
			return errors.Join(err, errors.New("the byte is not restored"))
		}
		metrics, err := s.scrape(ctx, b.ID)
		if metrics[metric] <= corruptions {
			return errors.Join(err, errors.New("the corruption was not counted"))
		}
		return nil
	})
}

// injectFaults injects one fault at a time until ctx is done, and waits for the recovery from each. Every round
// has each fault twice in the source and once in the mirror, in a random order.
func (r *soakRun) injectFaults(ctx context.Context, rng *rand.Rand) {
	sites := []*site{r.site, r.site, r.mirror}
	for {
		for _, i := range rng.Perm(len(faults) * len(sites)) {
			f, s := faults[i/len(sites)], sites[i%len(sites)]
			candidates := s.Nodes
			if f.restarts {
				candidates = s.Nodes[1:]
			}
			b := candidates[rng.IntN(len(candidates))]
			if !sleep(ctx, faultInterval/2+time.Duration(rng.Int64N(int64(faultInterval)))) {
				return
			}
			require.True(r.t, s.Running(), "a node of the %s has exited", s.name)
			s.awaitRecovery()
			// Each coordinator change restarts the session timeouts of departed members, as in Apache Kafka.
			// Faults in quick succession could therefore stall a group until its records have expired.
			r.awaitProgress(classicGroup, consumerGroup, shareGroup)
			r.logf("fault: %s, %s node %d", f.name, s.name, b.ID)
			start := time.Now()
			f.inject(s, b, rng)
			s.awaitRecovery()
			r.recoveries[f.name] = append(r.recoveries[f.name], time.Since(start))
		}
	}
}
