package stage07

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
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
		check.True(t, strings.Contains(text, part),
			en, zh,
			check.Want("a text with the missing part / 含有所缺内容的文本"), "missing/缺少:", part, "\n"+text)
	}
}

func TestConfig(t *testing.T) {
	noEnv := func(string) string { return "" }
	c, err := ops.LoadConfig("", noEnv)
	check.OK(t, err)
	check.Equal(t, c, "{127.0.0.1:8080 INFO 1m0s}",
		"The defaults are wrong. An unconfigured broker would not behave as documented.", "默认值不对。未配置的 Broker 会与文档不符。")
	env := map[string]string{"BROKER_LOG_LEVEL": "debug"}
	c, err = ops.LoadConfig("# comment\n\n stuck.after = 5s \r\nlog.level=warn", func(name string) string {
		return env[name]
	})
	check.OK(t, err)
	check.Equal(t, c, "{127.0.0.1:8080 DEBUG 5s}",
		"The environment overrides the file, which overrides the defaults. "+
			"Otherwise an operator's override is ignored.",
		"优先级应为：环境变量高于文件，文件高于默认值，否则运维人员的修改会被忽略。")
	for _, line := range []string{
		"stuck.aftr=5s", "stuck.after=5", "stuck.after=-1s", "stuck.after=0s", "log.level=loud", "http.address=80",
		"log.level", "log.level=", "http.address=",
	} {
		_, err := ops.LoadConfig(line, noEnv)
		key, _, _ := strings.Cut(line, "=")
		check.True(t, err != nil && strings.Contains(err.Error(), key),
			"The operator would believe that this setting is in effect. Return an error with the key.",
			"运维人员会误以为这项配置已经生效。应当报错，并指出是哪个 key。",
			check.Want("an error that names the key / 指出 key 的错误"), line, err)
	}
}

func TestConfigSources(t *testing.T) {
	c, err := ops.LoadConfig("http.address=a:1\nlog.level=error\nstuck.after=1ns", func(string) string { return "" })
	check.Equal(t, fmt.Sprint(c, err), "{a:1 ERROR 1ns} <nil>",
		"Each key of the file must take effect, or the operator's setting is ignored silently.",
		"文件里的每个 key 都应生效，否则配置会被悄悄忽略。")
	env := map[string]string{"BROKER_HTTP_ADDRESS": "b:2", "BROKER_STUCK_AFTER": "2h"}
	getenv := func(name string) string { return env[name] }
	c, err = ops.LoadConfig("", getenv)
	check.Equal(t, fmt.Sprint(c, err), "{b:2 INFO 2h0m0s} <nil>",
		"Each variable must take effect, also without a file. Otherwise it is ignored silently.",
		"每个环境变量都应生效，没有配置文件时也一样，否则它会被悄悄忽略。")
	env["BROKER_STUCK_AFTER"] = "soon"
	_, err = ops.LoadConfig("", getenv)
	check.True(t, err != nil, "An invalid variable is an error, or the operator believes that it is in effect.",
		"环境变量不合法时应当报错，否则运维人员会误以为它已生效。")
}

func TestConfigOverrides(t *testing.T) {
	noEnv := func(string) string { return "" }
	c, err := ops.LoadConfig("log.level=warn\n  # indented\n \r\nlog.level=error", noEnv)
	check.Equal(t, []any{c.LogLevel, err}, "[ERROR <nil>]",
		"Lines are trimmed first, and the last of a repeated key wins. Otherwise an appended setting is ignored.",
		"每行要先去掉首尾的空白；同一个 key 出现多次时以最后一次为准，否则追加在末尾的配置不会生效。")
	_, repeatedErr := ops.LoadConfig("log.level=loud\nlog.level=warn", noEnv)
	env := map[string]string{"BROKER_LOG_LEVEL": "warn"}
	_, overriddenErr := ops.LoadConfig("log.level=loud", func(name string) string { return env[name] })
	check.True(t, repeatedErr != nil && overriddenErr != nil,
		"An invalid value is an error even if a later line or a variable overrides it. "+
			"Otherwise the broker fails on the day that the override is removed.",
		"不合法的值即使被后面的行或环境变量覆盖，也要报错，否则哪天去掉了覆盖，Broker 就起不来了。",
		check.Want("two errors / 两次都报错"), repeatedErr, overriddenErr)
}

func TestMetrics(t *testing.T) {
	check.Equal(t, ops.Series("up", nil)+ops.Series("lag", ops.Labels{"z": "1", "b": "2", "a": "订\t\"\\\n"}),
		"uplag{a=\"订\t"+`\"\\\n",b="2",z="1"}`,
		"Series sorts the labels, and escapes only a backslash, a double quote and a newline. "+
			"Otherwise one odd group name makes the whole scrape unparsable.",
		"Series 应给标签排序，而且只转义反斜杠、双引号和换行，否则一个古怪的组名就会让整次抓取无法解析。")
	var m ops.Metrics
	labels := ops.Labels{"api": "Fetch"}
	for _, d := range []time.Duration{10 * time.Millisecond, 490 * time.Millisecond, 2 * time.Second} {
		m.Observe("t", labels, d)
	}
	want := []string{`t_sum{api="Fetch"} 2.5`, `t_count{api="Fetch"} 3`}
	for le, count := range map[string]int{"0.001": 0, "0.01": 1, "0.1": 1, "1": 2, "+Inf": 3} {
		want = append(want, fmt.Sprintf(`t_bucket{api="Fetch",le=%q} %d`, le, count))
	}
	contains(t, m.Text(), want,
		"Observe works in seconds, and counts d in every bucket whose bound is at least d. "+
			"Otherwise percentiles and averages come out wrong.",
		"Observe 以秒为单位，上界不小于 d 的每个桶都要加 1，否则算出的分位数和平均值是错的。")
	check.Equal(t, len(labels), 1, "Observe modified its argument. The caller's next series would get wrong labels.",
		"Observe 修改了入参。调用方的下一个序列会带上错误的标签。")

	check.Equal(t, ops.Series("up", ops.Labels{})+" "+ops.Series("x", ops.Labels{"a1": "2", "a": "1"}),
		`up x{a="1",a1="2"}`,
		"Series writes no braces for an empty map, and sorts by the label's name alone. "+
			"Otherwise one series has two spellings.",
		"map 为空时 Series 不写花括号，排序也只看标签名，否则同一个序列会有两种写法。")
	m.Observe("plain", nil, time.Second)
	contains(t, m.Text(), []string{`plain_bucket{le="1"} 1`, "plain_count 1"},
		"Observe must accept nil labels, or a histogram without labels is lost.",
		"Observe 要能接受 nil 标签，否则没有标签的直方图就记不下来。")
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
		check.True(t, errors.Is(err, want) && (resp != nil || err != nil),
			"The result must pass through, or clients lose responses and errors.", "中间件应原样返回结果，否则客户端会收不到响应或错误。",
			check.Want("the handler's response and error / Handler 的响应和错误"), resp, err)
	}
	contains(t, m.Text(), []string{`request_seconds_count{api="Fetch"} 2`},
		"Failed requests count too, and client IDs as labels would create unlimited series.",
		"失败的请求也要统计；也不要用 client ID 做标签，那会产生无限多的序列。")
	contains(t, logs.String(), []string{"level=DEBUG", "level=WARN", "api=Fetch", "clientId=shop", "error=broken"},
		"The log must show whose request failed and why, or the operator cannot find the cause.",
		"日志要能看出是谁的请求失败了、为什么，否则运维人员查不出原因。")
}

func TestMetricsOfRequestsLogOnce(t *testing.T) {
	for err, level := range map[error]string{nil: "level=DEBUG", errors.New("broken"): "level=WARN"} {
		check.Arguments(t, "the handler's error=%v", err)
		var logs strings.Builder
		logger := slog.New(slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
		handler := ops.Instrument(&ops.Metrics{}, logger)(
			func(context.Context, wire.Header, kmsg.Request) (kmsg.Response, error) { return nil, err })
		_, _ = handler(t.Context(), wire.Header{APIKey: 1, ClientID: "shop"}, &kmsg.FetchRequest{})
		check.Equal(t, strings.Count(logs.String(), "\n"), 1,
			"Instrument logs each request once, or the log shows more requests than there were.",
			"每个请求只记一行日志，否则日志里的请求会比实际的多。")
		contains(t, logs.String(), []string{level, "api=Fetch", "clientId=shop"},
			"Each line needs its level, api and clientId, or the operator cannot tell whose request it was.",
			"每行日志都要有正确的级别，以及 api 和 clientId，否则运维人员看不出是谁的请求。")
	}
}

func TestMetricsMeasureHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m ops.Metrics
		handler := ops.Instrument(&m, slog.New(slog.DiscardHandler))(
			func(context.Context, wire.Header, kmsg.Request) (kmsg.Response, error) {
				time.Sleep(2 * time.Second)
				return nil, nil
			})
		time.Sleep(time.Hour)
		_, _ = handler(t.Context(), wire.Header{}, &kmsg.ProduceRequest{})
		contains(t, m.Text(), []string{`request_seconds_sum{api="Produce"} 2` + "\n"},
			"The histogram must hold the time of the handler, or slow requests go unnoticed.",
			"直方图记录的应是 Handler 的耗时，否则没人发现请求变慢了。")
	})
}

func TestLag(t *testing.T) {
	tracker := ops.LagTracker{StuckAfter: time.Minute}
	for i, step := range []struct {
		second, committed, start, end int64
		want, en, zh                  string
	}{
		{0, 5, 0, 5, "0 false", "The group has caught up. Reporting lag would be a false alert.", "该组已经追上。此时报告积压就是误报。"},
		{100, 5, 0, 5, "0 false", "An idle topic would raise an alert.", "Topic 没有新消息也会触发告警。"},
		{200, 5, 0, 9, "4 false",
			"Time without lag does not count. Otherwise the first message after a pause raises an alert.",
			"没有积压的那段时间不应计入，否则空闲之后的第一条消息就会触发告警。"},
		{260, 5, 0, 20, "15 true",
			"The group has made no progress for a minute. Unless it is reported, no one notices the outage.",
			"该组已经一分钟没有进展。不报告的话，没人发现故障。"},
		{400, 6, 0, 90, "84 false",
			"A slow consumer is not stuck. Reporting it would be a false alert.", "消费得慢不等于卡住。把它算作卡住就是误报。"},
		{410, 6, 80, 90, "10 false",
			"Deleted messages are not lag. Counting them overstates the backlog.", "已被删除的消息不算积压。算上它们会夸大积压。"},
		{420, 95, 80, 90, "0 false",
			"Lag is never negative. A negative value hides other lag in a sum.", "积压不能为负。负值会在求和时掩盖别的积压。"},
	} {
		other := ops.Sample{GroupPartition: ops.GroupPartition{Group: "other"}, Committed: int64(i), End: 99}
		sample := ops.Sample{Committed: step.committed, Start: step.start, End: step.end}
		check.Arguments(t, "second=%d sample=%+v", step.second, sample)
		p := tracker.Update(time.Unix(step.second, 0), []ops.Sample{other, sample})[1]
		check.Equal(t, fmt.Sprint(p.Lag, p.Stuck), step.want, step.en, step.zh)
	}
}

func TestLagOfNewGroup(t *testing.T) {
	tracker := ops.LagTracker{StuckAfter: time.Minute}
	for i, want := range []bool{false, false, true} {
		check.Arguments(t, "i=%d", i)
		progress := tracker.Update(time.Unix(1000+30*int64(i), 0), []ops.Sample{{End: 1}})
		check.Equal(t, progress[0].Stuck, want,
			"One message of lag at offset 0 is stuck after StuckAfter, not sooner. "+
				"Otherwise alerts are missed or false.",
			"停在 offset 0、只积压一条消息，也应在满 StuckAfter 时才算卡住，否则会漏报或误报。")
	}
}

func TestLagForgetsOmittedEntry(t *testing.T) {
	tracker := ops.LagTracker{StuckAfter: time.Minute}
	billing := ops.GroupPartition{Group: "billing"}
	samples := []ops.Sample{{GroupPartition: billing, End: 1}}
	check.Equal(t, tracker.Update(time.Unix(1000, 0), samples)[0].Group, "billing",
		"Each Progress needs the GroupPartition of its sample, or no alert can name the group.",
		"每个 Progress 都要带上对应样本的 GroupPartition，否则告警指不出是哪个组。")
	tracker.Update(time.Unix(1030, 0), nil)
	check.Equal(t, tracker.Update(time.Unix(1060, 0), samples)[0].Stuck, false,
		"The timer of an entry that samples omits is cleared, or a re-created group is reported as stuck at once.",
		"samples 里没有的项，要清掉它的计时，否则重建的组会立刻被报告为卡住。")
}

func TestLagRestartsTimer(t *testing.T) {
	for _, between := range []ops.Sample{{Committed: 5, Start: 9, End: 9}, {Committed: 2, End: 9}} {
		check.Arguments(t, "between=%+v", between)
		tracker := ops.LagTracker{StuckAfter: time.Minute}
		tracker.Update(time.Unix(0, 0), []ops.Sample{{Committed: 5, End: 9}})
		tracker.Update(time.Unix(30, 0), []ops.Sample{between})
		progress := tracker.Update(time.Unix(60, 0), []ops.Sample{{Committed: between.Committed, End: 20}})
		check.Equal(t, progress[0].Stuck, false,
			"A sample without lag clears the timer, and any change of Committed restarts it, even a lower one. "+
				"Otherwise the alert is false.",
			"没有积压时要清掉计时；Committed 只要变了就重新计时，变小也一样，否则会误报。")
	}
}

func TestLagOfEachPartition(t *testing.T) {
	tracker := ops.LagTracker{StuckAfter: time.Minute}
	samples := []ops.Sample{{End: 9}, {Committed: 3, End: 9}}
	samples[1].Partition = 1
	tracker.Update(time.Unix(0, 0), samples)
	samples[1].Committed = 5
	progress := tracker.Update(time.Unix(60, 0), samples)
	check.Equal(t, []bool{progress[0].Stuck, progress[1].Stuck}, "[true false]",
		"Each partition of a group has its own timer, or progress in one hides that another is stuck.",
		"同一个组的每个分区要各自计时，否则一个分区的进展会掩盖另一个分区卡住的事实。")
}

func TestHTTPHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probes := map[string]ops.Probe{"network": func(context.Context) error { return nil }}
		code, _ := get(ops.HealthHandler(probes, time.Second), "/")
		check.Equal(t, code, 200, "All probes succeeded. Another status would get a healthy broker restarted.",
			"所有探针都成功了。返回别的状态码，健康的 Broker 会被重启。")
		probes["space"] = func(context.Context) error { return errors.New("full") }
		probes["disk"] = func(context.Context) error { time.Sleep(time.Minute); return nil }
		start := time.Now()
		code, body := get(ops.HealthHandler(probes, time.Second), "/")
		elapsed := time.Since(start)
		time.Sleep(time.Hour) // Lets the stalled probe finish. The clock is simulated; 等卡住的探针结束，时钟是模拟的
		check.True(t, code == 503 && elapsed <= time.Second,
			"A stalled disk must fail the health check, not stall it. Otherwise the broken broker is not reported.",
			"磁盘卡住时，健康检查应当报告失败，而不是跟着卡住，否则故障不会被报告。",
			check.Want("status 503 within 1s / 1 秒之内返回 503"), code, elapsed)
		contains(t, body, []string{"disk", "space", "full"},
			"The response must say what failed, or the operator has to guess.", "响应应说明哪里出了问题，否则运维人员只能靠猜。")
	})
}

func TestHTTPHealthHasOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		code, _ := get(ops.HealthHandler(nil, time.Second), "/")
		check.Equal(t, code, 200, "Without probes, nothing has failed. Another status gets the broker restarted.",
			"没有探针就没有失败。返回别的状态码，Broker 会被重启。")

		var canceled atomic.Int32
		stalled := func(ctx context.Context) error {
			if !queue.Sleep(ctx, time.Minute) {
				canceled.Add(1)
			}
			time.Sleep(time.Minute)
			return nil
		}
		start := time.Now()
		_, body := get(ops.HealthHandler(map[string]ops.Probe{"disk": stalled, "network": stalled}, time.Second), "/")
		elapsed := time.Since(start)
		time.Sleep(time.Hour)
		check.True(t, elapsed <= time.Second,
			"The timeout limits the whole request, not each probe. Otherwise the caller gives up first.",
			"timeout 限制的是整个请求，而不是单个探针，否则调用方会先一步超时。",
			check.Want("a response within 1s / 1 秒之内响应"), elapsed)
		contains(t, body, []string{"disk", "network"},
			"The response must name every failed probe, or the operator has to guess.", "响应应列出每个失败的探针，否则运维人员只能靠猜。")
		check.Equal(t, canceled.Load(), 2, "The timeout must end the ctx of each probe, or stalled probes pile up.",
			"超时之后，每个探针的 ctx 都应结束，否则卡住的探针会越积越多。")
	})
}

func TestHTTPHealthIsCurrent(t *testing.T) {
	var failure error
	probes := map[string]ops.Probe{"disk": func(context.Context) error { return failure }}
	handler := ops.HealthHandler(probes, time.Hour)
	var codes []int
	for _, failure = range []error{nil, errors.New("full"), nil} {
		code, _ := get(handler, "/")
		codes = append(codes, code)
	}
	check.Equal(t, codes, "[200 503 200]", "Each request must run the probes anew, or the result is out of date.",
		"每个请求都要重新运行探针，否则结果是过时的。")
}

func TestHTTPStatusPage(t *testing.T) {
	var page strings.Builder
	check.OK(t, ops.WriteStatus(&page, []ops.Progress{{
		GroupPartition: ops.GroupPartition{
			Group: "<script>evil", TopicPartition: queue.TopicPartition{Topic: "orders", Partition: 815},
		},
		Lag: 4711,
	}}))
	contains(t, page.String(), []string{"evil", "orders", "815", "4711"},
		"The page must show group, topic, partition and lag, or the operator cannot find the problem.",
		"页面上应有组名、Topic、分区和积压，否则运维人员找不到问题在哪。")
	check.True(t, !strings.Contains(page.String(), "<script>evil"),
		"Any client could run scripts in the operator's browser.", "任何客户端都能在运维人员的浏览器里执行脚本（XSS）。",
		check.Want("an escaped group name / 转义后的组名"))
	check.True(t, !strings.Contains(page.String(), "STUCK"),
		"The group is not stuck. The page would raise a false alert.", "这个组并没有卡住。页面这样显示就是误报。",
		check.Want("a page without STUCK / 页面上没有 STUCK"))
	check.OK(t, ops.WriteStatus(&page, []ops.Progress{{Lag: 1, Stuck: true}}))
	contains(t, page.String(), []string{"STUCK"},
		"The page must mark a stuck entry, or the operator misses it.", "状态页应标出卡住的项，否则运维人员发现不了它。")
	_, closed := io.Pipe()
	closed.Close()
	check.True(t, ops.WriteStatus(closed, []ops.Progress{{Lag: 1}}) != nil,
		"A failed write must be reported, or half a page looks complete.",
		"写入失败时应当报错，否则半个页面会被当成完整的。")
}

func TestHTTPStatusPageOfSeveralEntries(t *testing.T) {
	progress := []ops.Progress{{Lag: 4711}, {Lag: 4712, Stuck: true}, {Lag: 4713}}
	progress[2].Topic = "<script>evil"
	var page strings.Builder
	check.OK(t, ops.WriteStatus(&page, progress))
	contains(t, page.String(), []string{"4711", "4712", "4713", "STUCK"},
		"The page must show every entry, or the operator misses the stuck one.", "页面应显示每一项，否则运维人员会漏掉卡住的那个。")
	check.True(t, !strings.Contains(page.String(), "<script>evil"),
		"WriteStatus escapes all text, not only the group. Any client could run scripts in the operator's browser.",
		"WriteStatus 要转义所有文本，而不只是组名，否则任何客户端都能在运维人员的浏览器里执行脚本。",
		check.Want("an escaped topic name / 转义后的 Topic 名"))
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
	}, "The metrics must identify the stuck group and partition, or no alert can name them.",
		"从指标中应能看出哪个组卡在哪个分区，否则告警无法指出问题所在。")
	_, page := get(monitor.Handler(), "/")
	contains(t, page, []string{"billing", "orders", "STUCK"},
		"The page must show the stuck group, or the operator misses it.", "状态页应标出卡住的组，否则运维人员发现不了它。")
}

func TestManageHandler(t *testing.T) {
	for _, c := range []struct{ method, site, form, want, en, zh string }{
		{"POST", "same-origin", "action=create&argument=a", "303 [a]", "the page cannot manage anything", "网页什么也管理不了"},
		{"POST", "", "action=create&argument=bad", "400 [bad]", "a failure looks like a success", "失败会被当成成功"},
		{"POST", "", "action=typo", "404 []", "a typo goes unnoticed", "写错了名字也没人发现"},
		{"GET", "", "action=create&argument=a", "405 []", "opening a link changes the broker", "点开一个链接就会改动 Broker"},
		{"POST", "cross-site", "action=create", "403 []", "any website can manage the broker", "任何网站都能操作 Broker（CSRF）"},
		{"GET", "", "action=typo", "405 []", "the caller gets the wrong reason", "调用方得到的原因是错的"},
		{"PUT", "cross-site", "action=typo", "403 []", "another website can probe the broker", "别的网站可以试探 Broker"},
	} {
		var ran []string
		handler := ops.ManageHandler(map[string]ops.Action{"create": {Run: func(_ context.Context, name string) error {
			ran = append(ran, name)
			if name == "bad" {
				return errors.New("<b>invalid name")
			}
			return nil
		}}})
		r := httptest.NewRequest(c.method, "/manage", strings.NewReader(c.form))
		if c.method == http.MethodGet {
			r.URL.RawQuery = c.form
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Sec-Fetch-Site", c.site)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		call := fmt.Sprintf("ManageHandler(%s %s, Sec-Fetch-Site: %q)", c.method, c.form, c.site)
		check.Equal(t, fmt.Sprint(w.Code, ran), c.want, call+" must have this status and these runs, or "+c.en+".",
			call+" 的状态码或执行过的操作不对，"+c.zh+"。")
		plain := strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain")
		check.True(t, w.Code != 400 || plain && strings.Contains(w.Body.String(), "invalid name"),
			call+" must return the error as text/plain, or the operator cannot read it safely.",
			call+" 应以 text/plain 返回错误，否则运维人员看不到原因，或者页面会被注入。",
			check.Want("the error as text/plain / text/plain 格式的错误"), w.Header(), w.Body)
		check.True(t, w.Code == 303 || w.Header().Get("Location") == "",
			call+" must return after an error, or the response is also a redirect.", call+" 出错之后应当返回，否则响应里还会带上重定向。",
			check.Want("no Location header / 没有 Location 头"), w.Header())
		check.True(t, w.Code != 303 || w.Header().Get("Location") == "/",
			call+" must redirect to /, or the operator does not see the result.", call+" 应重定向到 /，否则运维人员看不到结果。",
			check.Want("Location: / / 重定向到 /"), w.Header())
	}
}

func TestManageHandlerPassesContext(t *testing.T) {
	var runErr error
	handler := ops.ManageHandler(map[string]ops.Action{"create": {Run: func(ctx context.Context, _ string) error {
		runErr = ctx.Err()
		return nil
	}}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/manage", strings.NewReader("action=create"))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	handler.ServeHTTP(httptest.NewRecorder(), r)
	check.Is(t, runErr, context.Canceled,
		"ManageHandler must pass the request's context to Run, or an action continues after the operator gives up.",
		"ManageHandler 应把请求的 context 传给 Run，否则运维人员放弃之后，操作还在继续。")
}

func TestManageResetOffset(t *testing.T) {
	ctx := check.Context(t)
	s, coordinator := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "offsets"))
	tp := queue.TopicPartition{Topic: "orders", Partition: 1}
	_, err := s.Broker.Append(tp, check.Messages("a", "poison"))
	check.OK(t, err)
	session := grouptest.Session(t, s, "billing")
	for _, offset := range []int64{0, 2} {
		check.Arguments(t, "offset=%d", offset)
		err := ops.ResetOffset(ctx, session, 1, offset)
		got := coordinator.Committed()["billing"]
		check.Equal(t, fmt.Sprint(got, err), fmt.Sprintf("map[orders-1:%d] <nil>", offset),
			"ResetOffset must commit both ends of the log, or a group cannot start over or skip the last message.",
			"ResetOffset 应能提交日志的两端，否则无法从头重来，或跳过最后一条消息。")
	}
	check.ClearArguments()
	for _, offset := range []int64{-1, 3} {
		check.Arguments(t, "offset=%d", offset)
		check.Is(t, ops.ResetOffset(ctx, session, 1, offset), queue.ErrOffsetOutOfRange,
			"ResetOffset must reject an offset outside the log, or every Fetch of the group fails.",
			"ResetOffset 必须拒绝日志范围之外的 offset，否则这个组的每次 Fetch 都会失败。")
	}
	check.ClearArguments()
	_, err = session.Join(ctx)
	check.OK(t, err)
	check.Is(t, ops.ResetOffset(ctx, session, 1, 0), queue.ErrUnknownMemberID,
		"ResetOffset must fail while the group has members, because their next commit would undo it.",
		"组里还有成员时 ResetOffset 必须失败，因为它们的下一次提交会把这次修改覆盖掉。")
}

func TestManageResetOffsetBelowStart(t *testing.T) {
	log := &check.TrimmedLog{Start: 1}
	check.Append(t, log, "deleted", "b")
	broker := queue.NewBroker(func(queue.TopicPartition) (queue.Log, error) { return log, nil })
	check.OK(t, broker.CreateTopic("orders", 1))
	transport, _ := grouptest.Direct(t, broker)
	session := &group.Session{Client: client.New(transport), Group: "billing", Topic: "orders"}
	check.Is(t, ops.ResetOffset(check.Context(t), session, 0, 0), queue.ErrOffsetOutOfRange,
		"Retention has deleted offset 0. ResetOffset must reject it, or every Fetch of the group fails.",
		"offset 0 已被保留策略删除。ResetOffset 必须拒绝它，否则这个组的每次 Fetch 都会失败。")
}

func TestManageResetOffsetOfUnknownPartition(t *testing.T) {
	transport, _ := grouptest.Direct(t, nettest.Orders(t))
	session := &group.Session{Client: client.New(transport), Group: "billing", Topic: "orders"}
	check.Is(t, ops.ResetOffset(check.Context(t), session, 7, 0), queue.ErrUnknownTopicOrPartition,
		"ResetOffset must report a mistyped partition, or the operator believes that the group has moved.",
		"分区号写错时 ResetOffset 应当报错，否则运维人员会误以为已经改好了。")
}
