package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"minikafka/course/client"
	"minikafka/course/queue"
)

// Set publishes a change, written as key=value, to all watchers of w.Log. With an empty value it
// restores the default. It publishes nothing and returns an error if there is no =, if the key is not
// in Defaults or if the value fails Validate. The change takes effect in Sync, here as elsewhere.
//
// Set 把写成 key=value 的变更发布给 w.Log 的所有跟踪者；value 为空表示恢复默认值。没有 =、key 不在 Defaults 中，
// 或者 value 没通过 Validate 时，返回错误且不发布。变更在 Sync 时才生效，对自己也一样。
//
//course:task
func (w *ConfigWatcher) Set(ctx context.Context, change string) error {
	key, value, found := strings.Cut(change, "=")
	if _, known := w.Defaults[key]; !found || !known {
		return fmt.Errorf("%q is not key=value with one of the keys in %v", change, w.Defaults)
	}
	m := queue.Message{Key: []byte(key)}
	if value != "" {
		if err := w.Validate(key, value); err != nil {
			return fmt.Errorf("%s: %w", change, err)
		}
		m.Value = []byte(value)
	}
	_, err := w.Log.Append(ctx, m)
	return err
}

// ConfigTopic holds the brokers' dynamic configuration.
//
// ConfigTopic 保存各 Broker 的动态配置。
const ConfigTopic = "__config"

// MaxMessageBytes is the brokers' only dynamic setting: the largest Value of a message.
//
// MaxMessageBytes 是 Broker 唯一的动态配置项：消息 Value 的最大字节数。
const MaxMessageBytes = "max.message.bytes"

// BrokerConfig returns a watcher of partition 0 of ConfigTopic.
//
// BrokerConfig 返回跟踪 ConfigTopic 分区 0 的 ConfigWatcher。
func BrokerConfig(c *client.Client) *ConfigWatcher {
	return &ConfigWatcher{
		Log:      Partition{Client: c, TopicPartition: queue.TopicPartition{Topic: ConfigTopic}},
		Defaults: Settings{MaxMessageBytes: "1048576"},
		Validate: func(key, value string) error {
			if n, err := strconv.Atoi(value); key != MaxMessageBytes || err != nil || n < 1 {
				return errors.New("want " + MaxMessageBytes + " with a positive integer")
			}
			return nil
		},
		Rejected: func(key string, err error) { slog.Warn("ignoring invalid setting", "key", key, "error", err) },
	}
}
