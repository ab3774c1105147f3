package saramago

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/xdg-go/scram"

	"minikafka/compat-tests/clients/sample"
	"minikafka/compat-tests/harness/brokerproc"
)

// scramClient implements sarama.SCRAMClient as in sarama's example. The library leaves SCRAM to
// applications.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *scramClient) Begin(user, password, authzID string) error {
	client, err := c.hash.NewClient(user, password, authzID)
	if err != nil {
		return err
	}
	c.ClientConversation = client.NewConversation()
	return nil
}

// staticTokenProvider supplies a fixed OAUTHBEARER token.
type staticTokenProvider string

func (t staticTokenProvider) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// newSASLClient returns a client that authenticates with the given method and SaslHandshake
// version.
func newSASLClient(
	t *testing.T, b *brokerproc.SecuredBroker, method brokerproc.AuthMethod, handshake int16, password string,
) (sarama.Client, error) {
	t.Helper()
	caPEM, err := os.ReadFile(b.CA)
	require.NoError(t, err)
	trusted := x509.NewCertPool()
	require.True(t, trusted.AppendCertsFromPEM(caPEM))
	c := newConfig(sarama.V4_1_0_0)
	c.ClientID = "sarama"
	c.Metadata.Retry.Max = 0
	// Sarama requires this to be off with handshake v0.
	c.ApiVersionsRequest = handshake != sarama.SASLHandshakeV0
	c.Net.TLS.Enable = method.Protocol == "SASL_SSL"
	c.Net.TLS.Config = &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}
	c.Net.SASL.Enable = true
	c.Net.SASL.Mechanism = sarama.SASLMechanism(method.Mechanism)
	c.Net.SASL.Version = handshake
	c.Net.SASL.User = brokerproc.User
	c.Net.SASL.Password = password
	c.Net.SASL.TokenProvider = staticTokenProvider(brokerproc.UnsignedJWT())
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		return &scramClient{hash: map[string]scram.HashGeneratorFcn{
			sarama.SASLTypeSCRAMSHA256: scram.SHA256, sarama.SASLTypeSCRAMSHA512: scram.SHA512,
		}[method.Mechanism]}
	}
	return sarama.NewClient([]string{method.Addr}, c)
}

func TestSASLAuthenticationWithEachMechanism(t *testing.T) {
	b := brokerproc.StartSecured(t)
	for _, method := range b.AuthMethods() {
		// With v0, SASL tokens are not wrapped in SaslAuthenticate requests.
		for _, handshake := range []int16{sarama.SASLHandshakeV0, sarama.SASLHandshakeV1} {
			if handshake == sarama.SASLHandshakeV0 && method.Mechanism != sarama.SASLTypePlaintext {
				continue
			}
			cl, err := newSASLClient(t, b, method, handshake, brokerproc.Password)
			require.NoError(t, err, "%+v", method)
			topic := createTopic(t, cl, 1, nil)
			producer, err := sarama.NewSyncProducerFromClient(cl)
			require.NoError(t, err)
			_, _, err = producer.SendMessage(toProducerMessage(topic, 0, sample.Record{Value: []byte("hello")}))
			require.NoError(t, err)
			require.Equal(t, "hello", string(consume(t, cl, topic, 0, 0, 1)[0].Value))
			require.NoError(t, cl.Close())
			if method.Mechanism != sarama.SASLTypeOAuth {
				_, err = newSASLClient(t, b, method, handshake, "wrong")
				require.Error(t, err, "%+v", method)
			}
		}
	}
}

// SASL sessions expire after three seconds while clients produce and consume for five. Every record
// must arrive once, in order and without errors.
func TestReauthenticationUnderLoad(t *testing.T) {
	b := brokerproc.StartSecured(t, "connections.max.reauth.ms=3000")
	var clients sync.WaitGroup
	for _, method := range b.AuthMethods() {
		cl, err := newSASLClient(t, b, method, sarama.SASLHandshakeV1, brokerproc.Password)
		require.NoError(t, err)
		defer cl.Close()
		topic := createTopic(t, cl, 1, nil)
		clients.Go(func() {
			if err := produceAndConsume(cl, topic, 5*time.Second); err != nil {
				t.Errorf("%+v: %v", method, err)
			}
		})
	}
	clients.Wait()
	t.Logf("%d connections closed on session expiry", strings.Count(b.Log(), "SASL session expired"))
}

// produceAndConsume alternates between producing a record and consuming it for the given duration.
func produceAndConsume(cl sarama.Client, topic string, duration time.Duration) error {
	producer, err := sarama.NewSyncProducerFromClient(cl)
	if err != nil {
		return err
	}
	consumer, err := sarama.NewConsumerFromClient(cl)
	if err != nil {
		return err
	}
	reader, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	for start, n := time.Now(), int64(0); time.Since(start) < duration; n++ {
		_, offset, err := producer.SendMessage(toProducerMessage(topic, 0, sample.Record{Value: []byte("x")}))
		if err != nil || offset != n {
			return fmt.Errorf("record %d has offset %d: %w", n, offset, err)
		}
		select {
		case m := <-reader.Messages():
			if m.Offset != n {
				return fmt.Errorf("consumed offset %d after offset %d", m.Offset, n-1)
			}
		case <-time.After(testTimeout):
			return fmt.Errorf("timed out waiting for record %d", n)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}
