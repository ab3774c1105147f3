package broker

import (
	"context"
	"errors"
)

// Format initializes empty log directories, like `kafka-storage format`, without starting the
// broker. It returns an error if a directory belongs to a cluster other than o.ClusterID.
func Format(ctx context.Context, o Options) error {
	o.formatOnly, o.Fatal = true, func(error) {} // There is no running broker to stop.
	b, err := New(o)
	if err != nil {
		return err
	}
	err = b.openStore(ctx)
	return errors.Join(err, b.stops.components.Stop(ctx))
}
