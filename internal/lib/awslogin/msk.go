package awslogin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/twmb/franz-go/pkg/sasl"
	mskiam "github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"minikafka/internal/lib/bearer"
)

// credentialsTimeout leaves a credential_process the time that the SDK gives it.
const credentialsTimeout = time.Minute

// MSK selects the IAM identity with which a client logs in to an Amazon MSK cluster.
type MSK struct {
	Servers string // The bootstrap servers, whose names usually contain the region.
	Profile string // If empty, the SDK's default chain applies.

	// If RoleARN is set, the role is assumed with the static key, or else with the default chain. As in the library
	// aws-msk-iam-auth, Profile takes precedence over the role, so that a file selects the same identity.
	RoleARN, SessionName, ExternalID, STSRegion string
	AccessKeyID, SecretAccessKey, SessionToken  string
}

// IAM returns the mechanism AWS_MSK_IAM.
func (m MSK) IAM() sasl.Mechanism { return iamMechanism{m} }

type iamMechanism struct{ MSK }

func (iamMechanism) Name() string { return "AWS_MSK_IAM" }

func (m iamMechanism) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	c, err := bearer.Cached(ctx, m.MSK, m.fetch)
	if err != nil {
		return nil, nil, err
	}
	auth := mskiam.Auth{
		AccessKey: c.AccessKeyID, SecretKey: c.SecretAccessKey, SessionToken: c.SessionToken, UserAgent: "minikafka",
	}
	session, message, err := auth.AsManagedStreamingIAMMechanism().Authenticate(ctx, address)
	if err != nil {
		return nil, nil, fmt.Errorf("%w; set AWS_REGION to the cluster's region", err)
	}
	return session, message, nil
}

// OAuth returns the mechanism OAUTHBEARER, whose token is a presigned URL of the action kafka-cluster:Connect.
func (m MSK) OAuth() sasl.Mechanism {
	return oauth.Oauth(func(ctx context.Context) (auth oauth.Auth, _ error) {
		c, err := bearer.Cached(ctx, m, m.fetch)
		if err != nil {
			return auth, err
		}
		if c.region == "" {
			return auth, errors.New("cannot determine the cluster's region; set AWS_REGION to it")
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet,
			"https://kafka."+c.region+".amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Expires=900", nil)
		if err != nil {
			return auth, err
		}
		emptyBody := fmt.Sprintf("%x", sha256.Sum256(nil))
		url, _, err := v4.NewSigner().
			PresignHTTP(ctx, c.Credentials, req, emptyBody, "kafka-cluster", c.region, time.Now())
		auth.Token = base64.RawURLEncoding.EncodeToString([]byte(url + "&User-Agent=minikafka"))
		return auth, err
	})
}

type regionalCredentials struct {
	aws.Credentials
	region string // The cluster's, or empty if it is unknown.
}

func (m MSK) fetch(ctx context.Context) (c regionalCredentials, expiry time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	provider, region, err := m.load(ctx)
	if err == nil {
		c.Credentials, err = provider.Retrieve(ctx)
	}
	if err != nil {
		return c, expiry, fmt.Errorf("failed to get AWS credentials: %s; check awsProfileName and awsRoleArn in "+
			"sasl.jaas.config, AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", Reason(err))
	}
	c.region = region
	return c, c.Expires, nil
}

// load returns the one source of credentials that m selects. If that source fails, no other identity is tried.
func (m MSK) load(ctx context.Context) (_ aws.CredentialsProvider, region string, _ error) {
	env, err := config.NewEnvConfig()
	if err := cmp.Or(err, CheckSources(env)); err != nil {
		return nil, "", err
	}
	inName := regexp.MustCompile(`\.([a-z]+(?:-[a-z]+)+-\d+)\.(?:vpce\.)?(?:amazonaws|api)\.`)
	if match := inName.FindStringSubmatch(m.Servers); match != nil {
		region = match[1]
	}
	loaded, err := config.LoadDefaultConfig(ctx,
		config.WithSharedConfigProfile(m.Profile), config.WithLogger(logging.Nop{}), config.WithRegion(m.STSRegion),
		config.WithDefaultRegion(cmp.Or(region, "us-east-1")), config.WithDefaultsMode(aws.DefaultsModeLegacy))
	if err != nil {
		return nil, "", err
	}
	for _, source := range loaded.ConfigSources {
		if shared, ok := source.(config.SharedConfig); ok {
			region = cmp.Or(region, env.Region, shared.Region)
		}
	}
	if m.RoleARN == "" || m.Profile != "" {
		return loaded.Credentials, region, nil
	}
	if m.AccessKeyID+m.SecretAccessKey != "" {
		loaded.Credentials = credentials.NewStaticCredentialsProvider(m.AccessKeyID, m.SecretAccessKey, m.SessionToken)
	}
	return stscreds.NewAssumeRoleProvider(sts.NewFromConfig(loaded), m.RoleARN, func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = cmp.Or(m.SessionName, "aws-msk-iam-auth") // A trust policy may name Java's default.
		if m.ExternalID != "" {
			o.ExternalID = &m.ExternalID
		}
	}), region, nil
}
