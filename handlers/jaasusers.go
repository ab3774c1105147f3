package handlers

import (
	"crypto/subtle"
	"slices"

	"minikafka/config"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/userspec"
)

// maxJAASQueryBytes fits the longest user name, even if JSON escapes each of its bytes.
const maxJAASQueryBytes = 256 << 10

// serveJAASUsers implements privatetag.JAASUsers. It ignores invalid configs, because they have already
// failed the startup.
func serveJAASUsers(c *extensionCall, query userspec.JAASQuery) (map[string][]string, bool) {
	isQueried := func(user, password string) bool {
		if user != query.User {
			return false
		}
		hash, err := userspec.HashPassword(password, query.Salt)
		return err == nil && subtle.ConstantTimeCompare(hash, query.Hash) == 1
	}
	values := c.h.Config()
	listeners, _ := config.Listeners(values)
	users := map[string][]string{}
	for _, l := range listeners {
		mechanisms := config.Get(values.Listener(l.Name, ""), config.SaslEnabledMechanisms)
		if !l.Protocol.UsesSASL() || !slices.Contains(mechanisms, security.Plain) {
			continue
		}
		entry, _ := security.FindJAASEntry(values, l.Name, security.Plain)
		for user, password := range entry.PlainUsers() {
			if !isQueried(user, password) {
				users[user] = append(users[user], l.Name)
			}
		}
	}
	return users, true
}
