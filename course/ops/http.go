package ops

import (
	"context"
	"fmt"
	"html/template"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"
)

// Probe returns nil if one part of the broker works.
//
// Probe（探针）检查 Broker 的某个部分，正常则返回 nil。
type Probe func(context.Context) error

// HealthHandler runs the probes for each request. It responds with 200 if all succeed, and otherwise
// with 503 and the name and error of each failed probe. It responds within timeout, even if probes
// ignore their context; such probes have failed.
//
// HealthHandler 每收到一个请求就运行所有探针。全部成功返回 200；否则返回 503，并列出失败探针的名称和错误。
// 即使探针不理会 ctx，也必须在 timeout 内响应，没按时返回的探针算失败。
//
//course:task
func HealthHandler(probes map[string]Probe, timeout time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		type outcome struct {
			name string
			err  error
		}
		outcomes := make(chan outcome, len(probes)) // Buffered, so that late probes can exit; 带缓冲，迟到的探针也能退出
		failures := map[string]error{}
		for name, probe := range probes {
			failures[name] = context.DeadlineExceeded
			go func() { outcomes <- outcome{name: name, err: probe(ctx)} }()
		}
		for range probes {
			select {
			case o := <-outcomes:
				failures[o.name] = o.err
			case <-ctx.Done():
			}
		}
		maps.DeleteFunc(failures, func(_ string, err error) bool { return err == nil })
		if len(failures) == 0 {
			fmt.Fprintln(w, "ok")
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		for _, name := range slices.Sorted(maps.Keys(failures)) {
			fmt.Fprintf(w, "%s: %v\n", name, failures[name])
		}
	})
}

//course:solution
var statusPage = template.Must(template.New("status").Parse(`<!doctype html>
<meta charset="utf-8"><title>Broker status</title>
<table><tr><th>Group<th>Topic<th>Partition<th>Lag<th>
{{range .}}<tr><td>{{.Group}}<td>{{.Topic}}<td>{{.Partition}}<td>{{.Lag}}<td>{{if .Stuck}}STUCK{{end}}
{{end}}</table>`))

// WriteStatus writes an HTML page with the group, topic, partition and lag of each entry. It marks
// stuck entries, and only those, with the word STUCK. Clients choose the group names.
//
// WriteStatus 输出一个 HTML 页面，列出每一项的组、Topic、分区和积压；卡住的项（也只有它们）标上 STUCK。
// 注意组名是客户端随意起的。
//
//course:task
func WriteStatus(w io.Writer, progress []Progress) error {
	return statusPage.Execute(w, progress)
}
