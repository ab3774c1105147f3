package backups3

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/lib/objstore"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const (
	testTimeout = 3 * time.Minute
	serverAddr  = "127.0.0.1:8333"
	bucket      = "backups"
	// secretMark is part of every credential, and of nothing else.
	secretMark = "hunter2"
)

type identity struct{ id, secret string }

func writer() identity { return identity{"writer-" + secretMark, "write-secret-" + secretMark} }
func reader() identity { return identity{"reader-" + secretMark, "read-secret-" + secretMark} }

// server is the SeaweedFS process that all tests share.
var server *os.Process //nolint:gochecknoglobals // TestSeaweedFS sets it

// The subtests share one server.
func TestSeaweedFS(t *testing.T) {
	prereq.Need(t, prereq.S3)
	if !brokerproc.Isolate(t, brokerproc.PrivateNetwork) {
		return
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	stop, err := startServer()
	t.Cleanup(stop)
	require.NoError(t, err)
	testtier.Run(t, testtier.CI,
		testS3MeetsContract,
		testRestoreNeedsOnlyReadAccess,
		testDeletionReportsVersioning,
		testMistakesNameTheFixAndNoSecret,
		testKillBeforeEachWriteKeepsEarlierBackups,
		testScheduleSurvivesFrozenServerAndLeaksNoSecret,
		testPerformance,
	)
}

func startServer() (stop func(), err error) {
	dir, err := os.MkdirTemp("", "seaweedfs")
	stop = func() { _ = os.RemoveAll(dir) }
	identities := fmt.Sprintf(`{"identities": [
		{"name": "writer", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]},
		{"name": "reader", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Read", "List"]}]}`,
		writer().id, writer().secret, reader().id, reader().secret)
	config := filepath.Join(dir, "s3.json")
	if err = errors.Join(err, os.WriteFile(config, []byte(identities), 0o600)); err != nil {
		return stop, err
	}
	cmd := exec.Command("weed", "mini", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-webdav=false",
		"-admin.ui=false", "-s3.port.iceberg=0", "-s3.config="+config)
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := brokerproc.StartChild(cmd); err != nil {
		return stop, err
	}
	server = cmd.Process
	stop = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = os.RemoveAll(dir)
	}
	if err := createBucket(); err != nil {
		stop()
		return stop, fmt.Errorf("%w\n%s", err, &log)
	}
	return stop, nil
}

func newClient() *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: new("http://" + serverAddr), Region: "us-east-1", UsePathStyle: true, RetryMaxAttempts: 1,
		Credentials: credentials.NewStaticCredentialsProvider(writer().id, writer().secret, ""),
	})
}

// createBucket waits until the server can store an object.
func createBucket() error {
	client := newClient()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for ; ; time.Sleep(100 * time.Millisecond) {
		// An earlier attempt may have created the bucket.
		_, _ = client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new(bucket)})
		probe := &s3.PutObjectInput{Bucket: new(bucket), Key: new("probe"), Body: strings.NewReader("x")}
		_, err := client.PutObject(ctx, probe)
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// newURL returns the URL of an empty store.
func newURL() string {
	return fmt.Sprintf("s3://%s/%s/prefix?endpoint=http://%s", bucket, rand.Text(), serverAddr)
}

func openStore(t *testing.T, url string) objstore.Store {
	store, err := objstore.Open(url, objstore.Options{AccessKeyID: writer().id, SecretAccessKey: writer().secret})
	require.NoError(t, err)
	return store
}

// site is a single broker.
type site struct {
	*brokerproc.Cluster
	t      *testing.T
	broker *brokerproc.Broker
	client *kgo.Client
}

func startSite(t *testing.T, properties ...string) *site {
	properties = append(properties, "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1")
	b := brokerproc.Start(t, properties...)
	s := &site{Cluster: brokerproc.ClusterOf(t, b), t: t, broker: b}
	s.client = s.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	return s
}

// command returns a CLI command with the credentials of who.
func (s *site) command(who identity, args ...string) *exec.Cmd {
	cmd := s.CLI(args...)
	cmd.Env = append(cmd.Environ(), "AWS_ACCESS_KEY_ID="+who.id, "AWS_SECRET_ACCESS_KEY="+who.secret)
	return cmd
}

// try runs a CLI command. It requires that the output has no credential.
func (s *site) try(who identity, args ...string) (string, error) {
	s.t.Helper()
	out, err := s.command(who, args...).CombinedOutput()
	require.NotContains(s.t, string(out), secretMark)
	return string(out), err
}

func (s *site) run(who identity, args ...string) string {
	s.t.Helper()
	out, err := s.try(who, args...)
	require.NoError(s.t, err, "minikafka %s:\n%s", strings.Join(args, " "), out)
	return out
}

func (s *site) createTopic(topic string, partitions int32) {
	_, err := kadm.NewClient(s.client).CreateTopic(s.t.Context(), partitions, 1, nil, topic)
	require.NoError(s.t, err)
}

// produce appends about the given number of random bytes to the partitions, in records of 1 KB.
func (s *site) produce(topic string, partitions int32, size int) {
	const recordBytes, chunkBytes = 1000, 8_000_000
	for ; size > 0; size -= chunkBytes {
		data := make([]byte, min(size, chunkBytes))
		_, _ = rand.Read(data)
		var records []*kgo.Record
		for i := 0; i+recordBytes <= len(data); i += recordBytes {
			partition := int32(len(records)) % partitions
			records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: data[i : i+recordBytes]})
		}
		require.NoError(s.t, s.client.ProduceSync(s.t.Context(), records...).FirstErr())
	}
}
