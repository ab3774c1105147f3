package controller

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrincipalEncodingMatchesKafka(t *testing.T) {
	require.Equal(t, "\x00\x00\x05User\x0aANONYMOUS\x00\x00", string(encodePrincipal("User:ANONYMOUS", false)))
	for _, principal := range []string{"User:ANONYMOUS", "User:CN=a:b,O=c", "Group:"} {
		got, byToken, ok := ParsePrincipal(encodePrincipal(principal, principal == "Group:"))
		require.True(t, ok)
		require.Equal(t, principal, got)
		require.Equal(t, principal == "Group:", byToken)
	}
	for _, bad := range []string{
		"", "\x00", "\x00\x00", "\x00\x01\x05User\x02a\x00\x00", "\x00\x00\x05User\x02a\x00",
		"\x00\x00\x05User\x02a\x00\x00x", "\x00\x00\x01\x02a\x00\x00",
	} {
		_, _, ok := ParsePrincipal([]byte(bad))
		require.False(t, ok, "%q", bad)
	}
	require.Equal(t, []byte{10, 0, 0, 1}, ForwardedPrincipal{Host: "10.0.0.1"}.address())
	require.Len(t, ForwardedPrincipal{Host: "0:0:0:0:0:0:0:1"}.address(), 16)
}
