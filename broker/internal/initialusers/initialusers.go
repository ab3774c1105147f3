// Package initialusers compares the SCRAM users that a node is configured with to the stored ones. It never
// changes a stored user, because credentials can also be changed through the API (docs/design/packaging.md).
package initialusers

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

const (
	// maxLoggedUsers limits the names in one warning.
	maxLoggedUsers = 50
	createTimeout  = 30 * time.Second
)

// Options describes a node that has caught up with the cluster metadata.
type Options struct {
	Users       []string // The configured users, in --add-scram syntax.
	KnownUsers  []string // If not empty, stored users that are in neither list are reported.
	Config      *config.Values
	IsOnlyVoter bool
	Image       func() *metadata.Image
	// Request sends a request to the active controller.
	Request func(context.Context, kmsg.Request) (kmsg.Response, error)
	Logger  *slog.Logger
}

// Reconcile creates the configured users if the node is the whole cluster, accepts only SCRAM and has no user,
// so that no client could create one. In all other cases it only logs what differs, and how to correct that.
func Reconcile(ctx context.Context, o Options) {
	image := o.Image()
	if len(image.Features()) == 0 { // A new cluster may not have committed its first records.
		return
	}
	isLockedOut := acceptsOnlyScram(o.Config) && !hasUsers(image)
	switch {
	case !isLockedOut:
		logDifferences(o.Logger, image, o.Users, o.KnownUsers)
	case !o.IsOnlyVoter || hasOtherBrokers(image, config.Get(o.Config, config.NodeID)):
		o.Logger.Warn("no client can log in to this node, because it accepts only SCRAM and the cluster has no user; " +
			"restart the nodes with their settings from before SASL, run `minikafka user create USER` " +
			"for the nodes' user and for a super user, and then enable SASL again")
	case len(o.Users) == 0:
		o.Logger.Warn("no client can log in, because the node accepts only SCRAM and has no user; " +
			"restart it with --add-scram @FILE, where FILE has lines such as SCRAM-SHA-512=[name=admin,password=...]")
	default:
		names, err := create(ctx, o)
		if err != nil {
			o.Logger.Error("failed to create the configured SCRAM users; restart the node to retry", "error", err)
			return
		}
		warn(o.Logger, names, "created the configured SCRAM users, because the node accepts only SCRAM and had no user")
	}
}

// acceptsOnlyScram reports whether the node has client listeners, and all of them require a SCRAM login.
func acceptsOnlyScram(v *config.Values) bool {
	listeners, _ := config.Listeners(v) // Loading the config has validated them.
	isOtherMechanism := func(mechanism string) bool { return !strings.HasPrefix(mechanism, "SCRAM-") }
	for _, l := range listeners {
		mechanisms := config.Get(v.Listener(l.Name, ""), config.SaslEnabledMechanisms)
		if !l.Protocol.UsesSASL() || slices.ContainsFunc(mechanisms, isOtherMechanism) {
			return false
		}
	}
	return len(listeners) > 0
}

func hasUsers(image *metadata.Image) bool {
	for range image.ScramCredentials() {
		return true
	}
	return false
}

func hasOtherBrokers(image *metadata.Image, nodeID int32) bool {
	for broker := range image.Brokers() {
		if broker.ID != nodeID {
			return true
		}
	}
	return false
}

// create stores the configured users and returns their names. A request may name a user only once, so it sends
// one for each mechanism. As in a new cluster, the last of a user's entries for a mechanism applies.
func create(ctx context.Context, o Options) (names map[string]bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	names = map[string]bool{}
	byMechanism := map[int8]map[string]kmsg.AlterUserSCRAMCredentialsRequestUpsertion{}
	for _, user := range o.Users {
		u, err := security.ScramUpsertion(user)
		if err != nil {
			return nil, err
		}
		if byMechanism[u.Mechanism] == nil {
			byMechanism[u.Mechanism] = map[string]kmsg.AlterUserSCRAMCredentialsRequestUpsertion{}
		}
		byMechanism[u.Mechanism][u.Name] = *u
		names[u.Name] = true
	}
	for _, upsertions := range byMechanism {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Upsertions = slices.Collect(maps.Values(upsertions))
		resp, err := o.Request(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, result := range resp.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
			if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
				return nil, fmt.Errorf("user %s: %w", result.User, err)
			}
		}
	}
	return names, nil
}

// logDifferences logs a warning for each kind of difference between users, which are in --add-scram syntax, and
// the credentials in image. If known is not empty, it also reports the stored users that are in neither list.
func logDifferences(log *slog.Logger, image *metadata.Image, users, known []string) {
	if len(users) == 0 {
		return
	}
	missing := map[string]bool{}
	changed := map[string]bool{}
	unlisted := map[string]bool{}
	if len(known) > 0 {
		for stored := range image.ScramCredentials() {
			if !slices.Contains(known, stored.Name) {
				unlisted[stored.Name] = true
			}
		}
	}
	for _, user := range users {
		configured, err := security.ParseScramUser(user)
		if err != nil {
			continue // The broker's options are already validated.
		}
		delete(unlisted, configured.Name)
		switch stored := image.ScramCredential(configured.Mechanism, configured.Name); {
		case stored == nil:
			missing[configured.Name] = true
		case !security.MatchesScramUser(user, stored):
			changed[configured.Name] = true
		}
	}
	warn(log, missing, "configured SCRAM users do not exist, because they are created only with a new cluster; "+
		"run `minikafka user create USER` as a super user. If none can log in, first add PLAIN to "+
		"sasl.enabled.mechanisms, with a super user in listener.name.LISTENER.plain.sasl.jaas.config "+
		"(see docs/operations/security.md#initial-users)")
	warn(log, changed, "configured SCRAM passwords differ from the stored ones, which remain in effect; "+
		"run `minikafka user create USER`, or configure the stored password if the nodes authenticate as that user")
	warn(log, unlisted, "stored SCRAM users are not in the configured list but can still authenticate; "+
		"to revoke one, run `minikafka user delete USER`")
}

func warn(log *slog.Logger, users map[string]bool, message string) {
	if names := slices.Sorted(maps.Keys(users)); len(names) > 0 {
		log.Warn(message, "users", names[:min(len(names), maxLoggedUsers)], "count", len(names))
	}
}
