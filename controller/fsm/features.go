package fsm

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// Values of UpgradeType in an UpdateFeatures request.
const (
	featureUpgrade         = 1
	featureUnsafeDowngrade = 3
)

// updateFeatures handles UpdateFeatures, applying all updates or none. Successful v0 and v1
// responses have a result per feature. kraft.version is stored in control records, which are
// returned through View.ControlRecords.
func (m *Machine) updateFeatures(
	v View, req *kmsg.UpdateFeaturesRequest,
) (records []metadata.Record, _ *kmsg.UpdateFeaturesResponse) {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	resp.Results = []kmsg.UpdateFeaturesResponseResult{}
	for i, update := range req.FeatureUpdates {
		none := "NONE"
		resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{
			Feature:      update.Feature,
			ErrorMessage: &none,
		})
		sameFeature := func(later kmsg.UpdateFeaturesRequestFeatureUpdate) bool {
			return later.Feature == update.Feature
		}
		if slices.ContainsFunc(req.FeatureUpdates[i+1:], sameFeature) {
			continue // the last update for a feature wins
		}

		if req.Version == 0 {
			// UpdateFeatures v0 has no UpgradeType, and Kafka ignores its AllowDowngrade field.
			update.UpgradeType = featureUpgrade
		}
		if apiErr := m.validateFeatureUpdate(v.Image, update); apiErr != nil {
			text := "The update failed for all features since the following feature had an error: " + apiErr.Text
			resp.ErrorCode = apiErr.Code.Code
			resp.ErrorMessage = &text
			resp.Results = nil
			*v.ControlRecords = nil // Discard an earlier kraft.version update.
			return nil, resp
		}

		if update.Feature == metadata.KRaftVersion {
			if !req.ValidateOnly && update.MaxVersionLevel > v.Image.KRaftVersion {
				*v.ControlRecords = m.localVoter.ControlRecords()
			}
			continue
		}
		if update.MaxVersionLevel != v.Image.Features()[update.Feature] {
			records = append(records, &metadata.FeatureLevelRecord{
				Name:         update.Feature,
				FeatureLevel: update.MaxVersionLevel,
			})
			if update.Feature == FeatureELR {
				records = append(records, ensureClusterMinISR(v)...)
				records = append(records, clearStaleELR(v.Image)...)
			}
		}
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

// validateFeatureUpdate applies the same checks, in the same order, as Kafka. This controller and
// every registered broker must support the new level.
func (m *Machine) validateFeatureUpdate(image *metadata.Image, u kmsg.UpdateFeaturesRequestFeatureUpdate) *apiError {
	invalid := func(format string, args ...any) *apiError {
		return protocol.NewAPIError(
			kerr.InvalidUpdateVersion,
			"Invalid update version %d for feature %s. %s",
			u.MaxVersionLevel,
			u.Feature,
			fmt.Sprintf(format, args...),
		)
	}
	if u.UpgradeType < featureUpgrade || u.UpgradeType > featureUnsafeDowngrade {
		return invalid("The controller does not support the given upgrade type.")
	}
	if u.MaxVersionLevel < 0 {
		return invalid("A feature version cannot be less than 0.")
	}
	controller := fmt.Sprintf("Local controller %d", m.nodeID)
	if reason := unsupportedFeatureReason(controller, metadata.SupportedFeatures(), u); reason != "" {
		return invalid("%s", reason)
	}

	for b := range image.Brokers() {
		if reason := unsupportedFeatureReason(fmt.Sprintf("Broker %d", b.ID), b.Features, u); reason != "" {
			return invalid("%s", reason)
		}
	}

	level := image.Features()[u.Feature]
	if u.Feature == metadata.KRaftVersion {
		level = image.KRaftVersion
	}
	lowersLevel := u.MaxVersionLevel < level
	requestsDowngrade := u.UpgradeType != featureUpgrade
	switch {
	case lowersLevel && requestsDowngrade && u.Feature == metadata.KRaftVersion:
		return invalid("Can't downgrade the version of this feature.")
	case lowersLevel && !requestsDowngrade:
		return invalid("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.MaxVersionLevel > level && requestsDowngrade:
		return invalid("Can't downgrade to a newer version.")
	case lowersLevel && u.Feature == metadata.MetadataVersion && downgradeChangesRecordFormat(u.MaxVersionLevel, level):
		reason := "Refusing to perform the requested downgrade because it might delete metadata information."
		if u.UpgradeType == featureUnsafeDowngrade {
			reason = "Unsafe metadata downgrade is not supported in this version."
		}
		return protocol.NewAPIError(
			kerr.InvalidUpdateVersion, "Unsupported metadata.version downgrade from %d to %d. %s", level,
			u.MaxVersionLevel, reason,
		)
	}
	return nil
}

func unsupportedFeatureReason(
	node string, features []metadata.FeatureRange, u kmsg.UpdateFeaturesRequestFeatureUpdate,
) string {
	i := slices.IndexFunc(features, func(f metadata.FeatureRange) bool { return f.Name == u.Feature })
	switch {
	case i < 0:
		return node + " does not support this feature."
	case u.MaxVersionLevel < features[i].Min || u.MaxVersionLevel > features[i].Max:
		return fmt.Sprintf("%s only supports versions %d-%d", node, features[i].Min, features[i].Max)
	}
	return ""
}

// downgradeChangesRecordFormat reports whether any metadata.version in (to, from] changed the
// metadata record format. Changes below MinWriteLevel need no entry: no controller starts at those
// levels, so from is never one of them, and the entry for MinWriteLevel rejects every downgrade to
// them.
func downgradeChangesRecordFormat(to, from int16) bool {
	changes := []int16{metadata.MinWriteLevel, 23, 30, 32, 33}
	return slices.ContainsFunc(changes, func(level int16) bool { return to < level && level <= from })
}

// ensureClusterMinISR returns the records that set a cluster-level min.insync.replicas and remove
// per-broker overrides. ELR requires all nodes to agree on the value.
func ensureClusterMinISR(v View) (records []metadata.Record) {
	if _, ok := v.Image.Configs(metadata.Resource{Type: metadata.ResourceBroker})[configMinISR]; !ok {
		value := strconv.Itoa(int(config.Get(v.Config, config.MinInsyncReplicas)))
		records = append(records, &metadata.ConfigRecord{
			ResourceType: metadata.ResourceBroker,
			Name:         configMinISR,
			Value:        &value,
		})
	}
	for b := range v.Image.Brokers() {
		id := strconv.Itoa(int(b.ID))
		if _, ok := v.Image.Configs(metadata.Resource{Type: metadata.ResourceBroker, Name: id})[configMinISR]; ok {
			records = append(records, &metadata.ConfigRecord{
				ResourceType: metadata.ResourceBroker,
				ResourceName: id,
				Name:         configMinISR,
			})
		}
	}
	return records
}

// clearStaleELR returns the records that clear leftover ELRs when the feature is re-enabled. While
// it was disabled, leaders may have committed records that the ELR members lack.
func clearStaleELR(image *metadata.Image) (records []metadata.Record) {
	if elrEnabled(image) {
		return nil // ELR is being disabled; each partition's next change clears its ELR
	}
	for t := range sortedTopics(image) {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; len(p.ISR) > 0 && len(p.ELR)+len(p.LastKnownELR) > 0 {
				records = append(records, &metadata.PartitionChangeRecord{
					TopicID: t.ID, PartitionID: int32(i), EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
				})
			}
		}
	}
	return records
}
