package config

// Configs of the history that the console's charts and event timeline show.
var (
	HistoryEnable = boolKey(extensionPrefix+"history.enable", true,
		"Whether the broker keeps recent metrics and cluster events in memory for the console.", hiddenUnlessSet)
	HistoryIntervalMs = durationKey(extensionPrefix+"history.interval.ms", 10000,
		"Interval between the samples of the console's charts. The broker keeps 360 samples.", hiddenUnlessSet,
		between(100, 3_600_000))
)

// ActivityEnable enables the history of what each client and group has done.
var ActivityEnable = boolKey(extensionPrefix+"activity.enable", false,
	"Whether the broker keeps what each client and group has done recently in memory, for `minikafka trace` "+
		"and for findings about an application's mistakes. The default is true on a development broker.",
	hiddenUnlessSet)
