package metrics

// telemetryMetrics returns the metrics that clients push with KIP-714.
func telemetryMetrics() []metric {
	const labels = "metric,client_id,client_instance_id,attributes"
	return []metric{
		{
			"minikafka_client_telemetry_value", gauge, labels,
			"Latest value of a gauge that a client pushed to this broker.", clientSeries(false),
		},
		{
			"minikafka_client_telemetry_total", counter, labels,
			"Sum of the increments of a counter that a client pushed to this broker.", clientSeries(true),
		},
		{
			"minikafka_client_telemetry_dropped_total", counter, "",
			"Pushed data points that exceeded a series limit or were not a gauge or sum.", func(s *scrape) {
				if s.ClientTelemetry != nil {
					s.writeInt(" ", s.droppedClientPoints)
				}
			},
		},
	}
}

func clientSeries(counters bool) func(*scrape) {
	return func(s *scrape) {
		for _, c := range s.clientSeries {
			if c.Counter == counters {
				s.writeFloat("{"+formatLabel("metric", c.Name)+","+formatLabel("client_id", c.ClientID)+","+
					formatLabel("client_instance_id", c.InstanceID)+","+formatLabel("attributes", c.Attributes)+"} ",
					c.Value)
			}
		}
	}
}
