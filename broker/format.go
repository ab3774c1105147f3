package broker

import (
	"context"
	"errors"
)

// Format prepares the log directories that are empty for a first start, as Kafka's `storage format` does. Nothing is served. The
// directories' own cluster must be o.ClusterID, if they have one.
func Format(ctx context.Context, o Options) error {
	o.formats, o.Fatal = true, func(error) {} // nothing runs that could be stopped
	b, err := New(o)
	if err != nil {
		return err
	}
	err = b.openStore(ctx)
	if b.store != nil {
		err = errors.Join(err, b.store.Close(-1))
	}
	return err
}
