package kafkatools

import (
	"fmt"
	"maps"

	"minikafka/config"
	"minikafka/security"
)

// ResolveReferences substitutes config provider references in place. Call it exactly once, after
// merging the properties file with the command-line properties. Errors never contain a resolved
// value.
func (p Properties) ResolveReferences() error {
	resolved, err := config.ResolveReferences(p)
	if err != nil {
		return err
	}
	const jaas = "sasl.jaas.config"
	if resolved[jaas] != p[jaas] {
		if _, err := security.ParseJAASConfig(resolved[jaas]); err != nil {
			return fmt.Errorf("%s: %w", jaas, security.ErrInvalidResolvedJAAS)
		}
	}
	maps.Copy(p, resolved)
	return nil
}
