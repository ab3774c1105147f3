package protocol

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// prefixChecker accepts the data whose header, or else whose own bytes, start with "ok".
type prefixChecker string

func (c prefixChecker) HeaderName() string { return string(c) }

func (prefixChecker) Accepts(header, data []byte) bool {
	if header != nil {
		data = header
	}
	return bytes.HasPrefix(data, []byte("ok"))
}

func (c prefixChecker) Explain(header, data []byte) string {
	return fmt.Sprintf("%s %.3s %.3s", c, header, data)
}

func TestCheckersSeeSmallAndSkippedRecordsAlike(t *testing.T) {
	o := defaultValidateOptions()
	o.MaxMessageBytes = 8 << 20
	o.Checkers = FieldCheckers{Key: prefixChecker("k"), Value: prefixChecker("v")}
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		for _, size := range []int{0, streamBufferSize - 3, streamBufferSize + 1} {
			pad := func(text string) []byte { return []byte(text + strings.Repeat(".", size)) }
			padding := RecordHeader{"padding", pad("")}
			var b Builder
			options := NoProducer()
			options.Codec = codec
			b.Reset(options)
			b.Append(o.NowMs, pad("ok"), pad("ok"), nil)
			b.Append(o.NowMs, pad("bad"), pad("bad"), nil)
			b.Append(o.NowMs, nil, nil, []RecordHeader{{"v", []byte("bad")}, padding})
			b.Append(o.NowMs, nil, []byte{}, []RecordHeader{padding})
			b.Append(o.NowMs, []byte("x"), []byte("x"),
				[]RecordHeader{{"v", []byte("bad")}, {"k", pad("ok")}, padding, {"v", []byte("ok")}})
			b.Append(o.NowMs, nil, []byte("ok"), []RecordHeader{{"v", pad("bad")}, {"vv", []byte("ok")}})
			b.Append(o.NowMs, nil, []byte("x"), []RecordHeader{{"v", pad("ok")}, {"v", nil}})
			batch, err := b.AppendTo(nil)
			require.NoError(t, err)

			_, err = Validate(batch, o)
			require.ErrorIs(t, err, ErrInvalidRecord)
			rejected, _ := errors.AsType[*RecordErrors](err)
			require.NotNil(t, rejected, err)
			require.Equal(t, []RecordError{{1, "k  bad"}, {3, "v  "}, {5, "v bad ok"}, {6, "v  x"}}, rejected.Records,
				"%s, %d bytes", codec, size)
		}
	}
}
