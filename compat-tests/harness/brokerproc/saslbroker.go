package brokerproc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// User and Password are the PLAIN and SCRAM credentials that a SecuredBroker accepts.
const (
	User     = "alice"
	Password = "open-sesame"
)

// SecuredBroker is a broker with additional SASL_SSL and SASL_PLAINTEXT listeners.
type SecuredBroker struct {
	*Broker
	SASLSSLAddr       string // Address of the SASL_SSL listener.
	SASLPlaintextAddr string // Address of the SASL_PLAINTEXT listener.
	CA                string // Path of the CA certificate that clients must trust.
}

// AuthMethod combines a SASL mechanism with a listener of a SecuredBroker.
type AuthMethod struct {
	Mechanism string
	Protocol  string // Protocol is the security protocol: SASL_SSL or SASL_PLAINTEXT.
	Addr      string // Listener address, as host:port.
}

// AuthMethods returns every combination of SASL mechanism and SASL listener.
func (g *SecuredBroker) AuthMethods() (all []AuthMethod) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"} {
		all = append(all, AuthMethod{mechanism, "SASL_SSL", g.SASLSSLAddr}, AuthMethod{
			mechanism, "SASL_PLAINTEXT", g.SASLPlaintextAddr,
		})
	}
	return all
}

// UnsignedJWT returns an unsigned OAUTHBEARER token for User that expires in one hour.
func UnsignedJWT() string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	now := time.Now().Unix()
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":%q,"iat":%d,"exp":%d}`, User, now, now+3600)) +
		"."
}

// StartSecured is like Start but adds the SASL listeners. It skips the test if BootstrapEnv or
// NodesEnv selects an external broker or a cluster.
func StartSecured(t testing.TB, properties ...string) *SecuredBroker {
	t.Helper()
	if os.Getenv(BootstrapEnv) != "" || NodeCount(t) > 1 {
		t.Skip("authentication tests require a single Mini Kafka broker")
	}
	plaintextAddr, err := FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	g := &SecuredBroker{}
	if g.SASLSSLAddr, err = FreeAddr(); err != nil {
		t.Fatal(err)
	}
	if g.SASLPlaintextAddr, err = FreeAddr(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var keystore string
	if g.CA, keystore, err = WriteCertificates(dir); err != nil {
		t.Fatal(err)
	}
	listeners := "PLAINTEXT://" + plaintextAddr + ",SASL_SSL://" + g.SASLSSLAddr + ",SASL_PLAINTEXT://" +
		g.SASLPlaintextAddr
	securityProperties := []string{ // These listeners override the defaults that New writes.
		"listeners=" + listeners, "advertised.listeners=" + listeners,
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore,
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
	}
	for _, listener := range []string{"sasl_ssl", "sasl_plaintext"} {
		securityProperties = append(securityProperties,
			"listener.name."+listener+`.plain.sasl.jaas.config=PlainLoginModule required user_`+User+`="`+Password+`";`,
			"listener.name."+listener+
				`.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName="sub";`)
	}
	g.Broker, err = New(dir, append(securityProperties, properties...)...)
	if err != nil {
		t.Fatal(err)
	}
	g.Addr = plaintextAddr
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		g.Args = append(g.Args, "--add-scram", mechanism+"=[name="+User+",password="+Password+"]")
	}
	runWithCleanup(t, g.Broker)
	return g
}

// WriteCertificates writes two PEM files to dir and returns their paths: a CA certificate, and a
// keystore with a certificate for CN=node and 127.0.0.1 signed by that CA.
func WriteCertificates(dir string) (ca, keystore string, err error) {
	caCert := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test CA"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	signed, err := x509.CreateCertificate(rand.Reader, caCert, caCert, &caKey.PublicKey, caKey)
	if err != nil {
		return "", "", err
	}
	if caCert, err = x509.ParseCertificate(signed); err != nil {
		return "", "", err
	}
	node := &x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{CommonName: "node"},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		NotBefore:    caCert.NotBefore,
		NotAfter:     caCert.NotAfter,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	certificate, err := x509.CreateCertificate(rand.Reader, node, caCert, &key.PublicKey, caKey)
	if err != nil {
		return "", "", err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", "", err
	}
	ca = filepath.Join(dir, "ca.pem")
	keystore = filepath.Join(dir, "node.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600); err != nil {
		return "", "", err
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), pem.EncodeToMemory(&pem.Block{
		Type:  "CERTIFICATE",
		Bytes: certificate,
	})...)
	return ca, keystore, os.WriteFile(keystore, text, 0o600)
}
