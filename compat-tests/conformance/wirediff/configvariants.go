package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// configVariant is a scenario that requires a non-default broker configuration.
type configVariant struct {
	scenario
	properties []string // Broker properties; DIR expands to a temporary directory.
	features   string   // Feature levels for formatting the cluster.
}

// configVariants returns the scenarios that need non-default broker configs. Each runs on its own
// broker because the properties are read at startup.
func configVariants() []configVariant {
	return []configVariant{
		{
			scenario{"policy-disabled", migrationPolicyScenario},
			[]string{
				"group.consumer.migration.policy=disabled",
				"group.consumer.max.size=1",
				"group.consumer.assignors=range",
			},
			"",
		},
		{
			scenario{"policy-upgrade", migrationPolicyScenario},
			[]string{"group.consumer.migration.policy=upgrade", "group.consumer.max.size=2"},
			"",
		},
		{
			scenario{"policy-downgrade", migrationPolicyScenario},
			[]string{"group.consumer.migration.policy=DOWNGRADE"},
			"",
		},
		{scenario{"protocol-off", classicOnlyScenario}, []string{"group.coordinator.rebalance.protocols=classic"}, ""},
		{scenario{"acls", aclsScenario}, []string{standardAuthorizer, "super.users=User:ANONYMOUS"}, ""},
		{scenario{"rights", authorizationScenario}, []string{standardAuthorizer, allowEveryoneIfNoACL}, ""},
		{scenario{"login", saslAuthScenario}, saslProperties(), ""},
		{
			scenario{"tokens", tokensScenario},
			append(saslProperties(), "delegation.token.secret.key=of the cluster"),
			"",
		},
		{scenario{"tokens-no-secret", tokensNoSecretScenario}, saslProperties(), ""},
		{scenario{"txn-version-1", txnV1Scenario}, nil, "transaction.version=1"},
		{scenario{"logdirs-move", logDirMoveScenario}, []string{"log.dirs=DIR/a,DIR/b"}, ""},
	}
}

// allScenarios returns the corpus followed by the scenarios of all config variants.
func allScenarios() []scenario {
	all := corpus()
	for _, v := range configVariants() {
		all = append(all, v.scenario)
	}
	return all
}

// migrationPolicyScenario attempts group protocol upgrades and downgrades under
// group.consumer.migration.policy.
func migrationPolicyScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	classic := s.scopedName("classic")
	s.awaitCoordinatorTopics(classic, t)
	s.awaitCoordinatorTopics(s.scopedName("consumer"), t)
	id, generation := s.joinClassicGroup(classic, t, 0, 1)
	s.sendHeartbeat("consumer joins a classic group", 1, consumerJoin(classic, "new", []string{t}))
	s.send("describe it", 1, describeConsumers(classic))
	s.send("describe it as classic", 5, describeGroups(classic))
	s.send("heartbeat of its classic member", 4, heartbeat(classic, id, generation))
	s.sendHeartbeat("one more consumer", 1, consumerJoin(classic, "another", []string{t}))
	s.sendHeartbeat("consumer leaves", 1, consumerHeartbeat(classic, "new", -1))
	s.sendHeartbeat("another leaves", 1, consumerHeartbeat(classic, "another", -1))
	s.send("list after they left", 5, listGroups())
	s.send("describe after they left", 1, describeConsumers(classic))

	g := s.scopedName("consumer")
	s.sendHeartbeat("consumer joins", 1, consumerJoin(g, "a", []string{t}))
	initialJoin := s.send("classic asks for an id", 9,
		joinGroup(g, "", classicSubscription(3, []string{t}, t))).(*kmsg.JoinGroupResponse)
	s.send("classic joins", 9, joinGroup(g, initialJoin.MemberID, classicSubscription(3, []string{t}, t)))
	s.sendHeartbeat("second consumer joins", 1, consumerJoin(g, "b", []string{t}))
	s.send("describe the consumers", 1, describeConsumers(g))
	s.sendHeartbeat("first consumer leaves", 1, consumerHeartbeat(g, "a", -1))
	s.sendHeartbeat("second consumer leaves", 1, consumerHeartbeat(g, "b", -1))
	s.send("list at the end", 5, listGroups())
	s.send("classic asks an empty group", 9, joinGroup(g, "", classicSubscription(3, []string{t}, t)))
	s.sendHeartbeat("asks for uniform", 1,
		consumerJoin(s.scopedName("uniform"), "m", []string{t}, withAssignor("uniform")))
}

// classicOnlyScenario covers a broker that enables only the classic group protocol.
func classicOnlyScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 1)
	s.sendVersions("heartbeat", 0, 1, func(int16) kmsg.Request {
		return consumerJoin(s.scopedName("g"), "m", []string{t})
	})
	s.sendVersions("wrong heartbeat", 0, 1, func(int16) kmsg.Request { return consumerHeartbeat("", "", 1) })
	s.sendVersions("describe", 0, 1, func(int16) kmsg.Request {
		return describeConsumers(s.scopedName("g"), "", s.scopedName("h"))
	})
	s.send("describe nothing", 1, describeConsumers())
	s.joinAndSync(s.scopedName("classic"))
	s.send("describe a classic group", 1, describeConsumers(s.scopedName("classic")))
	s.send("list", 5, listGroups())
}
