package metadata

import (
	"fmt"

	"minikafka/internal/spec/minisr"
	"minikafka/internal/spec/mirrorspec"
)

// KRaftVersion is the name of the kraft.version feature. Its level is stored in a control record,
// not a FeatureLevelRecord.
const KRaftVersion = "kraft.version"

// MetadataVersion is the name of the feature that determines the versions of metadata records.
const MetadataVersion = "metadata.version"

// latestMetadataVersion is the highest supported metadata.version, Kafka's 4.4-IV2.
const latestMetadataVersion = 33

// BrokerFeatures returns the feature ranges of a broker registration: SupportedFeatures, and the
// features that only Mini Kafka has. Those are never finalized, so Apache Kafka ignores them.
func BrokerFeatures() []FeatureRange {
	return append(SupportedFeatures(),
		FeatureRange{Name: mirrorspec.Feature, Max: 1},
		FeatureRange{Name: SchemaRegistryFeature, Max: 1},
		FeatureRange{Name: minisr.Feature, Max: 1})
}

// SupportedFeatures returns the feature ranges that can be finalized and that ApiVersions
// advertises, sorted by name. They match Kafka 4.4.
func SupportedFeatures() []FeatureRange {
	return []FeatureRange{
		{Name: "eligible.leader.replicas.version", Max: 1},
		{Name: "group.version", Max: 1},
		{Name: KRaftVersion, Max: 1},
		{Name: MetadataVersion, Min: 7, Max: latestMetadataVersion},
		{Name: "share.version", Max: 2},
		{Name: "streams.version", Max: 1},
		{Name: "transaction.version", Max: 2},
	}
}

// UnsupportedFeatureError reports a finalized feature level that this server does not support. The
// server must not run, because the level may change the meaning of records and requests.
type UnsupportedFeatureError struct {
	Name  string
	Level int16
	// Min and Max are the lowest and highest supported levels. Both are 0 for an unknown feature.
	Min, Max int16
}

// Error describes the feature level and the supported range.
func (e *UnsupportedFeatureError) Error() string {
	if e.Min == 0 && e.Max == 0 {
		return fmt.Sprintf("feature %s has level %d, but this server does not support the feature", e.Name, e.Level)
	}
	return fmt.Sprintf("feature %s has level %d, but this server supports %d to %d", e.Name, e.Level, e.Min, e.Max)
}

// CheckControllerFeature is like CheckFeature but also requires a metadata.version at which the
// controller can write records.
func CheckControllerFeature(name string, level int16) error {
	if err := CheckFeature(name, level); err != nil || name != MetadataVersion || level >= MinWriteLevel {
		return err
	}
	return fmt.Errorf(
		"metadata.version is %d, but the controller requires at least %d; raise it with Kafka's kafka-features.sh first",
		level, MinWriteLevel)
}

// CheckFeature returns an *UnsupportedFeatureError if the level is not supported. Level 0 means
// disabled and is always accepted.
func CheckFeature(name string, level int16) error {
	if level == 0 {
		return nil
	}
	for _, f := range SupportedFeatures() {
		if f.Name != name {
			continue
		}
		if level >= f.Min && level <= f.Max {
			return nil
		}
		return &UnsupportedFeatureError{Name: name, Level: level, Min: f.Min, Max: f.Max}
	}
	return &UnsupportedFeatureError{Name: name, Level: level}
}
