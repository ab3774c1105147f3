package server

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"minikafka/broker"
	"minikafka/internal/server/security"
)

// loginMechanism is the SASL mechanism that the banner and the ready line suggest. Every client supports it,
// whereas SCRAM fails with librdkafka before 2.6.1.
const loginMechanism = security.Plain

// printDevBanner adds the control API to the banner. dirs holds the first node's log directories.
func (s *devFlags) printDevBanner(brokers []*broker.Broker, dirs []string, control string) {
	if control != "" {
		curl := "curl -X POST http://" + strings.Replace(control, "localhost", "127.0.0.1", 1)
		if s.inContainer { // The control API listens only on the container's loopback interface.
			curl = "docker exec " + s.containerName() + " " + curl
		}
		s.notes = append(s.notes, "To simulate an outage: "+curl+"/nodes/1/stop (or start)")
	}
	if s.hasNodeDirs {
		dirs = []string{s.dataDir}
	}
	s.printBanner(brokers, dirs, s.notes)
}

// printBanner prints the addresses of the started nodes, the notes, the clients' settings and commands to try.
func (s *serverFlags) printBanner(brokers []*broker.Broker, dirs, notes []string) {
	var bootstrap, nodeLines []string
	for i, b := range brokers {
		address := s.clientAddress(b)
		bootstrap = append(bootstrap, address)
		nodeLines = append(nodeLines, fmt.Sprintf("  node %d is listening on %s%s", i+1, address, s.httpURLs(b)))
	}
	servers := strings.Join(bootstrap, ",")
	lines := []string{"Mini Kafka is listening on " + servers + ", data in " + strings.Join(dirs, ", ")}
	if len(brokers) == 1 {
		lines[0] += s.httpURLs(brokers[0])
	} else {
		lines = append(lines, nodeLines...)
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
	s.output.stderr.Flush(fatalFlushTimeout) // A terminal shows the banner last.
	_, _ = fmt.Fprintf(s.output.stdout, `
%[1]s

Try in another terminal:
  echo hello | %[2]s produce greetings%[3]s
  %[2]s consume greetings%[3]s

Press Ctrl-C to stop.
`, strings.Join(lines, "\n"), os.Args[0], flags)
}

// clientAddress returns the host:port of a node's first listener.
func (s *serverFlags) clientAddress(b *broker.Broker) string {
	endpoints := b.Endpoints()
	if len(endpoints) == 0 {
		return "localhost:9092"
	}
	return net.JoinHostPort(endpoints[0].Host, strconv.Itoa(int(endpoints[0].Port)))
}

// httpURLs returns the part of the banner that names a node's schema registry and console.
func (s *serverFlags) httpURLs(b *broker.Broker) (text string) {
	if url := b.SchemaRegistryURL(); url != "" {
		text = ", schema registry on " + url
	}
	if url := b.HTTPURL(); url != "" {
		text += ", console on " + url
	}
	return text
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
	add := func(name, value string) { flags += " -X " + name + "=" + quoteForShell(value) }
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
			s.clientProtocol()+" with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.")
	}
	if s.authority == nil {
		return lines
	}

	caFile := s.authority.file
	if s.inContainer {
		lines = append(lines, "", "Clients use TLS. Copy the CA certificate out of the container:",
			"  docker cp "+s.containerName()+":"+quoteForShell(caFile)+" .")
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

// quoteForShell returns text as one word of a POSIX shell or, unless it has a single quote, of PowerShell.
func quoteForShell(text string) string {
	if regexp.MustCompile(`^[\w@%+=:,./-]+$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
