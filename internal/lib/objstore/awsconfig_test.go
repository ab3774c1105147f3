package objstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/stretchr/testify/require"
)

// fakeAWS plays S3, STS, SSO and the instance metadata service. Every variable that names an endpoint points to it.
type fakeAWS struct {
	*testing.T
	url, home string

	mu sync.Mutex
	// signers holds "ACCESS_KEY_ID REGION" for each request to S3.
	signers []string
}

func startFakeAWS(t *testing.T) *fakeAWS {
	f := &fakeAWS{T: t, home: t.TempDir()}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.url = server.URL
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			require.NoError(t, os.Unsetenv(name))
		}
	}
	for _, service := range []string{"S3", "STS", "SSO", "SSO_OIDC", "SIGNIN"} {
		t.Setenv("AWS_ENDPOINT_URL_"+service, f.url)
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f.url)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(f.home, "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(f.home, "credentials"))
	t.Setenv("HOME", f.home)
	t.Setenv("USERPROFILE", f.home)
	return f
}

func (f *fakeAWS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	scope := regexp.MustCompile(`Credential=(\w+)/\d+/([\w-]+)/`).FindStringSubmatch(r.Header.Get("Authorization"))
	expiry := time.Now().Add(time.Hour).UTC()
	switch action := r.PostFormValue("Action"); {
	case r.URL.Path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "3600")
		_, _ = fmt.Fprint(w, "token")
	case strings.HasSuffix(r.URL.Path, "/security-credentials/"):
		_, _ = fmt.Fprint(w, "role")
	case strings.HasPrefix(r.URL.Path, "/latest/"):
		_, _ = fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"instance","SecretAccessKey":"s","Expiration":%q}`,
			expiry.Format(time.RFC3339))
	case r.URL.Path == "/federation/credentials":
		_, _ = fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"sso","secretAccessKey":"s","expiration":%d}}`,
			expiry.UnixMilli())
	case strings.HasSuffix(r.PostFormValue("RoleArn"), "forbidden"):
		w.WriteHeader(http.StatusForbidden)
		_, _ = fmt.Fprint(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>No.\nhunter2</Message></Error>"+
			"</ErrorResponse>")
	case action != "":
		_, _ = fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId>"+
			"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>"+
			"</Credentials></%[1]sResult></%[1]sResponse>", action, expiry.Format(time.RFC3339))
	case scope != nil && scope[2] == defaultRegion: // As Garage and MinIO respond.
		w.WriteHeader(http.StatusBadRequest)
		_, _ = fmt.Fprint(w, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>located</Region></Error>")
	case scope != nil && scope[2] == "wrong":
		w.Header().Set(regionHeader, "located")
		w.WriteHeader(http.StatusMovedPermanently)
		_, _ = fmt.Fprint(w, "<Error><Code>PermanentRedirect</Code></Error>")
	default:
		f.mu.Lock()
		defer f.mu.Unlock()
		f.signers = append(f.signers, strings.Join(scope[min(1, len(scope)):], " "))
	}
}

func (f *fakeAWS) write(path, text string) {
	require.NoError(f, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(f, os.WriteFile(path, []byte(text), 0o600))
}

// put writes an object, and returns the signers of the requests to S3.
func (f *fakeAWS) put(location string) ([]string, error) {
	s, err := Open(location, Options{})
	if err == nil {
		err = s.Put(f.Context(), "a", nil)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.signers, err
}

func TestS3UsesIdentityOfProfileOrFails(t *testing.T) {
	const (
		keys = "aws_access_key_id=static\naws_secret_access_key=s\n"
		sso  = "sso_region=r\nsso_account_id=1\nsso_role_name=n\nsso_start_url="
		role = "role_arn=arn:aws:iam::1:role/"
	)
	for name, c := range map[string]struct {
		profile, variable string
		signer, problem   string
		isUnixOnly        bool
	}{
		"instance":         {signer: "instance located"},
		"keys and region":  {profile: keys + "region=eu-west-3", signer: "static eu-west-3"},
		"bucket elsewhere": {profile: keys + "region=wrong", signer: "static located"},
		"region variable":  {profile: keys + "region=r", variable: "AWS_REGION=wrong", problem: "region=located"},
		"role":             {profile: role + "r\nsource_profile=base", signer: "AssumeRole located"},
		"web identity": {
			profile: role + "r\nweb_identity_token_file=HOME/config", signer: "AssumeRoleWithWebIdentity located",
		},
		"SSO":             {profile: sso + "valid", signer: "sso located"},
		"process":         {profile: "credential_process=HOME/process", signer: "process located", isUnixOnly: true},
		"forbidden role":  {profile: role + "forbidden\nsource_profile=base", problem: "AccessDenied"},
		"expired SSO":     {profile: sso + "expired", problem: "the SSO session has expired"},
		"failing process": {profile: "credential_process=exit 3", problem: "exit status 3"},
		"garbled process": {profile: "credential_process=echo hunter2", problem: "must print JSON"},
		"unknown profile": {variable: "AWS_PROFILE=typo", problem: "typo"},
		"half a key":      {variable: "AWS_ACCESS_KEY_ID=hunter2", problem: "must be set together"},
		"half a profile":  {profile: "aws_access_key_id=hunter2", problem: "partial credentials"},
		"byte order mark": {variable: "AWS_SHARED_CREDENTIALS_FILE=HOME/marked", problem: "byte order mark"},
		"UTF-16":          {profile: "a\x00=\x001\x00", problem: "UTF-16"},
		"CR line ends":    {variable: "AWS_SHARED_CREDENTIALS_FILE=HOME/mac", problem: "carriage return"},
		"no credentials":  {variable: "AWS_EC2_METADATA_DISABLED=true", problem: "check AWS_ACCESS_KEY_ID"},
	} {
		if c.isUnixOnly && runtime.GOOS == "windows" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			f := startFakeAWS(t)
			inHome := strings.NewReplacer("HOME", filepath.ToSlash(f.home)).Replace
			f.write(inHome("HOME/config"), inHome("[profile base]\n"+keys+"[profile p]\n"+c.profile))
			f.write(inHome("HOME/marked"), "\ufeff[p]\n"+keys)
			f.write(inHome("HOME/mac"), strings.ReplaceAll("[p]\n"+keys, "\n", "\r"))
			f.write(inHome("HOME/process"), "#!/bin/sh\n"+
				`echo '{"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}'`)
			require.NoError(t, os.Chmod(inHome("HOME/process"), 0o700))
			for session, year := range map[string]int{"valid": 2999, "expired": 2000} {
				path, err := ssocreds.StandardCachedTokenFilepath(session)
				require.NoError(t, err)
				f.write(path, fmt.Sprintf(`{"accessToken":"hunter2","expiresAt":"%d-01-01T00:00:00Z"}`, year))
			}
			t.Setenv("AWS_PROFILE", "p")
			if name, value, ok := strings.Cut(inHome(c.variable), "="); ok {
				t.Setenv(name, value)
			}
			signers, err := f.put("s3://bucket")
			if c.problem == "" {
				require.NoError(t, err)
				require.Equal(t, []string{c.signer}, signers)
				return
			}
			require.ErrorContains(t, err, c.problem)
			require.NotContains(t, err.Error(), "hunter2")
			require.Empty(t, signers, "neither the instance's role nor anonymous access may replace the identity")
		})
	}
}

func TestWaitForAWSCredentialsEndsWithContext(t *testing.T) {
	startFakeAWS(t)
	ctx, cancel := context.WithCancel(t.Context())
	release := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		cancel()
		<-release
	}))
	defer silent.Close()
	defer close(release)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", silent.URL)
	t.Setenv("AWS_DEFAULTS_MODE", "auto")
	s, err := Open("s3://bucket", Options{})
	require.NoError(t, err)
	require.NoError(t, ctx.Err(), "Open cannot be canceled, so it must send no request")

	_, err = s.(*s3).aws.sdk.Credentials.Retrieve(ctx)
	require.ErrorContains(t, err, context.Canceled.Error())
}

func TestS3EndpointFollowsAWSPrecedence(t *testing.T) {
	f := startFakeAWS(t)
	endpoint := func(query string) string {
		s, err := Open("s3://bucket"+query, Options{})
		require.NoError(t, err)
		return s.(*s3).endpoint
	}
	const profile = "[default]\nendpoint_url=http://127.0.0.1:1\n"
	require.NoError(t, os.Unsetenv("AWS_ENDPOINT_URL_S3"))
	f.write(os.Getenv("AWS_CONFIG_FILE"), profile)
	require.Equal(t, "http://127.0.0.1:1", endpoint(""))
	f.write(os.Getenv("AWS_CONFIG_FILE"), profile+"services=s\n[services s]\ns3 =\n  endpoint_url=http://127.0.0.1:2\n")
	require.Equal(t, "http://127.0.0.1:2", endpoint(""))
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:3")
	require.Equal(t, "http://127.0.0.1:3", endpoint(""))
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:4")
	require.Equal(t, "http://127.0.0.1:4", endpoint(""))
	require.Equal(t, "http://127.0.0.1:5", endpoint("?endpoint=http://127.0.0.1:5"))
}

// openWith is like openTestServer, for a URL without a region whose every host name leads to the server.
func openWith(t *testing.T, parameters string, handler http.HandlerFunc) Store {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	s, err := Open("s3://bucket?endpoint=http://localhost"+parameters, Options{AccessKeyID: "id", SecretAccessKey: "s"})
	require.NoError(t, err)
	s.(*s3).transport.Proxy = nil
	s.(*s3).transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	return s
}

func TestS3RetriesFirstRequest(t *testing.T) {
	startFakeAWS(t)
	failures := make(chan func(http.ResponseWriter), 3)
	failures <- func(w http.ResponseWriter) { w.WriteHeader(http.StatusTooManyRequests) }
	failures <- func(w http.ResponseWriter) { w.WriteHeader(http.StatusServiceUnavailable) }
	failures <- func(http.ResponseWriter) { panic(http.ErrAbortHandler) }
	close(failures)
	s := openWith(t, "", func(w http.ResponseWriter, _ *http.Request) {
		if fail, ok := <-failures; ok {
			fail(w)
		}
	})
	require.NoError(t, s.Put(t.Context(), "a", nil))
}

func TestS3RetriesUnknownHostAndErrorsOfProxies(t *testing.T) {
	startFakeAWS(t)
	statuses := make(chan int, 3)
	statuses <- 499
	statuses <- 520
	statuses <- http.StatusOK
	s := openWith(t, "", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(<-statuses) })
	transport := s.(*s3).transport
	dial := transport.DialContext
	var isKnown atomic.Bool
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !isKnown.Swap(true) {
			return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
		}
		return dial(ctx, network, address)
	}
	require.NoError(t, s.Put(t.Context(), "a", nil))
}

func TestS3AsksForRegionThatErrorOmits(t *testing.T) {
	startFakeAWS(t)
	const region = "my_site" // It is not a valid host name.
	handler := func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.Contains(r.Header.Get("Authorization"), "/"+region+"/s3/"):
		case r.Method == http.MethodHead:
			w.Header().Set(regionHeader, region)
			w.WriteHeader(http.StatusBadRequest)
		default:
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprint(w, "<Error><Code>IllegalLocationConstraintException</Code></Error>")
		}
	}
	require.NoError(t, openWith(t, "", handler).Put(t.Context(), "a", nil))
	require.NoError(t, openWith(t, "&region="+region, handler).Put(t.Context(), "a", nil))
	require.ErrorContains(t, openWith(t, "&region=r", handler).Put(t.Context(), "a", nil), "another region")
}

func TestS3ReplacesGlobalEndpointWithThatOfRegion(t *testing.T) {
	startFakeAWS(t)
	s, err := Open("s3://my.bucket?region=af-south-1&endpoint="+awsEndpoint,
		Options{AccessKeyID: "id", SecretAccessKey: "s"})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var host string
	s.(*s3).transport.Proxy = func(r *http.Request) (*url.URL, error) { // It precedes any lookup or connection.
		host = r.URL.Host
		cancel()
		return nil, context.Canceled
	}
	require.ErrorIs(t, s.Put(ctx, "a", nil), context.Canceled)
	require.Equal(t, "s3.af-south-1.amazonaws.com", host)
}

func TestS3AddressesBucketByHostIfAsked(t *testing.T) {
	startFakeAWS(t)
	virtualOnly := func(w http.ResponseWriter, r *http.Request) {
		if r.Host+r.URL.Path != "bucket.localhost/a" {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, "<Error><Code>PathStyleDomainForbidden</Code></Error>")
		}
	}
	require.ErrorContains(t, openWith(t, "", virtualOnly).Put(t.Context(), "a", nil), "addressing-style=virtual")
	require.NoError(t, openWith(t, "&region=r&addressing-style=virtual", virtualOnly).Put(t.Context(), "a", nil))
}

func TestS3ProtectsWriteWithMD5IfChecksumsAreOff(t *testing.T) {
	startFakeAWS(t)
	for calculation, want := range map[string][2]string{
		"when_supported": {"qTxfkw==", ""}, "when_required": {"", "ndTkYSaMgDT1yFZOFVxnpg=="},
	} {
		t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", calculation)
		sums := make(chan [2]string, 1)
		s := openWith(t, "&region=r", func(_ http.ResponseWriter, r *http.Request) {
			sums <- [2]string{r.Header.Get("X-Amz-Checksum-Crc32c"), r.Header.Get("Content-Md5")}
		})
		require.NoError(t, s.Put(t.Context(), "a", []byte("x")))
		require.Equal(t, want, <-sums, calculation)
	}
}

func TestS3SendsNothingThatOtherServersReject(t *testing.T) {
	startFakeAWS(t)
	requests := make(chan *http.Request, 3)
	s := openWith(t, "&region=r", func(_ http.ResponseWriter, r *http.Request) { requests <- r })
	_, err := s.Get(t.Context(), "a", 0, 1)
	require.NoError(t, errors.Join(err, s.Put(t.Context(), "a", []byte("x")), s.Delete(t.Context(), "a")))
	for range cap(requests) {
		r := <-requests
		require.Equal(t, "localhost/bucket/a", r.Host+r.RequestURI)
		require.NotContains(t, r.Header.Get("Authorization"), "accept-encoding")
		require.Equal(t, "UNSIGNED-PAYLOAD", r.Header.Get("X-Amz-Content-Sha256"))
		require.Empty(t, r.Header.Get("Content-Encoding"))
	}
}

func TestS3ListIsCompleteOrFails(t *testing.T) {
	startFakeAWS(t)
	page := func(key, rest string) string {
		return "<ListBucketResult><Contents><Key>" + key + "</Key></Contents>" + rest + "</ListBucketResult>"
	}
	const truncated = "<IsTruncated>true</IsTruncated>"
	const continued = truncated + "<NextContinuationToken>x +/=</NextContinuationToken>"
	for second, problem := range map[string]string{
		page("a/2", ""):                      "",
		page("a/2", truncated):               "does not continue",
		page("a/2", continued):               "does not continue",
		"":                                   "not a list of objects",
		"<html><body>Log in</body></html>":   "not a list of objects",
		"<ListBucketResult><Contents><Key>a": "failed to list",
	} {
		s := openWith(t, "&region=r", func(w http.ResponseWriter, r *http.Request) {
			pages := map[string]string{"": page("a/1", continued), "x +/=": second}
			_, _ = fmt.Fprint(w, pages[r.URL.Query().Get("continuation-token")])
		})
		objects, err := s.List(t.Context(), "a")
		if problem != "" {
			require.ErrorContains(t, err, problem, second)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, []Object{{Key: "a/1"}, {Key: "a/2"}}, objects)
	}
}

func TestS3ReportsArchivedObjects(t *testing.T) {
	startFakeAWS(t)
	s := openWith(t, "&region=r", func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, "<Error><Code>InvalidObjectState</Code></Error>")
			return
		}
		_, _ = fmt.Fprint(w, "<ListBucketResult>")
		for _, class := range []string{"DEEP_ARCHIVE", "GLACIER", "GLACIER_IR", "STANDARD"} {
			_, _ = fmt.Fprintf(w, "<Contents><Key>a/%s</Key><StorageClass>%[1]s</StorageClass></Contents>", class)
		}
		_, _ = fmt.Fprint(w, "</ListBucketResult>")
	})
	objects, err := s.List(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, []Object{
		{Key: "a/DEEP_ARCHIVE", IsArchived: true}, {Key: "a/GLACIER", IsArchived: true},
		{Key: "a/GLACIER_IR"}, {Key: "a/STANDARD"},
	}, objects)
	_, err = s.Get(t.Context(), "a/GLACIER", 0, 1)
	require.ErrorIs(t, err, ErrArchived)
	require.NotErrorIs(t, err, ErrDenied)
}
