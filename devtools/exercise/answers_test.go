package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// wrongAnswers are what readers typically write, and what they have to be told.
func wrongAnswers() map[string][]struct{ body, lesson string } {
	return map[string][]struct{ body, lesson string }{
		"retention": {
			{`n := 0 // all that are old
			for _, s := range l.segments() {
				if old, _ := l.olderThan(s, l.clock.Now().Add(-l.config.Load().RetentionMs)); old {
					n++
				}
			}
			return n, nil`, "The log would have a hole"},
			{`for i, s := range l.segments() { // whatever the high watermark is
				if old, _ := l.olderThan(s, l.clock.Now().Add(-l.config.Load().RetentionMs)); !old {
					return i, nil
				}
			}
			return len(l.segments()), nil`, "It would be lost unread"},
			{`c, left := l.config.Load(), l.SizeBytes()
			for i, s := range l.segments() {
				old, _ := l.olderThan(s, l.clock.Now().Add(-c.RetentionMs))
				tooOld, tooBig := c.RetentionMs >= 0 && old, c.RetentionBytes >= 0 && left > c.RetentionBytes // one too many
				if s.base >= l.highWatermark.Load() || !tooOld && !tooBig {
					return i, nil
				}
				left -= s.size.Load()
			}
			return len(l.segments()), nil`, "Less than retention.bytes would be left"},
		},
		"sequence": {
			{`if p != nil && b.BaseSequence() <= p.last().LastSequence { // a gap is fine
				return ErrOutOfOrderSeq
			}
			return nil`, "The record with 5 is still on its way, or lost"},
			{`if p != nil && b.BaseSequence() != p.last().LastSequence+1 { // it is never 0 again
				return ErrOutOfOrderSeq
			}
			return nil`, "the producer could never write again"},
			{`first := b.BaseSequence()
			if p == nil || first == 0 || first == p.last().LastSequence+1 { // whatever the epoch is
				return nil
			}
			return ErrOutOfOrderSeq`, "With the epoch it began anew with 0"},
		},
		"range": {
			{`run := make([]int32, t.share) // each begins with the first
			for i := range run {
				run[i] = int32(i)
			}
			return run`, "Each of its records would be worked on twice"},
			{`run := make([]int32, t.share) // nobody gets one more
			for i := range run {
				run[i] = t.next
				t.next++
			}
			return run`, "Its records would never be read"},
			{`n := t.share
			if t.extra > 0 { // everybody gets one more
				n++
			}
			run := make([]int32, n)
			for i := range run {
				run[i] = t.next
				t.next++
			}
			return run`, "there is no partition 5"},
		},
		"uniform": {
			{`shares := make([]int, len(had)) // what is left over is forgotten
			for i := range shares {
				shares[i] = partitions / len(had)
			}
			return shares`, "The records of the others would never be read"},
			{`shares := make([]int, len(had)) // the first get more, whoever had more
			for i := range shares {
				shares[i] = partitions / len(had)
				if i < partitions%len(had) {
					shares[i]++
				}
			}
			return shares`, "With each one that moves, reading stops"},
			{`shares := make([]int, len(had)) // nobody gives away anything
			for i := range shares {
				shares[i] = had[i]
				partitions -= had[i]
			}
			shares[len(shares)-1] += partitions
			return shares`, "one has much more than another"},
		},
		"watermark": {
			{`s.highWatermark = s.logEnd // as if the leader were alone
			return true`, "broker 2 leads: that record has never been"},
			{`hw := s.logEnd // waits for replicas that are not in sync
			for _, f := range s.followers {
				hw = min(hw, f.logEndOffset)
			}
			moved := hw > s.highWatermark
			s.highWatermark = max(hw, s.highWatermark)
			return moved`, "Producers would wait for a dead broker"},
			{`hw := s.logEnd // falls
			for _, f := range s.followers {
				if s.inMaximal(f.id) {
					hw = min(hw, f.logEndOffset)
				}
			}
			moved := hw != s.highWatermark
			s.highWatermark = hw
			return moved`, "Now they would be told that it does not exist"},
		},
		"leader": {
			{`for _, id := range c.wanted.Replicas { // in sync or not
				if c.alive(id) {
					return id
				}
			}
			return metadata.NoLeader`, "It lacks records that were confirmed"},
			{`for _, id := range c.wanted.Replicas { // alive or not
				if slices.Contains(c.wanted.ISR, id) {
					return id
				}
			}
			return metadata.NoLeader`, "A dead leader answers nobody"},
			{`for _, id := range c.wanted.Replicas { // whoever led
				if c.alive(id) && slices.Contains(c.wanted.ISR, id) {
					return id
				}
			}
			return metadata.NoLeader`, "All clients would have to look for the new leader"},
		},
	}
}

// withAnswers builds the tests of an exercise once for all its answers: the variable ANSWER, from 1 on, says which one is
// the rule. Without it, that is the project's.
func withAnswers(t *testing.T, e exercise, bodies []string) (program string) {
	t.Helper()
	text, err := os.ReadFile(e.file)
	require.NoError(t, err)
	from, _, err := e.body(text)
	require.NoError(t, err)
	cases := "{\nswitch answer {\n"
	for i, body := range bodies {
		cases += fmt.Sprintf("case \"%d\":\n%s\n", i+1, body)
	}
	dir := t.TempDir()
	replace := map[string]string{}
	put := func(file string, text []byte) {
		absolute, err := filepath.Abs(file)
		require.NoError(t, err)
		replace[absolute] = filepath.Join(dir, filepath.Base(file))
		require.NoError(t, os.WriteFile(replace[absolute], text, 0o600))
	}
	put(e.file, bytes.Join([][]byte{text[:from], text[from+1:]}, []byte(cases+"}\n")))
	pkg := filepath.Dir(e.file)
	put(filepath.Join(pkg, "answer.go"), fmt.Appendf(nil, "package %s\n\nimport \"os\"\n\nvar answer = os.Getenv(\"ANSWER\")\n", pkg))
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	program = filepath.Join(dir, "tests")
	said, err := e.build(program, "-overlay", filepath.Join(dir, "overlay.json"))
	require.NoError(t, err, said)
	return program
}

func TestWrongAnswersTeach(t *testing.T) {
	t.Chdir(root)
	wrong := wrongAnswers()
	for _, e := range exercises() {
		t.Run(e.name, func(t *testing.T) {
			var bodies []string
			for _, answer := range wrong[e.name] {
				bodies = append(bodies, answer.body)
			}
			require.Len(t, bodies, 3)
			program := withAnswers(t, e, bodies)
			require.Empty(t, e.wrong(program), "the project's own answer")
			for i, answer := range wrong[e.name] {
				said := e.wrong(program, fmt.Sprint("ANSWER=", i+1))
				require.Contains(t, said, answer.lesson, "answer %d", i+1)
			}
		})
	}
}
