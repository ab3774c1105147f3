package objstore

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // S3 defines Content-MD5.
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// maxReadAttempts applies to a response body that ends early, which the client does not retry.
const maxReadAttempts = 3

// s3 is a Store whose objects are in a bucket.
type s3 struct {
	client    atomic.Pointer[awss3.Client] // It is replaced once a response names the bucket's region.
	options   awss3.Options                // Those of the client, without the bucket's region.
	transport *http.Transport
	aws       awsConfig
	// keepsVersions is true if the last response to a read or a deletion came from a bucket with versioning. Asking
	// for that would need another permission.
	keepsVersions atomic.Bool

	bucket        string
	prefix        string // Empty, or ends with a slash.
	endpoint      string
	isGoogle      bool
	url           string
	opts          Options
	encryption    types.ServerSideEncryption // Empty selects the default of the bucket.
	encryptionKey *string
}

func (s *s3) URL() string { return s.url }

// operation sends a request for the object or the prefix that has a name in the bucket.
type operation func(ctx context.Context, client *awss3.Client, name *string) error

// call runs op in the bucket's region. A region that the user has specified is never replaced.
func (s *s3) call(ctx context.Context, name string, op operation) error {
	client := s.client.Load()
	err := op(ctx, client, &name)
	f := failureOf(err)
	if !f.isWrongRegion() || s.aws.isRegionFixed {
		return err
	}
	if region := s.bucketRegion(ctx, client, f); region != "" {
		return op(ctx, s.useRegion(region), &name)
	}
	return err
}

// bucketRegion returns the region to which f refers, or "". AWS omits it from some errors, such as those for a region
// that accounts must opt in to. Its response to HeadBucket names the region even without the permission.
func (s *s3) bucketRegion(ctx context.Context, client *awss3.Client, f failure) string {
	if f.region != "" {
		return f.region
	}
	out, err := client.HeadBucket(ctx, &awss3.HeadBucketInput{Bucket: &s.bucket})
	if err != nil {
		return failureOf(err).region
	}
	return aws.ToString(out.BucketRegion)
}

// run calls op for key, which may end with a slash if it is a directory. size is the number of bytes that op may
// transfer.
func (s *s3) run(ctx context.Context, key string, size int64, op operation) error {
	timeout := s.opts.timeout(size)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, timeoutError(timeout))
	defer cancel()
	err := s.call(ctx, s.prefix+key, op)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return s.explainError(err)
}

// runOnObject is like run for the key of an object, and names the action in an error.
func (s *s3) runOnObject(ctx context.Context, action, key string, size int64, op operation) error {
	if !isValidKey(key) {
		return fmt.Errorf("%w %q", ErrInvalidKey, key)
	}
	return operationError(s, action, key, s.run(ctx, key, size, op))
}

func (s *s3) Put(ctx context.Context, key string, data []byte) error {
	in := awss3.PutObjectInput{Bucket: &s.bucket, ServerSideEncryption: s.encryption, SSEKMSKeyId: s.encryptionKey}
	sendsChecksum := s.aws.sdk.RequestChecksumCalculation != aws.RequestChecksumCalculationWhenRequired
	if sendsChecksum { // The server verifies the CRC-32C, which costs far less than MD5 or a signed SHA-256.
		crc := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
		in.ChecksumCRC32C = new(base64.StdEncoding.EncodeToString(crc))
	} else {
		sum := md5.Sum(data) //nolint:gosec // S3 defines Content-MD5.
		in.ContentMD5 = new(base64.StdEncoding.EncodeToString(sum[:]))
	}
	var f failure
	put := func(ctx context.Context, c *awss3.Client, name *string) error {
		in.Key, in.Body = name, bytes.NewReader(data)
		_, err := c.PutObject(ctx, &in)
		f = failureOf(err)
		return err
	}
	err := s.runOnObject(ctx, "write", key, int64(len(data)), put)
	// A bucket policy that requires encryption gives the same response as a missing permission.
	if f.code == "AccessDenied" || strings.Contains(strings.ToLower(f.code+f.message), "encrypt") {
		return fmt.Errorf("%w; if the bucket requires server-side encryption, the URL needs %s", err, encryptionHint)
	}
	if sendsChecksum && strings.Contains(strings.ToLower(f.message), "x-amz-checksum") {
		return fmt.Errorf("%w; if the server lacks checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required", err)
	}
	return err
}

func (s *s3) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = s.runOnObject(ctx, "read", key, length, func(ctx context.Context, c *awss3.Client, name *string) (err error) {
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
	ctx context.Context, c *awss3.Client, name *string, offset, length int64,
) (_ []byte, isBodyError bool, _ error) {
	out, err := c.GetObject(ctx, &awss3.GetObjectInput{
		Bucket: &s.bucket, Key: name, Range: new(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)),
	})
	if failureOf(err).status == http.StatusRequestedRangeNotSatisfiable {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	defer func() { _ = out.Body.Close() }() // The body was only read.
	s.keepsVersions.Store(aws.ToString(out.VersionId) != "")
	isEmpty := out.ContentLength != nil && *out.ContentLength == 0
	if offset > 0 && out.ContentRange == nil && !isEmpty {
		return nil, false, fmt.Errorf("%s does not support range requests", s.endpoint)
	}
	if out.ContentLength == nil {
		data, err := io.ReadAll(io.LimitReader(out.Body, length))
		return data, err != nil, err
	}
	data := make([]byte, min(*out.ContentLength, length))
	_, err = io.ReadFull(out.Body, data)
	return data, err != nil, err
}

func (s *s3) List(ctx context.Context, dir string) ([]Object, error) {
	if !isValidKey(dir) {
		return nil, fmt.Errorf("%w %q", ErrInvalidKey, dir)
	}
	var objects []Object
	for token, isTruncated := "", true; isTruncated; {
		page, err := s.listPage(ctx, dir, token)
		if err != nil {
			return nil, operationError(s, "list", dir, err)
		}
		for _, o := range page.Contents {
			if key := strings.TrimPrefix(aws.ToString(o.Key), s.prefix); isValidKey(key) {
				objects = append(objects, Object{
					Key: key, Size: aws.ToInt64(o.Size), ModTime: aws.ToTime(o.LastModified),
					IsArchived: s.isArchive(string(o.StorageClass)),
				})
			}
		}
		token, isTruncated = aws.ToString(page.NextContinuationToken), aws.ToBool(page.IsTruncated)
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return objects, nil
}

// listPage has a deadline of its own, so that the deadline does not limit the size of the store. The SDK's
// paginator would let a partial listing look complete.
func (s *s3) listPage(ctx context.Context, dir, token string) (page *awss3.ListObjectsV2Output, err error) {
	err = s.run(ctx, dir+"/", 0, func(ctx context.Context, c *awss3.Client, prefix *string) (err error) {
		page, err = c.ListObjectsV2(ctx, &awss3.ListObjectsV2Input{
			Bucket: &s.bucket, Prefix: prefix, ContinuationToken: optional(token),
		})
		return err
	})
	switch {
	case errors.Is(err, ErrNotExist):
		return nil, s.missingBucketError()
	case err != nil:
		return nil, err
	}
	if next := aws.ToString(page.NextContinuationToken); aws.ToBool(page.IsTruncated) && (next == "" || next == token) {
		return nil, fmt.Errorf("%s does not continue a long list, as ListObjectsV2 requires", s.endpoint)
	}
	return page, nil
}

// isArchive reports whether the objects of a storage class must be restored before they can be read. Those of
// GLACIER_IR and of Google's ARCHIVE need not be.
func (s *s3) isArchive(class string) bool {
	class = strings.ToUpper(class)
	return class == "GLACIER" || strings.Contains(class, "ARCHIVE") && !s.isGoogle
}

func (s *s3) Delete(ctx context.Context, key string) error {
	err := s.runOnObject(ctx, "delete", key, 0, func(ctx context.Context, c *awss3.Client, name *string) error {
		out, err := c.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: &s.bucket, Key: name})
		if err == nil {
			s.keepsVersions.Store(aws.ToBool(out.DeleteMarker))
		}
		return err
	})
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	return err
}
