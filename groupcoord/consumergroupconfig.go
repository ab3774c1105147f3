package groupcoord

import (
	"slices"
	"strings"

	"minikafka/config"
)

// assignorsByName lists the valid values of group.consumer.assignors.
//
//nolint:gochecknoglobals // read-only lookup table
var assignorsByName = map[string]Assignor{
	UniformAssignor{}.Name(): UniformAssignor{},
	RangeAssignor{}.Name():   RangeAssignor{},
}

// NewConsumerSettings reads the consumer group configuration. values returns the broker's current
// config. overrides returns a group's dynamic configs, or nil if it has none.
func NewConsumerSettings(
	values func() *config.Values, overrides func(group string) map[string]string,
) ConsumerSettings {
	initial := values()
	s := ConsumerSettings{
		MaxSize:      int(config.Get(initial, config.GroupConsumerMaxSize)),
		Migration:    migrationPolicies[strings.ToLower(config.Get(initial, config.GroupConsumerMigrationPolicy))],
		RegexRefresh: config.Get(initial, config.GroupConsumerRegexRefreshIntervalMs),
		Config: func(group string) (c ConsumerConfig) {
			v := values()
			groupConfigs := overrides(group)
			c.SessionTimeout, _ = v.GroupDuration(config.GroupConsumerSessionTimeoutMs, groupConfigs)
			c.HeartbeatInterval, c.HeartbeatIntervalSet = v.GroupDuration(
				config.GroupConsumerHeartbeatIntervalMs, groupConfigs,
			)
			c.AssignmentInterval, _ = v.GroupDuration(config.GroupConsumerAssignmentIntervalMs, groupConfigs)
			return c
		},
	}
	for _, name := range config.Get(initial, config.GroupConsumerAssignors) {
		s.Assignors = append(s.Assignors, assignorsByName[config.AssignorName(name)])
	}
	return s
}

// ConsumerProtocolEnabled reports whether group.coordinator.rebalance.protocols includes
// "consumer".
func ConsumerProtocolEnabled(v *config.Values) bool {
	return slices.Contains(config.Get(v, config.GroupCoordinatorRebalanceProtocols), "consumer")
}

//nolint:gochecknoglobals // read-only lookup table
var migrationPolicies = map[string]MigrationPolicy{
	"disabled": MigrationDisabled, "upgrade": MigrationUpgrade, "downgrade": MigrationDowngrade,
	"bidirectional": MigrationBidirectional,
}
