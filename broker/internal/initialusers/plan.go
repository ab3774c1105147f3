package initialusers

import (
	"bytes"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// configuredUser is a user in the node's settings.
type configuredUser struct {
	name    string
	isLogin bool            // The user is from Options.Logins.
	texts   map[int8]string // The --add-scram argument of each mechanism.
}

// parseUsers groups the configured credentials by user name. As in a new cluster, the last of a user's entries
// for a mechanism applies.
func parseUsers(initial, logins []string) (map[string]configuredUser, error) {
	users := map[string]configuredUser{}
	for i, text := range slices.Concat(initial, logins) {
		parsed, err := security.ScramUpsertion(text)
		if err != nil {
			return nil, err
		}
		u, ok := users[parsed.Name]
		if !ok {
			u = configuredUser{name: parsed.Name, texts: map[int8]string{}}
		}
		u.isLogin = i >= len(initial)
		u.texts[parsed.Mechanism] = text
		users[u.name] = u
	}
	return users, nil
}

// matches reports whether lookup returns a credential with the configured password for each mechanism.
func (u configuredUser) matches(lookup func(mechanism int8) *metadata.UserScramCredentialRecord) bool {
	for mechanism, text := range u.texts {
		if c := lookup(mechanism); c == nil || !security.MatchesScramUser(text, c) {
			return false
		}
	}
	return true
}

// planner compares the settings with those of the previous start, and with the metadata.
type planner struct {
	image    *metadata.Image
	previous history
	// nodeUsers names the users that this node authenticates as.
	nodeUsers []string
	// hasInitialUsers is false if the node was started without --add-scram.
	hasInitialUsers bool
	// isLockedOut is true if no client could create a user.
	isLockedOut   bool
	isDevelopment bool

	grantedLogins                  []string
	hasAuthorizer, deniesByDefault bool
	// joinsCluster is true if the node has new directories, and other nodes have started the cluster.
	joinsCluster bool
}

// plan holds the changes that carry the differences between two starts' settings over to the metadata.
type plan struct {
	upsertions []kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	deletions  []kmsg.AlterUserSCRAMCredentialsRequestDeletion
	next       history

	// overridden names the configured users that a client has changed or deleted.
	overridden []string
	// released names the users that are no longer configured, and stay because a client has set their password.
	released []string

	denials, allows []acl
	// revoked names the users that lose the ACLs of grantOf.
	revoked []string
	// restricted names the users that get only some of those ACLs, once for each that they lack.
	restricted []string
	// ungranted names the other users, at the start that makes the grants for data that may have been open.
	ungranted []string
}

func (p planner) plan(users map[string]configuredUser) (*plan, error) {
	result := &plan{next: history{}}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if err := p.planConfigured(result, users[name]); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.previous)) {
		p.planRemoved(result, name, users[name])
	}
	p.planGrants(result)
	return result, nil
}

func (p planner) planConfigured(result *plan, u configuredUser) error {
	stored := func(mechanism int8) *metadata.UserScramCredentialRecord {
		return p.image.ScramCredential(mechanism, u.name)
	}
	previous := p.previous[u.name]
	isInEffect := u.matches(stored)
	// A deleted password may have leaked, so not even a lockout brings it back.
	endsLockout := p.isLockedOut && !previous.WasStored
	isOverridden := !isInEffect && !endsLockout && p.isOverridden(u)
	if isOverridden {
		result.overridden = append(result.overridden, u.name)
	}
	if isOverridden && p.previous != nil {
		result.next[u.name] = previous
		return nil
	}
	known := knownUser{IsLogin: u.isLogin, WasStored: !isOverridden}
	for _, mechanism := range slices.Sorted(maps.Keys(u.texts)) {
		credential := stored(mechanism)
		if !isInEffect {
			upsertion, err := security.ScramUpsertion(u.texts[mechanism])
			if err != nil {
				return err
			}
			credential = metadata.NewScramCredential(
				u.name, mechanism, upsertion.Salt, upsertion.SaltedPassword, upsertion.Iterations)
			if !isOverridden {
				result.upsertions = append(result.upsertions, *upsertion)
			}
		}
		known.Credentials = append(known.Credentials, newKnownCredential(credential))
	}
	result.next[u.name] = known
	return nil
}

// isOverridden reports whether a client, and not a change of the settings, made the stored user differ from u.
func (p planner) isOverridden(u configuredUser) bool {
	if p.previous != nil {
		return u.matches(p.previous[u.name].credential)
	}
	// The data is from an earlier release, or the node joins a cluster. Those releases set the passwords of
	// --user at each start, and let the users of a container's variables log in without a stored credential.
	if u.isLogin && p.isDevelopment {
		return false
	}
	for mechanism, text := range u.texts {
		stored := p.image.ScramCredential(mechanism, u.name)
		if stored == nil && !u.isLogin {
			return true
		}
		if stored != nil && !security.HasDefaultSalt(stored) && !security.MatchesScramUser(text, stored) {
			return true
		}
	}
	return false
}

// planRemoved deletes the credentials of the previous settings that current lacks, unless they have been replaced.
func (p planner) planRemoved(result *plan, name string, current configuredUser) {
	previous := p.previous[name]
	isRemoved := current.texts == nil
	// As with kafka-storage format, --add-scram is needed only for the first start.
	lacksFlag := !previous.IsLogin && !p.hasInitialUsers
	// The nodes' password may have moved from a variable to a JAAS file.
	if isRemoved && (lacksFlag || slices.Contains(p.nodeUsers, name)) {
		result.next[name] = previous
		return
	}
	isReleased := false
	for _, known := range previous.Credentials {
		stored := p.image.ScramCredential(known.Mechanism, name)
		switch {
		case stored == nil || current.texts[known.Mechanism] != "":
		case bytes.Equal(stored.StoredKey, known.StoredKey):
			result.deletions = append(result.deletions,
				kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: known.Mechanism})
		default:
			isReleased = isRemoved
		}
	}
	if isReleased {
		result.released = append(result.released, name)
	}
}
