package initialusers

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

func TestLogDifferencesNamesUsers(t *testing.T) {
	const (
		alice  = "SCRAM-SHA-256=[name=alice,password=old]"
		bob    = "SCRAM-SHA-512=[name=bob,password=old]"
		salted = "SCRAM-SHA-256=[name=node,salt=c2FsdA==,saltedpassword=b2xk]"
	)
	records := []metadata.Record{&metadata.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 21}}
	for _, user := range []string{alice, "SCRAM-SHA-512=[name=bob,password=old,iterations=4097]", salted} {
		credential, err := security.ParseScramUser(user)
		require.NoError(t, err)
		records = append(records, credential)
	}
	image, _, err := metadata.Apply(metadata.Empty(""), records, metadata.Position{})
	require.NoError(t, err)
	for name, c := range map[string]struct {
		image        *metadata.Image
		users, known []string
		want         string
	}{
		"same passwords":   {image, []string{alice, bob, salted}, []string{"other"}, `^$`},
		"partial list":     {image, []string{alice}, nil, `^$`},
		"not bootstrapped": {metadata.Empty(""), []string{alice}, nil, `^$`},
		"removed user":     {image, []string{alice}, []string{"node"}, `^.*user delete.* users=\[bob\] count=1\n$`},
		"other mechanism": {
			image, []string{"SCRAM-SHA-512=[name=alice,password=old]"}, nil,
			`^.*not exist.* users=\[alice\] count=1\n$`,
		},
		"other passwords": {
			image,
			[]string{strings.Replace(alice, "old", "new", 1), bob, strings.Replace(salted, "b2xk", "bmV3", 1)},
			nil, `^.*passwords differ.* users="\[alice node\]" count=2\n$`,
		},
	} {
		var out strings.Builder
		LogDifferences(slog.New(slog.NewTextHandler(&out, nil)), c.image, c.users, c.known)
		require.Regexp(t, c.want, out.String(), name)
	}
}
