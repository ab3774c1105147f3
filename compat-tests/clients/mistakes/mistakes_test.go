package mistakes

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// outcome is what the broker says about a mistake.
type outcome struct {
	rule string // The rule of a finding about the application's client ID.
	log  string // A regular expression for a line of the log.
	// state and text must be in the summary for the application's client ID, in that order. Either may be empty.
	state explain.State
	text  string
	// topicNote is in the output of "topic show".
	topicNote string
	// other is the result for the documentation if there is nothing else.
	other string
}

// invisible is a mistake that has no finding.
var invisible = outcome{other: "invisible"}

func finding(rule string) outcome { return outcome{rule: rule} }

func state(s explain.State, text string) outcome { return outcome{state: s, text: text} }

func fact(text string) outcome { return outcome{text: text} }

// rejected is a rejection whose log line matches pattern.
func rejected(pattern string) outcome { return outcome{rule: "rejected", log: pattern} }

func (o outcome) String() string {
	var parts []string
	if o.rule != "" {
		parts = append(parts, "`"+o.rule+"`")
	}
	if o.state != "" {
		parts = append(parts, "`"+string(o.state)+"`")
	}
	if text := o.text + o.topicNote; text != "" {
		parts = append(parts, `"`+text+`"`)
	}
	if o.log != "" {
		parts = append(parts, "log")
	}
	return cmp.Or(strings.Join(parts, ", "), o.other)
}

// mistake is a row of README.md.
type mistake struct {
	number, name string
	want         outcome
	except       map[string]outcome // By library.
	// exits is true if the application exits, and so needs its own driver. A JVM for it is started
	// only from the release level on.
	exits bool
	make  func(a *application)
}

func (m *mistake) outcome(library string) outcome { return cmp.Or(m.except[library], m.want) }

// A value in the schema registry's format starts with the magic byte 0.
const framed, unframed = "\x00\x00\x00\x00\x01tea", `{"item":"tea"}`

var mistakes = []mistake{
	{
		number: "1a", name: "Wrong advertised address, producer",
		want: outcome{log: "has not connected to the advertised address"},
		make: func(a *application) {
			advertiseClosedPort(a)
			a.sendInBackground(nil)
		},
	},
	{
		number: "1b", name: "Wrong advertised address, consumer",
		want: outcome{log: "has not connected to the advertised address"},
		make: func(a *application) {
			advertiseClosedPort(a)
			a.consumer(nil)
		},
	},
	{
		number: "2a", name: "TLS only in the client",
		want: outcome{log: "the client uses TLS, but this listener does not"},
		make: func(a *application) { a.sendInBackground(args{"security": "SSL"}) },
	},
	{
		number: "2b", name: "TLS only in the broker",
		want: outcome{log: "the client does not use TLS, but this listener requires it"},
		make: func(a *application) { a.sendInBackground(args{"bootstrap": a.SASLSSLAddr}) },
	},
	{
		number: "3", name: "A new producer for each record", want: fact("writers have closed"),
		make: func(a *application) {
			a.createTopic(a.topic, 1)
			for range 20 {
				p := a.producer(nil)
				p.must("send", nil)
				p.close()
			}
		},
	},
	{
		number: "4", name: "SASL not turned on", want: rejected("SASL.*clientId=app-4 "),
		make: func(a *application) { a.sendInBackground(args{"bootstrap": a.SASLPlaintextAddr}) },
	},
	{
		number: "5", name: "Wrong SASL mechanism", want: rejected("PLAIN.*clientId=app-5 "),
		make: func(a *application) {
			a.sendInBackground(args{"bootstrap": a.SASLPlaintextAddr, "security": "SASL_PLAINTEXT"})
		},
	},
	{
		number: "6", name: "No ACL for the group", want: rejected("lacks the ACL READ on GROUP billing-6"),
		make: func(a *application) {
			a.fillTopic(framed)
			acl := kadm.NewACLs().Groups(a.group).Allow("User:ANONYMOUS").AllowHosts("*").
				Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)
			_, err := kadm.NewClient(a.client).CreateACLs(a.Context(), acl)
			require.NoError(a, err)
			a.consumer(nil)
		},
	},
	{
		number: "7a", name: "Record above the topic's limit", want: rejected("MESSAGE_TOO_LARGE topic=orders-7a"),
		make: func(a *application) {
			a.createTopic(a.topic, 1, "max.message.bytes=1000")
			a.producer(nil).mustFail("send", args{"size": "2000"})
		},
	},
	{
		number: "7b", name: "Record above the client's limit", want: invisible,
		except: map[string]outcome{kafkaJS: rejected("MESSAGE_TOO_LARGE topic=orders-7b")},
		make: func(a *application) {
			a.createTopic(a.topic, 1)
			a.producer(nil).mustFail("send", args{"size": "2000000"})
		},
	},
	{
		number: "8", name: "No key on a compacted topic", want: rejected("INVALID_RECORD topic=orders-8 .*key"),
		make: func(a *application) {
			a.createTopic(a.topic, 1, "cleanup.policy=compact")
			a.producer(nil).mustFail("send", nil)
		},
	},
	{
		number: "9a", name: "Timestamp in seconds", want: finding("timestamp-in-seconds"),
		make: func(a *application) {
			a.createTopic(a.topic, 1)
			a.producer(nil).must("send", args{"timestamp": fmt.Sprint(time.Now().Unix())})
		},
	},
	{
		number: "9b", name: "Timestamp in microseconds", want: rejected("INVALID_TIMESTAMP topic=orders-9b"),
		make: func(a *application) {
			a.createTopic(a.topic, 1)
			a.producer(nil).mustFail("send", args{"timestamp": fmt.Sprint(time.Now().UnixMicro())})
		},
	},
	{
		number: "10", name: "Three replicas on one broker",
		want: rejected("INVALID_REPLICATION_FACTOR topic=orders-10"),
		make: func(a *application) { a.newClient(nil).mustFail("createTopic", args{"replicas": "3"}) },
	},
	{
		number: "11", name: "Exit without flush, while a consumer waits",
		want: state(explain.CaughtUp, "flush"), exits: true,
		make: func(a *application) {
			a.fillTopic()
			_, err := a.producer(args{"lingerMs": "10000"}).try("send", args{"exit": "true"})
			require.ErrorIs(a, err, errExited)
			a.driver = startDriver(a.T, franzGo)
			a.consumer(nil)
		},
	},
	{
		number: "12", name: "Libraries hash keys differently", want: outcome{topicNote: "default partitioners"},
		make: func(a *application) {
			a.createTopic(a.topic, 8)
			key := args{"key": "customer-1"}
			partition := a.producer(nil).must("send", key)
			other := librdkafka // It alone hashes with CRC-32.
			if a.library == librdkafka {
				other = franzGo
			}
			a.driver = startDriver(a.T, other)
			require.NotEqual(a, partition, a.producer(nil).must("send", key))
		},
	},
	{
		number: "13", name: "A new group starts at the latest offset",
		want: state(explain.CaughtUp, "started at the end"),
		make: func(a *application) {
			a.fillTopic(framed, framed)
			a.consumer(args{"start": "latest"})
		},
	},
	{
		number: "14", name: "Expecting `earliest` to replay",
		want: state(explain.CaughtUp, "resumed at its committed offsets"),
		make: func(a *application) {
			a.fillTopic(framed, framed)
			a.consumer(args{"commit": "next"}).await("received", 2).close()
			a.consumer(nil)
		},
	},
	{
		number: "15", name: "Misspelled topic", want: state(explain.NoTopic, "it means orders"),
		except: map[string]outcome{
			java: state(explain.CaughtUp, "writes to orders"), kafkaJS: state(explain.CaughtUp, "writes to orders"),
		},
		make: func(a *application) {
			a.fillTopic(framed)
			a.consumer(args{"topic": "ordres-15"})
		},
	},
	{
		number: "16", name: "Giving up before the join ends",
		want: state(explain.NoReader, "ended before any fetch"),
		make: func(a *application) {
			a.useOwnBroker("group.initial.rebalance.delay.ms=12000")
			a.fillTopic(framed)
			if a.library == kafkaJS { // It would start again by itself if its process continued.
				a.driver = startDriver(a.T, kafkaJS)
				defer a.driver.kill()
			}
			c := a.consumer(args{"timeoutMs": "12000"})
			a.awaitEvent("joined")
			c.close()
		},
	},
	{
		number: "17", name: "Poison record", want: state(explain.NotMoving, "fails or hangs on it"),
		except: map[string]outcome{
			java: state(explain.NotMoving, "cannot decode"), franzGo: state(explain.NotMoving, "cannot decode"),
		},
		make: func(a *application) {
			a.fillTopic(framed, framed, unframed, framed)
			a.consumer(args{"decode": "true", "commit": "next"})
		},
	},
	{
		number: "18", name: "Committing the last offset, not the next",
		want: state(explain.NotMoving, "instead of the next"),
		make: func(a *application) {
			a.fillTopic(framed, framed, framed)
			a.consumer(args{"commit": "last"})
		},
	},
	{
		number: "19", name: "Never committing", want: fact("has not committed"),
		make: func(a *application) {
			a.fillTopic(framed, framed)
			a.consumer(args{"commit": "none"})
		},
	},
	{
		number: "20", name: "Committing before the work is done", want: invisible,
		make: func(a *application) {
			a.fillTopic(framed)
			settings := args{"handlerMs": "280000", "commit": "early"}
			if a.library == librdkafka { // It does so by default.
				settings["commit"] = "auto"
			}
			c := a.consumer(settings)
			a.awaitEvent("committed orders-20-0 at 1")
			require.Zero(a, c.must("received", nil))
		},
	},
	{
		number: "21", name: "More consumers than partitions", want: fact("1 of 2 members has no partition"),
		make: func(a *application) {
			a.fillTopic(framed)
			a.consumer(nil)
			a.consumer(nil)
		},
	},
	{
		number: "22", name: "The handler is too slow", want: finding("poll-timeout"),
		except: map[string]outcome{librdkafka: fact("takes longer than"), kafkaJS: finding("session-timeout")},
		make: func(a *application) {
			a.fillTopic(framed, framed, framed)
			settings := args{"timeoutMs": "4000", "handlerMs": "7000", "commit": "next"}
			a.consumer(settings)
			if a.library == franzGo { // It has no poll timeout, and only misses a rebalance.
				a.awaitEvent("fetched")
				a.consumer(settings)
			}
		},
	},
	{
		number: "23", name: "Exit without closing the consumer",
		want: state(explain.NoReader, "disconnected without leaving"), exits: true,
		make: func(a *application) {
			a.fillTopic(framed)
			a.consumer(args{"timeoutMs": "8000", "commit": "next"}).await("received", 1)
			a.driver.kill()
		},
	},
	{
		number: "24", name: "One group ID for different subscriptions",
		want: fact("subscribe to different topics"),
		make: func(a *application) {
			a.fillTopic(framed)
			a.createTopic("payments-24", 1)
			a.consumer(nil)
			a.consumer(args{"topic": "payments-24"})
		},
	},
	{
		number: "25", name: "No assignor in common",
		want: rejected(`INCONSISTENT_GROUP_PROTOCOL group=billing-25 .*an assignor in common`),
		make: func(a *application) {
			a.fillTopic(framed)
			other, err := kgo.NewClient(kgo.SeedBrokers(a.Addr),
				kgo.ConsumerGroup(a.group), kgo.ConsumeTopics(a.topic), kgo.Balancers(kgo.StickyBalancer()))
			require.NoError(a, err)
			a.Cleanup(other.Close)
			require.NoError(a, other.PollFetches(a.Context()).Err())
			a.consumer(nil)
		},
	},
	{
		number: "26", name: "Shared transactional ID",
		want: outcome{rule: "rejected", text: "the same transactional ID"},
		make: func(a *application) {
			a.fillTopic()
			first := beginTransaction(a, nil)
			beginTransaction(a, nil).must("commit", nil)
			first.mustFail("commit", nil)
		},
	},
	{
		number: "27", name: "Reading aborted records", want: fact("was sent 1 aborted record"),
		make: func(a *application) {
			a.fillTopic()
			c := a.consumer(args{"isolation": "read_uncommitted"})
			p := beginTransaction(a, nil)
			c.await("received", 1)
			p.must("abort", nil)
		},
	},
	{
		number: "28a", name: "Transaction left open", want: state(explain.HeldBack, "has been open"),
		make: func(a *application) {
			a.fillTopic()
			beginTransaction(a, args{"transactionTimeoutMs": "600000"})
			a.consumer(nil)
		},
	},
	{
		number: "28b", name: "Transaction left open beyond its timeout", want: finding("transaction-timeout"),
		make: func(a *application) {
			a.fillTopic()
			beginTransaction(a, args{"transactionTimeoutMs": "15000"})
		},
	},
	{
		number: "29", name: "Unknown magic byte", want: state(explain.NotMoving, "fails or hangs on it"),
		except: map[string]outcome{
			java: state(explain.NotMoving, "cannot decode"), franzGo: state(explain.NotMoving, "cannot decode"),
		},
		make: func(a *application) {
			a.fillTopic(unframed, unframed)
			a.consumer(args{"decode": "true"})
		},
	},
	{
		number: "30", name: "Incompatible schema change", want: rejected("error=409 topic=orders .*item"),
		make: registerIncompatibleSchema,
	},
}

// advertiseClosedPort moves the application to a broker that has its topic, and advertises a port on
// which nothing listens. The test must not connect to it, because one client's success silences the hint.
func advertiseClosedPort(a *application) {
	a.useOwnBroker()
	a.fillTopic(framed)
	a.client.Close()
	a.client = nil
	require.NoError(a, a.Stop())
	require.NoError(a, a.Configure(
		"listeners=PLAINTEXT://"+a.Addr, "advertised.listeners=PLAINTEXT://"+brokerproc.MustFreeAddr(a)))
	require.NoError(a, a.broker.Run())
}

// beginTransaction returns a new producer that has sent a record in a transaction.
func beginTransaction(a *application, settings args) *client {
	p := a.producer(args{"transactionalId": a.id}.with(settings))
	p.must("begin", nil)
	p.must("send", nil)
	return p
}

// TestMistakes runs all cells at once, regardless of -parallel, because they mostly wait.
func TestMistakes(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	var all sync.WaitGroup
	for _, library := range libraries {
		all.Go(func() { t.Run(library, func(t *testing.T) { testLibrary(t, library) }) })
	}
	all.Wait()
}

func testLibrary(t *testing.T, library string) {
	b := startBroker(t)
	shared := startDriver(t, library)
	var cells sync.WaitGroup
	run := func(number string, exits bool, test func(a *application)) {
		cells.Go(func() {
			t.Run(number, func(t *testing.T) {
				d := shared
				if exits {
					d = startDriver(t, library)
				}
				test(newApplication(t, b, library, d, number))
			})
		})
	}

	for _, m := range mistakes {
		isExpensive := library == java && (m.exits || m.number == "30") // These start further JVMs.
		if isExpensive && !testtier.IncludesCell(t, testtier.Endurance) {
			continue
		}
		run(m.number, m.exits, func(a *application) {
			m.make(a)
			checkOutcome(a, m.outcome(library))
		})
	}
	run("correct", false, func(a *application) { testCorrectApplication(a, nil) })
	if library == java || library == librdkafka {
		run("correct-kip848", false, func(a *application) { testCorrectApplication(a, args{"protocol": "consumer"}) })
	}
	cells.Wait()
}

func checkOutcome(a *application, want outcome) {
	if want.log != "" {
		a.awaitLogLine(want.log)
	}
	if want.rule != "" {
		a.awaitFinding(want.rule)
	}
	if want.rule != "" || want.text != "" {
		summary := a.awaitLine("(?s)" + string(want.state) + ".*" + regexp.QuoteMeta(want.text))
		a.Log(summary)
		a.runRemedies(summary)
	}
	if want.topicNote != "" {
		require.Contains(a, a.run("topic show "+a.topic), want.topicNote)
	}
	if want == invisible {
		a.requireNoFinding()
	}
}

// testCorrectApplication produces, consumes, rebalances, commits and aborts transactions, idles and closes.
func testCorrectApplication(a *application, settings args) {
	a.createTopic(a.topic, 4)
	sent := 0
	send := func(p *client, n int) {
		for range n {
			sent++
			p.must("send", args{"key": fmt.Sprint("customer-", sent)})
		}
	}
	plain := a.producer(nil)
	send(plain, 8)
	first := a.consumer(settings).await("received", sent)
	second := a.consumer(settings).await("assigned", 1)

	transactional := a.producer(args{"transactionalId": a.id})
	for _, end := range []string{"commit", "abort", "commit"} {
		transactional.must("begin", nil)
		send(transactional, 4)
		transactional.must(end, nil)
	}
	const aborted = 4
	a.await("the committed records", func() bool {
		return first.must("received", nil)+second.must("received", nil) >= sent-aborted
	})
	first.close()
	second.await("assigned", 4)

	a.awaitLine(a.group + " +caught up")
	a.requireNoFinding()
	second.close()
	plain.close()
	transactional.close()
	a.requireNoFinding()
	for line := range strings.Lines(a.broker.Log()) {
		require.NotContains(a, line, "clientId="+a.id+" ")
	}
}

func TestDocumentedResultsMatchTable(t *testing.T) {
	table := "| | Mistake | " + strings.Join(libraries, " | ") + " |\n|---|---|---|---|---|---|\n"
	for _, m := range mistakes {
		table += "| " + m.number + " | " + m.name + " |"
		for _, library := range libraries {
			table += " " + m.outcome(library).String() + " |"
		}
		table += "\n"
	}
	const path = "README.md"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	if !strings.Contains(string(page), table) {
		t.Errorf("%s lacks the table:\n%s", path, table)
	}
}
