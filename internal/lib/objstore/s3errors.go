package objstore

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// failure is a server's error response. It is zero for other errors.
type failure struct {
	status                int
	code, message, region string
}

func failureOf(err error) (f failure) {
	if resp, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && resp.HTTPStatusCode() >= 300 {
		f.status, f.region = resp.HTTPStatusCode(), resp.Response.Header.Get(regionHeader)
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		f.code, f.message = api.ErrorCode(), api.ErrorMessage()
	}
	return f
}

func (f failure) isWrongRegion() bool {
	return f.status == http.StatusMovedPermanently || slices.Contains([]string{
		"AuthorizationHeaderMalformed", "PermanentRedirect", "TemporaryRedirect", "InvalidRegion",
		"IllegalLocationConstraintException",
	}, f.code)
}

// explainError returns err with its category and its fix. It drops the server's message for an authentication
// error, because that can quote the access key ID or the signed request.
func (s *s3) explainError(err error) error {
	if credentials, ok := errors.AsType[credentialsError](err); ok {
		return credentials
	}
	if errors.Is(err, errNoList) {
		return errNoList
	}
	if rejected, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("the certificate of %s is not trusted: %w; check the endpoint in the URL, and for a private "+
			"CA, set AWS_CA_BUNDLE or SSL_CERT_FILE to its PEM file", s.endpoint, s.aws.trust.Explain(rejected.Err))
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s is unreachable: %s; check the endpoint in the URL", s.endpoint, causeOf(request))
	}
	if f := failureOf(err); f != (failure{}) {
		return s.explainFailure(f)
	}
	return err
}

func (s *s3) explainFailure(f failure) error {
	switch f.code {
	case "NoSuchKey", "NotFound": // The SDK uses the second for a response without a body.
		return ErrNotExist
	case "NoSuchBucket":
		return s.missingBucketError()
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken":
		return fmt.Errorf("%w: the credentials are invalid (%s); check %s", ErrDenied, f.code, s.opts.credentialsHint())
	case "AccessDenied":
		return fmt.Errorf("%w: the credentials are missing or lack this permission on bucket %s; check %s, "+
			"and the bucket's name and policy", ErrDenied, s.bucket, s.opts.credentialsHint())
	case "InvalidObjectState":
		return ErrArchived
	case "PathStyleDomainForbidden", "VirtualHostDomainRequired", "SecondLevelDomainForbidden", "InvalidPathAccess":
		return fmt.Errorf("%s needs the bucket in the host name (%s); add addressing-style=virtual to the URL",
			s.endpoint, f.code)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("%w: this host's clock differs from that of %s; correct it", ErrDenied, s.endpoint)
	}
	switch {
	case f.isWrongRegion():
		return fmt.Errorf("bucket %s is in another region (%s); set ?region=%s in the URL", s.bucket, f.code,
			cmp.Or(f.region, "REGION"))
	case f.status == http.StatusInsufficientStorage || strings.Contains(f.code, "Quota"):
		return fmt.Errorf("%w (%s); free space or delete old backups", ErrFull, f.code)
	case f.status == http.StatusUnauthorized || f.status == http.StatusForbidden:
		return fmt.Errorf("%w (%s); check %s", ErrDenied, f.code, s.opts.credentialsHint())
	}
	return fmt.Errorf("%s responded with status %d, %s: %.200q", s.endpoint, f.status, f.code, f.message)
}

func (s *s3) missingBucketError() error {
	return fmt.Errorf("bucket %s does not exist at %s; create it, or correct the URL", s.bucket, s.endpoint)
}

// causeOf describes a failed request without its URL and addresses.
func causeOf(request *url.Error) string {
	if op, ok := errors.AsType[*net.OpError](request); ok {
		return op.Err.Error()
	}
	return request.Err.Error()
}
