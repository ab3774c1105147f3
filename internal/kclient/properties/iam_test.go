package properties

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// presign computes the signature of a GET request with AWS Signature Version 4, without any AWS library.
func presign(secret, host, path string, query url.Values, payloadHash string) string {
	_, scope, _ := strings.Cut(query.Get("X-Amz-Credential"), "/")
	request := strings.Join([]string{
		"GET", path, strings.ReplaceAll(query.Encode(), "+", "%20"), "host:" + host + "\n", "host", payloadHash,
	}, "\n")
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x",
		query.Get("X-Amz-Date"), scope, sha256.Sum256([]byte(request)))
	key := []byte("AWS4" + secret)
	for _, text := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

// The example is from "Authenticating Requests: Using Query Parameters" in the API reference of Amazon S3.
func TestPresignMatchesExampleOfAWS(t *testing.T) {
	require.Equal(t, "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
		presign("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "examplebucket.s3.amazonaws.com", "/test.txt", url.Values{
			"X-Amz-Algorithm": {"AWS4-HMAC-SHA256"}, "X-Amz-Date": {"20130524T000000Z"},
			"X-Amz-Credential": {"AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request"},
			"X-Amz-Expires":    {"86400"}, "X-Amz-SignedHeaders": {"host"},
		}, "UNSIGNED-PAYLOAD"))
}

const (
	mskHost      = "b-1.prod.abc123.c2.kafka.eu-west-1.amazonaws.com"
	sessionToken = "session+token/="
)

// verifyMSKLogin returns the access key that has signed the first message of either mechanism, or "". The secret key
// of KEY is KEY-secret.
func verifyMSKLogin(message []byte) (accessKey string) {
	query, host, wantHost := url.Values{}, "", mskHost
	var fields map[string]string
	if token, isOAuth := strings.CutPrefix(string(message), "n,,\x01auth=Bearer "); isOAuth {
		text, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(token, "\x01"))
		u, _ := url.Parse(string(text))
		query, host, wantHost = u.Query(), u.Host, "kafka.eu-west-1.amazonaws.com"
		query.Del("User-Agent")
	} else if json.Unmarshal(message, &fields) == nil && fields["version"] == "2020_10_22" {
		host = fields["host"]
		for name := range strings.FieldsSeq("Action X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires " +
			"X-Amz-SignedHeaders X-Amz-Security-Token X-Amz-Signature") {
			if value, ok := fields[strings.ToLower(name)]; ok {
				query.Set(name, value)
			}
		}
	}
	signature := query.Get("X-Amz-Signature")
	query.Del("X-Amz-Signature")
	accessKey, scope, _ := strings.Cut(query.Get("X-Amz-Credential"), "/")
	date, _ := time.Parse("20060102T150405Z", query.Get("X-Amz-Date"))
	isValid := host == wantHost && query.Get("Action") == "kafka-cluster:Connect" &&
		query.Get("X-Amz-Expires") == "900" && time.Since(date).Abs() < 15*time.Minute &&
		scope == date.Format("20060102")+"/eu-west-1/kafka-cluster/aws4_request" &&
		(accessKey == "ROLE") == (query.Get("X-Amz-Security-Token") == sessionToken) &&
		signature == presign(accessKey+"-secret", host, "/", query, fmt.Sprintf("%x", sha256.Sum256(nil)))
	if !isValid {
		return ""
	}
	return accessKey
}

// serveMSK authenticates a connection, and then returns the client's access key as the cluster's ID.
func serveMSK(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	var accessKey string
	for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		frame := make([]byte, size)
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		req := kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
		req.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
		resp := req.ResponseKind()
		switch resp := resp.(type) {
		case *kmsg.ApiVersionsResponse: // These versions have the plain header.
			versions := map[kmsg.Key]int16{kmsg.SASLHandshake: 1, kmsg.SASLAuthenticate: 1, kmsg.Metadata: 2}
			for key, version := range versions {
				resp.ApiKeys = append(resp.ApiKeys,
					kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: version})
			}
		case *kmsg.SASLAuthenticateResponse:
			_ = req.ReadFrom(frame[10+binary.BigEndian.Uint16(frame[8:]):])
			message := req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes
			if accessKey = verifyMSKLogin(message); accessKey == "" {
				resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
			} else if message[0] == '{' {
				resp.SASLAuthBytes = []byte(`{"version":"2020_10_22","request-id":"1"}`)
			}
		case *kmsg.MetadataResponse:
			resp.ClusterID = &accessKey
		}
		body := resp.AppendTo(frame[4:8:8])
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	}
}

func TestIAMSignsWithSelectedIdentity(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Contains(t, r.Header.Get("Authorization"), "Credential="+r.FormValue("ExternalId")+"/")
		assert.Equal(t, "arn:aws:iam::1:role/kafka", r.FormValue("RoleArn"))
		_, _ = fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE</AccessKeyId>
			<SecretAccessKey>ROLE-secret</SecretAccessKey><SessionToken>%s</SessionToken>
			<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`,
			sessionToken)
	}))
	defer sts.Close()
	file := filepath.Join(t.TempDir(), "credentials")
	require.NoError(t, os.WriteFile(file, []byte("[prod]\naws_access_key_id=PROD\naws_secret_access_key=PROD-secret\n"+
		"[wrong]\naws_access_key_id=PROD\naws_secret_access_key=hunter2\n"), 0o600))
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL_STS": sts.URL, "AWS_PROFILE": "",
		"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_CONFIG_FILE": file + ".absent", "AWS_REGION": "us-east-2",
		"AWS_ACCESS_KEY_ID": "ENV", "AWS_SECRET_ACCESS_KEY": "ENV-secret", "AWS_SESSION_TOKEN": "",
	} {
		t.Setenv(name, value)
	}
	dial := kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serveMSK(server)
		return client, nil
	})
	const role = `awsRoleArn="arn:aws:iam::1:role/kafka" `
	for options, want := range map[string]string{
		"": "^ENV$", `awsProfileName="prod"`: "^PROD$", role + "awsRoleExternalId=ENV": "^ROLE$",
		role + "awsRoleExternalId=ENV awsStsRegion=us-west-2":                          "^ROLE$",
		role + "awsRoleExternalId=PROD awsProfileName=prod":                            "^PROD$",
		role + "awsRoleExternalId=OWN awsRoleAccessKeyId=OWN awsRoleSecretAccessKey=x": "^ROLE$",
		"awsProfileName=wrong": "SASL_AUTHENTICATION_FAILED", "awsProfileName=absent": "AWS credentials: .*absent",
	} {
		for _, mechanism := range []string{
			"AWS_MSK_IAM",
			"OAUTHBEARER\n" + loginHandlerProperty + "=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
		} {
			client, err := parse(t, "bootstrap.servers="+mskHost+":9098\nsasl.mechanism="+mechanism+
				"\nsasl.jaas.config=M required "+options+";").NewClient(dial, kgo.DisableClientMetrics())
			require.NoError(t, err)
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.SeedBrokers()[0])
			client.Close()
			got := fmt.Sprint(err)
			if err == nil {
				got = *resp.ClusterID
			}
			require.Regexp(t, want, got, "%s %s", mechanism, options)
		}
	}
}
