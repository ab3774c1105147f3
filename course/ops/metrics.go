// Package ops is stage 7: configuration, metrics, logs, health checks and a status page.
//
// 第 7 阶段：配置、指标、日志、健康检查和状态页。
package ops

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/wire"
)

// Labels distinguish the time series of one metric.
//
// Labels（标签）区分同一指标的各条时间序列。
type Labels map[string]string

// Series returns the Prometheus name of a time series, such as lag{group="a",topic="b"}. Labels are
// sorted by name, and without any there are no braces. In values, a backslash, a double quote and
// a newline are written as \\, \" and \n.
//
// Series 返回 Prometheus 格式的时间序列名，如 lag{group="a",topic="b"}。标签按名称排序；没有标签就不带花括号。
// 标签值中的反斜杠、双引号、换行分别写成 \\、\"、\n。
//
//course:task
func Series(name string, labels Labels) string {
	if len(labels) == 0 {
		return name
	}
	escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	var pairs []string
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, label+`="`+escaper.Replace(labels[label])+`"`)
	}
	return name + "{" + strings.Join(pairs, ",") + "}"
}

// Metrics holds a value for each time series. It is safe for concurrent use, and the zero value is
// ready to use.
//
// Metrics 保存每条时间序列的值，并发安全，零值可用。
type Metrics struct {
	mu     sync.Mutex
	values map[string]float64
}

// Add adds delta to a time series, which it creates at 0 if necessary.
//
// Add 给一条时间序列加上 delta；序列不存在时先以 0 创建。
func (m *Metrics) Add(name string, labels Labels, delta float64) {
	series := Series(name, labels)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[string]float64{}
	}
	m.values[series] += delta
}

// Text returns the metrics in Prometheus's text format.
//
// Text 以 Prometheus 文本格式返回所有指标。
func (m *Metrics) Text() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var text strings.Builder
	for _, series := range slices.Sorted(maps.Keys(m.values)) {
		fmt.Fprintln(&text, series, m.values[series])
	}
	return text.String()
}

// Observe records d in a Prometheus histogram, in seconds. NAME_bucket counts the observations of at
// most le, for le = "0.001", "0.01", "0.1", "1" and "+Inf"; all five series exist after the first
// observation. NAME_sum is their sum and NAME_count their number. It does not modify labels.
//
// Observe 把 d（以秒计）记入 Prometheus 直方图。NAME_bucket 统计不大于 le 的观测次数，le 取 "0.001"、"0.01"、"0.1"、
// "1"、"+Inf"，第一次观测后五个桶都要存在；NAME_sum 是总和，NAME_count 是次数。不要修改 labels。
//
//course:task
func (m *Metrics) Observe(name string, labels Labels, d time.Duration) {
	bucket := Labels{}
	maps.Copy(bucket, labels)
	for _, bound := range []float64{0.001, 0.01, 0.1, 1, math.Inf(1)} {
		var within float64
		if d.Seconds() <= bound {
			within = 1
		}
		bucket["le"] = fmt.Sprint(bound)
		m.Add(name+"_bucket", bucket, within)
	}
	m.Add(name+"_sum", labels, d.Seconds())
	m.Add(name+"_count", labels, 1)
}

// Instrument returns middleware for wire.Router. It observes every request in the histogram
// request_seconds, whose only label is api (kmsg.NameForKey). It logs every request with the
// attributes api and clientId: at debug level, or at warning level with error if the handler fails.
//
// Instrument 返回 wire.Router 的中间件。每个请求都记入直方图 request_seconds，唯一的标签是 api（kmsg.NameForKey）。
// 每个请求还要打一条带 api 和 clientId 属性的日志：通常为 Debug 级别；Handler 出错时为 Warn 级别，并带上 error。
//
//course:task
func Instrument(metrics *Metrics, logger *slog.Logger) func(wire.Handler) wire.Handler {
	return func(next wire.Handler) wire.Handler {
		return func(ctx context.Context, h wire.Header, req kmsg.Request) (kmsg.Response, error) {
			start := time.Now()
			resp, err := next(ctx, h, req)
			name := kmsg.NameForKey(h.APIKey)
			metrics.Observe("request_seconds", Labels{"api": name}, time.Since(start))
			if err != nil {
				logger.Warn("request failed", "api", name, "clientId", h.ClientID, "error", err)
			} else {
				logger.Debug("request handled", "api", name, "clientId", h.ClientID)
			}
			return resp, err
		}
	}
}
