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
//
// The CA can sign only the names that were needed when it was created. It is replaced if the node is later
// configured with another name. A new name of the host is only left out of the nodes' certificates: it changes with
// each container, and clients would otherwise need a new CA each time.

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
	return s.openAuthority(config.Get(base, config.LogDirs)[0], base, log)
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

// openAuthority sets s.authority to the CA in dir. It creates one if none can sign the names in v.
func (s *serverFlags) openAuthority(dir string, v *config.Values, log *slog.Logger) error {
	hosts, err := s.configuredHosts(v)
	if err != nil {
		return err
	}
	file, err := filepath.Abs(filepath.Join(dir, caFileName))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return s.withErrorHint([]string{dir}, err)
	}
	var ca *certs.Authority
	if dir == s.output.tempDir { // No later start needs the key.
		ca, err = newDevAuthority(hosts)
	} else {
		ca, err = loadAuthority(filepath.Join(dir, caKeyFileName), hosts, log)
	}
	if err != nil {
		return s.withErrorHint([]string{dir}, err)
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

// newDevAuthority returns a CA for hosts and for the names of this host. Its own name is unique, because a truststore
// may hold those of several brokers.
func newDevAuthority(hosts []string) (*certs.Authority, error) {
	return certs.NewAuthority("Mini Kafka development CA "+rand.Text()[:8], time.Now().AddDate(caValidityYears, 0, 0),
		certificateHosts(slices.Concat(hosts, localHostNames()))...)
}

// loadAuthority returns the CA in keyFile. It stores a new one if the file is missing, or the CA is not valid now or
// cannot sign one of hosts.
func loadAuthority(keyFile string, hosts []string, log *slog.Logger) (*certs.Authority, error) {
	problem := "the CA is missing, expired or not yet valid"
	text, err := os.ReadFile(keyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("failed to read the CA: %w", err)
	}
	if err == nil {
		ca, err := certs.ParseAuthority(text)
		if err != nil {
			return nil, fmt.Errorf("invalid CA in %s: %w; remove the file to create a new CA", keyFile, err)
		}
		if i := slices.IndexFunc(hosts, func(host string) bool { return !ca.Permits(host) }); i >= 0 {
			problem = "the CA cannot sign the new name " + hosts[i]
		} else if ca.IsValidAt(time.Now()) {
			return ca, nil
		}
	}
	if fileExists(filepath.Join(filepath.Dir(keyFile), caFileName)) {
		log.Warn(problem+"; creating a new one, so clients need the new "+caFileName, "path", keyFile)
	}

	ca, err := newDevAuthority(hosts)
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
		host, port := s.tlsAdvertisedAddress(l)
		advertised = append(advertised, l.Name+"://"+net.JoinHostPort(host, strconv.Itoa(port)))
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

	hosts, err := s.configuredHosts(v)
	if err != nil {
		return nil, err
	}
	for _, name := range localHostNames() {
		if s.authority.Permits(name) {
			hosts = append(hosts, name)
		}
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

// tlsAdvertisedAddress returns the address that a listener advertises once it uses TLS.
func (s *serverFlags) tlsAdvertisedAddress(l config.Listener) (host string, port int) {
	if l.AutoAdvertise && s.inContainer {
		// A TLS listener advertises one address to all clients, and the container's name does not resolve on its host.
		return s.publishedAddress(l.Name, int(l.AdvertisedPort))
	}
	return l.AdvertisedHost, int(l.AdvertisedPort)
}

// configuredHosts returns the hosts that the certificate of the node that v describes must have: the loopback
// addresses, and those that it binds or advertises.
func (s *serverFlags) configuredHosts(v *config.Values) ([]string, error) {
	listeners, err := config.Listeners(v)
	hosts := []string{loopback.Host, "127.0.0.1", "::1"}
	for _, l := range listeners {
		advertised, _ := s.tlsAdvertisedAddress(l)
		if !l.AutoAdvertise || s.inContainer || isCertifiableName(advertised) {
			hosts = append(hosts, advertised, l.Host)
		}
	}
	for _, key := range []config.Key[[]string]{config.HTTPListeners, config.SchemaRegistryListeners} {
		for _, address := range config.Get(v, key) {
			hosts = append(hosts, hostOf(address))
		}
	}
	return certificateHosts(hosts), err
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
	return slices.DeleteFunc([]string{name, config.CanonicalHostName()}, func(n string) bool {
		return !isCertifiableName(n)
	})
}

func isCertifiableName(name string) bool {
	return regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`).MatchString(name)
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
