package backups3

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/devtools/objstoretest"
	"minikafka/internal/lib/objstore"
)

func testS3MeetsContract(t *testing.T) {
	objstoretest.Run(t, func(t *testing.T) objstore.Store { return openStore(t, newURL()) })
}

// digest returns a checksum of the offsets, timestamps and values of a topic with one partition.
func (s *site) digest(topic string) [sha256.Size]byte {
	out, err := s.CLI("consume", topic, "-f", "%o %T %s").Output()
	require.NoError(s.t, err)
	require.NotEmpty(s.t, out)
	return sha256.Sum256(out)
}

func testRestoreNeedsOnlyReadAccess(t *testing.T) {
	source, store := startSite(t), newURL()
	source.createTopic("orders", 1)
	for range 2 {
		source.produce("orders", 1, 10_000_000)
		source.run(writer(), "backup", "create", "--url", store)
	}
	source.run(writer(), "backup", "delete", "1", "--url", store)

	// The credentials come from the shared file this time.
	file := filepath.Join(t.TempDir(), "credentials")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "[dr]\naws_access_key_id = %s\naws_secret_access_key = %s\n",
		reader().id, reader().secret), 0o600))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_PROFILE", "dr")
	target := startSite(t)
	target.run(identity{}, "backup", "verify", "latest", "--url", store)
	target.run(identity{}, "backup", "restore", "latest", "--url", store)
	require.Equal(t, source.digest("orders"), target.digest("orders"))
}

func testDeletionReportsVersioning(t *testing.T) {
	client := newClient()
	_, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("versioned")})
	require.NoError(t, err)
	_, err = client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket:                  new("versioned"),
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	require.NoError(t, err)
	s := startSite(t)
	for name, hasVersions := range map[string]bool{bucket: false, "versioned": true} {
		store := strings.Replace(newURL(), bucket, name, 1)
		s.run(writer(), "backup", "create", "--url", store)
		for _, dryRun := range []string{"--dry-run=true", "--dry-run=false"} {
			out, err := s.try(writer(), "backup", "delete", "1", "--allow-data-loss", dryRun, "--url", store)
			require.NoError(t, err, out)
			require.Equal(t, hasVersions, strings.Contains(out, "nothing is freed or erased"), out)
			require.Equal(t, hasVersions, strings.Contains(out, "as deleted"), out)
		}
	}
}

func testMistakesNameTheFixAndNoSecret(t *testing.T) {
	s, store := startSite(t), newURL()
	s.run(writer(), "backup", "create", "--url", store)
	all := [][]string{{"create"}, {"list"}, {"show"}, {"verify"}, {"delete", "1"}, {"restore", "latest"}}
	for _, c := range []struct {
		who       identity
		url, want string
		commands  [][]string
	}{
		{identity{"wrong-" + secretMark, writer().secret}, store, "check AWS_ACCESS_KEY_ID", all},
		{identity{writer().id, "wrong-" + secretMark}, store, "AWS_SECRET_ACCESS_KEY", all},
		{identity{}, store, "check AWS_ACCESS_KEY_ID", all[:2]},
		{reader(), store, "lack this permission", [][]string{{"create"}, {"delete", "1", "--allow-data-loss"}}},
		{writer(), strings.Replace(store, bucket, "other", 1), "bucket other does not exist", all},
		{writer(), strings.Replace(store, "prefix", "other", 1), "check the URL", [][]string{{"restore", "latest"}}},
		{writer(), strings.Replace(store, "//", "//id:"+secretMark+"@", 1), "must not contain credentials", all},
		{writer(), strings.Replace(store, "8333", "1", 1), "check the endpoint", all[:1]},
	} {
		for _, command := range c.commands {
			out, err := s.try(c.who, slices.Concat([]string{"backup"}, command, []string{"--url", c.url})...)
			require.Error(t, err, "%v: %s", command, out)
			require.Contains(t, out, c.want, command)
		}
	}
	s.run(reader(), "backup", "verify", "--url", store)

	b, err := brokerproc.New(t.TempDir(), "minikafka.backup.url=s3://id:"+secretMark+"@bucket")
	require.NoError(t, err)
	require.Error(t, b.Run())
	require.Contains(t, b.Log(), "must not contain credentials")
	require.NotContains(t, b.Log(), secretMark)
}

// runUntilWrite runs a backup command through a proxy that kills it instead of forwarding its nth write. It reports
// whether the command completed.
func (s *site) runUntilWrite(n int32, store string, args ...string) (hasCompleted bool) {
	var writes atomic.Int32
	var cmd *exec.Cmd
	started := make(chan struct{})
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: serverAddr})
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) {
		w.WriteHeader(http.StatusBadGateway)
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead && writes.Add(1) >= n {
			<-started
			_ = cmd.Process.Kill()
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	cmd = s.command(writer(), append(args, "--url", strings.Replace(store, "http://"+serverAddr, proxy.URL, 1))...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	require.NoError(s.t, cmd.Start())
	close(started)
	err := cmd.Wait()
	if writes.Load() < n {
		require.NoError(s.t, err, out.String())
	}
	return writes.Load() < n
}

type listedBackup struct{ ID, State string }

// verifyAll requires that no backup is damaged and that each complete one is intact.
func (s *site) verifyAll(store string) (listed []listedBackup) {
	out, err := s.command(reader(), "backup", "list", "--url", store, "-o", "json").Output()
	require.NoError(s.t, err)
	require.NoError(s.t, json.Unmarshal(out, &listed))
	for _, b := range listed {
		if require.NotEqual(s.t, "damaged", b.State); b.State == "complete" {
			s.run(reader(), "backup", "verify", b.ID, "--url", store)
		}
	}
	return listed
}

func testKillBeforeEachWriteKeepsEarlierBackups(t *testing.T) {
	s, store := startSite(t), newURL()
	s.createTopic("orders", 1)
	s.produce("orders", 1, 100_000)
	s.run(writer(), "backup", "create", "--url", store)
	first := s.digest("orders")
	n := int32(1)
	for ; ; n++ {
		s.produce("orders", 1, 100_000)
		if s.runUntilWrite(n, store, "backup", "create") {
			break
		}
		require.Equal(t, "complete", s.verifyAll(store)[0].State)
	}
	require.Greater(t, n, int32(6))
	s.run(reader(), "backup", "restore", "1", "--url", store, "--topic", "orders", "--as", "first")
	require.Equal(t, first, s.digest("first"))
	s.run(writer(), "topic", "delete", "first")

	// Each deletion removes all backups but a new one, and completes the deletion that was killed before it.
	for n = 1; ; n++ {
		s.run(writer(), "backup", "create", "--full", "--url", store)
		args, listed := []string{"backup", "delete", "--force"}, s.verifyAll(store)
		for _, b := range listed[:len(listed)-1] {
			args = append(args, b.ID)
		}
		if n == 1 { // The enumeration starts from one backup.
			s.run(writer(), append(args, "--url", store)...)
			s.run(writer(), "backup", "create", "--full", "--url", store)
			args = []string{"backup", "delete", listed[len(listed)-1].ID}
		}
		if s.runUntilWrite(n, store, args...) {
			break
		}
		if left := s.verifyAll(store); len(left) > 1 {
			s.run(writer(), "backup", "delete", left[0].ID, "--url", store)
		}
	}
	require.Greater(t, n, int32(4))
	require.Len(t, s.verifyAll(store), 1)
	packs, err := openStore(t, store).List(t.Context(), "data")
	require.NoError(t, err)
	require.Len(t, packs, 1, "no pack is left behind")
	s.run(reader(), "backup", "restore", "latest", "--url", store, "--topic", "orders", "--as", "last")
	require.Equal(t, s.digest("orders"), s.digest("last"))
}

func testScheduleSurvivesFrozenServerAndLeaksNoSecret(t *testing.T) {
	store := newURL()
	s := startSite(t, "minikafka.backup.url="+store, "minikafka.backup.interval.ms=500",
		"minikafka.backup.s3.access.key.id="+writer().id, "minikafka.backup.s3.secret.access.key=wrong-"+secretMark)
	awaitHealth := func(want string) {
		brokerproc.Await(t, testTimeout, "the health to show "+want, func(context.Context) error {
			if out, _ := s.try(identity{}, "cluster", "health"); !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	awaitHealth("check minikafka.backup.s3.access.key.id")
	require.NoError(t, s.broker.Stop())
	require.NoError(t, s.broker.Configure("minikafka.backup.s3.secret.access.key="+writer().secret))
	require.NoError(t, s.broker.Run())

	s.createTopic("orders", 1)
	awaitBackupOf := func(records int) {
		brokerproc.Await(t, testTimeout, "a current backup", func(context.Context) error {
			out, _ := s.try(reader(), "backup", "show", "--url", store, "-o", "json")
			if !strings.Contains(out, fmt.Sprintf(`"logEndOffset": %d`, records)) {
				return errors.New(out)
			}
			return nil
		})
		awaitHealth("Cluster is healthy")
	}
	s.produce("orders", 1, 10_000)
	awaitBackupOf(10)

	require.NoError(t, server.Signal(syscall.SIGSTOP))
	defer func() { _ = server.Signal(syscall.SIGCONT) }()
	for range 1000 {
		s.produce("orders", 1, 1000)
	}
	require.NoError(t, server.Signal(syscall.SIGCONT))
	awaitBackupOf(1010)
	s.run(reader(), "backup", "verify", "1", "--url", store)

	require.Contains(t, s.run(identity{}, "config", "show", "--broker", "1"), "minikafka.backup.s3.secret.access.key")
	require.Contains(t, s.broker.Log(), "backup failed")
	require.NotContains(t, s.broker.Log(), secretMark)
}
