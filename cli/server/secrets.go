package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/internal/vfs"
)

// certificateYears is how long a certificate is good. Nobody renews it: a cluster that lives as long has others by then.
const certificateYears = 10

// secretsCommand makes what a cluster with TLS and passwords begins with, for whoever has no certificate and no users yet.
// `minikafka generate compose --tls --sasl` has every node call it.
func secretsCommand() *cobra.Command {
	var hosts []string
	var sasl bool
	cmd := &cobra.Command{
		Use:   "secrets DIR",
		Short: "Make a certificate and passwords for a new cluster",
		Long: `Make a certificate and passwords for a new cluster, in a new directory. One that is there stays as it is.
Only the user who makes them can read them: for a broker with another user, chown -R them to it.

client.properties  for clients: minikafka's --command-config, and programs in Java
node.pem           with --tls: the nodes' certificate and its key (ssl.keystore.location)
ca.pem             with --tls: who signed it (ssl.truststore.location; ssl.ca.location of librdkafka)
users              with --sasl: the clients' user, admin, and the nodes' own (--add-scram @users)
jaas.conf          with --sasl: how nodes log in (KAFKA_OPTS=-Djava.security.auth.login.config=jaas.conf)`,
		Example: "minikafka secrets /etc/minikafka/secrets --tls broker.example.com,localhost --sasl",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(hosts) == 0 && !sasl {
				return errors.New("--tls HOST,… or --sasl, or both, say what to make")
			}
			return makeSecrets(args[0], hosts, sasl)
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "tls", nil, "a certificate for nodes with these names or addresses")
	cmd.Flags().BoolVar(&sasl, "sasl", false, "passwords, for SCRAM-SHA-512")
	return cmd
}

// makeSecrets has the directory appear whole: of several nodes that start together the first one makes it for all.
func makeSecrets(dir string, hosts []string, sasl bool) error {
	dir = filepath.Clean(dir)
	if _, err := os.Stat(dir); err == nil {
		if err := fits(dir, hosts, sasl); err != nil {
			return fmt.Errorf("%s is there, and stays as it is, but does not fit: %w. A new cluster needs a new directory", dir, err)
		}
		return nil
	}
	files, err := newSecrets(hosts, sasl)
	if err != nil {
		return err
	}
	unfinished, err := os.MkdirTemp(filepath.Dir(dir), ".secrets-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(unfinished) }()
	for name, text := range files {
		if err := writeSecret(filepath.Join(unfinished, name), text); err != nil {
			return err
		}
	}
	if err := vfs.OS().SyncDir(unfinished); err != nil {
		return err
	}
	if err := os.Rename(unfinished, dir); err != nil {
		if _, missing := os.Stat(dir); missing != nil {
			return err
		} // else another node was faster
	}
	return vfs.OS().SyncDir(filepath.Dir(dir)) // a cluster must not outlive its passwords
}

// fits is an error where secrets lack what is asked for: they may be those of a cluster with fewer nodes, or without TLS.
func fits(dir string, hosts []string, sasl bool) error {
	if sasl {
		if _, err := os.Stat(filepath.Join(dir, "users")); err != nil {
			return err
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	file := filepath.Join(dir, "node.pem")
	node, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		return err
	}
	for _, host := range hosts {
		if err := node.Leaf.VerifyHostname(host); err != nil {
			return err
		}
	}
	return nil
}

// writeSecret returns when the file is on disk. A power failure could leave an empty one, and nobody makes it again.
func writeSecret(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}

// newSecrets are the files, by name.
func newSecrets(hosts []string, sasl bool) (map[string]string, error) {
	files, client, protocol := map[string]string{}, "", "PLAINTEXT"
	if len(hosts) > 0 {
		node, authority, err := newCertificate(hosts)
		if err != nil {
			return nil, err
		}
		files["node.pem"], files["ca.pem"] = node, authority
		// In the file itself, which can then be copied anywhere.
		client += "ssl.truststore.type=PEM\nssl.truststore.certificates=" + strings.ReplaceAll(strings.TrimSpace(authority), "\n", "\\n\\\n") + "\n"
		protocol = "SSL"
	}
	if sasl {
		const login = `org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";`
		node, admin := rand.Text(), rand.Text()
		files["users"] = fmt.Sprintf("SCRAM-SHA-512=[name=node,password=%s]\nSCRAM-SHA-512=[name=admin,password=%s]\n", node, admin)
		files["jaas.conf"] = "KafkaServer {\n  " + fmt.Sprintf(login, "node", node) + "\n};\n"
		client += "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=" + fmt.Sprintf(login, "admin", admin) + "\n"
		protocol = "SASL_" + protocol
	}
	files["client.properties"] = "security.protocol=" + protocol + "\n" + client
	return files, nil
}

// newCertificate makes one for nodes, with its key, and the authority that has signed it. The authority's key is forgotten:
// nobody can make another certificate that the clients trust.
func newCertificate(hosts []string) (node, authority string, err error) {
	now := time.Now()
	signer := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Mini Kafka's authority for " + hosts[0]},
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(certificateYears, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: hosts[0]}, NotBefore: signer.NotBefore, NotAfter: signer.NotAfter,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else {
			leaf.DNSNames = append(leaf.DNSNames, host)
		}
	}
	signerKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	signerDER, err := x509.CreateCertificate(rand.Reader, signer, signer, &signerKey.PublicKey, signerKey)
	if err != nil {
		return "", "", err
	}
	if signer, err = x509.ParseCertificate(signerDER); err != nil { // with its key's id, to which the other one refers
		return "", "", err
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, signer, &key.PublicKey, signerKey)
	if err != nil {
		return "", "", err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", "", err
	}
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return block("PRIVATE KEY", keyDER) + block("CERTIFICATE", der), block("CERTIFICATE", signerDER), nil
}
