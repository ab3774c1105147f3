package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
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
	"strconv"
	"sync"
	"time"
)

// clientTLSConfig is the TLS configuration of all clients. It is nil unless -tls is set.
var clientTLSConfig *tls.Config

// connectionRate is the metric for new connections per second of broker CPU time.
const connectionRate = "connections/s per core"

// tlsWorkloads returns the workloads for -tls. A new connection consists of a full handshake, one
// request and a close.
func tlsWorkloads() []workload {
	half := []performanceGoal{{cpuPerGB, 0.5, 0, 0}}
	list := []workload{
		{name: "TLS: raw produce, 1 MB batches", bytes: gb, run: rawProduce(1000, 1024, gb, 5), goals: half},
		{name: "TLS: raw fetch, 4 MB", bytes: gb, run: rawFetch(4*mib, 2*gb), goals: half},
		{
			name:  "TLS: franz-go produce 1 KB, acks=all, idempotent",
			bytes: gb,
			run:   franzProduce(1024, 600_000),
			goals: half,
		},
		{name: "TLS: franz-go consume 1 KB", bytes: gb, run: franzConsume(1024, 600_000), goals: half},
		{
			name:  "TLS: new connections, ECDSA P-256",
			run:   measureTLSHandshakes(0, 4000),
			goals: []performanceGoal{{connectionRate, 1, 0, 0}},
		},
		{
			name:  "TLS: new connections, RSA 2048",
			run:   measureTLSHandshakes(rsaPortOffset, 4000),
			goals: []performanceGoal{{connectionRate, 1, 0, 0}},
		},
	}
	for i := range list {
		list[i].tls = true
	}
	return list
}

func tlsWarmup() []runFunc {
	return []runFunc{
		rawProduce(1000, 1024, 3*gb/10, 5), rawFetch(4*mib, gb), franzProduce(1024, 200_000),
		franzConsume(1024, 200_000),
		measureTLSHandshakes(0, 1000), measureTLSHandshakes(rsaPortOffset, 1000),
	}
}

// rsaPortOffset locates the listener with the RSA certificate, relative to the broker's client
// port.
const rsaPortOffset = 2

// measureTLSHandshakes opens count connections, eight at a time, to the broker's client port plus
// portOffset.
func measureTLSHandshakes(portOffset, count int) runFunc {
	return func(c *target, _ *environment) (metricValues, resourceUsage, error) {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(c.basePort+portOffset))
		request := metadataFrame("none")
		const concurrency = 8
		var wg sync.WaitGroup
		errs := make([]error, concurrency)
		u, err := measureUsage(c, func() error {
			for i := range errs {
				wg.Go(func() {
					for n := 0; n < count/concurrency && errs[i] == nil; n++ {
						errs[i] = sendRequests(addr, 1, 1, 1, request, func([]byte) error { return nil })
					}
				})
			}
			wg.Wait()
			return errors.Join(errs...)
		})
		cpuPerConn := u.brokerCPU / float64(count/concurrency*concurrency)
		return metricValues{cpuPerRequest: cpuPerConn * 1e6, connectionRate: 1 / cpuPerConn}, u, err
	}
}

// configureTLS writes an ECDSA and an RSA certificate to the broker's directory and returns the
// properties that enable TLS on its client listeners.
func (c *target) configureTLS(port int) (string, error) {
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return "", err
	}
	if clientTLSConfig.RootCAs == nil {
		clientTLSConfig.RootCAs = x509.NewCertPool()
	}
	ec := filepath.Join(c.dir, "ecdsa.pem")
	rsa := filepath.Join(c.dir, "rsa.pem")
	if err := errors.Join(writeCertificate(ec, ecdsaKey), writeCertificate(rsa, rsaKey)); err != nil {
		return "", err
	}
	return fmt.Sprintf(`listeners=PLAINTEXT://127.0.0.1:%[1]d,RSA://127.0.0.1:%[2]d,CONTROLLER://127.0.0.1:%[3]d
advertised.listeners=PLAINTEXT://127.0.0.1:%[1]d,RSA://127.0.0.1:%[2]d,CONTROLLER://127.0.0.1:%[3]d
listener.security.protocol.map=PLAINTEXT:SSL,RSA:SSL,CONTROLLER:PLAINTEXT
inter.broker.listener.name=PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location=%[4]s
ssl.truststore.type=PEM
ssl.truststore.location=%[4]s.trusted
listener.name.rsa.ssl.keystore.location=%[5]s
listener.name.rsa.ssl.truststore.location=%[5]s.trusted
`, port, port+rsaPortOffset, port+1, ec, rsa), nil
}

// writeCertificate writes key and a self-signed certificate for 127.0.0.1 to store, writes the
// certificate to store+".trusted", and adds it to clientTLSConfig's root CAs.
func writeCertificate(store string, key crypto.Signer) error {
	node := &x509.Certificate{
		SerialNumber:          big.NewInt(time.Now().UnixNano()),
		Subject:               pkix.Name{CommonName: filepath.Base(store)},
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(24 * time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	signed, err := x509.CreateCertificate(rand.Reader, node, node, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})
	clientTLSConfig.RootCAs.AppendCertsFromPEM(certificate)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), certificate...)
	return errors.Join(os.WriteFile(store, text, 0o600), os.WriteFile(store+".trusted", certificate, 0o600))
}
