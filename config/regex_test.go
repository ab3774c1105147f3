package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseRegexRejectsCostlyExpressions(t *testing.T) {
	for _, costly := range []string{
		"(?i)[" + strings.Repeat("B-\U0001E942", 5) + "]",
		"(?si:" + strings.Repeat(`[B-\x{1E942}]`, 5) + ")",
		strings.Repeat(`\pL`, 101),
		strings.Repeat(`[\P{Greek}]`, 101),
		"(?i)[" + strings.Repeat(`B-\777`, 5400) + "]",
		strings.Repeat("(?:", 4000) + strings.Repeat(".", 16_000) + strings.Repeat(")", 4000),
		strings.Repeat(".", 16_000) + "|" + strings.Repeat(".", 16_000),
		strings.Repeat(`....\|`, 2500) + "|" + strings.Repeat(`....\|`, 2500),
		"[" + strings.Repeat("[:", 16_000) + "a]",
	} {
		_, err := ParseRegex(costly)
		require.ErrorIs(t, err, ErrRegexTooCostly, costly)
		require.Error(t, validateClientMatchPatterns("match", []string{"client_id=" + costly}))
	}
	require.Error(t, validateClientMatchPatterns("match", slices.Repeat([]string{"client_id=(?i)[B-\U0001E942]"}, 5)),
		"the cost limit must apply to all patterns combined")
	for _, typical := range []string{
		`(?i)[\p{L}\p{N}]+-[а-я]*-[\x{4e00}-\x{9fa5}]+`,
		"(?i)" + strings.Repeat("orders-[a-z]|", 500),
		"^(" + strings.Repeat(`shop\.orders\.eu-.*|`, 1500) + ")$",
		strings.Repeat("orders-订单|", 2000),
	} {
		_, err := ParseRegex(typical)
		require.NoError(t, err)
	}
}
