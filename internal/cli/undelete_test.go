package cli

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin/restore"
	"minikafka/internal/admin/undelete"
)

const retainDeletedTopics = "minikafka.deleted.topic.retention.ms=3600000"

func TestMain(m *testing.M) {
	undeleteHintTimeout = time.Minute // Commands would omit their hints on a busy host.
	m.Run()
}

func TestDeleteAndUndeleteCommands(t *testing.T) {
	t.Parallel()
	b := startBroker(t, retainDeletedTopics)
	s := newTestCLI(t, b.Addr)
	for _, step := range [][2]string{
		{"topic undelete orders", `no broker has a deleted topic "orders".*\nstatus 4`},
		{"topic create orders other", "Created"},
		{"produce orders tea", ""},
		{"topic delete orders", `^Deleted topic orders.\n.* restore it with: minikafka topic undelete orders\n$`},
		{"topic list --deleted", `\norders +\S{22} +1 +1 .* complete\n$`},
		{"topic list --deleted oth", `STATE\n$`},
		{"topic list --deleted -o json", `"complete": true`},
		{"topic undelete orders --id x", `invalid topic ID "x".*\nstatus 2`},
		{"topic undelete orders --as other --dry-run", `would restore 1 topic`},
		{"produce other milk", ""},
		{"topic undelete orders --as other", `never overwrites.*\nstatus 1`},
		{"topic undelete orders --dry-run", `would restore 1 topic`},
		{"topic show orders", `status 4`},
		{"topic undelete orders", `Restored 1 topic`},
		{"consume orders", `"offset":0,.*"value":"tea"`},
		{"topic delete orders other", `topic list --deleted\n$`},
		{"topic undelete orders", `(?s)deleted 2 times.*--id=.*--id=.*status 2`},
		{"topic undelete other orders --as x", `apply to one topic, but 2 are named\nstatus 2`},
		{"topic undelete typo other orders", `(?s)deleted 2 times.*no broker has a deleted topic "typo".*status 2`},
		{"topic show other", `status 4`},
		{"topic delete orders --dry-run", `does not exist.*\nstatus 4`},
		{"topic delete orders --id x", `applies only to --deleted\nstatus 2`},
		{"topic delete orders --immediate", `use --deleted\nstatus 4`},
		{"topic create orders", "Created"},
		{"topic delete orders --deleted --dry-run", `^(Would remove .*\n){2}$`},
		{"topic delete orders other --deleted", `^(Removed .*\n){3}$`},
		{"topic delete orders --deleted", `status 4`},
		{"topic delete orders --deleted --if-exists", `^$`},
		{"topic delete orders --immediate", `^Deleted topic orders.\n$`},
	} {
		require.Regexp(t, step[1], s.run("", strings.Fields(step[0])...), step[0])
	}
	remaining, err := filepath.Glob(filepath.Join(b.Dir, "*-delete"))
	require.NoError(t, err)
	require.Empty(t, remaining)
}

func TestDeletedTopicCommandsReportBrokerThatIsDown(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 2, retainDeletedTopics)
	s := newTestCLI(t, c.Node(1).Addr)
	require.Contains(t, s.run("", "topic", "create", "a", "b", "-p", "2"), "Created")
	c.StopNode(2)
	for _, step := range [][2]string{
		{"topic delete a", `^Deleted topic a.\n[^\n]*\n$`},
		{"topic list --deleted", `(?s)incomplete: partition \d: no replica .*broker 2.*status 3`},
		{"topic undelete a", `(?s)start or repair broker 2.*--allow-incomplete\nstatus 1`},
		{"topic undelete a --allow-incomplete", `(?s)^.*Restored 1 topic.*warning: partition \d: no replica[^\n]*\n$`},
		{"topic delete b --immediate", `(?s)some of its files may remain.*broker 2.*--deleted --id=.*status 3`},
	} {
		require.Regexp(t, step[1], s.run("", strings.Fields(step[0])...), step[0])
	}
}

func TestCommandsAccountForIncompleteUndelete(t *testing.T) {
	t.Parallel()
	b := startBroker(t, retainDeletedTopics)
	s := newTestCLI(t, b.Addr)
	for _, command := range []string{"topic create orders", "produce orders tea", "topic delete orders"} {
		require.NotContains(t, s.run("", strings.Fields(command)...), "status")
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer client.Close()
	interrupt := func(as string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		names := []string{"orders"}
		source, err := undelete.Prepare(ctx, client, undelete.Options{Names: names, Restore: restore.Options{
			As: as,
			OnProgress: func(p restore.Progress) {
				if p.Phase == restore.Copying {
					cancel()
				}
			},
		}})
		require.NoError(t, err)
		defer source.Close(ctx, false)
		plan, err := restore.NewPlan(ctx, client, source, source.Options)
		require.NoError(t, err)
		require.ErrorIs(t, plan.Run(ctx), context.Canceled)
	}
	interrupt("abandoned")
	interrupt("resumed")
	for _, step := range [][2]string{
		{"topic list resumed", `restore incomplete\n$`},
		{"produce resumed tea -X delivery.timeout.ms=1000", `Its restore started at .* is not complete`},
		{"topic purge resumed", `Its restore started at .* is not complete`},
		{"topic delete orders --deleted", `is the source of topic abandoned.*\nstatus 1`},
		{"topic delete abandoned", `repeat that restore to get all records\n$`},
		{"topic undelete orders --as resumed", `handled by the first run.\n$`},
		{"topic list resumed", `ok\n$`},
		{"topic delete orders --deleted", `^Removed`},
	} {
		require.Regexp(t, step[1], s.run("", strings.Fields(step[0])...), step[0])
	}
}

func TestDeletionAndDecommissionSayWhatCannotBeUndeleted(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 2, retainDeletedTopics, "offsets.topic.num.partitions=1",
		"offsets.topic.replication.factor=1")
	s := newTestCLI(t, c.Node(1).Addr)
	for _, step := range [][2]string{
		{"topic create single -p 2 -r 1", "Created"},
		{"topic create replicated -r 2", "Created"},
		{"topic create gone -c file.delete.delay.ms=0", "Created"},
		{"topic delete gone replicated", `have not kept the data of gone,.*\nThe brokers keep the data`},
		{"apply -f - --prune --allow-data-loss", `restore it with: minikafka topic undelete single\n$`},
		{"broker decommission 2 --max-disk 100", `restore those that you need first: single\n`},
	} {
		const stateFile = "{version: 1, scope: {prefixes: [single]}, topics: {single2: {partitions: 1}}}\n..."
		require.Regexp(t, step[1], s.run(stateFile, strings.Fields(step[0])...), step[0])
	}
}
