package objstore

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/vfstest"
)

func TestOpenRejectsInvalidURLsWithoutQuotingThem(t *testing.T) {
	startFakeAWS(t)
	for location, want := range map[string]string{
		"":                           "empty",
		"s3://id:hunter2@bucket/a":   "must not contain credentials",
		"s3://id:hunter2/x@bucket/a": "must not contain credentials",
		"s3://bucket?endpoint=http://a:hunter2@b": "must not contain credentials",
		"s3://bucket?secret=hunter2":              "only parameters",
		"s3://bucket?endpoint=http://a/hunter2":   "endpoint must have the form",
		"s3://bucket?endpoint=host:9000":          "endpoint must have the form",
		"s3://bucket?addressing-style=hunter2":    "path or virtual",
		"s3://bucket?sse=hunter2":                 "sse=AES256",
		"s3://bucket?sse-kms-key-id=hunter2":      "sse=aws:kms",
		"s3://host:9000/bucket":                   "no valid bucket name",
		"s3:///a":                                 "no valid bucket name",
		"s3:/bucket":                              "s3://BUCKET/PREFIX",
		"s3://bucket/%hunter2":                    "syntax error",
		"https://a:hunter2@host/bucket":           "?endpoint=",
		"gs://bucket":                             "s3://BUCKET/PREFIX",
		"file://relative/path":                    "file:///PATH",
	} {
		_, err := Open(location, Options{})
		require.ErrorIs(t, err, ErrInvalidURL, location)
		require.ErrorContains(t, err, want, location)
		require.NotContains(t, err.Error(), "hunter2", location)
	}
}

func TestOpenAcceptsFileURL(t *testing.T) {
	dir := t.TempDir()
	location := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(dir), "/")}
	store, err := Open(location.String(), Options{})
	require.NoError(t, err)
	require.Equal(t, dir, store.URL())
}

func newMemDir(fsys vfs.FS, opts Options) *dir {
	return newDir(fsys, "/backups/store", opts)
}

func TestDirectoryWritesSurvivePowerLoss(t *testing.T) {
	mem := vfstest.NewMem()
	var crashes []*vfstest.Mem
	d := newMemDir(vfstest.Faulty(mem, func(vfstest.Op, string, int) error {
		crashes = append(crashes, mem.CrashClone(vfstest.CrashOptions{}))
		return nil
	}), Options{})
	read := func(fsys vfs.FS) string {
		data, err := newMemDir(fsys, Options{}).Get(t.Context(), "a/b/c", 0, 100)
		if errors.Is(err, ErrNotExist) {
			return "none"
		}
		require.NoError(t, err)
		return string(data)
	}
	previous := "none"
	for _, next := range []string{"created", "replaced", "none"} {
		crashes = nil
		if next == "none" {
			require.NoError(t, d.Delete(t.Context(), "a/b/c"))
		} else {
			require.NoError(t, d.Put(t.Context(), "a/b/c", []byte(next)))
		}
		for _, crashed := range crashes {
			require.Contains(t, []string{previous, next}, read(crashed))
		}
		require.Equal(t, next, read(mem.CrashClone(vfstest.CrashOptions{})))
		previous = next
	}
}

func TestDirectoryReportsFullAndHungFileSystems(t *testing.T) {
	mem := vfstest.NewMem()
	d := newMemDir(vfstest.Faulty(mem, vfstest.FailNth(vfstest.OpWrite, "", 1, true, syscall.ENOSPC)), Options{})
	require.ErrorIs(t, d.Put(t.Context(), "a/b", []byte("x")), ErrFull)
	objects, err := d.List(t.Context(), "a")
	require.NoError(t, err)
	require.Empty(t, objects, "a failed write leaves no temporary file")

	release := make(chan struct{})
	defer close(release)
	d = newMemDir(vfstest.Faulty(mem, func(vfstest.Op, string, int) error { <-release; return nil }),
		Options{Timeout: time.Millisecond})
	for range maxDirOperations + 1 {
		require.ErrorContains(t, d.Put(t.Context(), "a/b", nil), "did not respond within 1ms")
	}
}

func openTestServer(t *testing.T, timeout time.Duration, handler http.HandlerFunc) Store {
	startFakeAWS(t)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	s, err := Open("s3://bucket/prefix?region=r&endpoint="+server.URL,
		Options{AccessKeyID: "SECRETID", SecretAccessKey: "SECRETKEY", Timeout: timeout})
	require.NoError(t, err)
	return s
}

func TestS3ErrorsNameTheFixAndNoCredential(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
	}{
		{403, "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID"},
		{403, "SignatureDoesNotMatch", "AWS_SECRET_ACCESS_KEY"},
		{403, "AccessDenied", "policy"},
		{403, "RequestTimeTooSkewed", "clock"},
		{403, "Other", "AWS_ACCESS_KEY_ID"},
		{403, "QuotaExceeded", "the store is full"},
		{507, "XMinioStorageFull", "the store is full"},
		{404, "NoSuchBucket", "create it, or correct the URL"},
		{400, "AuthorizationHeaderMalformed", "?region="},
	} {
		s := openTestServer(t, 0, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(c.status)
			_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>",
				c.code, r.Header.Get("Authorization"))
		})
		_, getErr := s.Get(t.Context(), "a", 0, 1)
		_, listErr := s.List(t.Context(), "a")
		for _, err := range []error{getErr, listErr, s.Put(t.Context(), "a", nil), s.Delete(t.Context(), "a")} {
			require.ErrorContains(t, err, c.want, c.code)
			require.NotContains(t, err.Error(), "SECRETID", c.code)
			require.NotErrorIs(t, err, ErrNotExist, c.code)
		}
	}
}

func TestS3RequestsEncryptionAndNoCondition(t *testing.T) {
	headers := make(chan http.Header, 1)
	plain := openTestServer(t, 0, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") == "" {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, "<Error><Code>AccessDenied</Code></Error>")
			return
		}
		headers <- r.Header
	})
	require.ErrorContains(t, plain.Put(t.Context(), "a", nil), "sse=AES256")
	for parameters, want := range map[string][2]string{
		"&sse=AES256":  {"AES256", ""},
		"&sse=aws:kms": {"aws:kms", ""},
		"&sse=aws:kms&sse-kms-key-id=arn:aws:kms:r:1:key/k": {"aws:kms", "arn:aws:kms:r:1:key/k"},
	} {
		s, err := Open(plain.URL()+parameters, Options{AccessKeyID: "id", SecretAccessKey: "key"})
		require.NoError(t, err)
		require.NoError(t, s.Put(t.Context(), "a", nil))
		h := <-headers
		require.Equal(t, want[0], h.Get("X-Amz-Server-Side-Encryption"))
		require.Equal(t, want[1], h.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"))
		require.Empty(t, h.Get("If-None-Match"))
	}
}

func TestS3TrustsPrivateCAOnlyIfVariableNamesIt(t *testing.T) {
	startFakeAWS(t)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 1 {
			w.WriteHeader(http.StatusHTTPVersionNotSupported)
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	open := func() (Store, error) {
		return Open("s3://bucket?region=r&endpoint="+server.URL, Options{AccessKeyID: "id", SecretAccessKey: "key"})
	}
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err := open()
	require.ErrorContains(t, err, "failed to read AWS_CA_BUNDLE")
	require.NoError(t, os.WriteFile(bundle, []byte("text"), 0o600))
	_, err = open()
	require.ErrorContains(t, err, "no certificate found")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(bundle, append([]byte("\ufeff"), certificate...), 0o600))
	s, err := open()
	require.NoError(t, err)
	require.NoError(t, s.Put(t.Context(), "a", nil))

	t.Setenv("AWS_CA_BUNDLE", "")
	s, err = open()
	require.NoError(t, err)
	require.ErrorContains(t, s.Put(t.Context(), "a", nil), "set AWS_CA_BUNDLE or SSL_CERT_FILE")
}

func TestS3OperationsHaveDeadlines(t *testing.T) {
	s := openTestServer(t, 20*time.Millisecond, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	_, getErr := s.Get(t.Context(), "a", 0, 1)
	_, listErr := s.List(t.Context(), "a")
	for _, err := range []error{getErr, listErr, s.Put(t.Context(), "a", nil), s.Delete(t.Context(), "a")} {
		require.ErrorContains(t, err, "did not respond within 20ms")
	}
}

func TestS3GetRetriesBodyThatEndsEarly(t *testing.T) {
	var requests atomic.Int32
	s := openTestServer(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "3")
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		_, _ = w.Write([]byte("abc")[:requests.Add(1)])
	})
	data, err := s.Get(t.Context(), "a", 0, 3)
	require.NoError(t, err)
	require.Equal(t, "abc", string(data))
}

func TestDirectoryThatDisappearsIsNotCreatedAgain(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store")
	s, err := Open(root, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Put(t.Context(), "a/b", nil))
	require.NoError(t, os.RemoveAll(root))
	require.ErrorContains(t, s.Put(t.Context(), "a/b", nil), "check that it is mounted")
	require.NoDirExists(t, root)
}
