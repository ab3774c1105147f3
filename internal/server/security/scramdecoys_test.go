package security

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

func imageWith(t *testing.T, records ...metadata.Record) *metadata.Image {
	t.Helper()
	image, _, err := metadata.Apply(metadata.Empty(""), records, metadata.Position{})
	require.NoError(t, err)
	return image
}

func TestScramDecoysResembleRealCredentials(t *testing.T) {
	for salt, pattern := range map[string]string{
		"ABCDEFGHIJKLMNOPQRSTUVWX27": `^[A-Z2-7]{26}$`,
		"1x9zk3j5h6g7f8d9s0a1q2w3e":  `^[0-9a-z]{23,26}$`,
		"0123456789abcdef":           `^[0-9a-f]{16}$`,
	} {
		decoy := func(dir byte, user string) ScramCredential {
			return NewScramDecoys(
				imageWith(t, &metadata.RegisterBrokerRecord{BrokerID: 1, LogDirs: []metadata.UUID{{dir}}},
					metadata.NewScramCredential("alice", metadata.ScramSHA256, []byte(salt), []byte("p"), 8192))).
				credential(ScramSHA256, user)
		}
		c := decoy(1, "nobody")
		require.Regexp(t, pattern, string(c.Salt))
		require.Equal(t, 8192, c.Iterations)
		require.Equal(t, c.Salt, decoy(1, "nobody").Salt, "every node and restart must present the same salt")
		require.NotEqual(t, c.Salt, decoy(1, "other").Salt)
		require.NotEqual(t, c.Salt, decoy(2, "nobody").Salt, "the salt must depend on the cluster's secret")
	}
}

func TestGainsByHostDetectsHostSpecificACLs(t *testing.T) {
	for acl, want := range map[string]bool{
		"DENY READ literal t User:a 10.0.0.0/24": true, "ALLOW READ literal t User:* 10.1.1.1": true,
		"ALLOW READ literal t User:a 10.0.0.1": false, "DENY READ literal t User:a 10.0.0.0/8": false,
		"DENY READ literal t User:b 10.0.0.1": false, "DENY READ literal t User:a *": false,
	} {
		require.Equal(t, want,
			new(Authorizer).GainsByHost(imageWith(t, parseTestACL(t, acl)), &Client{"User:a", "10.0.0.1"}, "10.1.1.1"),
			acl)
	}
}
