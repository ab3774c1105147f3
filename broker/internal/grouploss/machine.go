package grouploss

import (
	"time"

	"minikafka/internal/spec/groupoffset"
	"minikafka/internal/spec/topics"
)

// watchPeriod is the time after the start in which a consumer that has stayed alive is expected to reconnect and
// to commit its old position.
const watchPeriod = 2 * time.Minute

// logEnds holds the end offsets of a log.
type logEnds struct {
	recovered int64 // The end of the records that predate this process.
	current   int64 // It must be read after the commit that is compared with it.
}

// showsLoss reports whether a commit refers to records that the log has lost. uptime is the time since the
// broker's start, and must be read after the commit. The cases are:
//
//   - The offset is at most the recovered end: the group skips nothing.
//   - The commit predates the start: the group has consumed records that are gone.
//   - The commit is later, and within the log: the group has consumed new records.
//   - The commit is later, and beyond the log: a consumer has kept its position, if the start was recent.
func showsLoss(c groupoffset.Commit, ends logEnds, uptime time.Duration) bool {
	if c.Offset <= ends.recovered || topics.IsLockToken(c.Group, c.Topic) {
		return false
	}
	predatesStart := c.AgeMs > uptime.Milliseconds()+1 // Both values are rounded.
	isOldPosition := c.Offset > ends.current && uptime < watchPeriod
	return predatesStart || isOldPosition
}
