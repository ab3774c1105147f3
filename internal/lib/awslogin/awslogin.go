// Package awslogin logs in to Amazon MSK with IAM, and holds the rules for AWS credentials that backups to S3 share.
package awslogin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"minikafka/internal/lib/textfile"
)

// CheckSources rejects the mistakes after which the SDK, unlike the AWS CLI, tries the next identity.
func CheckSources(env config.EnvConfig) error {
	hasPartOfKey := os.Getenv("AWS_ACCESS_KEY_ID")+os.Getenv("AWS_SECRET_ACCESS_KEY") != ""
	switch {
	case env.Credentials.HasKeys():
		return nil
	case hasPartOfKey:
		return errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}
	for _, path := range []string{
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
	} {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue
		}
		data, err := textfile.ReadBytes(path, textfile.MaxConfigBytes)
		if err != nil {
			return err
		}
		switch {
		case bytes.HasPrefix(data, []byte("\ufeff")), bytes.IndexByte(data, 0) >= 0:
			return fmt.Errorf("%s has a byte order mark or is UTF-16, which AWS's tools do not read; "+
				"save it as UTF-8 without the mark", path)
		case textfile.HasCRLineEnds(data):
			return fmt.Errorf("the lines of %s end with a carriage return alone; save it with LF or CRLF", path)
		}
	}
	return nil
}

// Reason returns the part of a credential provider's error that holds no secret. The SDK quotes the output of a
// credential_process, and from the second line on, STS quotes the request.
func Reason(err error) string {
	reason, _, _ := strings.Cut(err.Error(), "\n")
	if before, _, ok := strings.Cut(reason, "process output:"); ok {
		reason = before + "process output: the credential_process must print JSON"
	}
	return strings.ReplaceAll(reason, "failed to refresh cached credentials, ", "")
}
