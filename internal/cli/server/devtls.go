package server

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/certs"
	"minikafka/internal/lib/loopback"
)

// This file implements --tls and the image's MINIKAFKA_TLS. Only the CA is stored. Each start issues new
// certificates for the nodes, so that they match the current addresses and have not expired.

// The CA's files in the data directory. Apache Kafka would reject a subdirectory there.
const (
	caFileName    = "tls-ca.pem"
	caKeyFileName = "tls-ca-key.pem" // It also holds the certificate, so that one rename stores both.
)

const (
	caValidityYears = 20
	// nodeCertValidityDays is below the 825 days that macOS accepts.
	nodeCertValidityDays = 800
)

// devAuthority is the CA of a development broker.
type devAuthority struct {
	*certs.Authority
	file string // The absolute path of its certificate.
}

// readTLSVariable lets MINIKAFKA_TLS=true act like --tls.
func (s *serverFlags) readTLSVariable() error {
	switch text := strings.ToLower(lookupEnv(s.environ, tlsEnv)); {
	case text == "true":
		s.useTLS = true
	case text == "false" && s.useTLS:
		return fmt.Errorf("%s=false contradicts --tls; remove one of them", tlsEnv)
	case text != "false" && text != "":
		return fmt.Errorf("invalid %s=%s: must be true or false", tlsEnv, text)
	}
	return nil
}

// errTLSOfConfiguredServer rejects MINIKAFKA_TLS where each node would have a CA of its own.
var errTLSOfConfiguredServer = errors.New(tlsEnv + " cannot be combined with a config file or a configured quorum; " +
	"remove it, and create the certificates with minikafka secrets")

// startContainerTLS applies MINIKAFKA_TLS to the image's default command.
func (s *serverFlags) startContainerTLS(log *slog.Logger) error {
	probe := *s // Reading the config consumes variables.
	base, _, err := probe.readConfig(nil)
	if err != nil {
		return err
	}
	if !probe.usesImageDefaults {
		return errTLSOfConfiguredServer
	}
	if err := probe.checkTLSConflicts(base); err != nil {
		return err
	}
	s.defaultHTTP = withHTTPS(s.defaultHTTP)
	return s.openAuthority(config.Get(base, config.LogDirs)[0], log)
}

// checkTLSConflicts returns an error if the user's configs, which base holds, set what --tls would replace.
func (s *serverFlags) checkTLSConflicts(base *config.Values) error {
	option := "--tls"
	if lookupEnv(s.environ, tlsEnv) != "" {
		option = tlsEnv
	}
	names := []string{
		"security.inter.broker.protocol", "ssl.client.auth", config.SSLKeyPassword.Name(),
		config.SSLKeystoreType.Name(), config.SSLKeystoreLocation.Name(), config.SSLKeystorePassword.Name(),
		config.SSLKeystoreKey.Name(), config.SSLCertificateChain.Name(),
		config.SSLTruststoreType.Name(), config.SSLTruststoreLocation.Name(), config.SSLTruststorePassword.Name(),
		config.SSLTruststoreCertificates.Name(),
	}
	if len(s.published) == 0 { // Otherwise the map is derived from the image's port variables.
		names = append(names, protocolMapConfig)
	}
	listeners, err := config.Listeners(base)
	if err != nil {
		return err
	}
	prefixes := []string{""}
	for _, l := range append(listeners, config.Listener{Name: config.HTTPSListener}) {
		prefixes = append(prefixes, "listener.name."+strings.ToLower(l.Name)+".")
	}
	for _, prefix := range prefixes {
		for _, name := range names {
			if base.IsSet(prefix + name) {
				return fmt.Errorf("%s cannot be combined with %s; remove that config to use generated "+
					"certificates, or remove %[1]s to configure TLS yourself", option, prefix+name)
			}
		}
	}
	return nil
}

// openAuthority sets s.authority to the CA in dir, which it creates if necessary.
func (s *serverFlags) openAuthority(dir string, log *slog.Logger) error {
	file, err := filepath.Abs(filepath.Join(dir, caFileName))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // the mode of log directories
		return withErrorHint([]string{dir}, err)
	}
	var ca *certs.Authority
	if dir == s.output.tempDir { // No later start needs the key.
		ca, err = newDevAuthority()
	} else {
		ca, err = loadAuthority(filepath.Join(dir, caKeyFileName), log)
	}
	if err != nil {
		return withErrorHint([]string{dir}, err)
	}
	if stored, _ := os.ReadFile(file); string(stored) != ca.Certificate {
		//nolint:gosec // The certificate is public, and clients may run as another user.
		if err := os.WriteFile(file, []byte(ca.Certificate), 0o644); err != nil {
			return fmt.Errorf("failed to write the CA certificate: %w", err)
		}
	}
	s.authority = &devAuthority{Authority: ca, file: file}
	return nil
}

// newDevAuthority returns a CA with a unique name, because a truststore may hold those of several brokers.
func newDevAuthority() (*certs.Authority, error) {
	return certs.NewAuthority("Mini Kafka development CA "+rand.Text()[:8], time.Now().AddDate(caValidityYears, 0, 0))
}

// loadAuthority returns the CA in keyFile. It stores a new one if the file is missing or the CA is not valid now.
func loadAuthority(keyFile string, log *slog.Logger) (*certs.Authority, error) {
	text, err := os.ReadFile(keyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to read the CA: %w", err)
	}
	if err == nil {
		ca, err := certs.ParseAuthority(text)
		if err != nil {
			return nil, fmt.Errorf("invalid CA in %s: %w; remove the file to create a new CA", keyFile, err)
		}
		if ca.IsValidAt(time.Now()) {
			return ca, nil
		}
	}
	if fileExists(filepath.Join(filepath.Dir(keyFile), caFileName)) {
		log.Warn("the CA is missing, expired or not yet valid; creating a new one, so clients need the new "+
			caFileName, "path", keyFile)
	}

	ca, err := newDevAuthority()
	if err != nil {
		return nil, err
	}
	temporary := keyFile + ".tmp"
	_ = os.Remove(temporary) // An interrupted start may have left it.
	if err := writeSecret(temporary, ca.Key+ca.Certificate); err != nil {
		return nil, fmt.Errorf("failed to store the CA: %w", err)
	}
	return ca, os.Rename(temporary, keyFile)
}

// tlsOverrides returns the configs, as name=value, that add TLS to the node that v describes. PLAINTEXT
// listeners become SSL, and SASL_PLAINTEXT listeners SASL_SSL. They keep their names, so that --listen and
// advertised.listeners still apply. The controller listener, which is on the loopback interface, is unchanged.
func (s *serverFlags) tlsOverrides(v *config.Values) ([]string, error) {
	listeners, err := config.Listeners(v)
	if err != nil {
		return nil, err
	}
	var overrides, advertised []string
	set := func(name, value string) { overrides = append(overrides, name+"="+value) }
	setDefault := func(name, value string) {
		if !v.IsSet(name) {
			set(name, value)
		}
	}

	hosts := localHostNames()
	var protocols []string
	if name := config.ControllerListener(v); name != "" {
		protocols = append(protocols, name+":PLAINTEXT")
	}
	for _, l := range listeners {
		protocol := config.SSL
		if l.Protocol == config.SASLPlaintext || l.Protocol == config.SASLSSL {
			protocol = config.SASLSSL
		}
		protocols = append(protocols, l.Name+":"+protocol.String())
		host, port := l.AdvertisedHost, int(l.AdvertisedPort)
		if l.AutoAdvertise && s.inContainer {
			// A TLS listener advertises one address to all clients, and the container's name
			// does not resolve on its host.
			host, port = s.publishedAddress(l.Name, port)
		}
		advertised = append(advertised, l.Name+"://"+net.JoinHostPort(host, strconv.Itoa(port)))
		if !l.AutoAdvertise || s.inContainer { // Otherwise localHostNames covers it.
			hosts = append(hosts, host, l.Host)
		}
	}
	set(protocolMapConfig, strings.Join(protocols, ","))
	setDefault("inter.broker.listener.name", listeners[0].Name)
	if s.inContainer {
		setDefault("advertised.listeners", strings.Join(advertised, ","))
	}

	for _, key := range []config.Key[[]string]{config.HTTPListeners, config.SchemaRegistryListeners} {
		var addresses []string
		for _, address := range config.Get(v, key) {
			addresses = append(addresses, withHTTPS(address))
			hosts = append(hosts, hostOf(address))
		}
		if len(addresses) > 0 {
			set(key.Name(), strings.Join(addresses, ","))
		}
	}
	// Any TLS listener restricts the console. Other hosts still need HTTPS and a login.
	setDefault(config.HTTPRemoteConsoleEnable.Name(), "true")
	if listeners[0].Protocol == config.Plaintext {
		setDefault(config.HTTPAnonymousConsoleEnable.Name(), "true")
	}

	pair, err := s.authority.Issue(certificateHosts(hosts), time.Now().AddDate(0, 0, nodeCertValidityDays))
	if err != nil {
		return nil, fmt.Errorf("failed to create the broker's certificate: %w", err)
	}
	set(config.SSLKeystoreType.Name(), "PEM")
	set(config.SSLKeystoreKey.Name(), pair.Key)
	set(config.SSLCertificateChain.Name(), pair.Certificate)
	set(config.SSLTruststoreType.Name(), "PEM")
	set(config.SSLTruststoreCertificates.Name(), s.authority.Certificate)
	return overrides, nil
}

// publishedAddress returns the address at which the container's host reaches a listener that is bound to port.
func (s *serverFlags) publishedAddress(listener string, port int) (host string, publishedPort int) {
	if address, ok := s.published[listener]; ok {
		return address.Host, int(address.Port)
	}
	return "127.0.0.1", port
}

// localHostNames returns the names of this host, without those that a certificate cannot hold.
func localHostNames() []string {
	name, _ := os.Hostname() // On error, it is empty and left out.
	isValid := regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`).MatchString
	names := slices.DeleteFunc([]string{name, config.CanonicalHostName()}, func(n string) bool { return !isValid(n) })
	return append([]string{loopback.Host, "127.0.0.1", "::1"}, names...)
}

// certificateHosts returns hosts without duplicates and wildcard addresses.
func certificateHosts(hosts []string) (distinct []string) {
	for _, host := range hosts {
		isWildcard := host == "" || net.ParseIP(host).IsUnspecified()
		if !isWildcard && !slices.Contains(distinct, host) {
			distinct = append(distinct, host)
		}
	}
	return distinct
}

// hostOf returns the host of a [scheme://]host:port address.
func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address[strings.LastIndex(address, "/")+1:])
	return host
}

// isLoopbackHost reports whether host is localhost or a loopback address.
func isLoopbackHost(host string) bool {
	return strings.EqualFold(host, loopback.Host) || net.ParseIP(host).IsLoopback()
}

// withHTTPS adds https:// to an HTTP address that has no scheme and that other hosts can reach. A loopback
// address keeps HTTP, which a browser opens without a certificate warning.
func withHTTPS(address string) string {
	if strings.Contains(address, "://") || isLoopbackHost(hostOf(address)) {
		return address
	}
	return "https://" + address
}

// newTestKit returns a kit whose GET /info has the generated CA and the login, if there are any.
func (s *serverFlags) newTestKit() *broker.TestKit {
	kit := new(broker.TestKit)
	if s.authority != nil {
		kit.Security.CAFile = s.authority.file
		kit.Security.CAPEM = s.authority.Certificate
	}
	if s.loginName != "" {
		kit.Security.SASLMechanism = loginMechanism
		kit.Security.Username = s.loginName
	}
	return kit
}
