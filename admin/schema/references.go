package schema

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"minikafka/internal/lib/schemaformat"
)

// AddMissingReferences adds a reference for each import, type or $ref that def needs and lacks, and returns the
// additions. It selects the latest version of the subject to which the latest version of subject refers by that name,
// or else of the subject that has the name, as serializers register it. It reports no error, because the registry
// does when it receives def.
func (c *Client) AddMissingReferences(ctx context.Context, subject string, def *Definition) (added []Reference) {
	resolver := c.NewResolver()
	var earlier []Reference
	for range maxReferences {
		source, err := resolver.Source(ctx, subject, def)
		if err == nil {
			_, err = c.budget.parse(schemaformat.Parse, source)
		}
		missing, isMissing := errors.AsType[*schemaformat.MissingReferenceError](err)
		if !isMissing || indexOfReference(def.References, missing.Name) >= 0 {
			break
		}
		if added == nil {
			if latest, err := c.Version(ctx, subject, Latest); err == nil {
				earlier = latest.References
			}
		}
		target := missing.Name
		if i := indexOfReference(earlier, missing.Name); i >= 0 {
			target = earlier[i].Subject
		}
		found, err := c.Version(ctx, Qualify(subject, target), Latest)
		if err != nil || found.Type != def.Type || Qualify(subject, target) == subject {
			break
		}
		added = append(added, Reference{missing.Name, target, found.Version})
		def.References = append(def.References, added[len(added)-1])
	}
	// In another order, the references would make an unchanged file a new version.
	slices.SortStableFunc(def.References, func(a, b Reference) int {
		return cmp.Compare(uint(indexOfReference(earlier, a.Name)), uint(indexOfReference(earlier, b.Name)))
	})
	return added
}

func indexOfReference(references []Reference, name string) int {
	return slices.IndexFunc(references, func(r Reference) bool { return r.Name == name })
}
