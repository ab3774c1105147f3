package wirediff

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// authenticateAs reconnects and authenticates as a user defined in saslProperties.
func (s *script) authenticateAs(user string) {
	s.client.close()
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Mechanism = "PLAIN"
	s.sendUnrecorded(1, handshake)
	auth := kmsg.NewPtrSASLAuthenticateRequest()
	auth.SASLAuthBytes = []byte("\x00" + user + "\x00" +
		map[string]string{"alice": "alice-secret", "node": "secret"}[user])
	s.sendUnrecorded(2, auth)
}

const hourMs = 60 * 60 * 1000

func createToken(lifetime int64, renewers ...string) *kmsg.CreateDelegationTokenRequest {
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.MaxLifetimeMillis = lifetime
	for _, r := range renewers {
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{
			PrincipalType: "User",
			PrincipalName: r,
		})
	}
	return req
}

func createTokenFor(kind, name string) *kmsg.CreateDelegationTokenRequest {
	req := createToken(-1)
	req.OwnerPrincipalType = &kind
	req.OwnerPrincipalName = &name
	return req
}

func describeTokens(owners ...string) *kmsg.DescribeDelegationTokenRequest {
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	for _, o := range owners {
		req.Owners = append(req.Owners, kmsg.DescribeDelegationTokenRequestOwner{
			PrincipalType: "User",
			PrincipalName: o,
		})
	}
	return req
}

func renewToken(secret []byte, period int64) *kmsg.RenewDelegationTokenRequest {
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	req.HMAC, req.RenewTimeMillis = secret, period
	return req
}

func expireToken(secret []byte, period int64) *kmsg.ExpireDelegationTokenRequest {
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	req.HMAC = secret
	req.ExpiryPeriodMillis = period
	return req
}

// awaitTokens waits until the broker lists count tokens that all satisfy the optional predicate.
// Kafka responds before it applies token changes.
func (s *script) awaitTokens(
	label string, count int, predicate func(*kmsg.DescribeDelegationTokenResponseTokenDetail) bool,
) {
	s.await(label, func() bool {
		list := s.sendUnrecorded(3, describeTokens()).(*kmsg.DescribeDelegationTokenResponse).TokenDetails
		for i := range list {
			if predicate != nil && !predicate(&list[i]) {
				return false
			}
		}
		return len(list) == count
	})
}

// tokensUnavailableScenario covers the delegation token APIs when the client is unauthenticated or
// the cluster has no secret key.
func tokensUnavailableScenario(s *script) {
	s.sendVersions("create", 1, 3, func(int16) kmsg.Request { return createToken(-1) })
	s.sendVersions("renew", 1, 2, func(int16) kmsg.Request { return renewToken([]byte("secret"), -1) })
	s.sendVersions("expire", 1, 2, func(int16) kmsg.Request { return expireToken([]byte("secret"), -1) })
	s.sendVersions("describe", 1, 3, func(int16) kmsg.Request { return describeTokens() })
	invalid := createToken(-1, "node")
	invalid.Renewers[0].PrincipalType = "Group"
	s.send("create with a group as renewer v3", 3, invalid)
}

// tokensNoSecretScenario covers an authenticated client on a cluster without
// delegation.token.secret.key.
func tokensNoSecretScenario(s *script) {
	s.authenticateAs("alice")
	tokensUnavailableScenario(s)
}

// tokensScenario creates, renews, describes and expires delegation tokens as their owner and as
// another principal.
func tokensScenario(s *script) {
	s.authenticateAs("alice")
	s.send("describe none v3", 3, describeTokens())
	withRenewer := s.send("create with a renewer v3", 3, createToken(-1, "node")).(*kmsg.CreateDelegationTokenResponse)
	s.awaitTokens("the first token", 1, nil)
	s.sendVersions("describe", 1, 3, func(int16) kmsg.Request { return describeTokens() })
	noOwners := describeTokens()
	noOwners.Owners = []kmsg.DescribeDelegationTokenRequestOwner{}
	s.send("describe those of nobody v3", 3, noOwners)

	ownerOnly := s.send("create v1", 1, createToken(hourMs)).(*kmsg.CreateDelegationTokenResponse)
	s.send("create v2", 2, createToken(5*hourMs))
	s.send("create for ever v3", 3, createToken(1000*24*hourMs, "carol"))
	s.send("create for no time v3", 3, createToken(0))
	invalid := createToken(-1, "node")
	invalid.Renewers[0].PrincipalType = "Group"
	s.send("create with a group as renewer v3", 3, invalid)
	s.send("create for somebody else v3", 3, createTokenFor("User", "bob"))
	s.send("create for a group v3", 3, createTokenFor("Group", "admins"))
	emptyOwner := createTokenFor("User", "")
	emptyOwner.MaxLifetimeMillis = 3 * hourMs
	s.send("create for nobody v3", 3, emptyOwner)
	s.awaitTokens("eight tokens", 8, nil)
	s.send("describe bob's v3", 3, describeTokens("bob"))
	s.send("describe the renewer's v3", 3, describeTokens("node"))
	s.send("describe those of two v3", 3, describeTokens("node", "bob"))

	s.sendVersions("renew", 1, 2, func(int16) kmsg.Request { return renewToken(withRenewer.HMAC, -1) })
	s.send("renew for an hour v2", 2, renewToken(withRenewer.HMAC, hourMs))
	s.send("renew for no time v2", 2, renewToken(withRenewer.HMAC, 0))
	s.send("renew for ever v2", 2, renewToken(withRenewer.HMAC, 1000*24*hourMs))
	s.send("renew one of an hour v2", 2, renewToken(ownerOnly.HMAC, -1))
	s.send("renew an unknown one v2", 2, renewToken([]byte("nobody's"), -1))
	s.send("renew nothing v2", 2, renewToken(nil, -1))
	s.authenticateAs("node")
	s.send("the renewer renews v2", 2, renewToken(withRenewer.HMAC, 2*hourMs))
	s.send("somebody else renews v2", 2, renewToken(ownerOnly.HMAC, -1))
	s.send("somebody else ends it v2", 2, expireToken(ownerOnly.HMAC, -1))

	s.authenticateAs("alice")
	s.sendVersions("expire", 1, 2, func(int16) kmsg.Request { return expireToken(withRenewer.HMAC, hourMs) })
	s.send("expire after its greatest age v2", 2, expireToken(ownerOnly.HMAC, 3*hourMs))
	s.send("expire an unknown one v2", 2, expireToken([]byte("nobody's"), hourMs))
	s.send("expire now v2", 2, expireToken(ownerOnly.HMAC, 0))
	s.awaitTokens("the token to expire", 8, func(t *kmsg.DescribeDelegationTokenResponseTokenDetail) bool {
		return t.TokenID != ownerOnly.TokenID || t.ExpiryTimestamp < time.Now().UnixMilli()
	})
	s.send("describe after that v3", 3, describeTokens("alice"))
	s.send("renew one that is over v2", 2, renewToken(ownerOnly.HMAC, -1))
	s.send("expire one that is over v2", 2, expireToken(ownerOnly.HMAC, hourMs))
	s.send("delete one that is over v2", 2, expireToken(ownerOnly.HMAC, -1))
	s.awaitTokens("seven tokens", 7, nil)
	s.send("delete it again v2", 2, expireToken(ownerOnly.HMAC, -1))
	s.send("delete one that is good v2", 2, expireToken(withRenewer.HMAC, -1))
	s.awaitTokens("six tokens", 6, nil)
	s.send("describe what is left v3", 3, describeTokens("alice"))
}
