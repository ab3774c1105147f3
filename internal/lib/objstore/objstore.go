// Package objstore stores immutable objects by key, in a directory or in an S3-compatible bucket
// (docs/design/mirroring-and-backups.md).
// Every operation has a deadline, and no error or URL of this package contains a credential.
package objstore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"minikafka/internal/lib/vfs"
)

// Error categories, for use with errors.Is.
var (
	ErrNotExist   = errors.New("object does not exist")
	ErrFull       = errors.New("the store is full")
	ErrDenied     = errors.New("access denied")
	ErrArchived   = errors.New("the object is in an archive storage class")
	ErrInvalidURL = errors.New("invalid store URL")
	ErrInvalidKey = errors.New("invalid object key")
)

// Store is a set of objects. A key is a path of segments that consist of letters, digits, '-', '_' and '.', and
// do not start with '.'.
//
// A write is atomic, and durable and visible to all clients when it returns. After an error it may still take
// effect, and may still read data, so the caller must not modify data. A Store is safe for concurrent use.
type Store interface {
	// Put creates or replaces an object.
	Put(ctx context.Context, key string, data []byte) error
	// Get returns up to length bytes from offset on, and fewer only at the end of the object. length must be
	// positive. It returns ErrNotExist if there is no such object, and ErrArchived if it must be restored first.
	Get(ctx context.Context, key string, offset, length int64) ([]byte, error)
	// List returns the objects whose keys start with dir + "/", sorted by key. It may include the remains of
	// interrupted writes, under other keys in the same directory.
	List(ctx context.Context, dir string) ([]Object, error)
	// Delete removes an object. It is not an error if there is none.
	Delete(ctx context.Context, key string) error
	// URL returns the location in a form that Open accepts.
	URL() string
}

// Object is an entry of a listing.
type Object struct {
	Key     string
	Size    int64
	ModTime time.Time // By the store's clock.
	// IsArchived is true if the storage class allows no read, except of a temporary copy that the user has requested.
	IsArchived bool
}

// Options configures Open.
type Options struct {
	// AccessKeyID and SecretAccessKey replace the standard AWS credential sources if they are set.
	AccessKeyID, SecretAccessKey string
	// CredentialsHint names the places in which the user sets credentials. The default names the AWS variables.
	CredentialsHint string
	// Timeout bounds an operation including its retries. One second is added for each 64 KiB that it may
	// transfer, up to 10 minutes. Zero means one minute.
	Timeout time.Duration
	// OwnerKey protects a directory that another user writes to, such as a broker's. If it is set, Put fails with
	// ErrDenied rather than leave a file that does not belong to the owner of this key, or, while the key does not
	// exist, of the directory.
	OwnerKey string
}

// timeout returns the time limit of an operation that transfers size bytes.
func (o *Options) timeout(size int64) time.Duration {
	const minBytesPerSecond, maxSeconds = 64 << 10, 600
	base := o.Timeout
	if base == 0 {
		base = time.Minute
	}
	return base + time.Duration(min(size/minBytesPerSecond, maxSeconds))*time.Second
}

// Open returns the store at location, without accessing it. The forms of location are:
//
//	PATH, file:///PATH
//	s3://BUCKET[/PREFIX][?endpoint=http[s]://HOST[:PORT]&region=REGION&addressing-style=path|virtual
//	&sse=AES256|aws:kms&sse-kms-key-id=KEY]
//
// An error about location wraps ErrInvalidURL. It does not quote location, which may contain a password by mistake.
func Open(location string, opts Options) (Store, error) {
	scheme, rest, hasScheme := strings.Cut(location, ":")
	isKnownScheme := scheme == "s3" || scheme == "file"
	switch {
	case location == "":
		return nil, invalidURL("it is empty")
	case !hasScheme || filepath.VolumeName(location) != "" || strings.ContainsAny(scheme, `/\`):
		return openDir(location, opts)
	case !strings.HasPrefix(rest, "//") || !isKnownScheme:
		return nil, invalidURL("use a directory or s3://BUCKET/PREFIX, with ?endpoint=URL for a server other than AWS")
	case scheme == "s3" && strings.Contains(rest, "@"):
		return nil, invalidURL("it must not contain credentials; set " + opts.credentialsHint())
	}
	u, err := url.Parse(location)
	switch {
	case err != nil || u.Fragment != "":
		return nil, invalidURL("it has a syntax error")
	case scheme == "s3":
		return openS3(u, opts)
	case u.Host != "" || u.RawQuery != "" || u.Path == "":
		return nil, invalidURL("a file URL has the form file:///PATH")
	}
	return openDir(vfs.FromURLPath(u.Path), opts)
}

func openDir(path string, opts Options) (Store, error) {
	root, err := filepath.Abs(path)
	if err != nil {
		return nil, invalidURL(err.Error())
	}
	return newDir(vfs.OS(), root, opts), nil
}

// IsDirectory reports whether s stores its objects in the directory that its URL names.
func IsDirectory(s Store) bool { return !strings.HasPrefix(s.URL(), "s3://") }

// KeepsVersions reports whether the reads and deletions so far show that s keeps a deleted object as an old version.
func KeepsVersions(s Store) bool {
	bucket, ok := s.(*s3)
	return ok && bucket.keepsVersions.Load()
}

func (o *Options) credentialsHint() string {
	if o.CredentialsHint != "" {
		return o.CredentialsHint
	}
	return "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
}

func invalidURL(reason string) error { return fmt.Errorf("%w: %s", ErrInvalidURL, reason) }

// isValidKey reports whether key has the form that Store requires. Such a key cannot leave a directory.
func isValidKey(key string) bool {
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment[0] == '.' || strings.ContainsFunc(segment, isInvalidInKey) {
			return false
		}
	}
	return true
}

func isInvalidInKey(r rune) bool {
	switch {
	case 'a' <= r && r <= 'z', 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
		return false
	}
	return r != '-' && r != '_' && r != '.'
}

// operationError returns err with the action and the location, or nil.
func operationError(s Store, action, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("failed to %s %s in %s: %w", action, key, s.URL(), err)
}

// timeoutError describes an expired Options.Timeout. It does not wrap the context's error, so that callers do not
// take it for their own deadline.
func timeoutError(timeout time.Duration) error {
	return fmt.Errorf("the store did not respond within %v", timeout)
}
