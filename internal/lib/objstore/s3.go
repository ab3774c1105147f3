package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// maxS3Attempts makes a request outlast about ten seconds of errors, with the client's backoff.
	maxS3Attempts = 16
	// maxLocateBackoff gives the request for a region about the same time.
	maxLocateBackoff = 700 * time.Millisecond
	// maxReadAttempts applies to a response body that ends early, which the client does not retry.
	maxReadAttempts = 3
	encryptionHint  = "the parameter sse=AES256, or sse=aws:kms with an optional sse-kms-key-id=KEY"
)

// s3 is a Store whose objects are in a bucket.
type s3 struct {
	client atomic.Pointer[minio.Client]
	// fallback asks for the bucket's region. It replaces a client that has only the default region of a profile, once
	// that proves wrong. It is nil if the user has specified the region.
	fallback  *minio.Client
	transport *http.Transport
	aws       awsConfig
	// keepsVersions is true if the last response to a read or a deletion came from a bucket with versioning.
	keepsVersions atomic.Bool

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
		known := []string{"endpoint", "region", "addressing-style", "sse", "sse-kms-key-id"}
		if !slices.Contains(known, name) || len(values) > 1 {
			err = ErrInvalidURL
		}
	}
	s := &s3{bucket: u.Host, url: u.String(), opts: opts}
	lookup, isKnownStyle := map[string]minio.BucketLookupType{
		"": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
	}[query.Get("addressing-style")]
	switch {
	case err != nil:
		return nil, invalidURL("its only parameters are endpoint, region, addressing-style, sse and sse-kms-key-id; " +
			"for credentials, set " + opts.credentialsHint())
	case s3utils.CheckValidBucketName(s.bucket) != nil || u.Port() != "":
		return nil, invalidURL("it has no valid bucket name; use s3://BUCKET/PREFIX?endpoint=http://HOST:PORT")
	case !isKnownStyle:
		return nil, invalidURL("addressing-style must be path or virtual")
	case (opts.AccessKeyID == "") != (opts.SecretAccessKey == ""):
		return nil, invalidURL("the access key ID and the secret access key must be set together")
	}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		s.prefix = prefix + "/"
	}
	s.aws, err = loadAWSConfig(opts, query.Get("region"))
	if err != nil {
		return nil, fmt.Errorf("invalid AWS configuration: %w", err)
	}
	s.endpoint = cmp.Or(query.Get("endpoint"), s.aws.endpoint)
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
	if err := s.createClients(endpoint, lookup); err != nil {
		return nil, invalidURL(err.Error())
	}
	return s, nil
}

func (s *s3) createClients(endpoint *url.URL, lookup minio.BucketLookupType) (err error) {
	isSecure := endpoint.Scheme == "https"
	if s.transport, err = minio.DefaultTransport(isSecure); err != nil {
		return err
	}
	if isSecure && s.aws.trust.Roots != nil {
		s.transport.TLSClientConfig.RootCAs = s.aws.trust.Roots
	}
	newClient := func(region string) (*minio.Client, error) {
		return minio.New(endpoint.Host, &minio.Options{
			Creds: s.aws.credentials, Secure: isSecure, Region: region, BucketLookup: lookup,
			MaxRetries: maxS3Attempts, Transport: s,
		})
	}
	client, err := newClient(cmp.Or(s.aws.region, s.aws.profileRegion))
	s.client.Store(client)
	if err == nil && s.aws.region == "" && s.aws.profileRegion != "" {
		s.fallback, err = newClient("")
	}
	return err
}

// RoundTrip observes whether the bucket has versioning. Asking for that would need another permission.
func (s *s3) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := s.transport.RoundTrip(req)
	switch {
	case err != nil || resp.StatusCode >= http.StatusMultipleChoices:
	case req.Method == http.MethodDelete:
		s.keepsVersions.Store(resp.Header.Get("X-Amz-Delete-Marker") == "true")
	case req.Header.Get("Range") != "":
		s.keepsVersions.Store(resp.Header.Get("X-Amz-Version-Id") != "")
	}
	return resp, err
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

func (s *s3) URL() string { return s.url }

// operation sends the requests for the object or the prefix that has a name in the bucket.
type operation func(ctx context.Context, client *minio.Client, name string) error

// call runs op in the bucket's region.
func (s *s3) call(ctx context.Context, key string, op operation) error {
	client := s.client.Load()
	err := s.locate(ctx, client)
	if err == nil {
		err = op(ctx, client, s.prefix+key)
	}
	if isWrongRegion(minio.ToErrorResponse(err)) && s.fallback != nil && client != s.fallback {
		s.client.Store(s.fallback)
		return s.call(ctx, key, op)
	}
	return err
}

func isWrongRegion(resp minio.ErrorResponse) bool {
	return resp.StatusCode == http.StatusMovedPermanently || slices.Contains([]string{
		"AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException",
	}, resp.Code)
}

// locate asks for the bucket's region unless the client knows it. The client would ask too, but without retries.
func (s *s3) locate(ctx context.Context, client *minio.Client) error {
	for attempt := 1; ; attempt++ {
		_, err := client.GetBucketLocation(ctx, s.bucket)
		isUnreachable := errors.As(err, new(*url.Error)) && !errors.As(err, new(*tls.CertificateVerificationError))
		isBusy := slices.Contains([]int{
			http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
			http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
		}, minio.ToErrorResponse(err).StatusCode)
		if isTransient := isUnreachable || isBusy; !isTransient || attempt == maxS3Attempts {
			return err
		}
		select {
		case <-time.After(min(50*time.Millisecond<<attempt, maxLocateBackoff)):
		case <-ctx.Done():
			return err
		}
	}
}

// run calls op for key. size is the number of bytes that op may transfer.
func (s *s3) run(ctx context.Context, action, key string, size int64, op operation) error {
	if !isValidKey(key) {
		return fmt.Errorf("%w %q", ErrInvalidKey, key)
	}
	timeout := s.opts.timeout(size)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, timeoutError(timeout))
	defer cancel()
	err := s.call(ctx, key, op)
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
			"CA, set AWS_CA_BUNDLE or SSL_CERT_FILE to its PEM file", s.endpoint, s.aws.trust.Explain(rejected.Err))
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
	case "InvalidObjectState":
		return ErrArchived
	case "PathStyleDomainForbidden", "VirtualHostDomainRequired", "SecondLevelDomainForbidden", "InvalidPathAccess":
		return fmt.Errorf("%s needs the bucket in the host name (%s); add addressing-style=virtual to the URL",
			s.endpoint, resp.Code)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("%w: this host's clock differs from that of %s; correct it", ErrDenied, s.endpoint)
	}
	if isWrongRegion(resp) {
		return fmt.Errorf("bucket %s is in another region (%s); set ?region=%s in the URL", s.bucket, resp.Code,
			resp.Region)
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
	opts := minio.PutObjectOptions{
		DisableMultipart:     true,
		DisableContentSha256: true,
		SendContentMd5:       !s.aws.sendsChecksum,
		ServerSideEncryption: s.encryption,
	}
	if s.aws.sendsChecksum { // The server verifies the CRC-32C, which costs far less than MD5 or a signed SHA-256.
		crc := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
		opts.UserMetadata = map[string]string{"X-Amz-Checksum-Crc32c": base64.StdEncoding.EncodeToString(crc)}
	}
	var resp minio.ErrorResponse
	err := s.run(ctx, "write", key, int64(len(data)), func(ctx context.Context, c *minio.Client, name string) error {
		_, err := c.PutObject(ctx, s.bucket, name, bytes.NewReader(data), int64(len(data)), opts)
		resp = minio.ToErrorResponse(err)
		return err
	})
	// A bucket policy that requires encryption gives the same response as a missing permission.
	if resp.Code == "AccessDenied" || strings.Contains(strings.ToLower(resp.Code+resp.Message), "encrypt") {
		return fmt.Errorf("%w; if the bucket requires server-side encryption, the URL needs %s", err, encryptionHint)
	}
	if s.aws.sendsChecksum && strings.Contains(strings.ToLower(resp.Message), "x-amz-checksum") {
		return fmt.Errorf("%w; if the server lacks checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required", err)
	}
	return err
}

func (s *s3) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = s.run(ctx, "read", key, length, func(ctx context.Context, c *minio.Client, name string) (err error) {
		for attempt := 1; ; attempt++ {
			var isBodyError bool
			data, isBodyError, err = s.readRange(ctx, c, name, offset, length)
			if !isBodyError || attempt == maxReadAttempts {
				return err
			}
		}
	})
	return data, err
}

func (s *s3) readRange(
	ctx context.Context, c *minio.Client, name string, offset, length int64,
) (_ []byte, isBodyError bool, _ error) {
	var opts minio.GetObjectOptions
	if err := opts.SetRange(offset, offset+length-1); err != nil {
		return nil, false, err
	}
	body, info, header, err := minio.Core{Client: c}.GetObject(ctx, s.bucket, name, opts)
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
	err := s.call(ctx, dir+"/", func(ctx context.Context, c *minio.Client, prefix string) error {
		objects = nil
		for info := range c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
			if info.Err != nil {
				return info.Err
			}
			timer.Reset(timeout)
			if key := strings.TrimPrefix(info.Key, s.prefix); isValidKey(key) {
				objects = append(objects, Object{
					Key: key, Size: info.Size, ModTime: info.LastModified, IsArchived: isArchive(c, info.StorageClass),
				})
			}
		}
		return nil
	})
	// The iterator ends without an error if the context is done, and a partial listing must not look complete.
	err = cmp.Or(context.Cause(ctx), s.explainError(err))
	if err != nil {
		return nil, operationError(s, "list", dir, err)
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return objects, nil
}

// isArchive reports whether the objects of a storage class must be restored before they can be read. Those of
// GLACIER_IR and of Google's ARCHIVE need not be.
func isArchive(c *minio.Client, class string) bool {
	class = strings.ToUpper(class)
	return class == "GLACIER" || strings.Contains(class, "ARCHIVE") && !s3utils.IsGoogleEndpoint(*c.EndpointURL())
}

func (s *s3) Delete(ctx context.Context, key string) error {
	err := s.run(ctx, "delete", key, 0, func(ctx context.Context, c *minio.Client, name string) error {
		return c.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	return err
}
