package httpserver

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestKafkaRequestIsToldFromHTTPAndTLS(t *testing.T) {
	request := kmsg.NewRequestFormatter(kmsg.FormatterClientID("shop")).AppendRequest(nil, &kmsg.ApiVersionsRequest{},
		1)
	clientID, isKafka := parseKafkaRequest(request)
	require.True(t, isKafka)
	require.Equal(t, "shop", clientID)
	for size := range request {
		clientID, _ = parseKafkaRequest(request[:size])
		require.Empty(t, clientID)
	}
	for _, other := range []string{"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x02\x00\x12\x00\x01\xfc\x03\x03abcdefgh"} {
		_, isKafka = parseKafkaRequest([]byte(other))
		require.False(t, isKafka, other)
	}
}
