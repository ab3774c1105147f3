package server

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/security"
)

// loginMechanism is the SASL mechanism that the banner and the ready line suggest. Every client supports it,
// whereas SCRAM fails with librdkafka before 2.6.1.
const loginMechanism = security.Plain

// printDevBanner adds the control API to the banner. v holds the first node's configs.
func (s *devFlags) printDevBanner(brokers []*broker.Broker, v *config.Values, control string) {
	if control != "" {
		program := os.Args[0]
		if s.inContainer { // The control API listens only on the container's loopback interface.
			program = "docker exec " + s.containerName() + " minikafka"
		}
		command := program + " inject kill-node 1"
		if control != localhostAddress(defaultControlPort) {
			command += " --control-url " + controlURL(control)
		}
		s.notes = append(s.notes, "To simulate an outage: "+command+" (see inject --help for more events)")
	}
	dirs := config.Get(v, config.LogDirs)
	if s.hasNodeDirs {
		dirs = []string{s.dataDir}
	}
	s.printBanner(brokers, v, dirs, s.notes)
}

// printBanner prints the addresses of the started nodes, the notes, the clients' settings and commands to try.
// v holds the first node's configs.
func (s *serverFlags) printBanner(brokers []*broker.Broker, v *config.Values, dirs, notes []string) {
	var nodes []bannerNode
	var bootstrap, nodeLines, mappings, bound []string
	for i, b := range brokers {
		n := s.describeNode(b, v, i)
		nodes = append(nodes, n)
		bootstrap = append(bootstrap, n.address)
		nodeLines = append(nodeLines, fmt.Sprintf("  node %d is listening on %s%s", i+1, n.address, n.urls))
		mappings = append(mappings, n.mappings...)
		if n.bound != "" {
			bound = append(bound, n.bound)
		}
	}
	servers := strings.Join(bootstrap, ",")
	lines := []string{"Mini Kafka is listening on " + servers + ", data in " + strings.Join(dirs, ", ")}
	if len(nodes) == 1 {
		lines[0] += nodes[0].urls
	} else {
		lines = append(lines, nodeLines...)
	}
	if len(mappings) > 0 { // A container cannot see which of its ports are published.
		lines = append(lines, "On the container's host, these addresses need "+strings.Join(mappings, " "))
	}
	if len(bound) > 0 {
		lines = append(lines, "That is the address for clients. The broker is bound to "+strings.Join(bound, ", ")+".")
	}
	lines = append(lines, notes...)
	lines = append(lines, s.securityNotes(servers)...)

	flags := ""
	if servers != "localhost:9092" { // The CLI connects there by default.
		flags = " -b " + servers
	}
	caFile := ""
	if s.authority != nil {
		caFile = s.authority.file
	}
	flags += s.clientFlags(caFile)
	program := os.Args[0]
	if s.inContainer {
		program = "docker exec -i " + s.containerName() + " minikafka"
	}
	trace := ""
	if config.Get(v, config.ActivityEnable) {
		trace = "\nTo see who reads each topic, and where the records stop:\n  " + program + " trace" + flags + "\n"
	}
	s.output.stderr.Flush(fatalFlushTimeout) // A terminal shows the banner last.
	_, _ = fmt.Fprintf(s.output.stdout, `
%[1]s

Try in another terminal:
  echo hello | %[2]s produce greetings%[3]s
  %[2]s consume greetings%[3]s
%[4]s
Press Ctrl-C to stop.
`, strings.Join(lines, "\n"), program, flags, trace)
}

// bannerNode holds the addresses of a node. In a container, they are those for the container's host.
type bannerNode struct {
	address  string   // The host:port of the first listener.
	bound    string   // The address of that listener's socket, if the listener advertises another host or port.
	urls     string   // The text that names the schema registry and the console.
	mappings []string // The -p options of docker run that the addresses need.
}

// differingAddress returns the address of a socket, which may be nil, unless host and port are known to denote it.
// It resolves no name. It returns "" in a container, whose own addresses do not help a client on the host.
func (s *serverFlags) differingAddress(socket *net.TCPAddr, host string, port int) string {
	if socket == nil || s.inContainer {
		return ""
	}
	isSameHost := host == socket.IP.String() || (isLoopbackHost(host) && socket.IP.IsLoopback())
	if isSameHost && port == socket.Port {
		return ""
	}
	return socket.String()
}

// describeNode returns the addresses of the node at a zero-based index. v holds the first node's configs.
func (s *serverFlags) describeNode(b *broker.Broker, v *config.Values, index int) bannerNode {
	n := bannerNode{address: "localhost:9092"}
	publish := func(hostPort, containerPort int) {
		n.mappings = append(n.mappings, fmt.Sprintf("-p 127.0.0.1:%d:%d", hostPort, containerPort))
	}
	if endpoints := b.Endpoints(); len(endpoints) > 0 {
		e := endpoints[0]
		host, port := e.Host, int(e.Port)
		listeners, _ := config.Listeners(v) // The node has bound them.
		isAutomatic := func(l config.Listener) bool { return l.Name == e.Listener && l.AutoAdvertise }
		if s.inContainer && slices.ContainsFunc(listeners, isAutomatic) {
			host, port = s.publishedAddress(e.Listener, port)
		}
		n.address = net.JoinHostPort(host, strconv.Itoa(port))
		bound, isTCP := b.BoundAddress(e.Listener).(*net.TCPAddr)
		if s.inContainer && isTCP && isLoopbackHost(host) {
			publish(port, bound.Port)
		}
		n.bound = s.differingAddress(bound, host, port)
	}

	addURL := func(name, address string) {
		u, err := url.Parse(address)
		if address == "" || err != nil {
			return
		}
		if s.inContainer {
			port, _ := strconv.Atoi(u.Port())
			hostPort := port
			if port == containerConsolePort+index*httpPortStep {
				hostPort = consolePort + index*httpPortStep
			}
			publish(hostPort, port)
			u.Host = net.JoinHostPort("127.0.0.1", strconv.Itoa(hostPort))
		}
		n.urls += ", " + name + " on " + u.String()
	}
	// A request through a published port counts as remote, because another host could have sent it.
	needsTLS := s.loginName != "" && s.authority == nil
	needsLogin := s.loginName == "" && s.authority != nil
	if !s.inContainer || !needsTLS {
		addURL("schema registry", b.SchemaRegistryURL())
	}
	if !s.inContainer || (!needsTLS && !needsLogin) {
		addURL("console", b.HTTPURL())
	}
	return n
}

// containerName returns the container's ID, which Docker and Podman use as the default host name, or a placeholder.
func (s *serverFlags) containerName() string {
	if name := lookupEnv(s.environ, "HOSTNAME"); regexp.MustCompile(`^[0-9a-f]{12}$`).MatchString(name) {
		return name
	}
	return "CONTAINER"
}

// clientProtocol returns the security.protocol that --tls and --user require, or "" without them.
func (s *serverFlags) clientProtocol() string {
	switch {
	case s.authority != nil && s.loginName != "":
		return "SASL_SSL"
	case s.authority != nil:
		return "SSL"
	case s.loginName != "":
		return "SASL_PLAINTEXT"
	}
	return ""
}

// clientFlags returns the -X flags of the CLI and kcat, each after a space. The password is a placeholder,
// because the output of a broker is often collected.
func (s *serverFlags) clientFlags(caFile string) (flags string) {
	add := func(name, value string) { flags += " -X " + name + "=" + humanize.ShellQuote(value) }
	if protocol := s.clientProtocol(); protocol != "" {
		add("security.protocol", protocol)
	}
	if s.authority != nil {
		add("ssl.ca.location", caFile)
	}
	if s.loginName != "" {
		add("sasl.mechanism", loginMechanism)
		add("sasl.username", s.loginName)
		add("sasl.password", "PASSWORD")
	}
	return flags
}

// securityNotes returns the lines of the banner with the client settings that --tls and --user require.
func (s *serverFlags) securityNotes(servers string) (lines []string) {
	if s.loginName != "" {
		lines = append(lines, "Log in as "+s.loginName+", with its password in place of PASSWORD. Clients use "+
			s.clientProtocol()+" with "+s.loginMechanisms+".")
	}
	if s.hasDefaultACLRules {
		lines = append(lines, s.loginName+" is a super user. Other users may do only what an ACL allows.")
	}
	if len(s.grantedLogins) > 0 {
		lines = append(lines, "A further --user starts with ACLs for all topics, groups and transactional IDs; "+
			"see minikafka acl list.")
	}
	switch protocol := s.clientProtocol(); {
	case protocol == "SASL_PLAINTEXT" && s.inContainer:
		lines = append(lines, "To log in to the console and the schema registry from the container's host, add --tls.")
	case protocol == "SSL" && s.inContainer:
		lines = append(lines,
			"To use the console from the container's host, run minikafka dev --tls --user NAME:PASSWORD.")
	case s.loginName != "":
		lines = append(lines, "The console and the schema registry take the same name and password.")
	}
	if s.authority == nil {
		return lines
	}

	caFile := s.authority.file
	if s.inContainer {
		lines = append(lines, "", "Clients use TLS. Copy the CA certificate out of the container:",
			"  docker cp "+s.containerName()+":"+humanize.ShellQuote(caFile)+" .")
		caFile = caFileName
	} else {
		lines = append(lines, "", "Clients use TLS, with the CA certificate in "+caFile)
	}
	lines = append(lines,
		"kcat, whose -X settings also work in other librdkafka clients:",
		"  kcat -L -b "+servers+s.clientFlags(caFile),
		"Java:",
		"  bootstrap.servers="+servers,
		"  security.protocol="+s.clientProtocol(),
		"  ssl.truststore.type=PEM",
		"  ssl.truststore.location="+filepath.ToSlash(caFile)) // A backslash is an escape in a properties file.
	if s.loginName != "" {
		login := security.JAASEntry{
			Module:  plainLoginModule,
			Options: map[string]string{"username": s.loginName, "password": "PASSWORD"},
		}
		lines = append(lines, "  sasl.mechanism="+loginMechanism, "  sasl.jaas.config="+login.String())
	}
	return lines
}
