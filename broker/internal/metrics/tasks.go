package metrics

import (
	"strings"

	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
)

// taskMetrics returns the metrics whose values background tasks set with TaskEnv.SetMetrics.
func taskMetrics() []metric {
	return []metric{
		taskMetric("minikafka_task_active", gauge, "lock",
			"1 if this broker holds the lock of an enabled background task and runs it, 0 if it is on standby."),
		taskMetric("minikafka_mirror_rpo_seconds", gauge, "mirror",
			"Age of a mirror's last checkpoint: a failover loses at most the records and offset commits of this period. Only the broker that runs the sync task exports it."),
		taskMetric("minikafka_mirror_max_rpo_seconds", gauge, "mirror",
			"RPO above which a mirror degrades the cluster's health (--max-rpo)."),
		taskMetric("minikafka_mirror_lag_offsets", gauge, "mirror,topic",
			"Offsets of a source topic that are not copied yet, as of the last fetch. It does not grow while the source is unreachable."),
		taskMetric("minikafka_mirror_failed_partitions", gauge, "mirror",
			"Partitions that have stopped copying until an operator acts."),
		taskMetric("minikafka_mirror_initial_copy_topics", gauge, "mirror",
			"Topics in their initial copy, to which the RPO does not apply yet."),
		taskMetric("minikafka_mirror_bytes_total", counter, "mirror",
			"Bytes that this broker has copied from a mirror's source."),
		taskMetric("minikafka_mirror_skipped_offsets_total", counter, "mirror",
			"Offsets that the source deleted before this broker copied them."),
		taskMetric("minikafka_balance_moves", gauge, "state",
			"Partition moves of the balancer that are running or pending. Only the broker that runs the balancer exports the balance metrics."),
		taskMetric("minikafka_balance_remaining_bytes", gauge, "",
			"Bytes that the running and pending moves have yet to copy."),
		taskMetric("minikafka_balance_blocked_partitions", gauge, "",
			"Replicas and log directories that violate a goal of the balancer and that no move can fix."),
		taskMetric("minikafka_balance_imbalance_ratio", gauge, "",
			"Largest deviation of a broker's bytes or replica count from its share, as a fraction of that share."),
		taskMetric("minikafka_balance_draining_brokers", gauge, "",
			"Brokers that are being decommissioned and are not drained yet."),
		taskMetric("minikafka_balance_dead_brokers", gauge, "",
			"Brokers that have been fenced for longer than minikafka.balance.repair.after.ms."),
		taskMetric("minikafka_balance_paused", gauge, "",
			"1 if balancing is paused, which also stops the repair of dead brokers."),
		taskMetric("minikafka_backup_last_success_timestamp_seconds", gauge, "",
			"Start of the newest complete scheduled backup in Unix seconds, or 0 if there is none. Every broker with minikafka.backup.url exports the backup metrics."),
		taskMetric("minikafka_backup_size_bytes", gauge, "",
			"Size of the records in the newest complete scheduled backup."),
		taskMetric("minikafka_backup_consecutive_failures", gauge, "",
			"Attempts that have failed since the newest complete scheduled backup."),
		taskMetric("minikafka_backup_overdue", gauge, "",
			"1 if no scheduled backup has completed for two intervals."),
		taskMetric("minikafka_backup_problems", gauge, "",
			"Reasons for which scheduled backups degrade the cluster's health: overdue, failed, damaged, not expiring or not visible to this broker."),
	}
}

// taskMetric returns a metric that has the series of that name in Sources.Tasks.
func taskMetric(name string, kind metricType, labels, help string) metric {
	return metric{name, kind, labels, help, func(s *scrape) {
		for _, m := range s.Tasks {
			if m.Name != name {
				continue
			}
			if labels == "" {
				s.writeFloat(" ", m.Value)
				continue
			}
			var pairs []string
			for label := range strings.SplitSeq(labels, ",") {
				pairs = append(pairs, formatLabel(label, m.Labels[label]))
			}
			s.writeFloat("{"+strings.Join(pairs, ",")+"} ", m.Value)
		}
	}}
}

// MirrorCounters returns the series, for Sources.Tasks, of the mirror partitions that this broker
// leads or has led.
func MirrorCounters(status mirrorspec.Status) (series []health.Metric) {
	for _, m := range status.Mirrors {
		labels := map[string]string{"mirror": m.Name}
		series = append(series,
			health.Metric{Name: "minikafka_mirror_bytes_total", Labels: labels, Value: float64(m.Bytes)},
			health.Metric{
				Name:   "minikafka_mirror_skipped_offsets_total",
				Labels: labels,
				Value:  float64(m.SkippedOffsets),
			})
	}
	return series
}
