package broker

import (
	"context"
	"errors"

	"minikafka/broker/internal/clusterid"
	"minikafka/config"
	"minikafka/controller"
)

// RecoveryPlan describes the effects of RecoverQuorum.
type RecoveryPlan = controller.RecoveryPlan

// RecoverQuorum makes the stopped controller configured by o the only voter of its quorum, or only
// plans that if apply is false. See [controller.RecoverQuorum].
func RecoverQuorum(ctx context.Context, o Options, apply bool) (*RecoveryPlan, error) {
	b, err := New(o)
	if err != nil {
		return nil, err
	}
	if !config.IsController(o.Config) {
		return nil, errors.New(
			"process.roles does not include controller: only a controller's metadata log can restore the quorum")
	}
	if err := b.initControllerDialer(); err != nil {
		return nil, err
	}
	dirs := config.Get(o.Config, config.LogDirs)
	if dir := config.Get(o.Config, config.MetadataLogDir); dir != "" {
		dirs = []string{dir}
	}
	return controller.RecoverQuorum(ctx, b.controllerOptions(""), dirs, apply)
}

// mayReplaceMetadata implements logstore.Options.MayReplaceMetadata. Either another controller can supply
// the log, or there is none and the operator accepts the loss by formatting the directory.
func (b *Broker) mayReplaceMetadata(ctx context.Context, clusterID string) bool {
	if b.opts.formatOnly && b.isSoleController() {
		return true
	}
	if b.opts.formatOnly && b.initControllerDialer() != nil {
		return false
	}
	o := b.controllerOptions("")
	o.ClusterID = clusterID
	return controller.AwaitPeerLog(ctx, o)
}

// ErrFormerClusterNotFound is returned by Start; see Options.FormerClusterID.
var ErrFormerClusterNotFound = errors.New("found no controller with the metadata of this node's cluster")

// WrongClusterIDError is returned by Start if a static voter with empty directories and no
// configured cluster ID assumed a new cluster, and then found an existing one. The directories are
// empty again, so a new Broker with the error's ClusterID can join.
type WrongClusterIDError = clusterid.WrongGuessError
