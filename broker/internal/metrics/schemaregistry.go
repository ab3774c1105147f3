package metrics

import "minikafka/internal/server/registryapi"

// registryMetrics returns the metrics of the schema registry. They have no series while it is disabled.
func registryMetrics() []metric {
	const prefix = "minikafka_schema_registry_"
	leaderGauge := func(name, help string, value func(*registryapi.Stats) int) metric {
		help += " Only the leader of the topic _schemas exports it."
		return metric{prefix + name, gauge, "", help, func(s *scrape) {
			if r := s.SchemaRegistry; r != nil && r.IsLeader {
				s.writeFloat(" ", float64(value(r)))
			}
		}}
	}
	return []metric{
		leaderGauge("subjects", "Subjects in the schema registry, including soft-deleted ones.",
			func(r *registryapi.Stats) int { return r.Subjects }),
		leaderGauge("versions", "Versions in the schema registry, including soft-deleted ones.",
			func(r *registryapi.Stats) int { return r.Versions }),
		leaderGauge("skipped_records", "Records that the schema registry cannot decode or whose type is unknown.",
			func(r *registryapi.Stats) int { return r.SkippedRecords }),
		{
			prefix + "requests_total", counter, "status",
			"Requests of clients to this broker's schema registry, by the class of the HTTP status: 2xx, 4xx or 5xx.",
			func(s *scrape) {
				if r := s.SchemaRegistry; r != nil {
					s.writeFloat(`{status="2xx"} `, float64(r.Succeeded))
					s.writeFloat(`{status="4xx"} `, float64(r.Rejected))
					s.writeFloat(`{status="5xx"} `, float64(r.Failed))
				}
			},
		},
		{
			prefix + "cached_responses_total", counter, "",
			"Schemas that this broker served from its cache because the registry's leader did not respond.",
			func(s *scrape) {
				if r := s.SchemaRegistry; r != nil {
					s.writeFloat(" ", float64(r.CachedResponses))
				}
			},
		},
	}
}
