package main

import (
	"fmt"
	"slices"

	"minikafka/internal/lib/schemadef"
)

// removedVersions holds the request layouts, from Apache Kafka 3.9, of the versions that Kafka 4.0
// removed (KIP-896) and that Mini Kafka still accepts. See docs/design/README.md.
const removedVersions = `
== OffsetCommit key 8 versions 1-1 listeners [BROKER]
request v1+ group_id string, generation_id_or_member_epoch int32, member_id string, topics [{name string, ` +
	`partitions [{partition_index int32, committed_offset int64, commit_timestamp int64, ` +
	`committed_metadata nullable_string}]}]
== DescribeConfigs key 32 versions 0-0 listeners [BROKER]
request v0+ resources [{resource_type int8, resource_name string, configuration_keys [string]?}]
`

// addRemovedVersions extends the request layouts of apis with removedVersions.
func addRemovedVersions(apis []*schemadef.Message) error {
	removed, err := schemadef.Parse(removedVersions)
	if err != nil {
		return err
	}
	for _, old := range removed {
		i := slices.IndexFunc(apis, func(m *schemadef.Message) bool { return m.Key == old.Key })
		if i < 0 || apis[i].MinVersion != old.MaxVersion+1 {
			return fmt.Errorf("%s version %d does not precede a supported version", old.Name, old.MaxVersion)
		}
		apis[i].MinVersion = old.MinVersion
		apis[i].Layouts["request"] = slices.Concat(old.Layouts["request"], apis[i].Layouts["request"])
	}
	return nil
}
