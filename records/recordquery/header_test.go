package recordquery

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

func TestSpringsIntegerHeadersAreNumbers(t *testing.T) {
	s, err := NewSelection([]string{"@header:retry_topic-attempts,@header:other"})
	require.NoError(t, err)
	three := []byte{0, 0, 0, 3}
	headers := []kgo.RecordHeader{{Key: "retry_topic-attempts", Value: three}, {Key: "other", Value: three}}
	r := &kgo.Record{Headers: headers}
	require.Equal(t, []Cell{{Number, "3"}, {String, "0x00000003"}}, s.Row(new(admin.FetchedRecord).Reset(r, true)))
}
