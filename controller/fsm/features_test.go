package fsm

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// The levels that change the format are those with didMetadataChange in Kafka's MetadataVersion.
func TestDowngradeIsAllowedBetweenFormatChanges(t *testing.T) {
	for _, allowed := range [][2]int16{{17, 22}, {18, 20}, {23, 29}, {30, 31}} {
		assert.False(t, downgradeChangesRecordFormat(allowed[0], allowed[1]), allowed)
	}
	for _, rejected := range [][2]int16{{22, 23}, {17, 33}, {29, 30}, {31, 32}, {32, 33}} {
		assert.True(t, downgradeChangesRecordFormat(rejected[0], rejected[1]), rejected)
	}
}
