package health

// Metric is one series that a background task exports to Prometheus.
type Metric struct {
	Name   string
	Labels map[string]string // Nil if the series has no labels.
	Value  float64
}
