package recovery

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDecideResignation(t *testing.T) {
	const healthy, slow = Healthy, Degraded
	const full, blocked, failed = ReadOnly, Blocked, Failed
	// Replica 1 of replicas 1, 2 and 3 decides, and min.insync.replicas is 2.
	for name, c := range map[string]struct {
		condition      Condition
		dirs, isr, elr string // The first ISR member leads.
		recalled       bool
		want           Directory
	}{
		"healthy leader":            {healthy, "---", "123", "", false, NoAssignment},
		"unfit leader":              {full, "---", "12", "", false, ResignedDirectory},
		"unfit follower":            {blocked, "---", "21", "", false, ResignedDirectory},
		"unfit with a slow peer":    {full, "-D-", "12", "", false, ResignedDirectory},
		"last in-sync replica":      {full, "-RR", "1", "", false, NoAssignment},
		"kept by the controller":    {blocked, "DRR", "1", "", false, NoAssignment},
		"kept until a peer is back": {full, "D-R", "12", "", false, ResignedDirectory},
		"still unfit":               {full, "R--", "2", "1", false, NoAssignment},
		"added to the ISR again":    {full, "R--", "21", "", false, ResignedDirectory},
		"recovered":                 {healthy, "R--", "2", "", false, RealDirectory},
		"leaderless and eligible":   {full, "R--", "", "1", false, RealDirectory},
		"leaderless but stalled":    {blocked, "R--", "", "1", false, NoAssignment},
		"leaderless but ineligible": {full, "R--", "", "2", false, NoAssignment},
		"lost log":                  {full, "L--", "21", "", false, NoAssignment},

		"slow leader":                 {slow, "---", "123", "", false, DegradedDirectory},
		"slow and spared":             {slow, "D--", "23", "", false, NoAssignment},
		"slow and needed":             {slow, "D--", "21", "", false, NoAssignment},
		"slow and recalled":           {slow, "D--", "2", "", false, RealDirectory},
		"slow after a recall":         {slow, "---", "123", "", true, NoAssignment},
		"all slow":                    {slow, "DDD", "123", "", false, NoAssignment},
		"all slow, about to rejoin":   {slow, "DDD", "3", "", false, NoAssignment},
		"all slow and leaderless":     {slow, "DDD", "", "12", false, RealDirectory},
		"slow, the peers are down":    {slow, "---", "1", "", false, NoAssignment},
		"slow, the peers have left":   {slow, "-DD", "1", "", false, DegradedDirectory},
		"slow, one peer recovered":    {slow, "D-D", "123", "", false, DegradedDirectory},
		"slow, both peers recovered":  {slow, "D--", "213", "", false, DegradedDirectory},
		"slow, but no longer full":    {slow, "R--", "23", "", false, DegradedDirectory},
		"no longer slow":              {healthy, "DDD", "123", "", false, RealDirectory},
		"corrupt":                     {corrupt, "---", "123", "", false, ResignedDirectory},
		"corrupt, the peers are down": {corrupt, "---", "1", "", false, NoAssignment},
		"all corrupt":                 {corrupt, "-RR", "1", "", false, DegradedDirectory},
		"all corrupt, reported":       {corrupt, "DRR", "1", "", false, NoAssignment},
		"failed and out of the ISR":   {failed, "---", "23", "", false, NoAssignment},
		"failed but added to the ISR": {failed, "---", "231", "", false, RealDirectory},
		"failed behind a marker":      {failed, "DDD", "1", "", false, RealDirectory},
	} {
		state := newPartition(c.isr, c.elr, c.dirs)
		in := resignInput{state: state, self: 1, condition: c.condition, minISR: 2}
		in.recalled = c.recalled
		assert.Equal(t, c.want, decideResignation(in), name)
	}
}
