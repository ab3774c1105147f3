package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go/logging"

	"minikafka/internal/lib/awslogin"
	"minikafka/internal/lib/certs"
)

const (
	// defaultRegion is for STS, and for the first request to a bucket, if no region is configured.
	defaultRegion = "us-east-1"
	// credentialsTimeout bounds a request for credentials. The SDK has shorter limits for the instance's.
	credentialsTimeout = 15 * time.Second
	// credentialsMargin is how long before their expiry credentials are renewed, so that none expires in transit.
	credentialsMargin = time.Minute
)

// awsConfig holds what AWS's environment variables and shared files configure for S3.
type awsConfig struct {
	sdk aws.Config
	// isRegionFixed is set if the URL or the environment names the region. That of a profile is only a default,
	// for a bucket in any region.
	isRegionFixed bool
	trust         certs.Trust
}

// loadAWSConfig applies the rules of AWS's SDKs. It sends no request. region is that of the URL, if any.
func loadAWSConfig(opts Options, region string) (c awsConfig, _ error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return c, err
	}
	region = cmp.Or(region, env.Region)
	c.isRegionFixed = region != ""
	client := awshttp.NewBuildableClient().WithTimeout(credentialsTimeout)
	options := []func(*config.LoadOptions) error{
		config.WithRegion(region), config.WithDefaultRegion(defaultRegion), config.WithLogger(logging.Nop{}),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = credentialsMargin }),
		// The mode "auto" would make the loader wait for the instance metadata service, only to tune timeouts.
		config.WithDefaultsMode(aws.DefaultsModeLegacy),
	}
	if opts.AccessKeyID != "" {
		static := awscredentials.NewStaticCredentialsProvider(opts.AccessKeyID, opts.SecretAccessKey, "")
		options = append(options, config.WithCredentialsProvider(static))
	} else if err := awslogin.CheckSources(env); err != nil {
		return c, err
	}
	if env.CustomCABundle != "" {
		var bundle []byte
		if c.trust, bundle, err = readCABundle(env.CustomCABundle); err != nil {
			return c, fmt.Errorf("failed to read AWS_CA_BUNDLE: %w", err)
		}
		client = client.WithTransportOptions(func(t *http.Transport) {
			t.TLSClientConfig.RootCAs = c.trust.Roots.Clone()
		})
		options = append(options, config.WithCustomCABundle(bytes.NewReader(bundle)))
	}
	c.sdk, err = config.LoadDefaultConfig(context.Background(), append(options, config.WithHTTPClient(client))...)
	if err != nil {
		return c, err
	}
	var profile config.SharedConfig
	for _, source := range c.sdk.ConfigSources {
		if shared, ok := source.(config.SharedConfig); ok {
			profile = shared
		}
	}
	if env.CustomCABundle == "" && profile.CustomCABundle != "" {
		if c.trust, _, err = readCABundle(profile.CustomCABundle); err != nil {
			return c, fmt.Errorf("failed to read ca_bundle: %w", err)
		}
	}
	c.sdk.Credentials = explainedCredentials{c.sdk.Credentials, opts.credentialsHint()}
	return c, nil
}

// readCABundle returns the CAs of a PEM file together with those of the system, and the file as the SDK can parse it.
func readCABundle(path string) (trust certs.Trust, canonical []byte, _ error) {
	text, err := certs.ReadFile(path)
	if err != nil {
		return trust, nil, err
	}
	store, err := certs.ParsePEM(text)
	if err == nil {
		trust, err = store.Trust()
	}
	if err != nil {
		return trust, nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, der := range store.Trusted {
		canonical = append(canonical, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	if system, err := x509.SystemCertPool(); err == nil { // The bundle suffices on a system without CAs.
		system.AppendCertsFromPEM(canonical)
		trust.Roots = system
	}
	return trust, canonical, nil
}

// explainedCredentials returns the credentials of the one source that the SDK has selected. If that source fails,
// so does the request: it never uses another identity, or none.
type explainedCredentials struct {
	provider aws.CredentialsProvider
	hint     string
}

func (c explainedCredentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	credentials, err := c.provider.Retrieve(ctx)
	if err == nil {
		return credentials, nil
	}
	return credentials, credentialsError{awslogin.Reason(err), c.hint}
}

// credentialsError wraps ErrDenied.
type credentialsError struct{ reason, hint string }

func (e credentialsError) Error() string {
	return fmt.Sprintf("%v: failed to get AWS credentials: %s; check %s", ErrDenied, e.reason, e.hint)
}

func (credentialsError) Unwrap() error { return ErrDenied }

// RetryableError keeps the S3 client from repeating the attempts that the source has made.
func (credentialsError) RetryableError() bool { return false }
