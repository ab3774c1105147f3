package deadletter

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIntegerReadsOnlySpringsEncodings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, value string
		want        int64
		ok          bool
	}{
		{"kafka_dlt-original-partition", "\x00\x00\x01\x80", 384, true},
		{"kafka_original-offset", "\x00\x00\x00\x01\x00\x00\x00\xff", 1<<32 + 255, true},
		{"kafka_dlt-original-timestamp", "\xff\xff\xff\xff\xff\xff\xff\xff", -1, true},
		{"retry_topic-backoff-timestamp", "\x01\x8b\xcf\xe5\x68\x00", 1_700_000_000_000, true},
		{"retry_topic-attempts", "\x00\x00\x00\x03", 3, true},
		{"retry_topic-attempts", "\x03", 3, true},
		{"retry_topic-attempts", "3", 0, false},
		{"kafka_dlt-original-partition", "1234", 0, false},
		{"kafka_dlt-original-offset", "12345678", 0, false},
		{"kafka_dlt-original-offset", "\x00\x00\x00\x01", 0, false},
		{"retry_topic-original-timestamp", "", 0, false},
		{"partition", "\x00\x00\x00\x01", 0, false},
	} {
		n, ok := Integer(c.name, []byte(c.value))
		require.Equal(t, c.ok, ok, "%s=%q", c.name, c.value)
		require.Equal(t, c.want, n, "%s=%q", c.name, c.value)
	}
}
