package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCSVExportUsesSchemaOfRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.runLine("topic create items again plain")
	s.run(`{"type":"record","name":"Item","fields":[{"name":"coupon","type":"string","default":"WELCOME"},
		{"name":"id","type":["long","string"]}]}`, "schema", "register", "item", "-")
	const values = `{"coupon":"","id":7}` + "\n" + `{"coupon":"X","id":"7"}` + "\n"
	require.Empty(t, s.run(values, "produce", "items", "--schema", "item"))

	table := s.runLine("consume items --select coupon,id -o csv")
	require.Equal(t, "coupon,id\n\"\",7\nX,\"7\"\n", table)
	require.Empty(t, s.run(table, "produce", "again", "--csv", "--schema", "item"))
	require.Equal(t, values, s.runLine("consume again --decode -o value"))

	require.Empty(t, s.run(values, "produce", "plain"))
	require.Equal(t, "coupon,id\n\"\",7\nX,7\n", s.runLine("consume plain --select coupon,id -o csv"))
}
