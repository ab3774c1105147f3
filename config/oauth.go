package config

import "time"

// SASL/OAUTHBEARER configs. Each accepts the prefix "listener.name.{listener}.oauthbearer.".
var (
	SaslServerCallbackHandlerClass = stringKey("sasl.server.callback.handler.class", null,
		"OAUTHBEARER token validator: OAuthBearerValidatorCallbackHandler verifies signatures, and "+
			"OAuthBearerUnsecuredValidatorCallbackHandler accepts unsigned tokens for development. Requires the listener.name.{listener}.oauthbearer prefix.",
		withClassType,
		builtInClasses(
			"custom callback handlers are not supported; remove the config to use the built-in authentication",
			"OAuthBearerValidatorCallbackHandler", oauthPackage+"OAuthBearerValidatorCallbackHandler",
			oauthPackage+"secured.OAuthBearerValidatorCallbackHandler",
			"OAuthBearerUnsecuredValidatorCallbackHandler",
			oauthPackage+"internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
			PlainCallbackHandler, ScramCallbackHandler))
	OAuthJwksEndpointURL = stringKey("sasl.oauthbearer.jwks.endpoint.url", null,
		"URL (https, http or file) of the JSON Web Key Set (JWKS) that verifies token signatures.")
	OAuthJwksRefreshMs = durationKey("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000,
		"Time after which the cached JWKS is refreshed.")
	OAuthJwksRetryBackoffMs = durationKey("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", 100,
		"Initial backoff after a failed JWKS fetch. It doubles with each failure.")
	OAuthJwksRetryBackoffMaxMs = durationKey("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", 10_000,
		"Maximum backoff after a failed JWKS fetch, and the minimum interval between refreshes triggered by unknown key IDs.")
	OAuthExpectedAudience = listKey("sasl.oauthbearer.expected.audience", "",
		"Accepted values of the token's aud claim.")
	OAuthExpectedIssuer = stringKey("sasl.oauthbearer.expected.issuer", null,
		"Required value of the token's iss claim.")
	OAuthAllowUnverifiedAudience = boolKey("sasl.oauthbearer.allow.unverified.audience", false,
		"Whether any audience is accepted if sasl.oauthbearer.expected.audience is not set.")
	OAuthAllowUnverifiedIssuer = boolKey("sasl.oauthbearer.allow.unverified.issuer", false,
		"Whether any issuer is accepted if sasl.oauthbearer.expected.issuer is not set.")
	OAuthClockSkew = durationKey("sasl.oauthbearer.clock.skew.seconds", 30,
		"Allowed clock skew between the broker and the identity provider.", withIntType, withUnit(time.Second))
	OAuthScopeClaimName = stringKey("sasl.oauthbearer.scope.claim.name", "scope",
		"Name of the claim that holds the scopes.")
	OAuthSubClaimName = stringKey("sasl.oauthbearer.sub.claim.name", "sub",
		"Name of the claim that holds the principal name.")
)

// Kafka's default values of sasl.server.callback.handler.class for PLAIN and SCRAM.
const (
	PlainCallbackHandler = securityPackage + "plain.internals.PlainServerCallbackHandler"
	ScramCallbackHandler = securityPackage + "scram.internals.ScramServerCallbackHandler"
)

func withClassType(r *Definition) { r.Type = Class }
