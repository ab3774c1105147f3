package fsm

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// The levels that change the format are those with didMetadataChange in Kafka's MetadataVersion.
func TestDowngradeIsAllowedBetweenFormatChanges(t *testing.T) {
	for _, allowed := range [][2]int16{{17, 22}, {18, 20}, {23, 29}, {30, 31}} {
		assert.False(t, downgradeChangesRecordFormat(allowed[0], allowed[1]), allowed)
	}
	for _, rejected := range [][2]int16{{22, 23}, {17, 33}, {29, 30}, {31, 32}, {32, 33}, {16, 17}, {7, 22}} {
		assert.True(t, downgradeChangesRecordFormat(rejected[0], rejected[1]), rejected)
	}
}

func TestNoUpdateSelectsMetadataVersionThatControllerCannotStartWith(t *testing.T) {
	const current = 22
	image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.FeatureLevelRecord{Name: metadata.MetadataVersion, FeatureLevel: current},
	}, metadata.Position{Offset: 1, Epoch: 1})
	require.NoError(t, err)
	for level := range int16(current) {
		for upgradeType := int8(featureUpgrade); upgradeType <= featureUnsafeDowngrade; upgradeType++ {
			rejection := new(Machine).validateFeatureUpdate(image, kmsg.UpdateFeaturesRequestFeatureUpdate{
				Feature: metadata.MetadataVersion, MaxVersionLevel: level, UpgradeType: upgradeType,
			})
			isAllowed := level >= metadata.MinWriteLevel && upgradeType != featureUpgrade
			assert.Equal(t, isAllowed, rejection == nil, "level %d, upgrade type %d", level, upgradeType)
		}
	}
}
