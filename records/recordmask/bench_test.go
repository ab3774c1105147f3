package recordmask

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
)

func BenchmarkApply(b *testing.B) {
	decoder := &schema.Decoder{Registry: schema.Misconfigured(schema.ErrNoRegistry)}
	value := fmt.Appendf(nil, `{"id":4711,"email":"user4711@example.com","total":41,`+
		`"createdAt":"2026-01-01T10:00:00Z","note":"%s","status":"shipped"}`,
		strings.Repeat("alpha bravo Charlie delta echo foxtrot golf hotel India Juliet ", 3))
	m, err := New([]string{"email"}, nil)
	require.NoError(b, err)
	key, r := []byte("k4711"), new(kgo.Record)
	b.ReportAllocs()
	for b.Loop() {
		r.Key, r.Value = key, value
		if err := m.Apply(b.Context(), decoder, r); err != nil {
			b.Fatal(err)
		}
	}
}
