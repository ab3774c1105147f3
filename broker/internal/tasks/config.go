package tasks

import (
	"maps"
	"slices"

	"minikafka/config"
	"minikafka/internal/spec/mirrorspec"
)

// Config is the configuration that determines the desired tasks.
type Config struct {
	// Values is the broker's current configuration, including dynamic configs.
	Values *config.Values
	// Mirrors lists the cluster's mirrors by name. They are stored as cluster-wide configs that
	// Values does not hold.
	Mirrors []Mirror
}

// Mirror holds the stored configs of a mirror, in the JSON encoding of package mirrorspec.
type Mirror struct {
	Name       string
	Definition string
	Secret     string // Empty if the source needs no credentials.
}

// NewConfig returns the Config for v and the stored cluster-wide configs.
func NewConfig(v *config.Values, clusterConfigs map[string]string) Config {
	c := Config{Values: v}
	for _, key := range slices.Sorted(maps.Keys(clusterConfigs)) {
		if name, isSecret, ok := mirrorspec.ParseBrokerKey(key); ok && !isSecret {
			secret := clusterConfigs[mirrorspec.SecretKey(name)]
			c.Mirrors = append(c.Mirrors, Mirror{Name: name, Definition: clusterConfigs[key], Secret: secret})
		}
	}
	return c
}
