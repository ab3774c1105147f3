package main

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

// declaration states what a command can do to data and access.
type declaration struct {
	writes bool
	kinds  []admin.EffectKind
	// note names what the command can destroy or open up. Without kinds, it says why no guard is needed.
	note string
}

func reads() declaration { return declaration{} }

func writes(note string, kinds ...admin.EffectKind) declaration {
	return declaration{true, kinds, note}
}

// declarations has a row for each command. The tools of Apache Kafka keep its behavior, and are not listed.
func declarations() map[string]declaration {
	const (
		deletion, dataLoss, widerAccess = admin.Deletion, admin.DataLoss, admin.WiderAccess
		disruption                      = admin.Disruption

		adds       = "it only adds"
		reversible = "another command reverts it"
		runsNode   = "it runs a node"
		moves      = "it removes a replica only after its copy is in sync"
		disturbs   = "it disturbs a development broker on purpose"
		savesFirst = "it saves the records that it truncates, unless a flag discards them"
	)
	return map[string]declaration{
		"":           writes(runsNode),
		"acl allow":  writes("it grants only what its arguments name"),
		"acl delete": writes("ACLs; a denial, or the last ACL of a resource", deletion, widerAccess),
		"acl deny":   writes(adds),
		"acl list":   reads(),
		"apply": writes(
			"as topic alter, config set and acl delete; pruned topics", dataLoss, widerAccess),
		"backup adopt":  writes("it lets the schedule expire its own backups, as configured"),
		"backup create": writes(adds),
		"backup delete": writes("backups; the last complete one", deletion, dataLoss),
		"backup list":   reads(),
		"backup restore": writes(
			"restored records that expire; denials that the copy lacks", dataLoss, widerAccess),
		"backup show":                reads(),
		"backup verify":              reads(),
		"broker cordon":              writes(reversible),
		"broker decommission":        writes(moves),
		"broker recommission":        writes(reversible),
		"broker stray delete":        writes("logs that may be the only copy", dataLoss),
		"broker stray list":          reads(),
		"broker uncordon":            writes(reversible),
		"cluster autoscale":          writes(moves),
		"cluster balance":            writes(moves),
		"cluster balance cancel":     writes("it keeps the original replicas"),
		"cluster balance pause":      writes(reversible),
		"cluster balance resume":     writes(reversible),
		"cluster balance status":     reads(),
		"cluster check-restart":      reads(),
		"cluster health":             reads(),
		"cluster info":               reads(),
		"cluster losses":             reads(),
		"cluster losses acknowledge": writes("removed data, with --delete-data", deletion),
		"cluster quorum":             reads(),
		"config check":               reads(),
		"config set":                 writes("records and durability of the topics that inherit a config", dataLoss),
		"config show":                reads(),
		"config unset":               writes("records and durability of the topics that inherit a config", dataLoss),
		"console":                    writes("only with --allow-writes, and each request passes the console's guard"),
		"consume":                    writes("the records that a filter omits, for its group", dataLoss),
		"container":                  writes(runsNode),
		"copy": writes(
			"records that repeat or expire; ACLs that the copy lacks", disruption, dataLoss, widerAccess),
		"dev":                  writes(runsNode),
		"diff":                 reads(),
		"doctor":               reads(),
		"dump-log":             reads(),
		"env":                  reads(),
		"export":               reads(),
		"generate":             reads(),
		"generate server":      writes(adds),
		"group delete":         writes("committed offsets", deletion),
		"group delete-offsets": writes("committed offsets", deletion),
		"group list":           reads(),
		"group remove-member":  writes("a running member rejoins at its committed offsets"),
		"group reset":          writes("the unread records that the group skips", deletion),
		"group show":           reads(),
		"group test":           writes("the application handles copies of a record", deletion),
		"group wait":           reads(),
		"health":               reads(),
		"inject evict":         writes(disturbs),
		"inject fail-commit":   writes(disturbs),
		"inject kill-node":     writes(disturbs),
		"inject lose-ack":      writes(disturbs),
		"inject move-leader":   writes(disturbs),
		"inject rebalance":     writes(disturbs),
		"inject reject":        writes(disturbs),
		"inject replay":        writes(disturbs),
		"inject start-node":    writes(disturbs),
		"inject stop-node":     writes(disturbs),
		"lock break":           writes("the holder's work can overlap with the next one's", deletion),
		"lock check":           reads(),
		"lock list":            reads(),
		"lock run":             writes("it only takes and releases a lock"),
		"lock show":            reads(),
		"log-level list":       reads(),
		"log-level set":        writes(reversible),
		"log-level unset":      writes(reversible),
		"migrate check":        reads(),
		"migrate controller":   writes(adds),
		"migrate plan":         reads(),
		"mirror alter":         writes("denials that the copy lacks", widerAccess),
		"mirror create":        writes("denials that the copy lacks", widerAccess),
		"mirror delete":        writes("the cut offsets that a failback needs", deletion),
		"mirror failback":      writes(savesFirst),
		"mirror failover":      writes("uncopied and expired records, and a source that stays writable", dataLoss),
		"mirror list":          reads(),
		"mirror pause":         writes(reversible),
		"mirror promote": writes(
			"it waits for every record, and refuses unsafe differences without --force"),
		"mirror resume":   writes(reversible),
		"mirror resync":   writes(savesFirst),
		"mirror show":     reads(),
		"mirror unfreeze": writes("it only makes a topic writable"),
		"mirror verify":   reads(),
		"perf consume":    writes("it only reads, unless it creates a temporary topic"),
		"perf produce":    writes("it mixes random records into a topic that is in use", disruption, dataLoss),
		"produce":         writes("made-up records or foreign schema IDs; expired records", disruption, dataLoss),
		"profile create":  writes("it overwrites a profile only with --replace"),
		"profile delete":  writes("saved credentials", deletion),
		"profile list":    reads(),
		"profile show":    reads(),
		"profile use":     writes(reversible),
		"quota list":      reads(),
		"quota set":       writes(reversible),
		"quota unset":     writes(reversible),
		"redrive":         writes("records that each group gets again; newer values of keys", disruption, dataLoss),
		"schema check":    reads(),
		"schema config":   writes(reversible),
		"schema delete": writes(
			"versions; with --permanent, the means to decode records", deletion, dataLoss),
		"schema diff":                  reads(),
		"schema import":                writes(adds),
		"schema list":                  reads(),
		"schema mode":                  writes(reversible),
		"schema register":              writes(adds),
		"schema show":                  reads(),
		"secrets":                      writes(adds),
		"server":                       writes(runsNode),
		"stop":                         writes(reversible),
		"storage feature-dependencies": reads(),
		"storage format":               writes("a lost metadata log is replaced by an empty one", dataLoss),
		"storage info":                 reads(),
		"storage random-uuid":          reads(),
		"storage recover-quorum":       writes("it only reports what could be lost, unless --force is given"),
		"storage version-mapping":      reads(),
		"topic alter":                  writes("records, replicas, durability and compacted keys", dataLoss),
		"topic create":                 writes(adds),
		"topic delete":                 writes("records", deletion),
		"topic list":                   reads(),
		"topic purge":                  writes("records", deletion),
		"topic show":                   reads(),
		"topic trim":                   writes("records", deletion),
		"trace":                        reads(),
		"transaction abort":            writes("uncommitted records", deletion),
		"transaction abort-hanging":    writes("uncommitted records", deletion),
		"transaction find-hanging":     reads(),
		"transaction list":             reads(),
		"transaction show":             reads(),
		"user create":                  writes("the password of an existing user", deletion),
		"user delete":                  writes("a user and its ACLs", deletion),
		"user list":                    reads(),
		"version":                      reads(),
	}
}

// TestEveryCommandDeclaresItsEffects fails for a new command until it has a row, and for a command whose guard differs
// from its row.
func TestEveryCommandDeclaresItsEffects(t *testing.T) {
	declared := declarations()
	var names []string
	for _, c := range actions() {
		name := commandName(c)
		names = append(names, name)
		d, ok := declared[name]
		require.True(t, ok, "declare what %q can destroy or open up, and guard it with withGuard", name)
		require.Equal(t, d.writes, d.note != "", name)
		for _, kind := range []admin.EffectKind{admin.Deletion, admin.DataLoss, admin.WiderAccess} {
			hasFlag := c.Flags().Lookup(kind.Flag()) != nil
			// Two kinds share the flag --yes.
			isDeclared := slices.ContainsFunc(d.kinds, func(k admin.EffectKind) bool { return k.Flag() == kind.Flag() })
			require.Equal(t, isDeclared, hasFlag, "the flag --%s of %q", kind.Flag(), name)
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(declared)), names)
}
