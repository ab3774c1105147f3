package security

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestScramReportsRepeatedClientNonce(t *testing.T) {
	noUsers := func(_, _ string) (ScramCredential, bool) { return ScramCredential{}, false }
	for prefix, want := range map[string]error{"": errInvalidCredentials, "abc": errNonceMismatch} {
		server := newScramServerFactory(ScramSHA256, CredentialSources{Users: noUsers})()
		serverFirst, _, err := server.Next([]byte("n,,n=alice,r=abc"))
		require.NoError(t, err)
		nonce, _, _ := strings.Cut(strings.TrimPrefix(string(serverFirst), "r="), ",")
		_, _, err = server.Next([]byte("c=biws,r=" + prefix + nonce + ",p=" + strings.Repeat("A", 43) + "="))
		require.ErrorIs(t, err, want)
	}
}
