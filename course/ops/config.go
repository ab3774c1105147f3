package ops

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"
)

// Config holds the settings http.address (host:port, default 127.0.0.1:8080), log.level (default info) and
// stuck.after (a positive duration such as 30s, default 1m).
//
// Config 保存三项配置：http.address（host:port，默认 127.0.0.1:8080）、log.level（默认 info）和
// stuck.after（正的时长，如 30s，默认 1m）。
type Config struct {
	HTTPAddress string
	LogLevel    slog.Level
	StuckAfter  time.Duration
}

// LoadConfig applies the defaults, then the text of a properties file, then the environment.
// The file has key=value lines, blank lines and comments that start with #; spaces around keys and
// values are ignored. The variable for log.level is BROKER_LOG_LEVEL, and so on; an empty variable
// is unset. An unknown key, an invalid value or a line without = is an error that names the key.
//
// LoadConfig 依次应用默认值、properties 文件内容和环境变量，后者覆盖前者。文件由 key=value 行、空行和以 # 开头的
// 注释组成，key 和 value 两侧的空白忽略。log.level 对应环境变量 BROKER_LOG_LEVEL，依此类推；空的环境变量视为未设置。
// 未知的 key、不合法的值、没有 = 的行都要报错，错误信息里要有这个 key。
//
//course:task
func LoadConfig(properties string, getenv func(string) string) (Config, error) {
	c := Config{HTTPAddress: "127.0.0.1:8080", LogLevel: slog.LevelInfo, StuckAfter: time.Minute}
	for line := range strings.Lines(properties) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, value, _ := strings.Cut(line, "=") // No key accepts an empty value; 空值对任何 key 都不合法
		if err := c.set(strings.TrimSpace(key), strings.TrimSpace(value)); err != nil {
			return Config{}, err
		}
	}
	for _, key := range []string{"http.address", "log.level", "stuck.after"} {
		if value := getenv("BROKER_" + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))); value != "" {
			if err := c.set(key, value); err != nil {
				return Config{}, err
			}
		}
	}
	return c, nil
}

//course:solution
func (c *Config) set(key, value string) (err error) {
	switch key {
	case "http.address":
		c.HTTPAddress = value
		_, _, err = net.SplitHostPort(value)
	case "log.level":
		err = c.LogLevel.UnmarshalText([]byte(value))
	case "stuck.after":
		if c.StuckAfter, err = time.ParseDuration(value); err == nil && c.StuckAfter <= 0 {
			err = errors.New("must be positive")
		}
	default:
		err = errors.New("unknown key")
	}
	if err != nil {
		return fmt.Errorf("%s=%s: %w", key, value, err)
	}
	return nil
}
