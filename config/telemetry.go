package config

import (
	"regexp"
	"strings"
	"time"
)

// Configs for client telemetry (KIP-714).
var (
	ClientTelemetryEnable = boolKey(extensionPrefix+"client.telemetry.enable", false,
		"Whether the broker asks clients for the metrics of its client metrics subscriptions and exports them at /metrics "+
			"(docs/operations/monitoring.md#client-telemetry).", hiddenUnlessSet)
	TelemetryMaxBytes = intKey("telemetry.max.bytes", 1048576,
		"Maximum size of the metrics in one PushTelemetry request, before and after decompression.", atLeast(1))
)

// clientMetricsConfigDocs describes the configs of a client metrics subscription.
var clientMetricsConfigDocs = map[string]string{
	"metrics":     "Prefixes of the requested metric names, or * for all. Requires minikafka.client.telemetry.enable.",
	"interval.ms": "Interval at which clients push their metrics; at most five minutes take effect.",
	"match":       "Conditions such as client_id=REGEX that a client must all meet; empty matches every client.",
}

// DefaultClientMetricsInterval is the push interval of a client without a subscription, and as in
// Kafka also the longest one.
const DefaultClientMetricsInterval = 5 * time.Minute

// ClientMetricsSubscription is a parsed CLIENT_METRICS config resource.
type ClientMetricsSubscription struct {
	Metrics  []string
	Interval time.Duration
	patterns map[string]*regexp.Regexp // by client attribute
}

// ParseClientMetrics parses a subscription. It returns the errors of ValidateClientMetrics.
func ParseClientMetrics(configs map[string]string) (s ClientMetricsSubscription, err error) {
	if err := ValidateClientMetrics(configs); err != nil {
		return s, err
	}
	parse := func(name string) any {
		text, set := configs[name]
		if !set {
			text = Lookup(ClientMetricsScope, name).defaultValue
		}
		value, _ := Lookup(ClientMetricsScope, name).Parse(text)
		return value
	}
	s.Metrics, _ = parse("metrics").([]string)
	ms, _ := parse("interval.ms").(int64)
	s.Interval, s.patterns = time.Duration(ms)*time.Millisecond, map[string]*regexp.Regexp{}
	conditions, _ := parse("match").([]string)
	for _, c := range conditions {
		attribute, expr, _ := strings.Cut(c, "=")
		s.patterns[strings.TrimSpace(attribute)], err = regexp.Compile(`^(?:` + strings.TrimSpace(expr) + `)$`)
		if err != nil {
			return s, err
		}
	}
	return s, nil
}

// Matches reports whether a client with the given attributes meets all conditions.
func (s ClientMetricsSubscription) Matches(attributes map[string]string) bool {
	for attribute, pattern := range s.patterns {
		if !pattern.MatchString(attributes[attribute]) {
			return false
		}
	}
	return true
}
