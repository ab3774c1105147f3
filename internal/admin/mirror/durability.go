package mirror

import (
	"context"
	"math"
	"strconv"
	"sync"
)

// The topic configs that limit unflushed records. A lower value is more durable.
const (
	flushMessagesKey = "flush.messages"
	flushMsKey       = "flush.ms"
)

// resetWeakFlushConfigs returns, by topic, the changes that delete the overrides with which a copy is less
// durable than this cluster's default. An override that turns flushing off is deleted whatever the default,
// because it would defeat a later change of it. The result is not nil, and is partial after an error.
func (l *link) resetWeakFlushConfigs(
	ctx context.Context, copies map[string]resourceConfigs,
) (changes map[string]map[string]*string, err error) {
	readDefaults := sync.OnceValue(func() (defaults resourceConfigs) {
		defaults, _, _, err = l.topicDefaults(ctx)
		return defaults
	})
	isWeak := func(key, value string) bool {
		n, parseErr := strconv.ParseInt(value, 10, 64)
		if parseErr != nil || key == flushMessagesKey && n == 1 {
			return false
		}
		if n == math.MaxInt64 {
			return true
		}
		limit, parseErr := strconv.ParseInt(readDefaults().values[key], 10, 64)
		return parseErr == nil && n > limit
	}
	changes = map[string]map[string]*string{}
	for name, configs := range copies {
		deletions := map[string]*string{}
		for _, key := range []string{flushMessagesKey, flushMsKey} {
			if value := configs.overrides[key]; value != nil && isWeak(key, *value) {
				deletions[key] = nil
			}
		}
		if len(deletions) > 0 {
			changes[name] = deletions
		}
	}
	return changes, err
}
