// Package initialusers compares the SCRAM users that a node is configured with to the stored ones. The
// configured users apply only to a new cluster, because credentials can also be changed through the API.
package initialusers

import (
	"log/slog"
	"maps"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// maxLoggedUsers limits the names in one warning.
const maxLoggedUsers = 50

// LogDifferences logs a warning for each kind of difference between users, which are in --add-scram syntax, and
// the credentials in image. If known is not empty, it also reports the stored users that are in neither list.
func LogDifferences(log *slog.Logger, image *metadata.Image, users, known []string) {
	if len(users) == 0 || len(image.Features()) == 0 { // A new cluster may not have committed its first records.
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
		"run `minikafka user create USER`")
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
