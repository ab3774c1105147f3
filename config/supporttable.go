package config

import (
	"slices"
	"strings"
)

// supportRule classifies Kafka configs that are not implemented. Declaring a typed Key makes a
// config applied, whatever this table says.
type supportRule struct {
	scope Scope
	// names lists config names, separated by spaces. A trailing * matches any suffix.
	names   string
	support Support
	reason  string
	// equivalent lists the values other than the default that match Mini Kafka's behavior.
	equivalent []string
}

func irrelevant(names, reason string) supportRule {
	return supportRule{names: names, support: Irrelevant, reason: reason}
}

func rejected(names, reason string, equivalent ...string) supportRule {
	return supportRule{names: names, support: Rejected, reason: reason, equivalent: equivalent}
}

func (s supportRule) in(scope Scope) supportRule {
	s.scope = scope
	return s
}

// Java packages of Kafka's built-in security classes.
const (
	securityPackage = "org.apache.kafka.common.security."
	oauthPackage    = securityPackage + "oauthbearer."
)

// supportRules is searched in order; the first match applies.
var supportRules = []supportRule{
	rejected("principal.builder.class",
		"custom principal builders cannot be loaded, so ACLs would match other principals; see ssl.principal.mapping.rules"),
	rejected("create.topic.policy.class.name alter.config.policy.class.name",
		"policy classes cannot be loaded, so the policy would not be enforced"),
	rejected("client.quota.callback.class", "quota callbacks cannot be loaded, so their quotas would not be enforced"),
	rejected("sasl.oauthbearer.jwt.validator.class",
		"custom JWT validators cannot be loaded, so their checks would be skipped",
		oauthPackage+"BrokerJwtValidator"),
	rejected("sasl.login.class sasl.login.callback.handler.class sasl.client.callback.handler.class",
		"custom login classes cannot be loaded; nodes authenticate with the username and password in sasl.jaas.config",
		securityPackage+"authenticator.DefaultLogin", securityPackage+"authenticator.SaslClientCallbackHandler",
		oauthPackage+"OAuthBearerLoginCallbackHandler", oauthPackage+"secured.OAuthBearerLoginCallbackHandler",
		oauthPackage+"internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler"),
	rejected("ssl.engine.factory.class",
		"custom TLS engines cannot be loaded, so their certificate checks would be skipped",
		securityPackage+"ssl.DefaultSslEngineFactory"),
	rejected("security.providers ssl.provider",
		"Java security providers cannot be loaded; TLS uses Go's implementation", "SunJSSE"),
	rejected("ssl.keymanager.algorithm ssl.trustmanager.algorithm",
		"only standard X.509 key selection and path validation are implemented",
		"PKIX", "SunPKIX", "SunX509", "NewSunX509", "X509", "X.509"),
	rejected("remote.log.storage.system.enable",
		"tiered storage is not implemented, so records in remote storage would be unreadable"),
	rejected("transaction.two.phase.commit.enable", "two-phase commit (KIP-939) is not implemented"),
	rejected("remote.storage.enable", "tiered storage is not implemented").in(TopicScope),
	rejected("group.share.assignors", "custom assignors cannot be loaded",
		"org.apache.kafka.coordinator.group.assignor.SimpleAssignor"),
	rejected("group.streams.assignors", "custom assignors cannot be loaded", "sticky"),
	rejected("streams.assignor.name", "custom assignors cannot be loaded", "sticky").in(GroupScope),
	rejected("group.streams.topology.description.plugin.class",
		"topology description plugins (KIP-1331) cannot be loaded"),

	irrelevant(
		"num.io.threads num.network.threads background.threads queued.max.requests num.replica.alter.log.dirs.threads "+
			"group.coordinator.threads group.coordinator.background.threads share.coordinator.threads",
		"there are no thread pools or request queues to size"),
	irrelevant("fetch.purgatory.* producer.purgatory.* delete.records.purgatory.* share.fetch.purgatory.*",
		"completed delayed operations are removed immediately"),
	irrelevant(
		"group.coordinator.append.linger.ms share.coordinator.append.linger.ms controller.quorum.append.linger.ms",
		"writes are batched without a linger time"),
	irrelevant(
		"group.coordinator.cached.buffer.max.bytes log.cleaner.io.buffer.size controller.quorum.fetch.max.bytes "+
			"controller.quorum.fetch.snapshot.max.bytes share.coordinator.cached.buffer.max.bytes",
		"internal buffers have built-in sizes"),
	irrelevant("offsets.topic.compression.codec",
		"group records are written uncompressed, which affects only their size"),
	irrelevant("request.timeout.ms controller.socket.timeout.ms socket.connection.setup.*",
		"requests between nodes use controller.quorum.request.timeout.ms or built-in timeouts, and are retried"),
	irrelevant("controller.quorum.election.backoff.max.ms",
		"the election backoff derives from controller.quorum.election.timeout.ms"),
	irrelevant("socket.listen.backlog.size", "listeners use the operating system's maximum backlog"),
	irrelevant("early.start.listeners",
		"controller listeners always start first, and broker listeners only after the ACLs are loaded"),
	irrelevant("metadata.max.idle.interval.ms", "an idle controller writes no records"),
	irrelevant("metadata.max.retention.*", "metadata log segments are deleted only when a snapshot covers them"),
	irrelevant("transaction.abort.timed.out.transaction.cleanup.interval.ms",
		"transactions are aborted when they time out, without a periodic scan"),
	irrelevant("replication.quota.window.* alter.log.dirs.replication.quota.window.*",
		"replication throttles do not use sample windows"),
	irrelevant("metric.reporters kafka.metrics.* metrics.*",
		"there is no JMX and there are no reporter plugins; metrics are served at /metrics"),
	irrelevant("ssl.protocol", "ssl.enabled.protocols selects the TLS versions"),
	irrelevant("ssl.secure.random.implementation", "TLS uses the operating system's random number generator"),
	irrelevant("sasl.kerberos.*", "it applies only to GSSAPI, which is rejected in sasl.enabled.mechanisms"),
	irrelevant("sasl.login.* sasl.oauthbearer.assertion.* sasl.oauthbearer.client.credentials.* sasl.oauthbearer.jwt.retriever.class "+
		"sasl.oauthbearer.scope sasl.oauthbearer.token.endpoint.url",
		"it applies only to OAUTHBEARER between nodes, which is rejected"),
	irrelevant("remote.* log.local.retention.* log.remote.* follower.fetch.last.tiered.offset.enable", noTieredStorage),
	irrelevant("remote.* local.retention.*", noTieredStorage).in(TopicScope),
	irrelevant("group.streams.num.warmup.replicas group.streams.max.warmup.replicas", noWarmupTasks),
	irrelevant("streams.num.warmup.replicas", noWarmupTasks).in(GroupScope),
	irrelevant("share.coordinator.state.topic.compression.codec",
		"share state records are written uncompressed, which affects only their size"),
}

// internalConfigRules classifies the internal configs of Apache Kafka 4.4 (ConfigDef.defineInternal) that have no
// Definition. Kafka does not document them, and DescribeConfigs reports them only if they are set.
var internalConfigRules = []supportRule{
	irrelevant("server.max.startup.time.ms", "startup has no time limit"),
	irrelevant("controller.performance.sample.period.ms controller.performance.always.log.threshold.ms",
		"the controller does not log the duration of its events"),
	irrelevant("internal.metadata.log.segment.bytes internal.metadata.max.batch.size.in.bytes "+
		"internal.metadata.delete.delay.millis", "the metadata log has no overrides for tests"),
	irrelevant("group.consumer.assignor.offload.enable group.share.assignor.offload.enable "+
		"group.streams.assignor.offload.enable", noAssignorThreads),
	irrelevant("consumer.assignor.offload.enable share.assignor.offload.enable streams.assignor.offload.enable",
		noAssignorThreads).in(GroupScope),
	irrelevant("group.share.initialize.retry.interval.ms share.coordinator.state.topic.prune.interval.ms "+
		"share.coordinator.cold.partition.snapshot.interval.ms", "the interval is built in"),
	irrelevant("remote.log.index.file.cache.ttl.ms remote.log.manager.task.retry.*", noTieredStorage),
	{
		names: "unstable.api.versions.enable unstable.feature.versions.enable", support: Ignored,
		reason: "unreleased versions cannot be enabled",
	},
	{
		names: "group.share.persister.class.name group.share.dlq.manager.class.name", support: Ignored,
		reason: "the built-in implementation is always used",
	},
}

// Reasons that several rules share.
const (
	noTieredStorage = "it applies only to tiered storage, which cannot be enabled"
	noWarmupTasks   = "the sticky assignor assigns no warm-up tasks, as in Kafka 4.4"

	noAssignorThreads = "there is no thread pool for assignors"
)

// Sets of config names, in the syntax of supportRule.names.
const (
	// removedConfigs are common leftovers from Apache Kafka 3 and earlier.
	removedConfigs = "zookeeper.* inter.broker.protocol.version log.message.format.version log.message.downconversion.enable " +
		"broker.id.generation.enable reserved.broker.max.id leader.imbalance.per.broker.percentage offsets.commit.required.acks " +
		"controlled.shutdown.max.retries controlled.shutdown.retry.backoff.ms auto.include.jmx.reporter password.encoder.*"
	// mechanismOnlyConfigs require the prefix listener.name.{listener}.{mechanism}.
	mechanismOnlyConfigs = "sasl.jaas.config sasl.server.callback.handler.class"
	// mechanismConfigs accept that prefix.
	mechanismConfigs = mechanismOnlyConfigs + " sasl.oauthbearer.* connections.max.reauth.ms"
	// listenerLimitConfigs limit one listener if they have its prefix, and the node otherwise.
	listenerLimitConfigs = "max.connections max.connection.creation.rate"
	// listenerConfigs accept the prefix listener.name.{listener}.
	listenerConfigs = mechanismConfigs + " " + listenerLimitConfigs +
		" ssl.* sasl.enabled.mechanisms sasl.server.max.receive.size"
	// controllerOnlyConfigs have no effect on a node without the controller role.
	controllerOnlyConfigs = "auto.leader.rebalance.enable leader.imbalance.check.interval.seconds unclean.leader.election.enable " +
		"unclean.leader.election.interval.ms " +
		"delegation.token.max.lifetime.ms delegation.token.expiry.time.ms delegation.token.expiry.check.interval.ms"
	// brokerOnlyConfigs have no effect on a node without the broker role. The bounds of group
	// configs are not listed, because a controller validates group configs against them.
	// The defaults of topic configs are exempt, because it reports them in CreateTopics responses.
	brokerOnlyConfigs = "auto.create.topics.enable broker.rack broker.heartbeat.interval.ms controlled.shutdown.enable " +
		"log.retention.* log.cleaner.* minikafka.log.scrub.* " +
		"fetch.max.bytes max.incremental.fetch.session.cache.slots " +
		"replica.* num.replica.fetchers leader.replication.throttled.rate follower.replication.throttled.rate " +
		"offsets.* offset.metadata.max.bytes group.initial.rebalance.delay.ms group.min.* group.max.* group.coordinator.* " +
		"group.consumer.assignors group.consumer.migration.policy group.consumer.max.size group.consumer.regex.* " +
		"group.share.max.size group.share.max.share.sessions share.coordinator.* errors.deadletterqueue.* " +
		"transaction.* transactional.id.expiration.ms producer.id.expiration.* add.partitions.to.txn.* " +
		"minikafka.schema.registry.*"
	// securityConfigs must not be misspelled; see Values.misspellsSecurityConfig.
	securityConfigs = "ssl.* sasl.* authorizer.class.name super.users allow.everyone.if.no.acl.found principal.builder.class " +
		"security.inter.broker.protocol listener.security.protocol.map connections.max.reauth.ms delegation.token.* minikafka.http.*"
	// dataConfigs must not be misspelled; see Values.misspellsDataConfig.
	dataConfigs = "log.retention.ms log.retention.minutes log.retention.hours log.cleanup.policy " +
		"default.replication.factor min.insync.replicas"
)

// matchesAny reports whether name is in a set written like supportRule.names.
func matchesAny(names, name string) bool {
	for pattern := range strings.SplitSeq(names, " ") {
		prefix, isWildcard := strings.CutSuffix(pattern, "*")
		matchesPrefix := isWildcard && strings.HasPrefix(name, prefix)
		if pattern == name || matchesPrefix {
			return true
		}
	}
	return false
}

// findRule returns the first rule that matches a config, or nil.
func findRule(rules []supportRule, scope Scope, name string) *supportRule {
	i := slices.IndexFunc(rules, func(s supportRule) bool { return s.scope == scope && matchesAny(s.names, name) })
	if i < 0 {
		return nil
	}
	return &rules[i]
}

// applySupportRule classifies an unimplemented config. One that no rule matches is rejected.
func (r *Definition) applySupportRule() {
	rule := findRule(supportRules, r.Scope, r.Name)
	if rule == nil {
		r.Support = Rejected
		return
	}
	r.Support = rule.support
	r.Reason = rule.reason
	r.accepted = rule.equivalent
}
