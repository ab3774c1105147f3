package learn

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// checkouts is a shell in a directory with the checkouts a and b. It has its own network, so the default ports are
// free, and its own process IDs, so its detached brokers end with it.
type checkouts struct {
	t     *testing.T
	shell *shell
}

func openCheckouts(t *testing.T) checkouts {
	t.Parallel()
	prereq.Need(t, prereq.Root)
	s := openShell(t, "unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash")
	s.toTestPorts, s.toGuidePorts = strings.NewReplacer(), strings.NewReplacer()
	c := checkouts{t, s}
	c.must(".", `ip link set lo up; unset KAFKA_LISTENERS XDG_CONFIG_HOME; export HOME=$PWD PATH=$PWD/bin:$PATH
mkdir -p a/src b
broker_pid() {
  for p in /proc/[0-9]*; do
    if [ $p/cwd -ef . ] && grep -qs 'launched-by-[d]etach' $p/cmdline; then echo ${p#/proc/}; fi
  done
}
await_exit() { while [ -e /proc/$1/cwd ] || [ "$(ls /proc/$1/task 2>/dev/null | wc -l)" -gt 1 ]; do sleep 0.02; done; }
address() { (eval "$(minikafka env)"; echo $BOOTSTRAP_SERVERS); }`)
	return c
}

// run returns the output of a command in a directory, which ends with "status N" if the command has failed.
func (c checkouts) run(dir, command string) string {
	c.t.Helper()
	output := c.shell.run(c.t, `cd "${top:=$PWD}"/`+dir+" && {\n"+command+"\n} || echo status $?")
	return regexp.MustCompile(`(?m)^waiting for .*\n`).ReplaceAllString(output, "") // The host may be slow.
}

func (c checkouts) must(dir, command string) string {
	c.t.Helper()
	output := c.run(dir, command)
	require.NotRegexp(c.t, `status \d+\n$`, output, command)
	return output
}

func (c checkouts) expect(dir, command, pattern string) {
	c.t.Helper()
	require.Regexp(c.t, "(?s)"+pattern, c.run(dir, command), command)
}

const (
	detach   = "minikafka dev --detach --topic orders"
	consume  = "minikafka consume orders -o value"
	refusedB = `^the broker of \S+/a is not running, and \S+ is the broker of \S+/b; .*status [13]\n$`
)

func TestScriptsGuideCommands(t *testing.T) {
	c := openCheckouts(t)
	page := readFile(t, "../../../docs/guides/scripts.md")
	blocks := regexp.MustCompile("(?s)```(sh|console)\n(.*?)```").FindAllStringSubmatch(page, -1)
	require.Len(t, blocks, 6)
	output := ""
	for _, block := range blocks {
		if command, want, _ := strings.Cut(block[2], "\n"); block[1] == "console" {
			require.Equal(t, want+"status 1\n", c.run("a", strings.TrimPrefix(command, "$ ")))
			continue
		}
		for line := range strings.Lines(block[2]) {
			output += c.must("a", line)
		}
	}
	require.Regexp(t, `(?s)listening on 127.0.0.1:9092.*\ntea\n.*Stopped the broker`, output)
	c.expect("a", `echo $BOOTSTRAP_SERVERS; head -n 1 .env; head -n 2 kafka.json`,
		`^127.0.0.1:9092\nBOOTSTRAP_SERVERS=127.0.0.1:9092\n{\n  "bootstrapServers": "127.0.0.1:9092",\n$`)
}

func TestTwoCheckoutsKeepTheirRecordsAndPorts(t *testing.T) {
	c := openCheckouts(t)
	c.expect(".", "for dir in a a b b; do (cd $dir; "+detach+" | grep -c 'is listening on') & done | sort; wait",
		`^0\n0\n1\n1\n$`)
	addresses := c.must("a", "minikafka env") + c.must("b", "minikafka env")
	require.Equal(t, 1, strings.Count(addresses, "BOOTSTRAP_SERVERS=127.0.0.1:9092\n"), addresses)
	c.must("a/src", `eval "$(minikafka env)"; minikafka produce orders tea`)
	c.must("b", "minikafka produce orders coffee")
	c.expect("a", consume, "^tea\n$")
	c.expect("b", consume+` -b $BOOTSTRAP_SERVERS; MINIKAFKA_BROKERS=$BOOTSTRAP_SERVERS `+consume, "^tea\ntea\n$")
	c.must("b", "minikafka profile create a -b $BOOTSTRAP_SERVERS")
	c.expect("b", "MINIKAFKA_PROFILE=a "+consume, "^tea\n$")

	c.expect("a", detach+" --tls", "flags differ: --tls; nothing was changed.*status 1\n$")
	c.expect("a", "minikafka dev --detach", "flags differ: .* --topic.*already listening on [^\n]*\n$")
	c.expect("a/src", "minikafka stop && minikafka stop", "^Stopped.*not running.\n$")
	c.expect("a/src", "minikafka env", "not running.*status 3\n$")
	c.expect("b", consume+"; minikafka stop", "^coffee\nStopped")
	c.must("b", detach)
	c.must("a", detach)
	require.Equal(t, addresses, c.must("a", "minikafka env")+c.must("b", "minikafka env"))
}

func TestBrokerInSubdirectoryNamesTheOneThatItHides(t *testing.T) {
	c := openCheckouts(t)
	require.NotContains(t, c.must("a", detach+" && minikafka produce orders tea"), "second broker")
	c.expect("a/src", detach, `this is a second broker, .* that of \S+/a\. .* delete \S+/a/src/minikafka-data`)
	c.expect("a/src", "minikafka stop && rm -r minikafka-data && "+consume, "\ntea\n$")
}

func TestCommandsRefuseProjectThatHasTakenThePort(t *testing.T) {
	for name, endBroker := range map[string]string{
		"stop": detach + " && minikafka stop",
		// The next process gets the broker's ID.
		"kill": detach + ` && pid=$(broker_pid) && kill -9 $pid && await_exit $pid
while [ -e /proc/$pid ]; do sleep 0.02; done
echo $((pid - 1)) >/proc/sys/kernel/ns_last_pid; sleep 600 & [ $! = $pid ]`,
		"reboot": "unshare --pid --fork " + detach, // The kernel kills the broker with its namespace.
	} {
		t.Run(name, func(t *testing.T) {
			c := openCheckouts(t)
			c.must("a", endBroker)
			c.expect("a", consume, `connect to 127.0.0.1:9092.*/a is not running.*dev --detach\nstatus 3\n$`)
			c.expect("b", detach, "listening on 127.0.0.1:9092")
			for _, command := range []string{"produce orders tea", "health", "inject stop-node 1", "migrate check"} {
				c.expect("a", "minikafka "+command, refusedB)
			}
			c.expect("a", `minikafka stop; [ -z "$pid" ] || kill -0 $pid`, "^[^\n]* is not running.\n$")
			c.expect("a", detach, `Port 9092 is now in use, so 2\d+ replaces it`)
			c.must("a", "minikafka health && minikafka produce orders tea")
			c.expect("b", consume, "^$")
		})
	}
}

func TestCommandsRefuseProjectWithDataElsewhere(t *testing.T) {
	for name, start := range map[string]string{
		"outside":        detach + " --data-dir ../data",
		"symbolic link":  "mkdir ../data && ln -s ../data minikafka-data && " + detach,
		"in the project": detach + " --data-dir ../a/data",
	} {
		t.Run(name, func(t *testing.T) {
			c := openCheckouts(t)
			c.must("a", detach+" && minikafka stop")
			c.expect("b", start, "listening on 127.0.0.1:9092")
			for _, command := range []string{"produce orders tea", "inject stop-node 1"} {
				c.expect("a", "minikafka "+command, refusedB)
			}
			c.expect("b", consume, "^$")
		})
	}
}

func TestCommandsPreferListenerOnDefaultPort(t *testing.T) {
	c := openCheckouts(t)
	c.must("a", detach+" --override listeners=PLAINTEXT://localhost:29092,HOST://localhost:9092"+
		" --override listener.security.protocol.map=PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT")
	c.expect("a", "minikafka health && address", "^127.0.0.1:9092\n$")
}

func TestCommandsRefusePortThatNodeHasGivenUp(t *testing.T) {
	c := openCheckouts(t)
	c.must("a", detach+` && minikafka produce orders tea
minikafka consume orders --group g --follow -o value >out 2>err & follower=$!
until grep -q tea out; do sleep 0.02; done
minikafka inject kill-node 1`)
	c.expect("b", detach+" && minikafka produce orders coffee", "listening on 127.0.0.1:9092")
	c.expect("a", "minikafka produce orders milk", "^no node of the broker .*status 3\n$")
	c.expect("a", "minikafka health", "^no node of the broker .*status 1\n$")
	c.expect("a", "sleep 3; kill -9 $follower; wait $follower 2>/dev/null; cat out", "^tea\n$")
	c.expect("b", consume+"; minikafka group list -o json", `^coffee\n\[\]\n$`)
}

func TestProjectSurvivesMoveAndCopy(t *testing.T) {
	c := openCheckouts(t)
	c.must("a", detach+" --tls && minikafka produce orders tea")
	c.must(".", "mv a moved && cp -a moved copy")
	c.expect("moved", consume+"; minikafka env", "^tea\n.*/moved/minikafka-data/tls-ca.pem\n")
	c.expect("copy", "minikafka stop; minikafka produce orders lost", "is not running.*status 3\n$")
	c.must("copy", detach+" --tls && minikafka produce orders coffee")
	c.expect("moved", consume+"; minikafka stop", "^tea\nStopped")
	c.expect("copy", consume, "^tea\ncoffee\n$")
	c.must("copy", "pid=$(broker_pid); mv minikafka-data old; rm -r old; await_exit $pid")
}

func TestLeftoverProjectAllowsAnotherKindOfBroker(t *testing.T) {
	c := openCheckouts(t)
	c.must("a", detach+" --user alice:secret && minikafka stop")
	c.must("b", "minikafka container --data-dir volume --http none >log 2>&1 & minikafka health --wait 1m")
	c.expect("a", "minikafka topic create orders", `^note: using 127.0.0.1:9092, because .*\nCreated[^\n]*\n$`)
	c.expect("a", "minikafka stop && minikafka health", "is not running.\nnote: [^\n]*\n$")
}

func TestHealthIgnoresSettingsOfUnrelatedProcess(t *testing.T) {
	c := openCheckouts(t)
	c.must("b", "minikafka container --data-dir volume --listen 127.0.0.1:9192 >log 2>&1 &\n"+
		"minikafka health --listen 127.0.0.1:9192 --wait 1m")
	c.expect("a", "minikafka health", "^failed to connect to localhost:9092.*status 1\n$")
}

func TestCommandsIgnoreProjectOfAnotherUser(t *testing.T) {
	c := openCheckouts(t)
	c.must("a", detach+" --listen 127.0.0.1:9192 && chown 1234 minikafka-data")
	c.expect("a/src", consume, "^note: .* belongs to another user.*connect to 127.0.0.1:9092.*status 3\n$")
	for _, command := range []string{"minikafka stop", "minikafka env", detach} {
		c.expect("a", command, "belongs to another user.*status 1\n$")
	}
	c.expect("a", "chown 0 minikafka-data && minikafka stop", "^Stopped")
}

func TestCommandsFindSecuredCluster(t *testing.T) {
	c := openCheckouts(t)
	const dir = `"it's \$(touch x) a\\ path"`
	c.must("b", detach+" --schema-registry")
	c.must(".", "mkdir "+dir+`; password='s3cret'\''$(touch x) \'`)
	c.must(dir, detach+` --nodes 3 --tls --schema-registry --user "alice:$password" --user bob:b`)
	c.expect(dir, "stat -c %a minikafka-data/dev.json", "^600\n$")
	c.expect(dir, "grep -ls 's3[c]ret' /proc/[0-9]*/{cmdline,environ} minikafka-data/*",
		"^minikafka-data/dev.json\n(status 2\n)?$")
	const check = `[ "$SASL_PASSWORD" = "$password" ] && [ -f "$SSL_CA_LOCATION" ] && [ ! -e x ]`
	c.must(dir, `(eval "$(minikafka env)" && `+check+`) && minikafka env -o dotenv >.env && . ./.env && `+check)

	c.must(dir, `minikafka health && minikafka produce orders tea && minikafka schema register s - <<<'"int"'`)
	c.expect(dir, "minikafka acl allow eve read --topic t -X sasl.username=bob -X sasl.password=b",
		"(?i)authoriz.*status 1\n$")
	c.expect(dir, "minikafka inject stop-node 1 && minikafka health && "+consume, "^Node 1 is stopped.\ntea\n$")
	c.expect(dir, `minikafka console >out 2>&1 & until [ -s out ]; do sleep 0.02; done; kill $!; cat out`,
		`console for cluster 127.0.0.1:9093,127.0.0.1:9094`)
	c.expect("b", consume+"; minikafka schema list -o json", `^\[\]\n$`)
}

func TestCommandsFindAndStopForegroundBroker(t *testing.T) {
	c := openCheckouts(t)
	c.must("b", detach)
	c.must("a", `minikafka --listen 127.0.0.1:0 --user alice:secret >log 2>&1 & broker=$!
until grep -q Ctrl-C log; do sleep 0.02; done`)
	c.expect("a/src", "minikafka produce orders tea >/dev/null 2>&1; "+consume, "^tea\n$")
	c.expect("a", "minikafka --listen 127.0.0.1:0", "is in use.*To end it, run: minikafka stop\nstatus 1\n$")
	c.expect("a", "minikafka stop && wait $broker && minikafka", "^Stopped.*in use.*dev --detach\nstatus 1\n$")
	c.expect("b", consume, "^$")
}

func TestDetachedBrokerIsIndependentOfItsCaller(t *testing.T) {
	c := openCheckouts(t)
	c.expect("a", detach+" --topic 'no such'", `^failed to start the broker.*no such.*status 1\n$`)
	// cat ends only when no process has the pipe. The signal goes to the caller's process group.
	c.expect("a", "setsid -w sh -c '"+detach+" 2>&1 7>&1 | cat; trap : HUP; kill -HUP 0'", "^Mini Kafka is listening")
	c.expect("b", detach+" --listen 127.0.0.1:9092", "^failed to start the broker.*address already in use.*status 1\n$")
	c.must("a", `minikafka health && head -c 5M /dev/zero >>minikafka-data/dev.log
while [ $(stat -c %s minikafka-data/dev.log) -gt 100000 ]; do sleep 0.02; done; [ -s minikafka-data/dev.log.1 ]`)
}
