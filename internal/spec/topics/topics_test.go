package topics

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPredicatesClassifyNames(t *testing.T) {
	// Entries without the reserved prefix must work too.
	original := table
	t.Cleanup(func() { table = original })
	table = append(All(), Topic{Name: "_local"}, Topic{Name: "_copied", Mirrored: true})

	type class struct{ internal, kafkaInternal, reserved, mirrored, mirrorState bool }
	for name, want := range map[string]class{
		"orders":               {mirrored: true, mirrorState: true},
		"_orders":              {mirrored: true, mirrorState: true},
		"":                     {mirrored: true, mirrorState: true},
		"__orders":             {reserved: true, mirrorState: true},
		"__consumer_offsets2":  {reserved: true, mirrorState: true},
		"__minikafka_future":   {reserved: true},
		"__consumer_offsets":   {internal: true, kafkaInternal: true, reserved: true},
		"__transaction_state":  {internal: true, kafkaInternal: true, reserved: true},
		"__share_group_state":  {internal: true, kafkaInternal: true, reserved: true},
		"__cluster_metadata":   {internal: true, reserved: true},
		"__minikafka_locks":    {internal: true, reserved: true},
		"__minikafka_state":    {internal: true, reserved: true},
		"__minikafka_redriven": {internal: true, reserved: true},
		"_schemas":             {mirrored: true, mirrorState: true},
		"_local":               {internal: true, reserved: true},
		"_copied":              {internal: true, reserved: true, mirrored: true, mirrorState: true},
	} {
		got := class{
			IsInternal(name), Lookup(name).KafkaInternal, IsReserved(name), IsMirrored(name), AllowsMirrorState(name),
		}
		assert.Equal(t, want, got, name)
	}
}

func TestTableEntriesAreUniqueAndDescribed(t *testing.T) {
	for _, topic := range All() {
		assert.Equal(t, topic, Lookup(topic.Name), "duplicate name")
		assert.NotEmpty(t, topic.Contents, topic.Name)
		assert.NotEmpty(t, topic.LossAdvice, topic.Name)
	}
}
