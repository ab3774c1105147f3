package locks

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// The test adds the ACLs of docs/guides/locks.md one at a time. Each is necessary, the error names
// it, and together they are sufficient.
func TestDocumentedACLsOnSecuredCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, keystore, err := brokerproc.WriteCertificates(dir)
	require.NoError(t, err)
	var secured []string
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, 3,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"offsets.topic.num.partitions=3",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+keystore, "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_alice="secret";`,
	)
	for i := range spec.InitialNodes {
		secured = append(secured, brokerproc.MustFreeAddr(t))
		spec.InitialNodes[i].Listeners = []brokerproc.Listener{{
			Name:     "SASL_SSL",
			Protocol: "SASL_SSL",
			Addr:     secured[i],
		}}
	}
	nodes := brokerproc.StartCluster(t, spec).Nodes
	config := filepath.Join(dir, "alice.properties")
	require.NoError(t,
		os.WriteFile(config, []byte("security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location="+ca+
			"\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"alice\" password=\"secret\";\n"), 0o600))
	operator, alice := newCLI(t, nodes[0].Addr), newCLI(t, secured...)
	alice.env = append(alice.env, "MINIKAFKA_COMMAND_CONFIG="+config)

	guide, err := os.ReadFile("../../../docs/guides/locks.md")
	require.NoError(t, err)
	grants := regexp.MustCompile(`(?m)^minikafka (acl allow alice [^#\n]*)`).FindAllStringSubmatch(string(guide), -1)
	missing := []string{
		"Read and Write ACL on topic __minikafka_locks",
		"Create ACL on topic",
		"Read ACL on group minikafka.lock.nightly",
		"Write ACL on topic",
	}
	require.Len(t, grants, len(missing))
	alice.awaitOutput("needs the Describe ACL on topic", "lock", "show", "nightly")
	for i, grant := range grants {
		alice.awaitOutput("(?s)needs the "+missing[i]+".*status 1$", "lock", "run", "nightly", "--", "true")
		operator.awaitOutput("status 0$", strings.Fields(grant[1])...)
	}

	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	alice.awaitOutput(
		`(?s)nightly +minikafka-\S+-\d+ on .*is held by.*is held with token.*Revoked the lock.*status 76$`,
		"lock", "run", "nightly", "--ttl", "1m", "--", "sh", "-c",
		`trap '' TERM; "$0" lock list && "$0" lock show nightly && "$0" lock check nightly $MINIKAFKA_LOCK_TOKEN &&
		"$0" lock break nightly && trap - TERM && exec sleep 2`, binary)
	alice.awaitOutput("needs the Read ACL on group minikafka.lock.other", "lock", "run", "other", "--", "true")
	alice.awaitOutput("needs the Describe ACL on group minikafka.lock.other", "lock", "show", "other")
}
