// Package clusterid determines the cluster ID of a node whose log directories are not formatted and
// that has no configured ID, so that a cluster can start without `kafka-storage format`.
package clusterid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/nodehealth"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
)

// Resolver finds or chooses the cluster ID during startup. It is not safe for concurrent use.
type Resolver struct {
	// ControllerOptions returns the node's identity, configuration and controller dialer.
	ControllerOptions func() controller.Options
	// Progress shows that the node waits for a controller.
	Progress *nodehealth.Progress

	// guessed is true if a static voter chose an ID without proof that the cluster is new.
	guessed bool
}

// findClusterIDTimeout limits a static voter's search for an existing cluster. It is short because
// voters that are waiting for the ID of a new cluster accept connections but do not respond, and a
// wrong guess is corrected later (see WrongGuessError).
const findClusterIDTimeout = 500 * time.Millisecond

// fetchClusterIDAttemptTimeout is the minimum timeout per attempt if there are several controllers,
// since some may not be up yet.
const fetchClusterIDAttemptTimeout = time.Second

// fetchClusterIDLogInterval is the minimum time before and between warnings about failed attempts.
const fetchClusterIDLogInterval = 5 * time.Second

// Choose returns the cluster ID for unformatted log directories, or "" to generate a random
// one. A running controller's ID takes precedence. In a new static quorum, the voter with the
// lowest node ID generates it and the others fetch it from that voter.
func (r *Resolver) Choose(ctx context.Context) (string, error) {
	o := r.ControllerOptions()
	if len(o.Predecessors) > 0 {
		id, _, _, err := logstore.ReadDirIdentity(o.FS, o.Predecessors[0])
		return id, err
	}
	voters, err := config.QuorumVoters(o.Config)
	if err != nil || !config.IsController(o.Config) {
		return "", err
	}
	if others := controller.OtherControllers(o.Config, o.Endpoints); len(others) > 0 && !o.Standalone {
		id, err := r.Fetch(ctx, others)
		if err != nil {
			err = fmt.Errorf("%w. To bootstrap a cluster with several controllers, list them in controller.quorum.voters instead of "+
				"controller.quorum.bootstrap.servers, or format the first controller with --standalone "+
				"(in a container, STORAGE_FORMAT_ARGS=--standalone)", err)
		}
		return id, err
	}
	if len(voters) == 0 {
		return controller.FindClusterID(ctx, o), nil
	}
	r.guessed = true
	findCtx, cancel := context.WithTimeout(ctx, findClusterIDTimeout)
	defer cancel()
	if id := controller.FindClusterID(findCtx, o); id != "" {
		return id, nil
	}
	first := slices.MinFunc(voters, func(a, b config.Voter) int { return cmp.Compare(a.ID, b.ID) })
	if first.ID == o.NodeID {
		return "", nil
	}
	return r.Fetch(ctx, []string{net.JoinHostPort(first.Host, strconv.Itoa(int(first.Port)))})
}

// Fetch requests the cluster ID from the controllers, so that it need not be configured.
func (r *Resolver) Fetch(ctx context.Context, servers []string) (id string, err error) {
	o := r.ControllerOptions()
	ctx, cancel := context.WithTimeout(ctx, config.Get(o.Config, config.InitialBrokerRegistrationTimeoutMs))
	defer cancel()
	defer r.Progress.SetPhase(r.Progress.Phase()) // Restore the current phase on return.
	r.Progress.SetPhase(nodehealth.PhaseWaitingForMetadata)
	lastLog := time.Now()
	for attempt := 0; ; attempt++ {
		client := protocol.Client{
			ID:                strconv.Itoa(int(o.NodeID)),
			NegotiateVersions: true,
			Address:           servers[attempt%len(servers)],
			Dial:              o.DialController,
		}
		if len(servers) > 1 {
			client.Timeout = max(fetchClusterIDAttemptTimeout, config.Get(o.Config, config.QuorumRequestTimeoutMs))
		}
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version = 1
		req.EndpointType = 2
		var resp kmsg.Response
		resp, err = client.Do(ctx, req)
		client.Close()
		if err == nil {
			described := resp.(*kmsg.DescribeClusterResponse)
			err = kerr.ErrorForCode(described.ErrorCode)
			if err == nil {
				return described.ClusterID, nil
			}
		}
		if time.Since(lastLog) >= fetchClusterIDLogInterval && ctx.Err() == nil {
			lastLog = time.Now()
			o.Logger.Warn("failed to fetch the cluster ID from a controller; retrying",
				"address", client.Address, "error", err)
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return "", fmt.Errorf("failed to fetch cluster ID from controllers %v: %w",
				servers, errors.Join(ctx.Err(), err))
		}
	}
}

// WrongGuessError reports that the configured controllers already form the cluster ClusterID.
type WrongGuessError struct{ ClusterID string }

func (e *WrongGuessError) Error() string {
	return fmt.Sprintf("the configured controllers already form cluster %s: restart this node to join it", e.ClusterID)
}

// UndoWrongGuess removes the files that this process formatted with a wrongly
// guessed cluster ID. It returns other startup errors unchanged. The broker must be stopped.
func (r *Resolver) UndoWrongGuess(cause error, store *logstore.Store) error {
	var mismatch *controller.ClusterIDMismatchError
	if !r.guessed || !errors.As(cause, &mismatch) {
		return cause
	}
	o := r.ControllerOptions()
	if err := o.FS.RemoveAll(filepath.Join(store.MetadataDir(), topics.ClusterMetadataDir)); err != nil {
		return errors.Join(cause, err)
	}
	for _, dir := range append([]string{store.MetadataDir()}, config.Get(o.Config, config.LogDirs)...) {
		if err := o.FS.RemoveAll(filepath.Join(dir, "meta.properties")); err != nil {
			return errors.Join(cause, err)
		}
	}
	return &WrongGuessError{ClusterID: mismatch.ClusterID}
}
