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

// Who may log in to a Guarded broker, by PLAIN and by SCRAM.
const (
	User     = "alice"
	Password = "open-sesame"
)

// Guarded is a broker with two more listeners, where clients log in.
type Guarded struct {
	*Broker
	Door  string // host:port of the one where they speak TLS
	Clear string // of the one where they do not
	CA    string // a file with the certificate that clients must trust
}

// A Login is one of the ways to be let in by a Guarded broker.
type Login struct {
	Mechanism string
	Protocol  string // SASL_SSL or SASL_PLAINTEXT
	Addr      string // host:port
}

// Logins are all ways by which User is let in.
func (g *Guarded) Logins() (all []Login) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"} {
		all = append(all, Login{mechanism, "SASL_SSL", g.Door}, Login{mechanism, "SASL_PLAINTEXT", g.Clear})
	}
	return all
}

// Token is what User shows by OAUTHBEARER. Nobody has signed it.
func Token() string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	now := time.Now().Unix()
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":%q,"iat":%d,"exp":%d}`, User, now, now+3600)) + "."
}

// StartGuarded is Start for a Guarded broker. Where tests are about other brokers, the one that is being tested has none to offer.
func StartGuarded(t testing.TB, properties ...string) *Guarded {
	t.Helper()
	if os.Getenv(BootstrapEnv) != "" || Nodes(t) > 1 {
		t.Skip("logins are tested with one broker of ours")
	}
	open, err := FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	g := &Guarded{}
	if g.Door, err = FreeAddr(); err != nil {
		t.Fatal(err)
	}
	if g.Clear, err = FreeAddr(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var store string
	if g.CA, store, err = Certify(dir); err != nil {
		t.Fatal(err)
	}
	listeners := "PLAINTEXT://" + open + ",SASL_SSL://" + g.Door + ",SASL_PLAINTEXT://" + g.Clear
	own := []string{ // of a property that comes twice the last one counts
		"listeners=" + listeners, "advertised.listeners=" + listeners,
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + store, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
	}
	for _, listener := range []string{"sasl_ssl", "sasl_plaintext"} {
		own = append(own, "listener.name."+listener+`.plain.sasl.jaas.config=PlainLoginModule required user_`+User+`="`+Password+`";`,
			"listener.name."+listener+`.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName="sub";`)
	}
	g.Broker, err = New(dir, append(own, properties...)...)
	if err != nil {
		t.Fatal(err)
	}
	g.Addr = open
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		g.command = append(g.command, "--add-scram", mechanism+"=[name="+User+",password="+Password+"]")
	}
	run(t, g.Broker)
	return g
}

// Certify writes two PEM files: the certificate of an authority, and a store with one that it has signed for CN=node at 127.0.0.1.
func Certify(dir string) (ca, store string, err error) {
	authority := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority of a test"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	signer, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	signed, err := x509.CreateCertificate(rand.Reader, authority, authority, &signer.PublicKey, signer)
	if err != nil {
		return "", "", err
	}
	if authority, err = x509.ParseCertificate(signed); err != nil {
		return "", "", err
	}
	node := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		NotBefore: authority.NotBefore, NotAfter: authority.NotAfter,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	certificate, err := x509.CreateCertificate(rand.Reader, node, authority, &key.PublicKey, signer)
	if err != nil {
		return "", "", err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", "", err
	}
	ca, store = filepath.Join(dir, "ca.pem"), filepath.Join(dir, "node.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), 0o600); err != nil {
		return "", "", err
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	return ca, store, os.WriteFile(store, text, 0o600)
}
