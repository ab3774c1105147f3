package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/devtools/overlay"
	"minikafka/internal/testutil/testtier"
)

// incorrectSolutions returns common mistakes by exercise, each with the feedback it must produce.
func incorrectSolutions() map[string][]struct{ body, feedback string } {
	return map[string][]struct{ body, feedback string }{
		"retention": {
			{`n := 0 // counts expired segments that follow a retained segment
			for _, s := range l.segments() {
				if old, _ := l.isSegmentOlderThan(s, l.clock.Now().Add(-l.config.Load().RetentionMs)); old {
					n++
				}
			}
			return n, nil`, "The log would have a gap"},
			{`for i, s := range l.segments() { // ignores the high watermark
				if old, _ := l.isSegmentOlderThan(s, l.clock.Now().Add(-l.config.Load().RetentionMs)); !old {
					return i, nil
				}
			}
			return len(l.segments()), nil`, "deleted before any consumer could read them"},
			{`c, remaining := l.config.Load(), l.SizeBytes()
			for i, s := range l.segments() {
				old, _ := l.isSegmentOlderThan(s, l.clock.Now().Add(-c.RetentionMs))
				tooOld, tooBig := c.RetentionMs >= 0 && old, c.RetentionBytes >= 0 && remaining > c.RetentionBytes // deletes one segment too many
				if s.base >= l.highWatermark.Load() || !tooOld && !tooBig {
					return i, nil
				}
				remaining -= s.size.Load()
			}
			return len(l.segments()), nil`, "would retain less than retention.bytes"},
		},
		"sequence": {
			{`if p != nil && b.BaseSequence() <= p.lastBatch().LastSequence { // accepts gaps
				return ErrOutOfOrderSeq
			}
			return nil`, "Sequence 5 is in flight or lost"},
			{`if p != nil && b.BaseSequence() != p.lastBatch().LastSequence+1 { // ignores wraparound
				return ErrOutOfOrderSeq
			}
			return nil`, "the producer could never write again"},
			{`first := b.BaseSequence()
			if p == nil || first == 0 || first == p.lastBatch().LastSequence+1 { // ignores the epoch
				return nil
			}
			return ErrOutOfOrderSeq`, "A new epoch starts at sequence 0"},
		},
		"range": {
			{`partitions := make([]int32, t.quota) // always starts at partition 0
			for i := range partitions {
				partitions[i] = int32(i)
			}
			return partitions`, "Each of its records would be processed twice"},
			{`partitions := make([]int32, t.quota) // ignores the remainder
			for i := range partitions {
				partitions[i] = t.next
				t.next++
			}
			return partitions`, "Its records would never be consumed"},
			{`n := t.quota
			if t.extra > 0 { // never decrements extra
				n++
			}
			partitions := make([]int32, n)
			for i := range partitions {
				partitions[i] = t.next
				t.next++
			}
			return partitions`, "partition 5 does not exist"},
		},
		"uniform": {
			{`quotas := make([]int, len(previous)) // ignores the remainder
			for i := range quotas {
				quotas[i] = partitions / len(previous)
			}
			return quotas`, "The other partitions would never be consumed"},
			{`quotas := make([]int, len(previous)) // ignores the previous assignment
			for i := range quotas {
				quotas[i] = partitions / len(previous)
				if i < partitions%len(previous) {
					quotas[i]++
				}
			}
			return quotas`, "Consumption of a moved partition pauses"},
			{`quotas := make([]int, len(previous)) // never revokes partitions
			for i := range quotas {
				quotas[i] = previous[i]
				partitions -= previous[i]
			}
			quotas[len(quotas)-1] += partitions
			return quotas`, "the quotas differ by more than one"},
			{`quotas := make([]int, len(previous)) // gives the remainder to the last members
			for i := range quotas {
				quotas[i] = (partitions + i) / len(previous)
			}
			return quotas`, "a tie must favor the earlier member"},
		},
		"watermark": {
			{`s.highWatermark = s.logEnd // ignores the followers
			return true`, "lost if the leader fails and broker 2 is elected"},
			{`hw := s.logEnd // waits for replicas that are not in sync
			for _, f := range s.followers {
				hw = min(hw, f.logEndOffset)
			}
			moved := hw > s.highWatermark
			s.highWatermark = max(hw, s.highWatermark)
			return moved`, "Producers would wait for a failed broker"},
			{`hw := s.logEnd // lets the high watermark decrease
			for _, f := range s.followers {
				if s.inMaximalISR(f.id) {
					hw = min(hw, f.logEndOffset)
				}
			}
			moved := hw != s.highWatermark
			s.highWatermark = hw
			return moved`, "which would become invisible again"},
		},
		"leader": {
			{`for _, id := range c.target.Replicas { // ignores the ISR
				if c.isAvailable(id) {
					return id
				}
			}
			return metadata.NoLeader`, "The elected leader lacks acknowledged records"},
			{`for _, id := range c.target.Replicas { // ignores availability
				if slices.Contains(c.target.ISR, id) {
					return id
				}
			}
			return metadata.NoLeader`, "The elected leader is unavailable"},
			{`for _, id := range c.target.Replicas { // ignores the current leader
				if c.isAvailable(id) && slices.Contains(c.target.ISR, id) {
					return id
				}
			}
			return metadata.NoLeader`, "All clients would have to discover a new leader"},
			{`t := c.target
			candidate := func(id int32) bool { // treats the ELR like the ISR
				return c.isAvailable(id) && (slices.Contains(t.ISR, id) || slices.Contains(t.ELR, id))
			}
			if c.election == electPreferred && candidate(t.Replicas[0]) {
				return t.Replicas[0]
			}
			for _, id := range append([]int32{old.Leader}, t.Replicas...) {
				if candidate(id) {
					return id
				}
			}
			for _, id := range t.Replicas {
				last := c.elrEnabled && len(t.ISR)+len(t.ELR) == 0 && slices.Equal(old.LastKnownELR, []int32{id})
				if c.isAvailable(id) && (last || c.election == electUnclean) {
					c.uncleanLeader = true
					return id
				}
			}
			return metadata.NoLeader`, "An ELR member may lead only if the ISR is empty"},
		},
	}
}

// buildWithSolutions builds one test binary that contains all the given function bodies. The
// environment variable SOLUTION selects one, counting from 1. If unset, the reference solution
// runs.
func buildWithSolutions(t *testing.T, e exercise, bodies []string) (binary string) {
	t.Helper()
	source, err := os.ReadFile(e.file)
	require.NoError(t, err)
	stubbed, err := e.withStub(source)
	require.NoError(t, err)
	from := bytes.Index(stubbed, []byte("{\n\tpanic(\"TODO")) // The stub starts where the body does.
	require.Equal(t, source[:from], stubbed[:from], "the stub must keep all imports")
	cases := "{\nswitch solution {\n"
	for i, body := range bodies {
		cases += fmt.Sprintf("case \"%d\":\n%s\n", i+1, body)
	}
	pkg, sources := filepath.Dir(e.file), overlay.New(".")
	sources.SetFile(e.file, string(source[:from])+cases+"}\n"+string(source[from+1:]))
	sources.DeclareEnvVar(pkg, "solution", "SOLUTION")
	binary = filepath.Join(t.TempDir(), "tests")
	require.NoError(t, sources.BuildTest(pkg, binary, "-gcflags=-N -l"))
	return binary
}

func TestIncorrectSolutionsGetSpecificFeedback(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Chdir(root)
	incorrect := incorrectSolutions()
	for _, e := range exercises() {
		t.Run(e.name, func(t *testing.T) {
			var bodies []string
			for _, solution := range incorrect[e.name] {
				bodies = append(bodies, solution.body)
			}
			require.GreaterOrEqual(t, len(bodies), 3)
			binary := buildWithSolutions(t, e, bodies)
			require.Empty(t, e.runTests(binary), "the reference solution must pass")
			for i, solution := range incorrect[e.name] {
				failure := e.runTests(binary, fmt.Sprint("SOLUTION=", i+1))
				require.Contains(t, failure, solution.feedback, "solution %d", i+1)
				_, afterFeedback, _ := strings.Cut(failure, solution.feedback)
				require.Regexp(t, `\p{Han}`, afterFeedback, "solution %d has no Chinese feedback", i+1)
				require.NotContains(t, failure, "%!", "solution %d", i+1)
			}
		})
	}
}

func TestCheckUsesReadersCopy(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Chdir(root)
	e := exercises()[2]
	dir := t.TempDir()
	path := filepath.Join(dir, e.name, filepath.Base(e.file))
	require.NoError(t, e.run(dir, io.Discard))
	reference, err := os.ReadFile(e.file)
	require.NoError(t, err)
	stubbed, err := os.ReadFile(path)
	require.NoError(t, err)

	wrong := bytes.Replace(stubbed, []byte(`panic("TODO`), []byte(`return nil // `), 1)
	require.NoError(t, os.WriteFile(path, wrong, 0o600))
	require.ErrorContains(t, e.run(dir, io.Discard), "not correct yet")
	kept, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, wrong, kept)

	require.NoError(t, os.WriteFile(path, reference, 0o600))
	require.NoError(t, e.run(dir, io.Discard))
}
