package grouploss

import (
	"time"

	"minikafka/internal/spec/groupoffset"
	"minikafka/internal/spec/topics"
)

// watchPeriod is the time after a recovery in which a consumer that has stayed alive is expected to reconnect and
// to commit its old position.
const watchPeriod = 2 * time.Minute

// logEnds holds the end offsets of a log.
type logEnds struct {
	recovered int64 // The end of the records that predate the recovery.
	current   int64 // It must be read after the commit that is compared with it.
}

// showsLoss reports whether a commit refers to records that the log has lost. elapsed is the time since the
// recovery, and must be read after the commit. The cases are:
//
//   - The offset is at most the recovered end: the group skips nothing.
//   - The commit predates the recovery: the group has consumed records that are gone.
//   - The commit is later, and within the log: the group has consumed new records.
//   - The commit is later, and beyond the log: a consumer has kept its position, if the recovery was recent.
func showsLoss(c groupoffset.Commit, ends logEnds, elapsed time.Duration) bool {
	if c.Offset <= ends.recovered || topics.IsLockToken(c.Group, c.Topic) {
		return false
	}
	predatesRecovery := c.AgeMs > elapsed.Milliseconds()+1 // Both values are rounded.
	isOldPosition := c.Offset > ends.current && elapsed < watchPeriod
	return predatesRecovery || isOldPosition
}
