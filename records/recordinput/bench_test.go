package recordinput

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordwriter"
)

func BenchmarkCSV(b *testing.B) {
	const rows = 10_000
	schema, err := schemaformat.Parse(&schemaformat.Source{Text: itemSchema})
	require.NoError(b, err)
	shape, err := schema.Shape("")
	require.NoError(b, err)
	table := []byte("unit_price,n,ok,day,note,at,size,any,to.zip\n")
	for i := range rows {
		table = fmt.Appendf(table,
			"%d.50,%d,true,2030-01-31,\"Lovelace, Ada\",2030-01-31T09:30:00Z,SMALL,x%[1]d,01234\n", i, i-rows/2)
	}
	for name, shape := range map[string]*schemaformat.Shape{"text": nil, "typed": shape} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				next, r := CSV(strings.NewReader(string(table)), 1<<20, shape, nil, nil), new(recordwriter.Record)
				for range rows {
					if err := next(r); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
