package objstore

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// This file turns a URL into a client that works with AWS and with the other servers that speak S3.

const (
	awsEndpoint = "https://s3.amazonaws.com"
	// With these limits, a request outlasts about ten seconds of errors.
	maxS3Attempts = 16
	maxS3Backoff  = 700 * time.Millisecond

	bucketPattern = `^[[:alnum:]][\w.-]{1,61}[[:alnum:]]$`
	// virtualHostPattern matches the endpoints that need the bucket in the host name.
	virtualHostPattern = `^s3([.-].+)?\.amazonaws\.com(\.cn)?$|\.aliyuncs\.com$`
	regionHeader       = "X-Amz-Bucket-Region"
	maxDocumentBytes   = 16 << 20 // A page of a list has 1,000 keys of up to 1 KiB.
	encryptionHint     = "the parameter sse=AES256, or sse=aws:kms with an optional sse-kms-key-id=KEY"
)

var errNoList = errors.New("the response is not a list of objects; check the endpoint in the URL")

func openS3(u *url.URL, opts Options) (Store, error) {
	query, err := url.ParseQuery(u.RawQuery)
	for name, values := range query {
		known := []string{"endpoint", "region", "addressing-style", "sse", "sse-kms-key-id"}
		if !slices.Contains(known, name) || len(values) > 1 {
			err = ErrInvalidURL
		}
	}
	s := &s3{
		bucket: u.Host, url: u.String(), opts: opts,
		encryption: types.ServerSideEncryption(query.Get("sse")), encryptionKey: optional(query.Get("sse-kms-key-id")),
	}
	style := query.Get("addressing-style")
	switch {
	case err != nil:
		return nil, invalidURL("its only parameters are endpoint, region, addressing-style, sse and sse-kms-key-id; " +
			"for credentials, set " + opts.credentialsHint())
	case !regexp.MustCompile(bucketPattern).MatchString(s.bucket):
		return nil, invalidURL("it has no valid bucket name; use s3://BUCKET/PREFIX?endpoint=http://HOST:PORT")
	case !slices.Contains([]string{"", "path", "virtual"}, style):
		return nil, invalidURL("addressing-style must be path or virtual")
	case !s.hasValidEncryption():
		return nil, invalidURL("server-side encryption needs " + encryptionHint)
	case (opts.AccessKeyID == "") != (opts.SecretAccessKey == ""):
		return nil, invalidURL("the access key ID and the secret access key must be set together")
	}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		s.prefix = prefix + "/"
	}
	if s.aws, err = loadAWSConfig(opts, query.Get("region")); err != nil {
		return nil, fmt.Errorf("invalid AWS configuration: %w", err)
	}
	if err := s.createClient(query.Get("endpoint"), style); err != nil {
		return nil, err
	}
	return s, nil
}

// optional returns nil for an empty string.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// hasValidEncryption reports whether the URL's parameters have the values of the AWS CLI's options.
func (s *s3) hasValidEncryption() bool {
	needsNoKey := s.encryption == "" || s.encryption == types.ServerSideEncryptionAes256
	return s.encryption == types.ServerSideEncryptionAwsKms || needsNoKey && s.encryptionKey == nil
}

// createClient uses the endpoint of the URL, if any, and otherwise that of AWS's variables and files.
func (s *s3) createClient(endpoint, style string) error {
	s.transport = awshttp.NewBuildableClient().GetTransport()
	s.transport.DisableCompression = true
	// With HTTP/2, a request that times out leaves its dead connection to the following ones.
	s.transport.ForceAttemptHTTP2 = false
	s.transport.ResponseHeaderTimeout = time.Minute // The deadline of a large object leaves time for a retry.
	s.transport.TLSClientConfig.RootCAs = s.aws.trust.Roots
	s.endpoint = awsEndpoint
	var host string
	client := awss3.NewFromConfig(s.aws.sdk, func(o *awss3.Options) {
		if endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
		if strings.TrimSuffix(aws.ToString(o.BaseEndpoint), "/") == awsEndpoint {
			o.BaseEndpoint = nil // It does not serve every bucket, so the SDK must select that of the region.
		}
		if o.BaseEndpoint != nil {
			s.endpoint = *o.BaseEndpoint
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled // These only select AWS's endpoints.
			o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
		}
		host = hostOfOrigin(s.endpoint)
		o.UsePathStyle = style == "path" || style == "" && !regexp.MustCompile(virtualHostPattern).MatchString(host)
		o.HTTPClient = s
		o.Retryer = newRetryer()
		o.DisableClockSkewCorrection = true // A wrong clock is reported at once, instead of after all retries.
		// Put supplies the checksum. The SDK would send its own in a trailer, which many servers do not understand.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		o.ContinueHeaderThresholdBytes = -1
		o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware, normalizeRequests)
	})
	if host == "" {
		return invalidURL("the endpoint must have the form http://HOST:PORT or https://HOST:PORT")
	}
	s.isGoogle = host == "storage.googleapis.com"
	s.options = client.Options()
	s.useRegion(s.aws.sdk.Region)
	return nil
}

// useRegion replaces the client with one for region, and returns it.
func (s *s3) useRegion(region string) *awss3.Client {
	client := awss3.New(s.options, func(o *awss3.Options) {
		o.Region = region
		if o.BaseEndpoint != nil { // The SDK accepts only a valid host name, but other servers allow "my_site".
			o.Region = defaultRegion
			awss3.WithSigV4SigningRegion(region)(o)
		}
	})
	s.client.Store(client)
	return client
}

// hostOfOrigin returns the host name of an HTTP URL that has no other parts, or "".
func hostOfOrigin(endpoint string) string {
	u, err := url.Parse(strings.TrimSuffix(endpoint, "/"))
	if err != nil || u.String() != "http://"+u.Host && u.String() != "https://"+u.Host {
		return ""
	}
	return u.Hostname()
}

func newRetryer() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts = maxS3Attempts
		o.RateLimiter = ratelimit.None // An outage must not use up the retries of the next backup.
		o.Backoff = retry.BackoffDelayerFunc(func(attempt int, _ error) (time.Duration, error) {
			return min(50*time.Millisecond<<min(attempt, maxS3Attempts), maxS3Backoff), nil
		})
		o.Retryables = slices.Insert(o.Retryables, 0, retry.IsErrorRetryable(retry.IsErrorRetryableFunc(isRetryable)))
	})
}

// isRetryable overrides the SDK's rules.
func isRetryable(err error) aws.Ternary {
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, errNoList) {
		return aws.FalseTernary
	}
	const nginxClosed, cloudflareUnknown = 499, 520
	transient := []int{http.StatusRequestTimeout, http.StatusTooManyRequests, nginxClosed, cloudflareUnknown}
	// In Docker and Kubernetes, the name of a server does not exist while it restarts.
	if slices.Contains(transient, failureOf(err).status) || errors.As(err, new(*net.DNSError)) {
		return aws.TrueTernary
	}
	return aws.UnknownTernary
}

// normalizeRequests gives requests the form that most servers accept. Google's front end and some proxies change
// Accept-Encoding, which breaks the signature, and Google rejects the parameter x-id.
func normalizeRequests(stack *middleware.Stack) error {
	normalize := func(
		ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler,
	) (middleware.FinalizeOutput, middleware.Metadata, error) {
		req := in.Request.(*smithyhttp.Request)
		req.Header.Del("Accept-Encoding")
		query := req.URL.Query()
		query.Del("x-id")
		req.URL.RawQuery = query.Encode()
		if query.Has("list-type") { // The path is that of the bucket.
			req.URL.Path, req.URL.RawPath = strings.TrimSuffix(req.URL.Path, "/")+"/", ""
		}
		return next.HandleFinalize(ctx, in)
	}
	step := middleware.FinalizeMiddlewareFunc("NormalizeRequest", normalize)
	return stack.Finalize.Insert(step, "Signing", middleware.Before)
}

// Do sends a request, and follows no redirect. It looks for two things in a body that the SDK ignores. Some servers
// name the bucket's region only there, so Do copies it to the header that AWS uses. And the SDK would take any web
// page for an empty list.
func (s *s3) Do(req *http.Request) (*http.Response, error) {
	client := http.Client{
		Transport:     s.transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req) //nolint:gosec // The user has chosen the endpoint.
	if err != nil {
		return nil, err
	}
	isError := resp.StatusCode >= http.StatusMultipleChoices
	if !isError && !req.URL.Query().Has("list-type") {
		return resp, nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxDocumentBytes))
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	if !isError && !bytes.Contains(body, []byte("ListBucketResult")) {
		return nil, errNoList
	}
	var failure struct{ Region string }
	if isError && xml.Unmarshal(body, &failure) == nil && failure.Region != "" {
		resp.Header.Set(regionHeader, failure.Region)
	}
	return resp, nil
}
