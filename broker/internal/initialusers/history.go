package initialusers

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// historyFile, in the metadata directory, holds the users of the node's previous start. The metadata cannot tell
// a user that an administrator has deleted from one that is new in the settings.
const historyFile = ".configured-users"

// history maps user names to what the settings said about them. It is nil if no start has recorded any.
type history map[string]knownUser

// wasDeniedByDefault reports whether the start had logins, and gave them no access without an ACL.
func (h history) wasDeniedByDefault() bool {
	for _, user := range h {
		if user.WasDeniedByDefault {
			return true
		}
	}
	return false
}

// knownUser has a hash of a user's configured password for each mechanism. If the password was in effect, the
// hashes are those in the metadata.
type knownUser struct {
	IsLogin bool `json:"isLogin"` // The user is from Options.Logins.
	// WasStored is false if the password has not been in effect since it was first recorded.
	WasStored   bool              `json:"wasStored"`
	Credentials []knownCredential `json:"credentials"`
	// IsGranted is true if the user is from Options.GrantedLogins, whether or not it still has its ACLs.
	IsGranted bool `json:"isGranted,omitempty"`
	// WasDeniedByDefault is true if a login could use no resource without an ACL.
	WasDeniedByDefault bool `json:"wasDeniedByDefault,omitempty"`
}

type knownCredential struct {
	Mechanism  int8   `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"storedKey"`
}

func newKnownCredential(r *metadata.UserScramCredentialRecord) knownCredential {
	return knownCredential{r.Mechanism, r.Iterations, r.Salt, r.StoredKey}
}

// credential returns nil if the user was not configured with the mechanism.
func (u knownUser) credential(mechanism int8) *metadata.UserScramCredentialRecord {
	i := slices.IndexFunc(u.Credentials, func(c knownCredential) bool { return c.Mechanism == mechanism })
	if i < 0 {
		return nil
	}
	c := u.Credentials[i]
	return &metadata.UserScramCredentialRecord{
		Mechanism: mechanism, Iterations: c.Iterations, Salt: c.Salt, StoredKey: c.StoredKey,
	}
}

func readHistory(fsys vfs.FS, dir string) (h history, _ error) {
	path := filepath.Join(dir, historyFile)
	data, err := fsys.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; delete it, and after the start check `minikafka user list` "+
			"for users that you have removed, and `minikafka acl list` for ACLs of --user that you have deleted",
			path, err)
	}
	return h, nil
}

func writeHistory(fsys vfs.FS, dir string, h history) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return logstore.WriteAtomic(vfs.Private(fsys), filepath.Join(dir, historyFile), data)
}
