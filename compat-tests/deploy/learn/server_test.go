package learn

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"minikafka/internal/testutil/prereq"
)

const serverPagePath = "../../../docs/operations/server.md"

// serverPage runs the sections of "Run one server" from a laptop that has a development broker's data.
type serverPage struct {
	t     *testing.T
	shell *shell
	text  string
}

// openServerPage provides the hosts with a script of testdata. The shell gets the given namespaces in addition to
// its own mounts and network.
func openServerPage(t *testing.T, script, hosts string, namespaces ...string) *serverPage {
	s := openShell(t, slices.Concat([]string{"unshare", "--mount", "--net"}, namespaces, []string{"bash"})...)
	s.toTestPorts, s.toGuidePorts = strings.NewReplacer(), strings.NewReplacer()
	t.Log(s.run(t, fmt.Sprintf(`testdata='%s' hosts='%s'; . "$testdata/%s"; . "$testdata/laptop.sh"`,
		absPath(t, "testdata"), hosts, script)))
	return &serverPage{t, s, readFile(t, serverPagePath)}
}

// openServerPageInContainers boots systemd in a container for each host.
func openServerPageInContainers(t *testing.T, hosts string) *serverPage {
	prereq.Need(t, prereq.Root, prereq.Podman, prereq.Langs, prereq.Schemas)
	// The shell cannot build the image, because its network namespace reaches no package mirror.
	build := exec.CommandContext(t.Context(), "../../../packaging/systemd-image.sh", "localhost/minikafka-debian:13")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("failed to build the hosts' image: %v\n%s", err, output)
	}
	return openServerPage(t, "containers.sh", hosts)
}

// runSections runs the commands between each heading and the next one.
func (p *serverPage) runSections(headings ...string) {
	p.t.Helper()
	for _, heading := range headings {
		_, section, _ := strings.Cut(p.text, "# "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n##")
		steps := parseSteps(section)
		if len(steps) == 0 {
			p.t.Fatalf("%s has no commands under %q", serverPagePath, heading)
		}
		p.shell.runSteps(p.t, serverPagePath+"#"+heading, steps)
	}
}

// expect runs a command that is not on the page, and checks that its output contains want.
func (p *serverPage) expect(command, want string) {
	p.t.Helper()
	if output := p.shell.run(p.t, command); !strings.Contains(output, want) {
		p.t.Fatalf("command\n  %s\noutput:\n%s\nwant: %s", command, output, want)
	}
}

// awaitScheduledBackup waits for the first scheduled backup, which must not follow the deletion of the topic.
func (p *serverPage) awaitScheduledBackup(dir string) {
	p.t.Helper()
	p.expect("until ssh kafka1 minikafka backup list --url "+dir+" | grep 'complete.*scheduled'; do sleep 0.5; done",
		"scheduled")
}

// checkInstallation checks what the page promises besides the output of its commands.
func (p *serverPage) checkInstallation() {
	p.t.Helper()
	const asShop = " --command-config prod/client/java.properties"
	const curl = "curl -sS --cacert prod/client/ca.pem "
	p.expect("minikafka consume orders -o value", "from-laptop")
	p.expect("minikafka trace", "billing")
	p.expect("minikafka schema list", "notes-value")
	p.expect("minikafka topic create other"+asShop, "Authorization failed")
	p.expect("KAFKA_USERNAME=admin KAFKA_PASSWORD=weak minikafka topic list"+asShop, "authentication")
	p.expect(curl+`-u "shop:$KAFKA_PASSWORD" -w '%{http_code}' https://kafka1:8081/subjects`, "200")
	p.expect(curl+`-w '%{http_code}' https://kafka1:8081/subjects`, "401")
	p.expect(curl+`-w '%{http_code}' https://kafka1:8443/api/v1/topics`, "401")
	p.expect(curl+`--oauth2-bearer "$(cat prod/prometheus/metrics-token)" https://kafka1:8443/metrics`,
		"minikafka_health")
	p.expect("ssh kafka1 \"stat -c '%a %U %G' /etc/minikafka/secrets/* | uniq | xargs -I _ echo [_]\"",
		"[640 root minikafka]")
	p.expect("ssh kafka1 stat -c %a /etc/default/minikafka", "600")
}

// linkDataDir makes the data directory a symbolic link, as on a host with a data disk.
func (p *serverPage) linkDataDir() {
	p.t.Helper()
	p.expect("ssh kafka1 'mkdir /var/lib/disk && ln -sv /var/lib/disk /var/lib/minikafka'", "->")
}

// runApplications saves and runs the page's Java and Python programs.
func (p *serverPage) runApplications() {
	p.t.Helper()
	cache := absPath(p.t, "../../.cache")
	for _, app := range []struct{ language, file, command string }{
		{"java", "Shop.java", "CLASSPATH='" + cache + "/langs/java/jars/*' java -XX:TieredStopAtLevel=1"},
		{"python", "shop.py", cache + "/schemas/python/bin/python3"},
	} {
		source := regexp.MustCompile("(?s)```" + app.language + "\n(.*?)```").FindStringSubmatch(p.text)[1]
		p.shell.run(p.t, "cat >"+app.file+" <<'EOF'\n"+source+"EOF")
		p.expect(app.command+" "+app.file, "Wrote ")
	}
}

func TestServerPageWithoutSystemd(t *testing.T) {
	prereq.Need(t, prereq.Root)
	t.Parallel()
	p := openServerPage(t, "localhost.sh", "kafka1", "--pid", "--fork", "--kill-child", "--mount-proc")
	p.linkDataDir()

	// The script changes nothing on another host, or if it would override the administrator's flags.
	p.expect("minikafka generate server far --hosts 192.0.2.1; scp minikafka far kafka1:; "+
		"ssh kafka1 'install minikafka /usr/local/bin/; sh far/192.0.2.1/install.sh'", "does not have that address")
	p.expect("echo SERVER_FLAGS=--log-level=debug >/etc/default/minikafka; "+
		"ssh kafka1 sh far/192.0.2.1/install.sh --behind-nat", "sets SERVER_FLAGS of your own")
	p.expect(": >/etc/default/minikafka; ls /etc/minikafka", "No such file")

	// This wrapper tries to create a user without a login whenever the script has the temporary node running.
	p.shell.run(t, `cat >/usr/local/sbin/minikafka <<'EOF'
#!/bin/sh
[ "$1 $2" != 'user create' ] ||
  echo x | /usr/local/bin/minikafka user create intruder -b 127.0.0.1:19092 >>/var/log/intruder.log 2>&1
exec /usr/local/bin/minikafka "$@"
EOF
chmod 755 /usr/local/sbin/minikafka`)
	p.runSections("Install", "Log in", "Connect an application")
	p.expect("echo users: $(minikafka user list | cut -d ' ' -f 1)", "users: USER admin node shop\n")
	p.expect("cat /var/log/intruder.log", "SASL")
	p.awaitScheduledBackup("/var/backups/minikafka")
	p.runSections("Back up", "Restore a deleted topic", "Upgrade")
	p.checkInstallation()

	// A second run changes nothing, and neither other data nor other secrets replace the server's.
	p.expect("scp prod/kafka1 minikafka-data kafka1:; ssh kafka1 sh kafka1/install.sh", "Cluster is healthy")
	p.expect("ssh kafka1 sh kafka1/install.sh minikafka-data", "already has topics")
	p.expect("minikafka generate server other --hosts kafka1; scp other kafka1:; ssh kafka1 sh other/kafka1/install.sh",
		"belongs to another installation")

	p.expect("minikafka user delete node", "the nodes authenticate to each other as this user")

	// Replacing topics needs --start-over, unless they are all internal.
	p.expect("ssh kafka1 sh kafka1/install.sh --start-over", "Cluster is healthy")
	p.expect("ls /var/lib/disk.old.*", "orders-0")
	p.expect("minikafka schema register other-value note.avsc; ls /var/lib/disk", "_schemas-0")
	p.expect("ssh kafka1 sh kafka1/install.sh minikafka-data", "Moved the previous data")
	p.expect("minikafka consume orders -o value", "from-laptop")
	p.expect("minikafka cluster health --wait 1m", "Cluster is healthy")
}

func TestServerPageUnderSystemd(t *testing.T) {
	p := openServerPageInContainers(t, "kafka1")
	p.linkDataDir()
	p.runSections("Install", "Log in", "Connect an application")
	p.runApplications()
	p.awaitScheduledBackup("/var/backups/minikafka")
	p.runSections("Back up", "Restore a deleted topic", "Upgrade")
	p.expect("reset_hosts; minikafka cluster health --wait 2m", "Cluster is healthy")
	p.checkInstallation()
}

func TestServerPageOnThreeHosts(t *testing.T) {
	p := openServerPageInContainers(t, "kafka1 kafka2 kafka3")
	p.text = strings.ReplaceAll(p.text, "/var/backups/minikafka", "/mnt/shared/minikafka")
	p.runSections("Three hosts", "Log in", "Replicate the development data", "Connect an application")
	p.runApplications()
	p.awaitScheduledBackup("/mnt/shared/minikafka")
	p.runSections("Back up", "Restore a deleted topic", "Upgrade three hosts")
	p.expect("scp prod/kafka3 kafka2:; ssh kafka2 sh kafka3/install.sh", "does not have that address")
	p.expect("ssh kafka2 sh kafka3/install.sh --behind-nat", "is not that of node 3")
	const awaitHealth = "; minikafka cluster health --wait 4m"
	p.expect("reset_hosts"+awaitHealth, "Cluster is healthy: 3 brokers")
	p.expect("create kafka1; scp minikafka prod/kafka1 kafka1:; "+
		"ssh kafka1 'install minikafka /usr/local/bin/ && sh kafka1/install.sh && "+
		"minikafka health --config /etc/minikafka/server.properties --wait 2m'"+awaitHealth,
		"Cluster is healthy: 3 brokers")
	p.checkInstallation()
}
