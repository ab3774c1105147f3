package broker

import (
	"context"

	"minikafka/broker/internal/initialusers"
	"minikafka/broker/internal/safeguards"
	"minikafka/internal/server/metadata"
)

// applySettings compares the settings with those of the previous start, and carries the changed users over to the
// cluster metadata.
func (b *Broker) applySettings(ctx context.Context) error {
	users := initialusers.Options{
		Users: b.opts.Users, Logins: b.opts.logins, GrantedLogins: b.opts.GrantedLogins,
		Config: b.currentConfig.Load(), IsOnlyVoter: b.standalone, InContainer: b.opts.InContainer,
		FS: b.store.FS(), MetadataDir: b.store.MetadataDir(), MetadataDirID: metadata.UUID(b.store.MetadataDirID()),
		Image: b.cluster.Image, Request: b.cluster.Request, Logger: b.opts.Logger,
	}
	clientACLs, err := initialusers.CountClientACLs(users)
	if err != nil {
		return err
	}
	// This precedes every change that the settings cause, so that a refused start can be repeated with others.
	err = safeguards.Check(safeguards.Options{
		Config: b.currentConfig.Load(), Image: b.cluster.Image(), ClientACLs: clientACLs,
		FS: b.opts.FS, MetadataDir: b.store.MetadataDir(), Logger: b.opts.Logger, InContainer: b.opts.InContainer,
	})
	if err != nil {
		return err
	}
	return initialusers.Reconcile(ctx, users)
}
