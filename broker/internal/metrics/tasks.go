package metrics

import "strings"

// taskMetrics returns the metrics whose values background tasks set with TaskEnv.SetMetrics.
func taskMetrics() []metric {
	return []metric{
		taskMetric("minikafka_task_active", gauge, "lock", "1 if this broker holds the lock of an enabled background task and runs it, 0 if it is on standby."),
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
