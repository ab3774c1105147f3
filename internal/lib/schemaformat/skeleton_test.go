package schemaformat_test

import (
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordgen"
)

// The tests inside the package check the shapes of their schemas by their skeletons, but cannot import recordgen.
func init() { schemaformat.Skeleton = recordgen.Skeleton } //nolint:gochecknoinits // It breaks an import cycle.
