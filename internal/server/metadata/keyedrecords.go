package metadata

import (
	"fmt"
)

// recordKey identifies a record that the image stores verbatim. A later record with the same key
// replaces it.
type recordKey struct {
	recordType int16
	id         string
}

func (k recordKey) isCredential() bool {
	return k.recordType == KeyUserScramCredential || k.recordType == KeyDelegationToken
}

// credentials returns the image's SCRAM credentials and delegation tokens.
func (i *Image) credentials() map[recordKey]Record {
	found := map[recordKey]Record{}
	for key, record := range i.keyed.all() {
		if key.isCredential() {
			found[key] = record
		}
	}
	return found
}

// applyKeyedRecord stores or removes an ACL, client quota, SCRAM credential, delegation token,
// controller registration or migration state.
func (b *imageBuilder) applyKeyedRecord(rec Record) error {
	if key, ok := keyForRemovalRecord(rec); ok {
		old, exists := b.keyed.get(key)
		if !exists {
			return fmt.Errorf("cannot remove unknown record with key %q", key.id)
		}
		b.keyed.remove(key)
		b.delta.Credentials = b.delta.Credentials || key.isCredential()
		if acl, isACL := old.(*AccessControlEntryRecord); isACL {
			b.recordACLChange(acl, nil)
		}
		return nil
	}
	key, ok := keyForRecord(rec)
	if !ok {
		return fmt.Errorf("unexpected record type %d", rec.Key())
	}
	if q, isQuota := rec.(*ClientQuotaRecord); isQuota {
		b.delta.Quotas = true
		if q.Remove {
			b.keyed.remove(key)
			return nil
		}
	}
	if acl, isACL := rec.(*AccessControlEntryRecord); isACL {
		old, _ := b.keyed.get(key)
		replaced, _ := old.(*AccessControlEntryRecord)
		b.recordACLChange(replaced, acl)
	}
	b.keyed.set(key, rec)
	b.delta.Credentials = b.delta.Credentials || key.isCredential()
	return nil
}

// recordACLChange adds the deletion of old and the creation of next to the delta. Either may be
// nil.
func (b *imageBuilder) recordACLChange(old, next *AccessControlEntryRecord) {
	if old != nil {
		if b.delta.ACLs[old.ID] == nil { // The ACL existed in the previous image.
			b.delta.DeletedACLs[old.ID] = old
		}
		delete(b.delta.ACLs, old.ID)
	}
	if next != nil {
		b.delta.ACLs[next.ID] = next
	}
}

func aclKey(id UUID) recordKey { return recordKey{KeyAccessControlEntry, id.String()} }

func keyForRecord(rec Record) (recordKey, bool) {
	var id string
	switch r := rec.(type) {
	case *AccessControlEntryRecord:
		return aclKey(r.ID), true
	case *ClientQuotaRecord:
		return quotaKey(r.Entity, r.QuotaKey), true
	case *UserScramCredentialRecord:
		id = scramID(r.Mechanism, r.Name)
	case *DelegationTokenRecord:
		id = r.TokenID
	case *RegisterControllerRecord:
		id = fmt.Sprint(r.ControllerID)
	case *ZkMigrationStateRecord:
	default:
		return recordKey{}, false
	}
	return recordKey{rec.Key(), id}, true
}

func keyForRemovalRecord(rec Record) (recordKey, bool) {
	switch r := rec.(type) {
	case *RemoveAccessControlEntryRecord:
		return aclKey(r.ID), true
	case *RemoveUserScramCredentialRecord:
		return recordKey{KeyUserScramCredential, scramID(r.Mechanism, r.Name)}, true
	case *RemoveDelegationTokenRecord:
		return recordKey{KeyDelegationToken, r.TokenID}, true
	case *UnregisterControllerRecord:
		return recordKey{KeyRegisterController, fmt.Sprint(r.ControllerID)}, true
	}
	return recordKey{}, false
}

func scramID(mechanism int8, name string) string { return fmt.Sprintf("%d %s", mechanism, name) }
