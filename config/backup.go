package config

// Configs of scheduled backups. All are static, because a broker must not open a path or URL that a
// client supplies. DescribeConfigs includes them only if they are set.
var (
	BackupURL = stringKey(extensionPrefix+"backup.url", "",
		"Destination of scheduled backups (docs/operations/backup.md): `s3://BUCKET/PREFIX`, or the absolute path of "+
			"a directory that all brokers share. Empty disables them.", hiddenUnlessSet)
	BackupIntervalMs = durationKey(extensionPrefix+"backup.interval.ms", 3_600_000,
		"Time between the starts of two scheduled backups.", hiddenUnlessSet, atLeast(100))
	BackupRetentionMs = durationKey(extensionPrefix+"backup.retention.ms", 604_800_000,
		"Age at which a scheduled backup expires, or -1 to keep all. The newest complete backup never expires.",
		hiddenUnlessSet, atLeast(-1))
	BackupRate = longKey(extensionPrefix+"backup.rate", 50_000_000,
		"Bytes per second that a scheduled backup may copy, or 0 for no limit.", hiddenUnlessSet, atLeast(0))
	BackupExclude = stringKey(extensionPrefix+"backup.exclude", "",
		"Regular expression for the entire names of the topics that scheduled backups omit.", hiddenUnlessSet)
	BackupAccessKeyID = passwordKey(extensionPrefix+"backup.s3.access.key.id",
		"Access key ID for `minikafka.backup.url`. If it is not set, the broker uses the standard AWS credential sources.",
		hiddenUnlessSet)
	BackupSecretAccessKey = passwordKey(extensionPrefix+"backup.s3.secret.access.key",
		"Secret access key that belongs to `minikafka.backup.s3.access.key.id`.", hiddenUnlessSet)
)
