package coord

import (
	"context"
	"maps"
	"sync/atomic"
)

// Settings is an immutable set of configuration values.
//
// Settings 是一组不可变的配置值。
type Settings map[string]string

// ConfigWatcher follows the configuration in a partition. Each message sets its key to its value,
// and a nil value (a tombstone) restores the default.
//
// ConfigWatcher 跟踪保存在一个分区里的配置。每条消息把 Key 设为 Value；Value 为 nil（墓碑消息）表示恢复默认值。
type ConfigWatcher struct {
	Log      Partition
	Defaults Settings
	Validate func(key, value string) error
	// Rejected is called for each invalid message.
	// 每遇到一条不合法的消息就调用一次。
	Rejected func(key string, err error)

	next    int64
	current atomic.Pointer[Settings]
}

// Current returns the settings after the last Sync. Any goroutine may call it.
//
// Current 返回最近一次 Sync 之后的配置，任何 goroutine 都可以调用。
func (w *ConfigWatcher) Current() Settings {
	if s := w.current.Load(); s != nil {
		return *s
	}
	return w.Defaults
}

// Sync applies the new messages, and makes them visible to Current all at once. It reports and
// skips values that fail Validate. Settings that Current has returned never change.
//
// Sync 应用新消息，并让它们对 Current 同时生效。没通过 Validate 的值要报告并跳过。Current 返回过的 Settings 不能再被修改。
//
//course:task
func (w *ConfigWatcher) Sync(ctx context.Context) error {
	messages, err := w.Log.ReadFrom(ctx, w.next)
	if err != nil {
		return err
	}
	settings := Settings{}
	maps.Copy(settings, w.Current())
	for _, m := range messages {
		key := string(m.Key)
		if m.Value == nil {
			delete(settings, key)
			if value, exists := w.Defaults[key]; exists {
				settings[key] = value
			}
		} else if err := w.Validate(key, string(m.Value)); err != nil {
			w.Rejected(key, err)
		} else {
			settings[key] = string(m.Value)
		}
		w.next++
	}
	w.current.Store(&settings)
	return nil
}
