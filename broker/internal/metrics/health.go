package metrics

import "minikafka/internal/spec/health"

// healthMetrics returns the metrics of the health model.
func healthMetrics() []metric {
	return []metric{
		{
			"minikafka_health_status", gauge, "status",
			"1 for the cluster's health as this node sees it: healthy, degraded, unknown or unhealthy.",
			(*scrape).collectHealthStatus,
		},
		{
			"minikafka_health_problems", gauge, "code",
			"Problems that this node sees, by code; for the partition codes, affected partitions. Disk and replica faults are reported only by the affected node.",
			(*scrape).collectHealthProblems,
		},
		{
			"minikafka_log_lines_dropped_total", counter, "",
			"Lines of the node's own log that were dropped because its output was blocked.",
			func(s *scrape) { s.writeInt(" ", s.DroppedLogLines) },
		},
	}
}

func (s *scrape) collectHealthStatus() {
	for _, status := range health.Statuses() {
		s.writeInt("{"+formatLabel("status", string(status))+"} ", boolToInt(status == s.health.Status))
	}
}

func (s *scrape) collectHealthProblems() {
	counts := map[health.Code]int{}
	for i := range s.health.Problems {
		if p := &s.health.Problems[i]; len(p.Examples) > 0 {
			counts[p.Code] += p.Partitions
		} else {
			counts[p.Code]++
		}
	}
	for _, code := range health.Codes() {
		s.writeInt("{"+formatLabel("code", string(code))+"} ", int64(counts[code]))
	}
}
