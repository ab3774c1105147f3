// Package initialusers applies the users in a node's settings to the cluster metadata. Clients can change the same
// users, so a start applies only what has changed in the settings since the previous one (docs/design/packaging.md).
package initialusers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

const (
	// maxLoggedUsers limits the names in one log line.
	maxLoggedUsers = 50
	// pollInterval is the wait for the first records of a new cluster, and retryInterval that for a controller.
	pollInterval  = 2 * time.Millisecond
	retryInterval = time.Second
	// maxACLsPerRequest is the controller's limit.
	maxACLsPerRequest = 10_000
)

// Options describes a node that has caught up with the cluster metadata.
type Options struct {
	// Users and Logins are those of broker.Options, both in --add-scram syntax.
	Users, Logins []string
	// GrantedLogins is that of broker.Options.
	GrantedLogins []string
	Config        *config.Values
	IsOnlyVoter   bool
	FS            vfs.FS
	MetadataDir   string
	MetadataDirID metadata.UUID
	Image         func() *metadata.Image
	// Request sends a request to the active controller.
	Request func(context.Context, kmsg.Request) (kmsg.Response, error)
	Logger  *slog.Logger
	// InContainer selects the advice in warnings.
	InContainer bool
}

// Reconcile creates, changes and deletes the users that differ from the settings of the previous start, and their
// granted ACLs. After an error, a replaced password may still work, so the node must not serve clients.
func Reconcile(ctx context.Context, o Options) error {
	users, err := parseUsers(o.Users, o.Logins)
	if err != nil {
		return err
	}
	previous, err := readHistory(o.FS, o.MetadataDir)
	if err != nil {
		return err
	}
	for len(o.Image().Features()) == 0 { // A new cluster may not have committed its first records.
		if len(users)+len(previous) == 0 {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real(), pollInterval) {
			return ctx.Err()
		}
	}
	image := o.Image()
	hasNoLogin := acceptsOnlyScram(o.Config) && !hasUsers(image)
	nodeID := config.Get(o.Config, config.NodeID)
	isWholeCluster := o.IsOnlyVoter && !hasOtherBrokers(image, nodeID)
	registration := image.Broker(nodeID)
	hasNewDirs := registration == nil || !slices.Contains(registration.Directories, o.MetadataDirID)
	hasAuthorizer := config.Get(o.Config, config.AuthorizerClassName) != ""
	p, err := planner{
		image: image, previous: previous, nodeUsers: security.NodeScramUsers(o.Config),
		hasInitialUsers: len(o.Users) > 0,
		isLockedOut:     hasNoLogin && isWholeCluster, isDevelopment: o.Config.IsDevelopmentBroker(),

		grantedLogins: o.GrantedLogins, hasAuthorizer: hasAuthorizer,
		deniesByDefault: hasAuthorizer && !security.AllowsEveryoneIfNoACL(o.Config),
		joinsCluster:    previous == nil && hasNewDirs && hasOtherBrokers(image, nodeID),
	}.plan(users)
	if err != nil {
		return err
	}
	// The ACLs go first: after a failure, the next start must still see which users are new.
	if err := changeACLs(ctx, o, p); err != nil {
		return fmt.Errorf("failed to change the ACLs of the configured users: %w", err)
	}
	if err := changePasswords(ctx, o, p); err != nil {
		return fmt.Errorf("failed to apply the configured users: %w", err)
	}
	logPlan(o.Logger, p)
	if hasNoLogin && len(p.upsertions) == 0 {
		logLockout(o.Logger, isWholeCluster, o.InContainer)
	}
	if len(p.next)+len(previous) == 0 || reflect.DeepEqual(p.next, previous) {
		return nil
	}
	return writeHistory(o.FS, o.MetadataDir, p.next)
}

// CountClientACLs returns the number of stored ACLs, without those that an earlier start has granted.
func CountClientACLs(o Options) (int, error) {
	previous, err := readHistory(o.FS, o.MetadataDir)
	stored := storedBindings(o.Image())
	for name, user := range previous {
		if user.IsGranted {
			for _, granted := range grantOf(name) {
				delete(stored, bindingOf(granted))
			}
		}
	}
	return len(stored), err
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

// changeACLs sends the ACL changes of p. No allow ACL takes effect before the denials.
func changeACLs(ctx context.Context, o Options, p *plan) error {
	controller := kclient.Verbatim(activeController{o}.Request)
	for _, name := range p.revoked {
		var filters []kmsg.DeleteACLsRequestFilter
		for _, a := range grantOf(name) {
			filters = append(filters, kmsg.DeleteACLsRequestFilter{
				ResourceType: a.ResourceType, ResourceName: &a.ResourceName, ResourcePatternType: a.ResourcePatternType,
				Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
			})
		}
		_, errs, err := kclient.DeleteACLs(ctx, controller, filters...)
		if err := kclient.FirstError(errs, err); err != nil {
			return fmt.Errorf("user %s: %w", name, err)
		}
	}
	for acls := range slices.Chunk(slices.Concat(p.denials, p.allows), maxACLsPerRequest) {
		if err := kclient.FirstError(kclient.CreateACLs(ctx, controller, acls...)); err != nil {
			return err
		}
	}
	return nil
}

// changePasswords sends the credential changes of p. A request may name a user only once, so each has one kind of
// change and one mechanism.
func changePasswords(ctx context.Context, o Options, p *plan) error {
	var deletions, upsertions [metadata.ScramSHA512 + 1]kmsg.AlterUserSCRAMCredentialsRequest
	for _, d := range p.deletions {
		deletions[d.Mechanism].Deletions = append(deletions[d.Mechanism].Deletions, d)
	}
	for _, u := range p.upsertions {
		upsertions[u.Mechanism].Upsertions = append(upsertions[u.Mechanism].Upsertions, u)
	}
	// A user that moves to another mechanism always has a credential, and so keeps its delegation tokens.
	for _, req := range slices.Concat(upsertions[:], deletions[:]) {
		if len(req.Deletions)+len(req.Upsertions) == 0 {
			continue
		}
		if err := send(ctx, o, &req); err != nil {
			return err
		}
	}
	return nil
}

// activeController is a kmsg.Requestor that waits for a controller.
type activeController struct{ o Options }

// Request repeats req until a controller responds. The other nodes may be restarting with a new password too.
func (c activeController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(req.MaxVersion()) // Nothing negotiates one, and version 0 of the ACL APIs has no pattern type.
	resp, err := c.o.Request(ctx, req)
	for err != nil {
		c.o.Logger.Warn("failed to send the configured users to the active controller; retrying", "error", err)
		if !clock.Sleep(ctx, clock.Real(), retryInterval) {
			return nil, err
		}
		resp, err = c.o.Request(ctx, req)
	}
	return resp, nil
}

func send(ctx context.Context, o Options, req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := req.RequestWith(ctx, activeController{o})
	if err != nil {
		return err
	}
	for _, result := range resp.Results {
		switch err := kerr.ErrorForCode(result.ErrorCode); {
		case errors.Is(err, kerr.ClusterAuthorizationFailed):
			return fmt.Errorf("user %s: %w; add the nodes' principal to super.users on the controllers",
				result.User, err)
		case err != nil && !errors.Is(err, kerr.ResourceNotFound): // Another node may have deleted the user.
			return fmt.Errorf("user %s: %w", result.User, err)
		}
	}
	return nil
}

func logPlan(log *slog.Logger, p *plan) {
	var set, deleted []string
	for _, u := range p.upsertions {
		set = append(set, u.Name)
	}
	for _, d := range p.deletions {
		deleted = append(deleted, d.Name)
	}
	logUsers(log.Info, slices.Compact(set), "stored the passwords of new and changed users in the settings")
	logUsers(log.Info, slices.Compact(deleted), "deleted the passwords that were removed from the settings")
	logUsers(log.Warn, slices.Compact(p.restricted), "users get fewer than the usual ACLs of --user, because "+
		"those would open resources that existing ACLs protect; see `minikafka acl list USER`, "+
		"and grant what is missing with `minikafka acl allow`")
	logUsers(log.Warn, p.ungranted, "access is denied by default, so users that were created earlier may do only "+
		"what their ACLs allow; grant what they need with `minikafka acl allow`")
	var denied []string
	for _, denial := range p.denials {
		denied = append(denied, strings.TrimPrefix(denial.Principal, "User:"))
	}
	logUsers(log.Warn, slices.Compact(denied), "added deny ACLs, so that the ACLs of --user do not open "+
		"resources that existing ACLs protect; see `minikafka acl list USER`")
	logUsers(log.Warn, p.overridden, "configured passwords do not work, because the users were changed or deleted "+
		"at run time, or never created; to set one, configure a different password and restart")
	logUsers(log.Warn, p.released, "users that were removed from the settings remain, because their passwords "+
		"were set at run time; to delete one, run `minikafka user delete USER`")
}

func logUsers(log func(string, ...any), names []string, message string) {
	if len(names) > 0 {
		log(message, "users", names[:min(len(names), maxLoggedUsers)], "count", len(names))
	}
}

func logLockout(log *slog.Logger, isWholeCluster, inContainer bool) {
	if isWholeCluster {
		setting := "--add-scram @FILE, where FILE has lines such as SCRAM-SHA-512=[name=admin,password=...]"
		if inContainer {
			setting = "KAFKA_CLIENT_USERS=NAME and KAFKA_CLIENT_PASSWORDS=PASSWORD"
		}
		log.Warn("no client can log in, because the node accepts only SCRAM and has no user; restart it with " +
			setting)
		return
	}
	log.Warn("no client can log in to this node, because it accepts only SCRAM and the cluster has no user; " +
		"restart the nodes with their settings from before SASL, run `minikafka user create USER` " +
		"for the nodes' user and for a super user, and then enable SASL again")
}
