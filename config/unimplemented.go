package config

import "math"

// This file holds the constructors for unimplemented_gen.go, which defines the Kafka configs that
// are validated but not implemented.

// unbounded is the Max of a Range without an upper limit.
var unbounded = math.Inf(1)

func unimplementedBrokerConfig(name string, t Type, def string, m UpdateMode, v Validator) Definition {
	return Definition{Name: name, Scope: BrokerScope, Type: t, defaultValue: def, Mode: m, Validator: v}
}

func groupConfig(name string, t Type, def string, v Validator) Definition {
	return Definition{Name: name, Scope: GroupScope, Type: t, defaultValue: def, Validator: v}
}

func clientMetricsConfig(name string, t Type, def string, v Validator) Definition {
	return Definition{Name: name, Scope: ClientMetricsScope, Type: t, defaultValue: def, Validator: v}
}
