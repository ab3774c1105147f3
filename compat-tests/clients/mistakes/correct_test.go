package mistakes

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"testing"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// libraryUse is a correct application that a driver runs. By default, the group billing reads the topic orders.
type libraryUse struct {
	correctApplication
	libraries []string // The default is all.
	inRelease string   // The library with which it runs below the endurance level, if any.
}

var libraryUses = map[string]libraryUse{
	"broadcast": {inRelease: franzGo, correctApplication: correctApplication{
		readers: []string{"orders billing", "orders mail"},
		start: func(a *application) { // The groups share one client ID.
			a.consumer(nil)
			a.consumer(args{"group": "mail"})
		},
	}},
	"default-ids": {inRelease: librdkafka, correctApplication: correctApplication{
		topics: []string{"orders:2", "payments"}, inputs: []string{"orders", "payments"},
		readers: []string{"orders billing", "orders mail", "payments ledger"},
		start: func(a *application) {
			a.id = ""
			a.consumer(nil)
			a.consumer(args{"group": "mail", "commit": "next"})
			a.consumer(args{"group": "ledger", "topic": "payments"})
		},
	}},
	"table": {correctApplication: correctApplication{
		start: func(a *application) { // It reads everything at each start.
			a.run("topic alter orders -c cleanup.policy=compact --allow-data-loss")
			a.consumer(args{"commit": "none"}).await("received", 2).close()
			a.consumer(args{"commit": "none"}).await("received", 2)
		},
	}},
	"uncompacted-table": {correctApplication: correctApplication{
		start: func(a *application) {
			a.consumer(args{"commit": "none"}).await("received", 2)
			// KafkaJS does not name itself, so the broker must assume that it fetches ahead too.
			a.mayFetchAhead = a.library == librdkafka || a.library == kafkaJS
			a.awaitLine("billing +(caught up|unknown)")
		},
	}},
	"slow": {correctApplication: correctApplication{
		start: func(a *application) { a.consumer(args{"commit": "next", "handlerMs": "2500"}) },
	}},
	"latest": {correctApplication: correctApplication{
		start: func(a *application) {
			a.consumer(args{"start": "latest"}).await("received", 1)
			a.skipsRecords = true
		},
	}},
	"rolling": {inRelease: kafkaJS, correctApplication: correctApplication{
		topics: []string{"orders:4"},
		start: func(a *application) {
			instances := []*client{a.consumer(nil).await("received", 1), a.consumer(nil).await("assigned", 1)}
			for _, old := range instances {
				a.consumer(nil).await("assigned", 1)
				old.close()
			}
		},
	}},
	"pausing": {inRelease: franzGo, correctApplication: correctApplication{
		stalls: []string{"orders billing"},
		start: func(a *application) {
			c := a.consumer(args{"commit": "next"}).await("received", 2)
			c.must("pause", nil)
			a.resume = func() { c.must("resume", nil) }
		},
	}},
	"assigning": {libraries: []string{java, librdkafka}, inRelease: librdkafka, correctApplication: correctApplication{
		start: func(a *application) { a.consumer(args{"assign": "true"}) },
	}},
	"assigning-table": {libraries: []string{java, librdkafka}, correctApplication: correctApplication{
		readers: []string{"orders app"},
		start:   func(a *application) { a.consumer(args{"assign": "true", "commit": "none"}) },
	}},
	"kip848": {libraries: []string{java, librdkafka}, correctApplication: correctApplication{
		topics: []string{"orders:4"},
		start: func(a *application) {
			a.consumer(args{"protocol": "consumer"}).await("received", 1)
			a.consumer(args{"protocol": "consumer"}).await("assigned", 1)
		},
	}},
}

// with returns the application for a library.
func (u libraryUse) with(name, library string) correctApplication {
	c := u.correctApplication
	c.name = name + "-" + library
	c.library = library
	c.isInRelease = u.inRelease == library
	if c.topics == nil {
		c.topics = []string{"orders"}
	}
	if c.inputs == nil {
		c.inputs = []string{"orders"}
	}
	if c.readers == nil {
		c.readers = []string{"orders billing"}
	}
	return c
}

func correctApplications() []correctApplication {
	all := slices.Concat(frameworks, documentedPrograms)
	for _, name := range slices.Sorted(maps.Keys(libraryUses)) {
		use := libraryUses[name]
		for _, library := range libraries {
			if use.libraries == nil || slices.Contains(use.libraries, library) {
				all = append(all, use.with(name, library))
			}
		}
	}
	return all
}

// TestCorrectApplications runs many applications at once, regardless of -parallel, because they mostly wait.
func TestCorrectApplications(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	const maxRunning = 32
	slots := make(chan struct{}, maxRunning)
	drivers := map[string]func() driver{"": func() driver { return nil }}
	for _, library := range libraries {
		drivers[library] = sync.OnceValue(func() driver { return startDriver(t, library) })
	}

	var all sync.WaitGroup
	for _, c := range correctApplications() {
		if !c.isInRelease && !testtier.IncludesCell(t, testtier.Endurance) {
			continue
		}
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(c.name, func(t *testing.T) {
				prereq.Need(t, cmp.Or(c.needs, prereq.Langs))
				observe(t, c, drivers[c.library]())
			})
		})
	}
	all.Wait()
}
