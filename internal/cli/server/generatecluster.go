package server

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// hostFlags selects one node of a cluster that is installed directly on hosts.
type hostFlags struct {
	hosts  []string
	nodeID int
}

func (f *hostFlags) register(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.hosts, "hosts", nil,
		"properties and systemd only: host names or IP addresses of the nodes, in node ID order (default kafka1,kafka2,...)")
	flags.IntVar(&f.nodeID, "node-id", 1, "properties only: the node to configure, from 1 to --nodes")
}

// render returns the systemd unit or server.properties of a cluster of combined nodes. It returns
// "" for a single node and for other kinds of file.
func (f *hostFlags) render(kind string, nodes int) (string, error) {
	isHostFile := kind == "systemd" || kind == "properties"
	if nodes == 1 || !isHostFile {
		if len(f.hosts) > 0 || f.nodeID != 1 {
			return "", fmt.Errorf(
				"--hosts and --node-id do not apply to %s with --nodes %d: use properties or systemd with --nodes 3 or 5",
				kind, nodes)
		}
		return "", nil
	}
	hosts := f.hosts
	for i := 1; len(f.hosts) == 0 && i <= nodes; i++ {
		hosts = append(hosts, "kafka"+strconv.Itoa(i))
	}
	invalid := func(host string) bool {
		hasInvalidCharacter := net.ParseIP(host) == nil && strings.ContainsAny(host, ":/@ \t\r\n")
		return host == "" || hasInvalidCharacter
	}
	switch distinct := slices.Compact(slices.Sorted(slices.Values(hosts))); {
	case len(hosts) != nodes || len(distinct) != nodes || slices.ContainsFunc(hosts, invalid):
		return "", fmt.Errorf("invalid --hosts %s: must be %d different host names or IP addresses, without ports",
			strings.Join(hosts, ","), nodes)
	case f.nodeID < 1 || f.nodeID > nodes:
		return "", fmt.Errorf("invalid --node-id %d: must be from 1 to %d", f.nodeID, nodes)
	case kind == "properties":
		return clusterProperties(hosts, f.nodeID), nil
	}
	// The unit is the same on every host; only the installation instructions differ.
	unit, err := generatedFiles.ReadFile("generate/systemd")
	options := fmt.Sprintf(" --nodes %d --hosts %s --node-id N", nodes, strings.Join(hosts, ","))
	header := fmt.Sprintf(
		"# Install this unit on each of the %d hosts, with N from 1 to %[1]d. See docs/operations/deploy.md.\n",
		nodes)
	return header + strings.Replace(string(unit), "generate properties", "generate properties"+options, 1), err
}

func clusterProperties(hosts []string, nodeID int) string {
	voters := make([]string, len(hosts))
	for i, host := range hosts {
		voters[i] = fmt.Sprintf("%d@%s", i+1, net.JoinHostPort(host, "9093"))
	}
	// A host name may resolve to a loopback address on its own host, so only IP addresses are bound.
	host, bind := hosts[nodeID-1], ""
	if net.ParseIP(host) != nil {
		bind = host
	}
	return fmt.Sprintf(`# Mini Kafka node %[1]d of %[2]d. See docs/operations/deploy.md.
node.id=%[1]d
process.roles=broker,controller
controller.quorum.voters=%[3]s

# These listeners are unauthenticated and unencrypted. Restrict them to a trusted network, or see
# docs/operations/security.md for TLS and SASL.
listeners=PLAINTEXT://%[4]s,CONTROLLER://%[5]s
advertised.listeners=PLAINTEXT://%[6]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT

# Health probes, metrics and the web console.
minikafka.http.listeners=%[7]s

# Data directories. They must be owned by the user minikafka.
#log.dirs=/var/lib/minikafka

# Every partition stays writable while one node is down.
default.replication.factor=3
min.insync.replicas=2
offsets.topic.replication.factor=3
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
`, nodeID, len(hosts), strings.Join(voters, ","), net.JoinHostPort(bind, "9092"), net.JoinHostPort(bind, "9093"),
		net.JoinHostPort(host, "9092"), net.JoinHostPort(bind, "8080"))
}
