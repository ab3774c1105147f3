package protocol

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAppendResponseBodyTruncatesOnlyErrorMessages(t *testing.T) {
	long := strings.Repeat("é", math.MaxInt16)
	for _, version := range []int16{4, 7} {
		resp := &kmsg.CreateTopicsResponse{Version: version, Topics: []kmsg.CreateTopicsResponseTopic{
			{Topic: "a"}, {Topic: "b", ErrorMessage: &long},
		}}
		encoded, err := AppendResponseBody([]byte{1}, resp)
		require.NoError(t, err)
		decoded := kmsg.CreateTopicsResponse{Version: version}
		require.NoError(t, decoded.ReadFrom(encoded[1:]))
		require.Equal(t, long[:math.MaxInt16-1], *decoded.Topics[1].ErrorMessage, "the last character is complete")

		resp.Topics[0].Topic = long
		encoded, err = AppendResponseBody([]byte{1}, resp)
		require.ErrorIs(t, err, ErrStringTooLong)
		require.Equal(t, []byte{1}, encoded)
	}
}
