package fsm

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// UpgradeType of a feature's update.
const (
	upgrade         = 1
	unsafeDowngrade = 3
)

// updateFeatures sets the levels of features, all or none. Versions 0 and 1 answer each feature, if all went well. The level of
// kraft.version is no metadata record: view.controls is told of it.
func (m *Machine) updateFeatures(v View, req *kmsg.UpdateFeaturesRequest) (records []metadata.Record, _ *kmsg.UpdateFeaturesResponse) {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	resp.Results = []kmsg.UpdateFeaturesResponseResult{}
	for i, u := range req.FeatureUpdates {
		none := "NONE"
		resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature, ErrorMessage: &none})
		last := func(later kmsg.UpdateFeaturesRequestFeatureUpdate) bool { return later.Feature == u.Feature }
		if slices.ContainsFunc(req.FeatureUpdates[i+1:], last) {
			continue // of several for a feature the last one counts
		}
		if req.Version == 0 {
			u.UpgradeType = upgrade // it has another field for that, which Kafka does not read
		}
		if r := m.checkUpdate(v.Image, u); r != nil {
			text := "The update failed for all features since the following feature had an error: " + r.Text
			resp.ErrorCode, resp.ErrorMessage, resp.Results = r.Code.Code, &text, nil
			return nil, resp
		}
		if u.Feature == metadata.KRaftVersion {
			if !req.ValidateOnly && u.MaxVersionLevel > v.Image.KRaftVersion {
				*v.ControlRecords = m.own.ControlRecords()
			}
			continue
		}
		if u.MaxVersionLevel != v.Image.Features()[u.Feature] {
			records = append(records, &metadata.FeatureLevelRecord{Name: u.Feature, FeatureLevel: u.MaxVersionLevel})
			if u.Feature == FeatureELR {
				records = append(append(records, explicitMinISR(v)...), forgetEligible(v.Image)...)
			}
		}
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

// checkUpdate has Kafka's checks in Kafka's order. Every registered broker, this node first, must know the level.
func (m *Machine) checkUpdate(image *metadata.Image, u kmsg.UpdateFeaturesRequestFeatureUpdate) *refusal {
	bad := func(format string, args ...any) *refusal {
		return protocol.Refuse(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %s. %s", u.MaxVersionLevel, u.Feature, fmt.Sprintf(format, args...))
	}
	if u.UpgradeType < upgrade || u.UpgradeType > unsafeDowngrade {
		return bad("The controller does not support the given upgrade type.")
	}
	if u.MaxVersionLevel < 0 {
		return bad("A feature version cannot be less than 0.")
	}
	if why := unsupported(fmt.Sprintf("Local controller %d", m.nodeID), metadata.SupportedFeatures(), u); why != "" {
		return bad("%s", why)
	}
	for b := range image.Brokers() {
		if why := unsupported(fmt.Sprintf("Broker %d", b.ID), b.Features, u); why != "" {
			return bad("%s", why)
		}
	}
	level := image.Features()[u.Feature]
	if u.Feature == metadata.KRaftVersion {
		level = image.KRaftVersion
	}
	switch {
	case u.MaxVersionLevel < level && u.UpgradeType != upgrade && u.Feature == metadata.KRaftVersion:
		return bad("Can't downgrade the version of this feature.")
	case u.MaxVersionLevel < level && u.UpgradeType == upgrade:
		return bad("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.MaxVersionLevel > level && u.UpgradeType != upgrade:
		return bad("Can't downgrade to a newer version.")
	case u.Feature == metadata.MetadataVersion && u.MaxVersionLevel < level && changesRecords(u.MaxVersionLevel, level):
		why := "Refusing to perform the requested downgrade because it might delete metadata information."
		if u.UpgradeType == unsafeDowngrade {
			why = "Unsafe metadata downgrade is not supported in this version."
		}
		return protocol.Refuse(kerr.InvalidUpdateVersion, "Unsupported metadata.version downgrade from %d to %d. %s", level, u.MaxVersionLevel, why)
	}
	return nil
}

func unsupported(who string, features []metadata.FeatureRange, u kmsg.UpdateFeaturesRequestFeatureUpdate) string {
	i := slices.IndexFunc(features, func(f metadata.FeatureRange) bool { return f.Name == u.Feature })
	switch {
	case i < 0:
		return who + " does not support this feature."
	case u.MaxVersionLevel < features[i].Min || u.MaxVersionLevel > features[i].Max:
		return fmt.Sprintf("%s only supports versions %d-%d", who, features[i].Min, features[i].Max)
	}
	return ""
}

// changesRecords says whether a metadata.version above to, up to from, brought something new into the records: 23, 30, 32 and
// 33 did, and of those before it is not asked.
func changesRecords(to, from int16) bool {
	return to < 23 || to < 30 && from >= 30 || to < 33 && from >= 32
}

// explicitMinISR makes min.insync.replicas one for the whole cluster, as eligible leader replicas need it: all nodes must
// agree on who is eligible.
func explicitMinISR(v View) (records []metadata.Record) {
	if _, ok := v.Image.Configs(metadata.Resource{Type: metadata.ResourceBroker})[configMinISR]; !ok {
		value := strconv.Itoa(int(config.Get(v.Config, config.MinInsyncReplicas)))
		records = append(records, &metadata.ConfigRecord{ResourceType: metadata.ResourceBroker, Name: configMinISR, Value: &value})
	}
	for b := range v.Image.Brokers() {
		id := strconv.Itoa(int(b.ID))
		if _, ok := v.Image.Configs(metadata.Resource{Type: metadata.ResourceBroker, Name: id})[configMinISR]; ok {
			records = append(records, &metadata.ConfigRecord{ResourceType: metadata.ResourceBroker, ResourceName: id, Name: configMinISR})
		}
	}
	return records
}

// forgetEligible takes out who was eligible when the feature was switched off: nobody has noted since whether a leader went on alone.
func forgetEligible(image *metadata.Image) (records []metadata.Record) {
	if elr(image) {
		return nil // it ends: each partition's next change does so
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
