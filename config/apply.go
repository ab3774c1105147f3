package config

// Configs of the loop that applies a state file from inside a broker. DescribeConfigs includes them
// only if they are set.
var (
	ApplySource = listKey(extensionPrefix+"apply.source", "",
		"State files, directories or `ALIAS:PATH` documents that the broker applies at startup and then keeps applied "+
			"(docs/guides/declarative-state.md). The environment variable MINIKAFKA_APPLY also sets it.",
		hiddenUnlessSet)
	ApplyIntervalMs = durationKey(extensionPrefix+"apply.interval.ms", 10000,
		"Interval at which the broker reads minikafka.apply.source again and corrects drift.", hiddenUnlessSet,
		atLeast(1))
	ApplyStartupTimeoutMs = durationKey(extensionPrefix+"apply.startup.timeout.ms", 60000,
		"How long startup retries minikafka.apply.source while other brokers or a configuration center are unavailable.",
		hiddenUnlessSet, atLeast(0))
	ApplyPrune = boolKey(extensionPrefix+"apply.prune", false,
		"Whether the broker deletes the resources and configs that are in the state file's scope but not in the file.",
		hiddenUnlessSet)
	ApplyAllowDataLoss = boolKey(extensionPrefix+"apply.allow.data.loss", false,
		"Whether the state file may make changes that can delete records.", hiddenUnlessSet)
)
