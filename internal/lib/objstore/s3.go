package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	awsEndpoint = "https://s3.amazonaws.com"
	// maxS3Attempts makes a request outlast about ten seconds of errors, with the client's backoff.
	maxS3Attempts = 16
	// maxReadAttempts applies to a response body that ends early, which the client does not retry.
	maxReadAttempts = 3
	// credentialsTimeout bounds a request to the instance metadata service, which is unreachable outside AWS.
	credentialsTimeout = 5 * time.Second
	encryptionHint     = "the parameter sse=AES256, or sse=aws:kms with an optional sse-kms-key-id=KEY"
)

// s3 is a Store whose objects are in a bucket.
type s3 struct {
	client     *minio.Client
	bucket     string
	prefix     string // Empty, or ends with a slash.
	endpoint   string
	url        string
	opts       Options
	encryption encrypt.ServerSide // Nil selects the default of the bucket.
}

func openS3(u *url.URL, opts Options) (Store, error) {
	query, err := url.ParseQuery(u.RawQuery)
	for name, values := range query {
		if !slices.Contains([]string{"endpoint", "region", "sse", "sse-kms-key-id"}, name) || len(values) > 1 {
			err = ErrInvalidURL
		}
	}
	s := &s3{bucket: u.Host, opts: opts}
	switch {
	case err != nil:
		return nil, invalidURL("its only parameters are endpoint, region, sse and sse-kms-key-id; " +
			"for credentials, set " + opts.credentialsHint())
	case s3utils.CheckValidBucketName(s.bucket) != nil || u.Port() != "":
		return nil, invalidURL("it has no valid bucket name; use s3://BUCKET/PREFIX?endpoint=http://HOST:PORT")
	case (opts.AccessKeyID == "") != (opts.SecretAccessKey == ""):
		return nil, invalidURL("the access key ID and the secret access key must be set together")
	}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		s.prefix = prefix + "/"
	}
	s.endpoint = cmp.Or(
		query.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), awsEndpoint)
	endpoint, err := url.Parse(strings.TrimSuffix(s.endpoint, "/"))
	isOrigin := err == nil && endpoint.String() == endpoint.Scheme+"://"+endpoint.Host
	hasOtherScheme := isOrigin && endpoint.Scheme != "http" && endpoint.Scheme != "https"
	if !isOrigin || hasOtherScheme {
		return nil, invalidURL("the endpoint must have the form http://HOST:PORT or https://HOST:PORT")
	}
	s.encryption, err = parseEncryption(query)
	if err != nil {
		return nil, err
	}
	transport, err := newTransport(endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}
	s.url = u.String()
	s.client, err = minio.New(endpoint.Host, &minio.Options{
		Creds:      newCredentials(opts),
		Secure:     endpoint.Scheme == "https",
		Region:     cmp.Or(query.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		MaxRetries: maxS3Attempts,
		Transport:  transport,
	})
	if err != nil {
		return nil, invalidURL(err.Error())
	}
	return s, nil
}

// parseEncryption returns the encryption that the parameters of a URL request, or nil. They have the names and the
// values of the AWS CLI's options.
func parseEncryption(query url.Values) (none encrypt.ServerSide, _ error) {
	switch mode, key := query.Get("sse"), query.Get("sse-kms-key-id"); {
	case mode == "aws:kms":
		return encrypt.NewSSEKMS(key, nil)
	case mode == "AES256" && key == "":
		return encrypt.NewSSE(), nil
	case mode == "" && key == "":
		return none, nil
	}
	return nil, invalidURL("server-side encryption needs " + encryptionHint)
}

// newTransport returns the client's default transport, which trusts the CAs of the system and of SSL_CERT_FILE, with
// the CAs of AWS_CA_BUNDLE in addition.
func newTransport(isSecure bool) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(isSecure)
	path := os.Getenv("AWS_CA_BUNDLE")
	if err != nil || !isSecure || path == "" {
		return transport, err
	}
	bundle, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("failed to read AWS_CA_BUNDLE: %w", err)
	}
	system, _ := x509.SystemCertPool() // The bundle suffices on a system without CAs.
	transport.TLSClientConfig.RootCAs = cmp.Or(transport.TLSClientConfig.RootCAs, system, x509.NewCertPool())
	if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, fmt.Errorf("invalid AWS_CA_BUNDLE: %s has no certificate in the PEM format", path)
	}
	return transport, nil
}

// newCredentials returns the credentials in opts, or else those of the environment, the shared credentials file,
// a web identity, the container or the instance, in this order.
func newCredentials(opts Options) *credentials.Credentials {
	if opts.AccessKeyID != "" {
		return credentials.NewStaticV4(opts.AccessKeyID, opts.SecretAccessKey, "")
	}
	providers := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	if !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") ||
		os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")+os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+
			os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "" {
		providers = append(providers, &credentials.IAM{Client: &http.Client{Timeout: credentialsTimeout}})
	}
	return credentials.New(&credentialChain{Chain: credentials.Chain{Providers: providers}})
}

// credentialChain remembers for a while that it has found no credentials. Otherwise each request to a server that
// needs none would first wait for the instance metadata service.
type credentialChain struct {
	credentials.Chain
	anonymousUntil time.Time
}

func (c *credentialChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := c.Chain.RetrieveWithCredContext(cc)
	if value.AccessKeyID == "" {
		c.anonymousUntil = time.Now().Add(time.Minute)
	}
	return value, err
}

func (c *credentialChain) IsExpired() bool {
	return time.Now().After(c.anonymousUntil) && c.Chain.IsExpired()
}

func (s *s3) URL() string { return s.url }

// run calls op with the name of key in the bucket. size is the number of bytes that op may transfer.
func (s *s3) run(ctx context.Context, action, key string, size int64, op func(context.Context, string) error) error {
	if !isValidKey(key) {
		return fmt.Errorf("%w %q", ErrInvalidKey, key)
	}
	timeout := s.opts.timeout(size)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, timeoutError(timeout))
	defer cancel()
	err := op(ctx, s.prefix+key)
	if err != nil && ctx.Err() != nil {
		return operationError(s, action, key, context.Cause(ctx))
	}
	return operationError(s, action, key, s.explainError(err))
}

// explainError returns err with its category and its fix. It drops the server's message for an authentication
// error, because that can quote the access key ID or the signed request.
func (s *s3) explainError(err error) error {
	if err == nil {
		return nil
	}
	if rejected, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("the certificate of %s is not trusted: %w; check the endpoint in the URL, and for a private "+
			"CA, set AWS_CA_BUNDLE or SSL_CERT_FILE to its PEM file", s.endpoint, rejected.Err)
	}
	resp, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		if request, ok := errors.AsType[*url.Error](err); ok {
			return fmt.Errorf("%s is unreachable: %s; check the endpoint in the URL", s.endpoint, causeOf(request))
		}
		return err
	}
	switch resp.Code {
	case "NoSuchKey":
		return ErrNotExist
	case "NoSuchBucket":
		return fmt.Errorf("bucket %s does not exist at %s; create it, or correct the URL", s.bucket, s.endpoint)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken":
		return fmt.Errorf("%w: the credentials are invalid (%s); check %s", ErrDenied, resp.Code,
			s.opts.credentialsHint())
	case "AccessDenied":
		return fmt.Errorf("%w: the credentials are missing or lack this permission on bucket %s; check %s, "+
			"and the bucket's name and policy", ErrDenied, s.bucket, s.opts.credentialsHint())
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion":
		return fmt.Errorf("bucket %s is in another region (%s); set ?region= in the URL", s.bucket, resp.Code)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("%w: this host's clock differs from that of %s; correct it", ErrDenied, s.endpoint)
	}
	if resp.StatusCode == http.StatusInsufficientStorage || strings.Contains(resp.Code, "Quota") {
		return fmt.Errorf("%w (%s); free space or delete old backups", ErrFull, resp.Code)
	}
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%w (%s); check %s", ErrDenied, resp.Code, s.opts.credentialsHint())
	}
	return fmt.Errorf("%s responded with status %d, %s: %.200q", s.endpoint, resp.StatusCode, resp.Code, resp.Message)
}

// causeOf describes a failed request without its URL and addresses.
func causeOf(request *url.Error) string {
	if op, ok := errors.AsType[*net.OpError](request); ok {
		return op.Err.Error()
	}
	return request.Err.Error()
}

func (s *s3) Put(ctx context.Context, key string, data []byte) error {
	// The server verifies the CRC-32C, which costs far less than a signed SHA-256 of the body.
	crc := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	opts := minio.PutObjectOptions{
		DisableMultipart:     true,
		DisableContentSha256: true,
		UserMetadata:         map[string]string{"X-Amz-Checksum-Crc32c": base64.StdEncoding.EncodeToString(crc)},
		ServerSideEncryption: s.encryption,
	}
	var resp minio.ErrorResponse
	err := s.run(ctx, "write", key, int64(len(data)), func(ctx context.Context, name string) error {
		_, err := s.client.PutObject(ctx, s.bucket, name, bytes.NewReader(data), int64(len(data)), opts)
		resp = minio.ToErrorResponse(err)
		return err
	})
	// A bucket policy that requires encryption gives the same response as a missing permission.
	if resp.Code == "AccessDenied" || strings.Contains(strings.ToLower(resp.Code+resp.Message), "encrypt") {
		return fmt.Errorf("%w; if the bucket requires server-side encryption, the URL needs %s", err, encryptionHint)
	}
	return err
}

func (s *s3) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = s.run(ctx, "read", key, length, func(ctx context.Context, name string) (err error) {
		for attempt := 1; ; attempt++ {
			var isBodyError bool
			data, isBodyError, err = s.readRange(ctx, name, offset, length)
			if !isBodyError || attempt == maxReadAttempts {
				return err
			}
		}
	})
	return data, err
}

func (s *s3) readRange(ctx context.Context, name string, offset, length int64) (_ []byte, isBodyError bool, _ error) {
	var opts minio.GetObjectOptions
	if err := opts.SetRange(offset, offset+length-1); err != nil {
		return nil, false, err
	}
	body, info, header, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, name, opts)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	defer func() { _ = body.Close() }() // The body was only read.
	if offset > 0 && header.Get("Content-Range") == "" && info.Size != 0 {
		return nil, false, fmt.Errorf("%s does not support range requests", s.endpoint)
	}
	if info.Size < 0 {
		data, err := io.ReadAll(io.LimitReader(body, length))
		return data, err != nil, err
	}
	data := make([]byte, min(info.Size, length))
	_, err = io.ReadFull(body, data)
	return data, err != nil, err
}

func (s *s3) List(ctx context.Context, dir string) ([]Object, error) {
	if !isValidKey(dir) {
		return nil, fmt.Errorf("%w %q", ErrInvalidKey, dir)
	}
	// The deadline restarts with each entry, so that it does not limit the size of the store.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := s.opts.timeout(0)
	timer := time.AfterFunc(timeout, func() { cancel(timeoutError(timeout)) })
	defer timer.Stop()
	var objects []Object
	var err error
	opts := minio.ListObjectsOptions{Prefix: s.prefix + dir + "/", Recursive: true}
	for info := range s.client.ListObjectsIter(ctx, s.bucket, opts) {
		err = info.Err
		if err != nil {
			break
		}
		timer.Reset(timeout)
		if key := strings.TrimPrefix(info.Key, s.prefix); isValidKey(key) {
			objects = append(objects, Object{Key: key, Size: info.Size, ModTime: info.LastModified})
		}
	}
	// The iterator ends without an error if the context is done, and a partial listing must not look complete.
	err = cmp.Or(context.Cause(ctx), s.explainError(err))
	if err != nil {
		return nil, operationError(s, "list", dir, err)
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return objects, nil
}

func (s *s3) Delete(ctx context.Context, key string) error {
	err := s.run(ctx, "delete", key, 0, func(ctx context.Context, name string) error {
		return s.client.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	return err
}
