package docker

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func TestDocumentedCommands(t *testing.T) {
	prereq.Need(t, prereq.Podman, prereq.Kcat)
	if brokerproc.Isolate(t, brokerproc.Sandbox) {
		runDocumentedCommands(t, startEngine(t, false))
	}
}

func TestDocumentedCommandsOnDockerEngine(t *testing.T) {
	prereq.Need(t, prereq.Docker, prereq.Podman, prereq.Kcat)
	if brokerproc.Isolate(t, brokerproc.Sandbox) {
		runDocumentedCommands(t, startEngine(t, true))
	}
}

func runDocumentedCommands(t *testing.T, e *engine) {
	blocks := documentedBlocks(t)
	for _, b := range blocks {
		t.Run(strings.TrimSuffix(filepath.Base(b.page), ".md"), func(t *testing.T) {
			e.writeFile(t, "compose.yaml", b.composeFile)
			e.runBlock(t, b.commands)
		})
	}
	t.Run("README clients", func(t *testing.T) { e.checkReadmeClients(t, blocks[0]) })
	t.Run("TLS banner", func(t *testing.T) { e.checkTLSBanner(t, blocks) })
	if !e.isDocker {
		return // podman does not relay IPv6 to a container that has only IPv4, and has no BuildKit.
	}
	t.Run("README with IPv6", func(t *testing.T) {
		text, err := os.ReadFile(filepath.Join(repository, "docs/guides/docker.md"))
		require.NoError(t, err)
		mapping := regexp.MustCompile(`-p '\[::1\]:\S+'`).FindString(string(text))
		require.NotEmpty(t, mapping)
		i := slices.IndexFunc(blocks[0].commands, func(c string) bool { return classify(c) == startsBroker })
		e.setIPv6(t, true)
		e.runBlock(t, []string{strings.Replace(blocks[0].commands[i], " -p ", " "+mapping+" -p ", 1)})
	})
	t.Run("both port variables", e.checkGatewayPortIsNeeded)
	t.Run("BuildKit and CRLF", func(t *testing.T) {
		// Git for Windows has this setting by default. Only the index is checked out, without unstaged changes.
		e.run(t, "git -C '"+e.root+"' -c core.autocrlf=true checkout-index --all --prefix=\"$PWD/windows/\"")
		require.Equal(t, buildsImage, classify(blocks[0].commands[0]))
		e.run(t, "cd windows; DOCKER_BUILDKIT=1 "+blocks[0].commands[0])
		e.checkLayout(t)
		e.runBlock(t, blocks[0].commands[1:])
	})
}

// checkReadmeClients runs the README's kcat commands against `make run` and against the container that
// dockerBlock starts, on a host with and without IPv6.
func (e *engine) checkReadmeClients(t *testing.T, dockerBlock block) {
	const rounds = 4 // kcat picks one of a name's addresses at random.
	kcatBlock := func(page string) string {
		text, err := os.ReadFile(filepath.Join(repository, page))
		require.NoError(t, err)
		match := regexp.MustCompile("(?s)```sh\n([^`]*kcat [^`]*)```").FindSubmatch(text)
		require.NotNil(t, match, "%s has no kcat commands", page)
		return string(match[1])
	}
	commands := kcatBlock("README.md")
	require.Equal(t, commands, kcatBlock("README.zh.md"))
	i := slices.IndexFunc(dockerBlock.commands, func(c string) bool { return classify(c) == startsBroker })

	e.writeFile(t, "hosts", "127.0.0.1 localhost "+e.run(t, "hostname")+"\n::1 localhost\n")
	e.run(t, "mount --bind hosts /etc/hosts")
	defer e.run(t, "umount /etc/hosts")
	defer e.setIPv6(t, false)
	for _, hasIPv6 := range []bool{false, true} {
		e.setIPv6(t, hasIPv6)
		for _, broker := range []string{"make run", "container"} {
			t.Run(fmt.Sprintf("%s, IPv6=%t", broker, hasIPv6), func(t *testing.T) {
				if broker == "container" {
					defer e.removeContainers(t)
					e.awaitBanner(t, e.run(t, dockerBlock.commands[i]))
				} else {
					e.startHostBroker(t, "minikafka --data-dir '"+t.TempDir()+"'")
					e.run(t, "minikafka health --wait 120s")
				}
				for round := 1; round <= rounds; round++ {
					require.Equal(t, round, strings.Count(e.run(t, commands), "hello"))
				}
			})
		}
	}
}

// checkTLSBanner starts the documented container with --tls and --user, and follows its banner.
func (e *engine) checkTLSBanner(t *testing.T, blocks []block) {
	defer e.removeContainers(t)
	i := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.commands[0], "--tls --user") })
	require.GreaterOrEqual(t, i, 0)
	start := strings.Replace(blocks[i].commands[0], "docker run", "docker run -e KAFKA_JMX_PORT=9101", 1)
	id := e.run(t, start)
	banner := strings.ReplaceAll(e.awaitBanner(t, id), "PASSWORD", "secret")
	require.Contains(t, e.run(t, "docker logs "+id+" 2>&1"), "variables=KAFKA_JMX_PORT")

	commands := regexp.MustCompile(`(?m)^  (docker|kcat|echo) .*$`).FindAllString(banner, -1)
	require.Len(t, commands, 5)
	require.Contains(t, e.run(t, "rm -f tls-ca.pem\n"+strings.Join(commands, "\n")), `"value":"hello"`)

	console := regexp.MustCompile(`console on (https://\S+)`).FindStringSubmatch(banner)
	require.NotNil(t, console, banner)
	const curl = "curl -fsS --cacert tls-ca.pem -b cookies -c cookies "
	e.run(t, curl+`-H 'Content-Type: application/json' -d '{"user":"alice","password":"secret"}' `+
		console[1]+"/api/v1/session")
	require.Contains(t, e.run(t, curl+console[1]+"/api/v1/topics"), "greetings")
}

// awaitBanner returns the standard output of a container, once it has the banner.
func (e *engine) awaitBanner(t *testing.T, id string) string {
	return e.run(t, "for _ in $(seq 1200); do out=$(docker logs "+id+" 2>/dev/null); "+
		`if [[ $out = *Ctrl-C* ]]; then echo "$out"; exit; fi; sleep 0.1; done; exit 1`)
}

// checkGatewayPortIsNeeded verifies the guide's reasons for a separate port for host.docker.internal.
func (e *engine) checkGatewayPortIsNeeded(t *testing.T) {
	defer e.removeContainers(t)
	const client = "docker run --rm --add-host host.docker.internal:host-gateway " + image
	id := e.run(t, "docker run -d -p 127.0.0.1:29092:9092 -p 172.17.0.1:9092:9092 -p 172.17.0.1:19092:19092 "+
		"-e MINIKAFKA_HOST_PORT=29092 -e MINIKAFKA_GATEWAY_PORT=19092 "+image)
	e.run(t, "docker exec "+id+" minikafka health --wait 120s")
	e.checkClients(t, client, "gateway", "host.docker.internal:19092")
	checkFromHost(t, "127.0.0.1", "29092", "")

	e.run(t, client+" sh -c '! nc -z -w 5 host.docker.internal 29092'")
	other := e.run(t, "docker run -d "+image+" sleep infinity")
	pid := e.run(t, "docker inspect -f '{{.State.Pid}}' "+other)
	require.Contains(t, e.run(t, "nsenter -n -t "+pid+" kcat -L -b 172.17.0.1:9092"), "127.0.0.1:29092")
}

// runBlock runs and checks commands, and then removes their containers.
func (e *engine) runBlock(t *testing.T, commands []string) {
	defer e.removeContainers(t)
	for _, command := range commands {
		kind := classify(command)
		needsDocker := kind == buildsImage || strings.HasPrefix(command, "docker compose ")
		if needsDocker && !e.isDocker {
			// The base images cannot be pulled, and podman runs health checks only under systemd.
			t.Log("left to the test on Docker Engine:", command)
			continue
		}
		t.Log(command)
		switch kind {
		case consumes, runsComposeService:
			require.Contains(t, e.run(t, command), "hello")
		case runsSeededService:
			e.run(t, "cp '"+e.root+"'/examples/seed/{seed.sh,products.jsonl} .")
			require.Contains(t, e.run(t, command), "cake")
		case startsHostBroker:
			e.startHostBroker(t, strings.TrimSuffix(command, "&"))
		case printsHelp:
			examples := parseBlocks("", e.run(t, command))
			require.Len(t, examples, 1)
			e.runBlock(t, examples[0].commands)
		case startsBroker:
			e.checkBroker(t, e.run(t, command), command)
		case buildsImage:
			out := e.run(t, "cd '"+e.root+"'; "+command)
			if proxy := regexp.MustCompile(`GOPROXY=(\S+)`).FindStringSubmatch(command); proxy != nil {
				require.Contains(t, out, "downloading from "+proxy[1])
			}
			e.checkLayout(t)
		case loadsImage:
			e.run(t, "ln -f release.tar "+strings.Fields(command)[3]+"; "+command)
		case startsCompose:
			e.run(t, command)
			e.run(t, "docker compose cp minikafka-1:/etc/kafka/secrets/cluster/client.properties .")
			const client = " t --command-config client.properties"
			require.Contains(t, e.run(t, "echo hello | minikafka produce"+client+"; minikafka consume"+client), "hello")
		case testsGroup:
			e.run(t, "docker run -d --name minikafka -e KAFKA_MINIKAFKA_HTTP_TEST_API_ENABLE=true "+image)
			e.run(t, "docker exec minikafka minikafka health --wait 120s")
			// No application runs, which only the test API can tell.
			withoutTerminal := strings.Replace(command, " -it ", " ", 1) + " --yes 2>&1 || true"
			require.Contains(t, e.run(t, withoutTerminal), "group billing does not exist")
		case unknown:
			t.Fatal("add this command to classify")
		case plain, stopsCompose:
			// The host may be overloaded.
			e.run(t, strings.Replace(command, "health --wait 10s", "health --wait 120s", 1))
			if strings.HasPrefix(command, "docker tag ") {
				e.checkLayout(t)
			}
		}
	}
}

// checkLayout checks the owners and modes in the image, which builders set differently.
func (e *engine) checkLayout(t *testing.T) {
	for want, paths := range map[string]string{
		"0:0 755":  "/etc /home /mnt /opt /usr /usr/local/bin /var /var/lib /var/log",
		"0:0 1777": "/tmp",
		"1000:0 775": "/bitnami /etc/confluent/docker /etc/kafka /home/appuser /kafka /opt/kafka /tmp/kafka-logs " +
			"/var/lib/kafka /var/lib/redpanda/data /var/log/kafka",
		"1000:0 777": "/var/lib/kafka/data",
	} {
		out := e.run(t, "docker run --rm --network none "+image+" stat -c '%u:%g %a %n' "+paths)
		for line := range strings.Lines(out) {
			require.True(t, strings.HasPrefix(line, want+" "), "want %s, got %s", want, line)
		}
	}
}

var portMapping = regexp.MustCompile(`-p '?(?:(\S+):)?(\d+)(?:-(\d+))?:(\d+)`)

// checkBroker produces and consumes in each way that the container with the given ID should allow. command
// has started it.
func (e *engine) checkBroker(t *testing.T, id, command string) {
	e.run(t, "docker exec "+id+" minikafka health --wait 120s")
	if e.isDocker {
		e.run(t, "until [ $(docker inspect -f '{{.State.Health.Status}}' "+id+") != starting ]; do sleep 0.5; done")
		require.Equal(t, "healthy", e.run(t, "docker inspect -f '{{.State.Health.Status}}' "+id))
	} else {
		e.run(t, "podman healthcheck run "+id)
	}

	mappings := portMapping.FindAllStringSubmatch(command, -1)
	require.NotEmpty(t, mappings)
	banner := e.awaitBanner(t, id)
	for _, m := range mappings {
		host, address := m[1], m[1]+":"+m[2]
		require.Contains(t, []string{"127.0.0.1", "[::1]", "172.17.0.1"}, host, "a port is open to other hosts")
		switch {
		case m[4] == "8080":
			require.Equal(t, "9580", m[2], "the console's port differs from that of make run")
			require.Contains(t, banner, "console on http://"+address)
			postJSON(t, "http://"+address+"/api/v1/topics", `{"name":"console"}`)
			postJSON(t, "http://"+address+"/api/v1/topics/console/messages", `{"value":"from the console"}`)
			require.Contains(t, e.run(t, "docker exec "+id+" minikafka consume console"), "from the console")
		case m[4] == "8081":
			require.Contains(t, banner, "schema registry on http://"+address)
			postJSON(t, "http://"+address+"/subjects/s/versions", `{"schema":"\"string\""}`)
		case host != "172.17.0.1": // The block's own commands use the port for host.docker.internal.
			checkFromHost(t, host, m[2], m[3])
		}
	}

	e.checkClients(t, "docker exec "+id, "inside", "localhost:9092")
	if strings.Contains(command, "--nodes") {
		e.checkClients(t, "docker run --rm --network container:"+id+" "+image, "other", "127.0.0.1:9092")
		return
	}
	// Docker publishes the ports on the network whose name sorts first, which must remain the original one.
	e.run(t, "docker network create zz; docker network connect --alias broker zz "+id)
	e.checkClients(t, "docker run --rm --network zz "+image, "other", "broker:9092")
	e.run(t, "docker network disconnect zz "+id+"; docker network rm zz")
}

// checkClients produces and consumes with the minikafka command and with the kafka-* tools. launcher runs a
// program in a container.
func (e *engine) checkClients(t *testing.T, launcher, topic, bootstrap string) {
	script := fmt.Sprintf(`echo cli | minikafka produce %[1]s -b %[2]s
		echo tool | kafka-console-producer.sh --topic %[1]s --bootstrap-server %[2]s
		minikafka consume %[1]s -b %[2]s -f "%%s\n"
		kafka-console-consumer --topic %[1]s --bootstrap-server %[2]s --from-beginning --max-messages 2`,
		topic, bootstrap)
	require.Equal(t, "cli\ntool\ncli\ntool", e.run(t, launcher+" sh -ec '"+script+"'"))
}

// checkFromHost checks that the brokers advertise 127.0.0.1 with the published ports, and consumes a record
// from each in a group. lastPort is empty for a single port.
func checkFromHost(t *testing.T, host, firstPort, lastPort string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	topic := "host" + strconv.Itoa(len(host)) // The topic differs for IPv4 and IPv6.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(host+":"+firstPort), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumerGroup(topic), kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
	)
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)

	first, _ := strconv.Atoi(firstPort)
	last, _ := strconv.Atoi(lastPort)
	var want, got []string
	for port := first; port <= max(first, last); port++ {
		want = append(want, "127.0.0.1:"+strconv.Itoa(port))
	}
	for len(got) < len(want) { // The health check waits only for the first node.
		brokers, err := admin.ListBrokers(ctx)
		require.NoError(t, err, "the brokers were %v", got)
		got = nil
		for _, b := range brokers {
			got = append(got, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
		}
		time.Sleep(50 * time.Millisecond)
	}
	require.ElementsMatch(t, want, got)

	_, err = admin.CreateTopic(ctx, int32(len(want)), 1, nil, topic)
	require.NoError(t, err)
	for partition := range want {
		require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(partition)}).FirstErr())
	}
	client.AddConsumeTopics(topic)
	for consumed := 0; consumed < len(want); {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		consumed += fetches.NumRecords()
	}
}

// postJSON sends a request as a page from the same origin would, and requires success.
func postJSON(t *testing.T, url, body string) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Close = true // The next container has the same address.
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Origin", "http://"+req.Host)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s: %s", url, text)
}
