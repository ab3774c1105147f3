package broker_test

import (
	"encoding/base64"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/brokertest"
)

const tokenSecret = "delegation.token.secret.key=of the cluster"

func tokenFor(t *testing.T, client *kgo.Client, lifetime time.Duration, owner ...string) (login scram.Auth, secret []byte) {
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

func TestADelegationTokenLogsInAsItsOwner(t *testing.T) {
	c := brokertest.Nodes(t, 3, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS, "connection.failed.authentication.delay.ms=10", tokenSecret,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:node;User:alice;User:ANONYMOUS")
	alice := loggedIn(t, c.Addrs()[1], plainAs("alice", "alice-secret")) // not the controller's node
	token, secret := tokenFor(t, alice, -1)
	for _, addr := range c.Addrs() { // at once, on every node
		client := loggedIn(t, addr, token.AsSha256Mechanism())
		_, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.NoError(t, loggedIn(t, addr, token.AsSha512Mechanism()).Ping(t.Context()))
	}
	client := loggedIn(t, c.Addrs()[0], token.AsSha256Mechanism())
	topics := kmsg.NewPtrCreateTopicsRequest()
	topics.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "alices", NumPartitions: 1, ReplicationFactor: 1}}
	created, err := topics.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, created.Topics[0].ErrorCode, "the owner may do everything")
	another, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Equal(t, kerr.DelegationTokenRequestNotAllowed.Code, another.ErrorCode, "a token makes no other")

	for name, wrong := range map[string]scram.Auth{
		"another secret":         {User: token.User, Pass: "wrong", IsToken: true},
		"an unknown token":       {User: "AAAAAAAAAAAAAAAAAAAAAA", Pass: token.Pass, IsToken: true},
		"no token at all":        {User: "", Pass: token.Pass, IsToken: true},
		"a token as a user":      {User: token.User, Pass: token.Pass},
		"the owner, not a token": {User: "alice", Pass: token.Pass, IsToken: true},
	} {
		require.Error(t, loggedIn(t, c.Addrs()[0], wrong.AsSha256Mechanism()).Ping(t.Context()), name)
	}
	group, _ := tokenFor(t, alice, -1, "Group", "node")
	require.ErrorIs(t, loggedIn(t, c.Addrs()[0], group.AsSha256Mechanism()).Ping(t.Context()), kerr.SaslAuthenticationFailed, "a group is not the user of its name")
	end := kmsg.NewPtrExpireDelegationTokenRequest()
	end.HMAC, end.ExpiryPeriodMillis = secret, -1
	ended, err := end.RequestWith(t.Context(), alice)
	require.NoError(t, err)
	require.Zero(t, ended.ErrorCode)
	for _, addr := range c.Addrs() {
		require.ErrorIs(t, loggedIn(t, addr, token.AsSha256Mechanism()).Ping(t.Context()), kerr.SaslAuthenticationFailed)
	}
}

func TestWithItsTokenALoginEnds(t *testing.T) {
	b := brokertest.Start(t, withLogins(tokenSecret)...)
	token, _ := tokenFor(t, loggedIn(t, b.Addr, plainAs("alice", "alice-secret")), 10*time.Minute)
	client := loggedIn(t, b.Addr, token.AsSha256Mechanism())
	require.NoError(t, client.Ping(t.Context()))
	b.Clock().Advance(11 * time.Minute)
	require.Error(t, client.Ping(t.Context()))
	b.Clock().Advance(time.Hour)        // delegation.token.expiry.check.interval.ms
	require.Eventually(t, func() bool { // the controller deletes it
		shown, err := kmsg.NewPtrDescribeDelegationTokenRequest().RequestWith(t.Context(), loggedIn(t, b.Addr, plainAs("node", "node-secret")))
		require.NoError(t, err)
		return len(shown.TokenDetails) == 0
	}, 10*time.Second, 50*time.Millisecond)
}

func TestTokensOfOthersTakeARight(t *testing.T) {
	b := brokertest.Start(t, withLogins(tokenSecret, "super.users=User:node;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	node, alice := loggedIn(t, b.Addr, plainAs("node", "node-secret")), loggedIn(t, b.Addr, plainAs("alice", "alice-secret"))
	create := func(owner string) *kmsg.CreateDelegationTokenResponse {
		req := kmsg.NewPtrCreateDelegationTokenRequest()
		kind := "User"
		req.OwnerPrincipalType, req.OwnerPrincipalName = &kind, &owner
		resp, err := req.RequestWith(t.Context(), alice)
		require.NoError(t, err)
		return resp
	}
	sees := func() (owners []string) {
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
			ResourceType: on, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:alice", Host: "*",
			Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}
		resp, err := req.RequestWith(t.Context(), node)
		require.NoError(t, err)
		require.Zero(t, resp.Results[0].ErrorCode)
	}
	require.Zero(t, create("alice").ErrorCode, "one's own takes none")
	require.Equal(t, kerr.DelegationTokenAuthorizationFailed.Code, create("carol").ErrorCode)
	token, _ := tokenFor(t, node, -1)
	require.Equal(t, []string{"alice"}, sees())
	allow(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken, token.User)
	require.ElementsMatch(t, []string{"alice", "node"}, sees())

	allow(kmsg.ACLOperationCreateTokens, kmsg.ACLResourceTypeUser, "User:carol")
	require.Zero(t, create("carol").ErrorCode)
	tokenFor(t, node, -1)
	require.ElementsMatch(t, []string{"alice", "node", "carol"}, sees(), "who has asked for a token sees it")
	allow(kmsg.ACLOperationDescribeTokens, kmsg.ACLResourceTypeUser, "User:node")
	require.ElementsMatch(t, []string{"alice", "node", "carol", "node"}, sees())
}
