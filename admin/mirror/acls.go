package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/internal/topics"
	"minikafka/lock"
)

// aclKeyPrefix precedes the state keys of the ACLs that a mirror has added. Only those are removed.
func aclKeyPrefix(mirror string) string { return stateKeyPrefix(mirror) + "acl/" }

func aclKey(mirror string, acl admin.ACL) string {
	return fmt.Sprintf("%s%q", aclKeyPrefix(mirror), []string{
		acl.ResourceType, acl.PatternType, acl.ResourceName, acl.Principal, acl.Host, acl.Operation, acl.PermissionType,
	})
}

// selectsACL reports whether an ACL is copied. Wildcard and prefixed ACLs always are, because they
// can apply to a selected resource. Cluster ACLs never are.
func (s *selector) selectsACL(acl admin.ACL) bool {
	isPattern := acl.PatternType == "prefixed" || acl.ResourceName == "*"
	switch {
	case strings.HasPrefix(acl.ResourceName, lock.GroupPrefix):
		return false
	case acl.ResourceType == "topic":
		return s.selectsTopic(acl.ResourceName) || isPattern && !topics.HasReservedPrefix(acl.ResourceName)
	case acl.ResourceType == "group":
		return isPattern || s.selectsGroup(acl.ResourceName)
	}
	return acl.ResourceType == "transactional-id"
}

// readACLs returns the selected ACLs of the source and all local ACLs.
func (l *link) readACLs(ctx context.Context) (source, local []admin.ACL, err error) {
	read := func(c *cluster, role string) ([]admin.ACL, error) {
		acls, err := withTimeout(ctx, requestTimeout, admin.NewCluster(c.client).ACLs)
		switch {
		case errors.Is(err, kerr.SecurityDisabled):
			return nil, errorf(admin.ErrRejected, "cannot copy ACLs: the %s has no authorizer; configure one or set --acls=false", role)
		case admin.IsAuthorizationError(err):
			return nil, errorf(admin.ErrRejected, "cannot copy ACLs: the %s principal needs the Describe ACL on the cluster", role)
		case err != nil:
			return nil, fmt.Errorf("failed to read the ACLs of the %s: %w", role, err)
		}
		return acls, nil
	}
	if source, err = read(l.source, "source"); err != nil {
		return nil, nil, err
	}
	local, err = read(l.local, "destination")
	return slices.DeleteFunc(source, func(acl admin.ACL) bool { return !l.selector.selectsACL(acl) }), local, err
}

// aclChange adds or removes one ACL.
type aclChange struct {
	admin.ACL
	remove bool
}

// grantsAccess reports whether the change can only widen access.
func (c aclChange) grantsAccess() bool { return (c.PermissionType == "allow") != c.remove }

// planACLs returns the changes that make local contain source and no other ACL of added. Changes
// that restrict access come first, so that no intermediate state grants more than either cluster.
func planACLs(source, local, added []admin.ACL) []aclChange {
	inSource, inLocal := map[admin.ACL]bool{}, map[admin.ACL]bool{}
	for _, acl := range local {
		inLocal[acl] = true
	}
	changes := map[bool][]aclChange{}
	for _, acl := range source {
		if inSource[acl] = true; !inLocal[acl] {
			c := aclChange{ACL: acl}
			changes[c.grantsAccess()] = append(changes[c.grantsAccess()], c)
		}
	}
	for _, acl := range added {
		if !inSource[acl] {
			c := aclChange{acl, true}
			changes[c.grantsAccess()] = append(changes[c.grantsAccess()], c)
		}
	}
	return append(changes[false], changes[true]...)
}

// readAddedACLs returns the ACLs that a mirror has added to this cluster. It ignores the entries for
// ACLs that no mirror copies, so that a client that can write to the state topic cannot make the
// sync task delete a cluster ACL.
func (a *Admin) readAddedACLs(ctx context.Context, mirror string) (added []admin.ACL, err error) {
	entries, err := a.store.List(ctx, aclKeyPrefix(mirror))
	if err != nil {
		return nil, err
	}
	for key, value := range entries {
		var acl admin.ACL
		if err := json.Unmarshal(value, &acl); err != nil {
			return nil, fmt.Errorf("invalid state entry %s: %w", key, err)
		}
		if new(selector).selectsACL(acl) {
			added = append(added, acl)
		}
	}
	return added, nil
}

// adoptACLs makes a reversed mirror own the ACLs that the forward mirror copied from this cluster.
// Otherwise an ACL that is deleted in the new source would remain here, and return there with the
// next switch-over.
func (l *link) adoptACLs(ctx context.Context) error {
	copied, err := newAdmin(l.source).readAddedACLs(ctx, l.name)
	if err != nil {
		return explainSourceError(l.def, err)
	}
	for chunk := range slices.Chunk(copied, maxResourcesPerRequest) {
		entries := map[string]any{}
		for _, acl := range chunk {
			entries[aclKey(l.name, acl)] = acl
		}
		if err := l.store.Write(ctx, entries); err != nil {
			return err
		}
	}
	return nil
}

// copyACLs makes the local ACLs follow the source's. It stops at the first error.
func (l *link) copyACLs(ctx context.Context) error {
	source, local, err := l.readACLs(ctx)
	if err != nil {
		return err
	}
	added, err := l.readAddedACLs(ctx, l.name)
	if err != nil {
		return err
	}
	for _, change := range planACLs(source, local, added) {
		if err := l.applyACL(ctx, change); err != nil {
			return fmt.Errorf("failed to copy an ACL of %s on %s %s: %w", change.Principal, change.ResourceType, change.ResourceName, err)
		}
	}
	return nil
}

// applyACL makes a change. The state entry outlives the ACL on both sides, so that a crash cannot
// leave an ACL that the mirror no longer removes.
func (l *link) applyACL(ctx context.Context, c aclChange) error {
	local, key := admin.NewCluster(l.local.client), aclKey(l.name, c.ACL)
	if c.remove {
		if _, err := local.DeleteACL(ctx, c.ACL); err != nil && !admin.IsNotFound(err) {
			return err
		}
		l.progressf("removed the ACL %v", c.ACL)
		return l.store.Delete(ctx, key)
	}
	if err := l.store.Put(ctx, key, c.ACL); err != nil {
		return err
	}
	if _, err := local.CreateACL(ctx, c.ACL); err != nil {
		return err
	}
	l.progressf("added the ACL %v", c.ACL)
	return nil
}
