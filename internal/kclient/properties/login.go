package properties

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/config"
	"minikafka/internal/lib/awslogin"
	"minikafka/internal/server/security"
)

const (
	oauthBearer = "OAUTHBEARER"
	mskIAM      = "AWS_MSK_IAM"
)

// Mechanisms returns the supported values of sasl.mechanism.
func Mechanisms() []string {
	return []string{security.Plain, security.ScramSHA256, security.ScramSHA512, oauthBearer, mskIAM}
}

// unsupportedError reports a kind of login that no additional property can make work.
type unsupportedError struct{ error }

func unsupportedf(format string, args ...any) error {
	return unsupportedError{fmt.Errorf(format, args...)}
}

// mechanism returns the SASL mechanism, or nil if the client does not use SASL. It contacts no server.
func (p Properties) mechanism() (sasl.Mechanism, error) {
	if _, usesSASL, err := p.securityProtocol(); !usesSASL {
		return nil, err
	}
	p = p.Canonical()
	if err := p.checkMechanism(); err != nil {
		return nil, err
	}
	name := p["sasl.mechanism"]
	switch {
	case p.usesIAM():
		return p.iamMechanism()
	case name == oauthBearer:
		login, err := p.OAuth(nil)
		return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := login.Token(ctx)
			return oauth.Auth{Token: token, Extensions: login.Extensions}, err
		}), err
	case p[TokenCommandProperty] != "":
		if name != security.Plain || p["sasl.username"] == "" {
			return nil, unsupportedf("%s needs sasl.mechanism=OAUTHBEARER, or PLAIN with sasl.username",
				TokenCommandProperty)
		}
		return plain.Plain(func(ctx context.Context) (plain.Auth, error) {
			token, err := tokenCommand(p[TokenCommandProperty]).token(ctx)
			return plain.Auth{User: p["sasl.username"], Pass: token}, err
		}), nil
	}
	login, err := p.login()
	if err != nil {
		return nil, err
	}
	return login.SASL()
}

// checkMechanism returns an error unless sasl.mechanism is supported. p must be canonical.
func (p Properties) checkMechanism() error {
	name, supported := p["sasl.mechanism"], strings.Join(Mechanisms(), ", ")
	hasKerberosSettings := p["sasl.kerberos.service.name"]+p["sasl.kerberos.principal"] != "" ||
		strings.Contains(p["sasl.jaas.config"], "Krb5LoginModule")
	switch {
	case slices.Contains(Mechanisms(), name):
		return nil
	case name == "GSSAPI", name == "" && hasKerberosSettings: // It is the default of Java and librdkafka.
		return unsupportedf("Kerberos (sasl.mechanism GSSAPI) is not supported; use a listener with one of %s",
			supported)
	case name == "":
		return fmt.Errorf("sasl.mechanism is not set, and its default, Kerberos (GSSAPI), is not supported; "+
			"set it to one of %s", supported)
	}
	return unsupportedf("unsupported sasl.mechanism %q: must be one of %s", name, supported)
}

// CheckSupported returns an error if the properties select a kind of login that is not supported. It accepts
// an incomplete login, and references to config providers.
func (p Properties) CheckSupported() error {
	if config.HasPlaceholder(p["sasl.mechanism"] + p["security.protocol"]) {
		return nil
	}
	if _, err := p.mechanism(); errors.As(err, new(unsupportedError)) {
		return err
	}
	return nil
}

// FetchCredentials obtains the token or the AWS credentials, if the login needs any. The clients of these properties
// then use them without waiting. That keeps a slow or failed issuer from looking like a fault of the broker.
func (p Properties) FetchCredentials(ctx context.Context) error {
	mechanism, err := p.mechanism()
	servers, serversErr := ParseBootstrapServers(p["bootstrap.servers"])
	if err := cmp.Or(err, serversErr); err != nil || !p.usesIssuer() {
		return err
	}
	_, _, err = mechanism.Authenticate(ctx, servers[0]) // It only builds the first message.
	return err
}

// usesIssuer reports whether the client logs in with credentials that a token endpoint, a program or AWS provides.
func (p Properties) usesIssuer() bool {
	_, usesSASL, _ := p.securityProtocol()
	name := p.Canonical()["sasl.mechanism"]
	return usesSASL && (name == oauthBearer || name == mskIAM || p[TokenCommandProperty] != "")
}

// LoginRemedy returns the fix for a broker's rejection of the credentials, as a sentence without a period.
func (p Properties) LoginRemedy() string {
	switch {
	case !p.usesIssuer():
		return "Correct the user name and password in sasl.jaas.config, or in sasl.username and sasl.password"
	case p.Canonical().usesIAM():
		return "Check that the AWS identity is allowed the action kafka-cluster:Connect on this cluster"
	}
	return "The broker rejected the token. Check its issuer, audience, scope and expiry, and the SASL extensions"
}

// usesIAM reports whether the properties are those of the library aws-msk-iam-auth. p must be canonical.
func (p Properties) usesIAM() bool {
	hasHandler := strings.HasSuffix(p[loginHandlerProperty], ".IAMOAuthBearerLoginCallbackHandler")
	isIAM := p["sasl.mechanism"] == mskIAM || p["sasl.mechanism"] == oauthBearer && hasHandler
	return isIAM && p[TokenCommandProperty] == ""
}

func (p Properties) iamMechanism() (sasl.Mechanism, error) {
	o, err := p.jaasOptions()
	msk := awslogin.MSK{
		Servers: p["bootstrap.servers"], Profile: o["awsProfileName"], STSRegion: o["awsStsRegion"],
		RoleARN: o["awsRoleArn"], SessionName: o["awsRoleSessionName"], ExternalID: o["awsRoleExternalId"],
		AccessKeyID: o["awsRoleAccessKeyId"], SecretAccessKey: o["awsRoleSecretAccessKey"],
		SessionToken: o["awsRoleSessionToken"],
	}
	if p["sasl.mechanism"] == mskIAM {
		return msk.IAM(), err
	}
	return msk.OAuth(), err
}

// jaasOptions returns the options of the JAAS entry of a login that does not require one.
func (p Properties) jaasOptions() (map[string]string, error) {
	hasOwnLogin := p[ClientIDProperty]+p[TokenCommandProperty] != ""
	usesFile := security.JAASFileOption(os.Getenv("KAFKA_OPTS")) != "" && !hasOwnLogin
	if p["sasl.jaas.config"] == "" && !usesFile {
		return map[string]string{}, nil
	}
	entry, err := p.jaasLogin()
	return entry.Options, err
}
