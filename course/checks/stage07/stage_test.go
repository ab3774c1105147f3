package stage07

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/group"
	"minikafka/course/ops"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

func get(handler http.Handler, path string) (int, string) {
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

func contains(t *testing.T, text string, parts []string, en, zh string) {
	t.Helper()
	for _, part := range parts {
		check.True(t, strings.Contains(text, part), en, zh, "missing/缺少:", part, "\n"+text)
	}
}

func TestConfig(t *testing.T) {
	noEnv := func(string) string { return "" }
	c, err := ops.LoadConfig("", noEnv)
	check.OK(t, err)
	check.Equal(t, c, "{127.0.0.1:8080 INFO 1m0s}", "The defaults are wrong.", "默认值不对。")
	env := map[string]string{"BROKER_LOG_LEVEL": "debug"}
	c, err = ops.LoadConfig("# comment\n\n stuck.after = 5s \r\nlog.level=warn", func(name string) string {
		return env[name]
	})
	check.OK(t, err)
	check.Equal(t, c, "{127.0.0.1:8080 DEBUG 5s}", "The environment overrides the file, which overrides the defaults.",
		"优先级应为：环境变量高于文件，文件高于默认值。")
	for _, line := range []string{
		"stuck.aftr=5s", "stuck.after=5", "stuck.after=-1s", "log.level=loud", "http.address=80", "log.level",
	} {
		_, err := ops.LoadConfig(line, noEnv)
		key, _, _ := strings.Cut(line, "=")
		check.True(t, err != nil && strings.Contains(err.Error(), key),
			"The operator would believe that this setting is in effect. Return an error with the key.",
			"运维人员会误以为这项配置已经生效。应当报错，并指出是哪个 key。", line, err)
	}
}

func TestMetrics(t *testing.T) {
	check.Equal(t, ops.Series("up", nil)+ops.Series("lag", ops.Labels{"z": "1", "b": "2", "a": "订\t\"\\\n"}),
		"uplag{a=\"订\t"+`\"\\\n",b="2",z="1"}`, "One odd group name would make the whole scrape unparsable.",
		"一个古怪的组名就会让整次抓取无法解析。")
	var m ops.Metrics
	labels := ops.Labels{"api": "Fetch"}
	for _, d := range []time.Duration{10 * time.Millisecond, 490 * time.Millisecond, 2 * time.Second} {
		m.Observe("t", labels, d)
	}
	want := []string{`t_sum{api="Fetch"} 2.5`, `t_count{api="Fetch"} 3`}
	for le, count := range map[string]int{"0.001": 0, "0.01": 1, "0.1": 1, "1": 2, "+Inf": 3} {
		want = append(want, fmt.Sprintf(`t_bucket{api="Fetch",le=%q} %d`, le, count))
	}
	contains(t, m.Text(), want, "Buckets are cumulative, or percentiles come out wrong.", "直方图的桶是累计的，否则算出的分位数是错的。")
	check.Equal(t, len(labels), 1, "Observe modified its argument.", "Observe 修改了入参。")
}

func TestMetricsOfRequests(t *testing.T) {
	var m ops.Metrics
	var logs strings.Builder
	middleware := ops.Instrument(&m, slog.New(slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for _, want := range []error{nil, errors.New("broken")} {
		handler := middleware(func(context.Context, wire.Header, kmsg.Request) (kmsg.Response, error) {
			return &kmsg.FetchResponse{}, want
		})
		resp, err := handler(t.Context(), wire.Header{APIKey: 1, ClientID: "shop"}, &kmsg.FetchRequest{})
		check.True(
			t, errors.Is(err, want) && (resp != nil || err != nil), "The result must pass through.", "中间件应原样返回结果。",
		)
	}
	contains(t, m.Text(), []string{`request_seconds_count{api="Fetch"} 2`},
		"Failed requests count too, and client IDs as labels would create unlimited series.",
		"失败的请求也要统计；也不要用 client ID 做标签，那会产生无限多的序列。")
	contains(t, logs.String(), []string{"level=DEBUG", "level=WARN", "api=Fetch", "clientId=shop", "error=broken"},
		"The log must show whose request failed and why.", "日志要能看出是谁的请求失败了、为什么。")
}

func TestLag(t *testing.T) {
	tracker := ops.LagTracker{StuckAfter: time.Minute}
	for i, step := range []struct {
		second, committed, start, end int64
		want, en, zh                  string
	}{
		{0, 5, 0, 5, "0 false", "The group has caught up.", "该组已经追上。"},
		{100, 5, 0, 5, "0 false", "An idle topic would raise an alert.", "Topic 没有新消息也会触发告警。"},
		{200, 5, 0, 9, "4 false", "Time without lag does not count.", "没有积压的那段时间不应计入。"},
		{260, 5, 0, 20, "15 true", "The group has made no progress for a minute.", "该组已经一分钟没有进展。"},
		{400, 6, 0, 90, "84 false", "A slow consumer is not stuck.", "消费得慢不等于卡住。"},
		{410, 6, 80, 90, "10 false", "Deleted messages are not lag.", "已被删除的消息不算积压。"},
		{420, 95, 80, 90, "0 false", "Lag is never negative.", "积压不能为负。"},
	} {
		other := ops.Sample{GroupPartition: ops.GroupPartition{Group: "other"}, Committed: int64(i), End: 99}
		sample := ops.Sample{Committed: step.committed, Start: step.start, End: step.end}
		p := tracker.Update(time.Unix(step.second, 0), []ops.Sample{other, sample})[1]
		check.Equal(t, fmt.Sprint(p.Lag, p.Stuck), step.want, step.en, step.zh)
	}
}

func TestHTTPHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probes := map[string]ops.Probe{"network": func(context.Context) error { return nil }}
		code, _ := get(ops.HealthHandler(probes, time.Second), "/")
		check.Equal(t, code, 200, "All probes succeeded.", "所有探针都成功了。")
		probes["space"] = func(context.Context) error { return errors.New("full") }
		probes["disk"] = func(context.Context) error { time.Sleep(time.Minute); return nil }
		start := time.Now()
		code, body := get(ops.HealthHandler(probes, time.Second), "/")
		elapsed := time.Since(start)
		time.Sleep(time.Hour) // Lets the stalled probe finish. The clock is simulated; 等卡住的探针结束，时钟是模拟的
		check.True(t, code == 503 && elapsed <= time.Second, "A stalled disk must fail the health check, not stall it.",
			"磁盘卡住时，健康检查应当报告失败，而不是跟着卡住。", code, elapsed)
		contains(t, body, []string{"disk", "space", "full"}, "The response must say what failed.", "响应应说明哪里出了问题。")
	})
}

func TestHTTPStatusPage(t *testing.T) {
	var page strings.Builder
	check.OK(t, ops.WriteStatus(&page, []ops.Progress{{
		GroupPartition: ops.GroupPartition{Group: "<script>evil"},
		Lag:            4711,
	}}))
	contains(t, page.String(), []string{"evil", "4711"}, "The page omits a group or its lag.", "页面上缺少组名或积压。")
	check.True(t, !strings.Contains(page.String(), "<script>evil"),
		"Any client could run scripts in the operator's browser.",
		"任何客户端都能在运维人员的浏览器里执行脚本（XSS）。")
	check.True(t, !strings.Contains(page.String(), "STUCK"), "The group is not stuck.", "这个组并没有卡住。")
}

func TestStuckConsumerIsFound(t *testing.T) {
	ctx := check.Context(t)
	s, coordinator := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "offsets"))
	_, err := s.Broker.Append(queue.TopicPartition{Topic: "orders", Partition: 1}, check.Messages("a", "poison", "c"))
	check.OK(t, err)
	for name, processed := range map[string]int{"billing": 1, "shipping": 3} {
		c := group.NewConsumer(grouptest.Session(t, s, name))
		for range processed {
			b, err := c.Poll(ctx, 1)
			check.OK(t, err)
			check.OK(t, c.Ack(ctx, b))
		}
	}
	monitor := &ops.Monitor{
		Cluster:     s.Handlers.Cluster,
		Client:      nettest.Client(t, s.Address),
		Coordinator: coordinator,
		Metrics:     &ops.Metrics{},
		Tracker:     ops.LagTracker{StuckAfter: time.Millisecond},
	}
	get(monitor.Handler(), "/metrics")
	time.Sleep(20 * time.Millisecond)
	_, metrics := get(monitor.Handler(), "/metrics")
	contains(t, metrics, []string{
		`consumer_lag{group="billing",partition="1",topic="orders"} 2`,
		`consumer_stuck{group="billing",partition="1",topic="orders"} 1`,
		`consumer_stuck{group="shipping",partition="1",topic="orders"} 0`,
	}, "The metrics must identify the stuck group and partition.", "从指标中应能看出哪个组卡在哪个分区。")
	_, page := get(monitor.Handler(), "/")
	contains(t, page, []string{"billing", "orders", "STUCK"}, "The page must show the stuck group.", "状态页应标出卡住的组。")
}
