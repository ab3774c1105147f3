package api

import (
	"encoding/base64"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const tokenSecret = "delegation.token.secret.key=cluster secret"

func createDelegationToken(
	t *testing.T, client *kgo.Client, lifetime time.Duration, owner ...string,
) (login scram.Auth, secret []byte) {
	t.Helper()
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	if len(owner) > 0 {
		req.OwnerPrincipalType, req.OwnerPrincipalName = &owner[0], &owner[1]
	}
	req.MaxLifetimeMillis = lifetime.Milliseconds()
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(resp.ErrorCode))
	return scram.Auth{User: resp.TokenID, Pass: base64.StdEncoding.EncodeToString(resp.HMAC), IsToken: true}, resp.HMAC
}

func TestDelegationTokenAuthenticatesAsOwner(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 3,
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS, "connection.failed.authentication.delay.ms=10",
		tokenSecret,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:node;User:alice;User:ANONYMOUS")
	// Use a node that must forward to the controller.
	alice := newSASLClient(t, c.Addrs()[1], plainMechanism("alice", "alice-secret"))
	token, secret := createDelegationToken(t, alice, -1)
	for _, addr := range c.Addrs() { // The token must work on every node immediately.
		client := newSASLClient(t, addr, token.AsSha256Mechanism())
		_, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.NoError(t, newSASLClient(t, addr, token.AsSha512Mechanism()).Ping(t.Context()))
	}
	client := newSASLClient(t, c.Addrs()[0], token.AsSha256Mechanism())
	topics := kmsg.NewPtrCreateTopicsRequest()
	topics.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "alices", NumPartitions: 1, ReplicationFactor: 1}}
	created, err := topics.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, created.Topics[0].ErrorCode, "the token must have its owner's permissions")
	another, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Equal(t, kerr.DelegationTokenRequestNotAllowed.Code, another.ErrorCode,
		"a token-authenticated client must not create tokens")

	for name, wrong := range map[string]scram.Auth{
		"wrong HMAC":                        {User: token.User, Pass: "wrong", IsToken: true},
		"unknown token ID":                  {User: "AAAAAAAAAAAAAAAAAAAAAA", Pass: token.Pass, IsToken: true},
		"empty token ID":                    {User: "", Pass: token.Pass, IsToken: true},
		"token without tokenauth extension": {User: token.User, Pass: token.Pass},
		"owner name as token ID":            {User: "alice", Pass: token.Pass, IsToken: true},
	} {
		require.Error(t, newSASLClient(t, c.Addrs()[0], wrong.AsSha256Mechanism()).Ping(t.Context()), name)
	}
	group, _ := createDelegationToken(t, alice, -1, "Group", "node")
	require.ErrorIs(t, newSASLClient(t, c.Addrs()[0], group.AsSha256Mechanism()).Ping(t.Context()),
		kerr.SaslAuthenticationFailed, "a Group principal must not authenticate as the User with the same name")
	expire := kmsg.NewPtrExpireDelegationTokenRequest()
	expire.HMAC, expire.ExpiryPeriodMillis = secret, -1
	expired, err := expire.RequestWith(t.Context(), alice)
	require.NoError(t, err)
	require.Zero(t, expired.ErrorCode)
	for _, addr := range c.Addrs() {
		require.ErrorIs(t, newSASLClient(t, addr, token.AsSha256Mechanism()).Ping(t.Context()),
			kerr.SaslAuthenticationFailed)
	}
}

func TestSASLSessionExpiresWithDelegationToken(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties(tokenSecret)...)
	token, _ := createDelegationToken(
		t, newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret")), 10*time.Minute,
	)
	client := newSASLClient(t, b.Addr, token.AsSha256Mechanism())
	require.NoError(t, client.Ping(t.Context()))
	b.Clock().Advance(11 * time.Minute)
	require.Error(t, client.Ping(t.Context()))
	b.Clock().Advance(time.Hour)        // Advance past delegation.token.expiry.check.interval.ms.
	require.Eventually(t, func() bool { // The controller removes the expired token.
		described, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(
			t.Context(), newSASLClient(t, b.Addr, plainMechanism("node", "node-secret")),
		)
		require.NoError(t, err)
		return len(described.TokenDetails) == 0
	}, time.Minute, 50*time.Millisecond)
}

func TestDelegationTokensOfOtherUsersRequireACLs(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, saslProperties(tokenSecret, "super.users=User:node;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	node := newSASLClient(t, b.Addr, plainMechanism("node", "node-secret"))
	alice := newSASLClient(t, b.Addr, plainMechanism("alice", "alice-secret"))
	create := func(owner string) *kmsg.CreateDelegationTokenResponse {
		req := kmsg.NewPtrCreateDelegationTokenRequest()
		kind := "User"
		req.OwnerPrincipalType, req.OwnerPrincipalName = &kind, &owner
		resp, err := req.RequestWith(t.Context(), alice)
		require.NoError(t, err)
		return resp
	}
	visibleOwners := func() (owners []string) {
		resp, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(t.Context(), alice)
		require.NoError(t, err)
		for _, token := range resp.TokenDetails {
			owners = append(owners, token.PrincipalName)
		}
		return owners
	}
	allow := func(op kmsg.ACLOperation, on kmsg.ACLResourceType, name string) {
		req := kmsg.NewPtrCreateACLsRequest()
		req.Creations = []kmsg.CreateACLsRequestCreation{{
			ResourceType:        on,
			ResourceName:        name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal:           "User:alice",
			Host:                "*",
			Operation:           op,
			PermissionType:      kmsg.ACLPermissionTypeAllow,
		}}
		resp, err := req.RequestWith(t.Context(), node)
		require.NoError(t, err)
		require.Zero(t, resp.Results[0].ErrorCode)
	}
	require.Zero(t, create("alice").ErrorCode, "creating a token for oneself needs no ACL")
	require.Equal(t, kerr.DelegationTokenAuthorizationFailed.Code, create("carol").ErrorCode)
	token, _ := createDelegationToken(t, node, -1)
	require.Equal(t, []string{"alice"}, visibleOwners())
	allow(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken, token.User)
	require.ElementsMatch(t, []string{"alice", "node"}, visibleOwners())

	allow(kmsg.ACLOperationCreateTokens, kmsg.ACLResourceTypeUser, "User:carol")
	require.Zero(t, create("carol").ErrorCode)
	createDelegationToken(t, node, -1)
	require.ElementsMatch(t, []string{"alice", "node", "carol"}, visibleOwners(),
		"the requester of a token can describe it")
	allow(kmsg.ACLOperationDescribeTokens, kmsg.ACLResourceTypeUser, "User:node")
	require.ElementsMatch(t, []string{"alice", "node", "carol", "node"}, visibleOwners())
}
