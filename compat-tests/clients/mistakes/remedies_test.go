package mistakes

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// remedies holds the suggested commands whose effect the mistakes do not show; see runRemedies for the others.
var remedies = map[string]func(a *application){
	"reset of a share group": func(a *application) {
		a.useDevelopmentBroker()
		a.fillTopic("tea")
		join := func() *kgo.Client {
			worker, err := kgo.NewClient(kgo.SeedBrokers(a.Addr), kgo.ShareGroup(a.group), kgo.ConsumeTopics(a.topic))
			require.NoError(a, err)
			a.Cleanup(worker.Close)
			return worker
		}
		worker := join()
		go worker.PollFetches(a.Context())
		command := a.awaitCommand("group reset")
		worker.Close()
		a.run(command)
		worker = join()
		ctx, cancel := context.WithTimeout(a.Context(), waitTimeout)
		defer cancel()
		require.Equal(a, 1, worker.PollFetches(ctx).NumRecords())
	},
	"reset of a commit beyond the end": func(a *application) {
		a.useDevelopmentBroker()
		a.fillTopic(framed, framed)
		offsets := kadm.Offsets{}
		offsets.AddOffset(a.topic, 0, 3, -1)
		committer, err := kadm.NewOptClient(kgo.SeedBrokers(a.Addr))
		require.NoError(a, err)
		require.NoError(a, committer.CommitAllOffsets(a.Context(), a.group, offsets))
		committer.Close() // A reset is refused while it could commit again.
		a.run(a.awaitCommand("group reset"))
		a.requireNoFinding()
		a.producer(nil).must("send", nil) // It has offset 2, which the group would have skipped.
		c := a.consumer(args{"commit": "next"}).await("received", 1)
		require.Equal(a, 1, c.must("received", nil))
	},
	"removal of a disconnected member": func(a *application) {
		a.useDevelopmentBroker()
		successor := replaceKilledConsumer(a)
		command := a.awaitCommand("group remove-member")
		require.Zero(a, successor.must("assigned", nil))
		a.run(command)
		successor.await("assigned", 1)
	},
	"flag for disconnected members": func(a *application) {
		a.useDevelopmentBroker("--expire-disconnected-members")
		replaceKilledConsumer(a).await("assigned", 1)
	},
	"trace in a notice": func(a *application) {
		a.useDevelopmentBroker()
		a.fillTopic(framed, unframed)
		a.consumer(args{"decode": "true", "commit": "next"})
		notice := regexp.MustCompile(`is not moving.* See: minikafka (.*)`)
		a.awaitLogLine(notice.String())
		require.Contains(a, a.run(notice.FindStringSubmatch(a.broker.Log())[1]), "--offset 0 -n 2")
	},
	"help for ACLs": func(a *application) {
		a.useOwnBroker()
		a.fillTopic(framed)
		a.run("acl allow ANONYMOUS describe --group " + a.group)
		c := a.consumer(nil)
		require.Regexp(a, `allow +Allow a user`, a.run(a.awaitCommand("acl")))
		a.run("acl allow ANONYMOUS read --group " + a.group)
		c.await("received", 1)
	},
	"health of a cluster without enough replicas": func(a *application) {
		cluster := brokerproc.StartCluster(a, brokerproc.SingleController(brokerproc.MiniKafka, 2,
			"minikafka.activity.enable=true", "min.insync.replicas=2"))
		a.use(connect(a.T, &brokerproc.SecuredBroker{Broker: cluster.Nodes[0]}))
		_, err := kadm.NewClient(a.client).CreateTopic(a.Context(), 1, 2, nil, a.topic)
		require.NoError(a, err)
		p := a.producer(nil)
		p.must("send", nil)
		stopped := cluster.Nodes[1]
		require.NoError(a, stopped.Stop())
		go p.try("send", nil) //nolint:errcheck // It retries until the test ends.
		report, err := a.command(a.awaitCommand("cluster health"))
		require.Error(a, err, report)
		require.Regexp(a, fmt.Sprintf(`(?i)broker %d\b`, stopped.ID), report)
		a.Log(report)
	},
}

func TestSuggestedCommandsHelp(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	for name, test := range remedies {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				test(&application{T: t, driver: startDriver(t, franzGo), id: "app", topic: "orders", group: "billing"})
			})
		})
	}
	all.Wait()
}

// replaceKilledConsumer kills a consumer whose session outlasts the test, and returns its successor.
func replaceKilledConsumer(a *application) *client {
	a.fillTopic(framed)
	settings := args{"timeoutMs": fmt.Sprint(3 * waitTimeout.Milliseconds()), "commit": "next"}
	a.consumer(settings).await("received", 1)
	a.driver.kill()
	a.driver = startDriver(a.T, franzGo)
	return a.consumer(settings)
}

// awaitCommand waits until the summary suggests a command that starts with prefix, and returns its arguments.
func (a *application) awaitCommand(prefix string) string {
	a.Helper()
	command := regexp.MustCompile("minikafka (" + prefix + ".*)")
	return strings.TrimSuffix(command.FindStringSubmatch(a.awaitLine(command.String()))[1], ".")
}

var (
	suggestedCommand = regexp.MustCompile(`(?m)^(?:    |  Remedy: ).*: minikafka (.*)$`)
	stuckOffset      = regexp.MustCompile(`.*offset (\d+)(?:[;,]| was sent)`) // A repeated record is named last.
)

// runRemedies runs the commands that a summary suggests, and checks that each has the promised effect.
func (a *application) runRemedies(summary string) {
	for _, match := range suggestedCommand.FindAllStringSubmatch(summary, -1) {
		switch command := match[1]; {
		case strings.HasPrefix(command, "group reset"):
			a.stop()
			a.run(command)
			a.consumer(nil).await("received", 1)
		case strings.HasPrefix(command, "group remove-member"):
			a.run(command)
			a.awaitLine("no members")
		case strings.HasPrefix(command, "consume"):
			offset := stuckOffset.FindStringSubmatch(summary)
			require.NotNil(a, offset, summary)
			require.Contains(a, a.run(command), `"offset":`+offset[1]+",")
		default:
			a.Errorf("no test for the effect of minikafka %s", command)
		}
	}
}
