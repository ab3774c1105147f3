package mirror

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"minikafka/internal/testutil/testtier"
)

// modelTimeout is the time in which a step must complete, even on an overloaded machine.
const modelTimeout = 90 * time.Second

// The model-based test runs sequences of steps on two or three in-process clusters, and checks the
// invariants of model_invariants_test.go after each step. An application on the primary copies the topic
// "orders" to "output" and purges its input. The topic "events" has old records, and is deleted, recreated
// and expired.
//
// A step is a line of words: a verb, and optionally a role, a topic and flags. A step that does not apply
// does nothing, so every subsequence is valid, and a failure shrinks by removing steps. The rounds of the
// sync task are steps too, so that an outcome does not depend on timers. Only a command with the flag
// "live" races the task's real loops, which then run with short timers.

var (
	modelFirst = flag.Uint64("model.first", 1, "seed of the first sequence")
	modelSteps = flag.String("model.steps", "", "steps of TestModelSavedSequences/flag, separated by semicolons")
	modelShift = flag.Int("model.shift", 0, "number of requests by which to move every interruption")
)

// generator builds a sequence from incidents that follow the runbook, and then omits, inserts and disturbs
// steps. Uniformly random steps would rarely complete a switch-over.
type generator struct {
	rng   *rand.Rand
	steps []string
}

func (g *generator) chance(percent int) bool { return g.rng.IntN(100) < percent }

func (g *generator) pick(choices string) string { return pick(g.rng, strings.Split(choices, "|")...) }

func (g *generator) role() string { return g.pick("primary|standby|standby|third") }

func (g *generator) topic() string { return pick(g.rng, modelTopics...) }

func (g *generator) add(words ...string) {
	if g.chance(10) {
		g.addAny()
	}
	if !g.chance(5) {
		g.steps = append(g.steps, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
	}
}

// addCommand adds a mirror command, which may be limited to a topic, interrupted or repeated.
func (g *generator) addCommand(command string) {
	if g.chance(15) && !slices.ContainsFunc(modelTopics, func(t string) bool { return strings.Contains(command, t) }) {
		command += " " + g.topic()
	}
	if g.chance(25) {
		requests := map[string]int{"promote": 200, "failback": 90, "resync": 70}[strings.Fields(command)[0]]
		g.add(command, fmt.Sprint("interrupt=", 1+g.rng.IntN(max(requests, 25))), g.pick("|kill"))
		if g.chance(25) {
			return
		}
	}
	g.add(command, g.pick("remedy|remedy|"), g.pick("live||"))
	if g.chance(8) {
		g.add(command)
	}
}

// addWork adds up to limit steps of clients and sync tasks.
func (g *generator) addWork(limit int) {
	for range g.rng.IntN(limit + 1) {
		verb := g.pick("produce|produce|process|process|commit|transaction|purge|retention|acl|topic|sync")
		switch verb {
		case "produce":
			g.add(verb, g.topic())
		case "process":
			g.add("produce orders")
			g.add(verb, g.pick("trim|trim|"))
		case "commit":
			g.add(verb, g.pick("||standby"), g.pick("share|"))
		case "transaction":
			g.add("begin")
			g.addWork(1)
			g.add(g.pick("end|end abort"))
		case "purge":
			g.add(verb, g.topic())
		case "retention":
			g.add(verb, "events", g.pick("short|"))
		case "acl":
			g.add(verb, g.pick("allow|allow orders|deny orders|deny events"))
		case "topic":
			g.add(g.pick("remove events|remove events|recreate events"))
		default:
			g.add(verb)
		}
	}
}

// addAny adds a step on any site.
func (g *generator) addAny() {
	switch role := g.role(); g.rng.IntN(10) {
	case 0:
		g.add(g.pick("produce|purge|remove|recreate"), role, "events")
	case 1:
		g.add(g.pick("produce|purge"), role, g.topic())
	case 2:
		g.add("node", role)
	case 3:
		g.add("stop", role)
		g.addWork(1)
		g.add("return", role, g.pick("|||restore|empty|blank"))
	default:
		g.addCommand(g.pick("promote|promote reverse|failover|failover drill|failback|failback discard|resync|"+
			"pause|resume|unfreeze|verify|exclude|delete|create|promote dry|failback dry") + " " + role)
	}
}

func (g *generator) addOutage() {
	disk := g.pick("||restore|restore|empty|blank")
	if disk == "restore" {
		g.add("backup")
		g.add("produce orders")
	}
	g.addWork(2)
	g.add("sync")
	g.addWork(2)
	g.add("stop")
	if g.chance(25) { // The site returns before a failover.
		g.add("return", disk)
		g.add("sync")
		g.addWork(2)
		g.add("sync")
	}
	g.addCommand("failover standby")
	g.addWork(2)
	g.add("return standby", disk)
	if g.chance(50) {
		g.add(g.pick("produce|purge|purge"), "standby", g.topic())
	}
	g.addCommand("failback standby")
	g.addCommand("failback third")
	g.addWork(1)
	g.add("sync")
	if g.chance(70) {
		g.addCommand("promote standby reverse")
		g.add("produce orders")
	}
}

func (g *generator) addIncident() {
	switch topic := g.topic(); g.rng.IntN(8) {
	case 0:
		g.addCommand("failover standby drill " + g.pick(topic+"|"+topic+"|"))
		g.add("produce", g.pick("|standby"), topic)
		g.addWork(2)
		g.addCommand(g.pick("resync standby " + topic + "|promote standby"))
	case 1:
		g.addCommand("promote standby " + g.pick("reverse|reverse|"))
		g.addWork(2)
		g.addCommand(g.pick("failback standby|failback third|unfreeze standby"))
	case 2:
		g.addCommand("pause standby " + g.pick("output|output|"+topic))
		g.add("process trim")
		g.addWork(2)
		g.add("sync")
		g.addCommand(g.pick("resume standby|failover standby"))
	case 3:
		g.addCommand("exclude standby " + g.pick("events|"+topic))
		g.addWork(2)
		g.add("sync")
	case 4:
		g.addCommand(g.pick("failover|promote") + " standby events")
		g.add("remove events")
		g.add("sync")
		g.addWork(2)
	default:
		g.addOutage()
	}
}

// generateSequence returns the steps for a seed. The first one describes the clusters.
func generateSequence(seed uint64) []string {
	const minSteps = 25
	g := &generator{rng: rand.New(rand.NewPCG(seed, 0))}
	g.steps = []string{"start " + g.pick("2|2|2|3|3|2 replicated")}
	if seed%4 == 2 { // This draws no random number, so that the saved seeds keep their steps.
		g.steps[0] += " idle"
	}
	for len(g.steps) < minSteps {
		g.addWork(2)
		g.addIncident()
	}
	if seed%5 == 1 { // This draws no random number either.
		return withDrillCommits(g.steps, seed%3 == 0)
	}
	if seed%4 == 3 && seed != 355 { // Interruptions count requests, so a saved seed must not get another topic.
		return withSchemas(g.steps)
	}
	return g.steps
}

// withDrillCommits gives a group a backlog in the primary, and makes it read the copy before each failover
// and promotion.
func withDrillCommits(steps []string, isShare bool) []string {
	commit := "commit"
	if isShare {
		commit = "commit share"
	}
	result := []string{steps[0], commit, "produce orders", "sync"}
	for _, line := range steps[1:] {
		if strings.HasPrefix(line, "failover") || strings.HasPrefix(line, "promote") {
			result = append(result, commit+" standby")
		}
		result = append(result, line)
	}
	return result
}

// shrink returns a subsequence that still fails, and no longer does without any one step but the first.
func shrink(steps []string, fails func([]string) bool) []string {
	for size := max(1, len(steps)/4); ; size = max(1, size/2) {
		before := len(steps)
		for end := len(steps); end > 1; end = min(end-size, len(steps)) {
			if shorter := slices.Delete(slices.Clone(steps), max(1, end-size), end); fails(shorter) {
				steps = shorter
			}
		}
		if size == 1 && len(steps) == before {
			return steps
		}
	}
}

// runModel returns the model after a sequence, and its first violation or nil.
func runModel(t *testing.T, steps []string, isLive bool) (m *model, violation error) {
	t.Run("run", func(t *testing.T) {
		m = newModel(t)
		m.isLive = isLive
		violation = m.run(steps)
	})
	return m, violation
}

// checkSequence runs a sequence. A thorough check races the sync tasks and shrinks a failure.
func checkSequence(t *testing.T, steps []string, isThorough bool) {
	t.Parallel()
	m, violation := runModel(t, steps, isThorough)
	if violation == nil {
		return
	}
	ran := steps[:min(m.stepCount, len(steps))]
	t.Errorf("violation: %v\n-model.steps '%s'\n%s", violation, strings.Join(ran, "; "), m.describe())
	if isThorough {
		ran = shrink(ran, func(steps []string) bool {
			_, violation := runModel(t, steps, isThorough)
			return violation != nil
		})
		t.Errorf("shrunk: -model.steps '%s'", strings.Join(ran, "; "))
	}
}

func TestModelGeneratedSequences(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	seeds := testtier.Sized[uint64]{CI: 40, Endurance: 1000}.Get(t)
	isThorough := testtier.AtLeast(t, testtier.Release)
	for seed := *modelFirst; seed < *modelFirst+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkSequence(t, generateSequence(seed), isThorough) })
	}
}

// TestModelSavedSeeds runs generated sequences that reach rare states, each named after the defect
// that it detects.
func TestModelSavedSeeds(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	t.Parallel()
	for name, seed := range map[string]uint64{
		"failback log start":        45,
		"promote after drill":       8,
		"purge before checkpoint":   355,
		"exclusion drops deny":      60,
		"empty source removes ACLs": 284,
	} {
		t.Run(name, func(t *testing.T) { checkSequence(t, generateSequence(seed), false) })
	}
}

// remedySequences end with a rejected command, whose recommendations must make progress.
var remedySequences = map[string]string{
	"a deleted source":              "start 2; remove events; delete standby remedy",
	"a paused and deleted source":   "start 2; pause standby events; remove events; delete standby remedy",
	"unfreezing a deleted source":   "start 2; remove events; sync; unfreeze standby events remedy",
	"a blank source":                "start 2; stop; return blank; delete standby remedy",
	"a source that is a copy":       "start 3; promote standby reverse; delete third remedy",
	"a chain of mirrors":            "start 3; promote standby events; delete third remedy",
	"a successor without mirror":    "start 3; delete standby remedy; promote reverse third remedy",
	"a source with an empty mirror": "start 3; stop standby; return standby empty; create; failback third remedy",
	"a stopping second standby": "start 3; failover third drill orders interrupt=16; failover standby; " +
		"failback third remedy",
	"a failback to a frozen topic": "start 2; promote standby reverse; promote standby events; " +
		"failback events remedy",
}

// TestModelSavedSequences runs shrunk sequences that have found defects.
func TestModelSavedSequences(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	t.Parallel()
	sequences := map[string]string{
		"promote after a partial failback": "start 2; failover standby; produce output; failback standby orders; " +
			"promote standby reverse remedy",
		"resync of a deleted source": "start 2; remove events; sync; resync standby events remedy",
		"retention during a resync": "start 2; retention events short; sync; failover standby drill events; " +
			"produce standby events; resync standby events",
		"purge after retention on a follower": "start 2 replicated; retention events short; sync; purge events",
		"deletion before a failover": "start 2; remove events; sync; stop; node standby; failover standby; " +
			"return standby; failback standby; sync",
		"output deleted after a drill": "start 2; failover standby drill output; remove standby output; sync; " +
			"process; sync; failover standby",
		"group that has read the copy": "start 2; commit; commit share; produce orders; sync; commit standby; " +
			"commit share standby; sync; stop; node standby; failover standby",
		"share consumer that has read the copy": "start 2; commit share; produce orders; sync; acknowledge standby; " +
			"stop; failover standby",
		"schemas through a failover and a failback": "start 2 schemas; register; sync; register; stop; " +
			"failover standby; register; return standby; register standby; failback standby; sync; " +
			"promote standby reverse; register; register standby; sync",
		"schemas on two successors": "start 3 schemas; register; sync; register; stop; failover third; " +
			"register third; failover standby; register",
		"schemas after a rollback of all disks": "start 2 schemas; backup; register; sync; stop; return restore; " +
			"register",
		"schemas after a failover and a rollback": "start 2 schemas; backup; register; sync; stop; " +
			"failover standby; register; return standby restore; register standby; failback standby remedy; sync",
		"checkpoint during an interrupted failover": "start 2; failover standby drill orders interrupt=16; process trim",
		"rerun of a failover after a checkpoint": "start 2; failover standby drill output interrupt=16; " +
			"produce output; sync; failover standby",
		"promote after a failover of a diverged copy": "start 2; backup; process trim; stop; return restore; " +
			"process trim; failover standby output; delete standby remedy",
		"promote after a drill and a shorter restore": "start 2; backup; produce output; produce output; sync; " +
			"failover standby drill output; purge standby output; stop; return restore; produce output; " +
			"promote standby remedy",
		"promote after a drill and an incomparable restore": "start 2; backup; produce output; sync; " +
			"failover standby drill output; purge standby output; stop; return restore; produce output; promote standby",
		"promote after a drill has aborted a transaction": "start 2; begin; sync; failover standby drill output; end; " +
			"promote standby remedy",
		"promote of an excluded and recreated topic": "start 2; failover standby drill events; " +
			"exclude standby events; recreate events; produce events; promote standby",
		"promote of a stopping and recreated topic": "start 2; failover standby drill events interrupt=16; " +
			"recreate events; produce events; promote standby",
		"failover after the deletion of a copy": "start 2; remove standby events; failover standby remedy live",
		"deletion of a copy during an outage": "start 2; stop; remove standby events; node standby; sync; " +
			"failover standby",
		"promote of a diverged copy that was just resumed": "start 2; backup; produce output; sync; " +
			"pause standby output; stop; return restore; produce output; promote standby remedy",
		"new topic between topic rounds": "start 2; remove events; sync; remove standby events; sync; sync; " +
			"recreate events; produce events; sync checkpoint; failover standby",
		"second standby": "start 3; failover standby; produce orders; sync; failback third; failover third",
		"blank source": "start 2; pause standby; produce orders; stop; return blank; resume standby; sync; " +
			"failover standby",
	}
	for name, steps := range remedySequences {
		sequences["remedy for "+name] = steps
	}
	if *modelSteps != "" {
		isThorough := testtier.AtLeast(t, testtier.Release)
		t.Run("flag", func(t *testing.T) { checkSequence(t, strings.Split(*modelSteps, "; "), isThorough) })
	}
	for name, steps := range sequences {
		t.Run(name, func(t *testing.T) { checkSequence(t, strings.Split(steps, "; "), false) })
	}
}

func TestShrinkKeepsOnlyNecessarySteps(t *testing.T) {
	steps := strings.Fields("start a b c d e f g h i j k")
	got := shrink(steps, func(s []string) bool { return slices.Contains(s, "b") && slices.Contains(s, "j") })
	if want := []string{"start", "b", "j"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
