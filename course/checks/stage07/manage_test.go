package stage07

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/ops"
	"minikafka/course/queue"
)

func TestManageHandler(t *testing.T) {
	for _, c := range []struct{ method, site, form, want, en, zh string }{
		{"POST", "same-origin", "action=create&argument=a", "303 [a]", "the page cannot manage anything", "网页什么也管理不了"},
		{"POST", "", "action=create&argument=bad", "400 [bad]", "a failure looks like a success", "失败会被当成成功"},
		{"POST", "", "action=typo", "404 []", "a typo goes unnoticed", "写错了名字也没人发现"},
		{"GET", "", "action=create&argument=a", "405 []", "opening a link changes the broker", "点开一个链接就会改动 Broker"},
		{"POST", "cross-site", "action=create", "403 []", "any website can manage the broker", "任何网站都能操作 Broker（CSRF）"},
	} {
		var ran []string
		handler := ops.ManageHandler(map[string]ops.Action{"create": {Run: func(_ context.Context, name string) error {
			ran = append(ran, name)
			if name == "bad" {
				return errors.New("<b>invalid name")
			}
			return nil
		}}})
		r := httptest.NewRequest(c.method, "/manage?"+c.form, strings.NewReader(c.form))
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
			call+" 应以 text/plain 返回错误，否则运维人员看不到原因，或者页面会被注入。")
		check.True(t, w.Code != 303 || w.Header().Get("Location") == "/",
			call+" must redirect to /, or the operator does not see the result.", call+" 应重定向到 /，否则运维人员看不到结果。")
	}
}

func TestManageResetOffset(t *testing.T) {
	ctx := check.Context(t)
	s, coordinator := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "offsets"))
	tp := queue.TopicPartition{Topic: "orders", Partition: 1}
	_, err := s.Broker.Append(tp, check.Messages("a", "poison"))
	check.OK(t, err)
	session := grouptest.Session(t, s, "billing")
	for _, offset := range []int64{0, 2} {
		err := ops.ResetOffset(ctx, session, 1, offset)
		got := coordinator.Committed()["billing"]
		check.Equal(t, fmt.Sprint(got, err), fmt.Sprintf("map[orders-1:%d] <nil>", offset),
			"ResetOffset must commit both ends of the log, or a group cannot start over or skip the last message.",
			"ResetOffset 应能提交日志的两端，否则无法从头重来，或跳过最后一条消息。")
	}
	for _, offset := range []int64{-1, 3} {
		check.Is(t, ops.ResetOffset(ctx, session, 1, offset), queue.ErrOffsetOutOfRange,
			"ResetOffset must reject an offset outside the log, or every Fetch of the group fails.",
			"ResetOffset 必须拒绝日志范围之外的 offset，否则这个组的每次 Fetch 都会失败。")
	}
	_, err = session.Join(ctx)
	check.OK(t, err)
	check.Is(t, ops.ResetOffset(ctx, session, 1, 0), queue.ErrUnknownMemberID,
		"ResetOffset must fail while the group has members, because their next commit would undo it.",
		"组里还有成员时 ResetOffset 必须失败，因为它们的下一次提交会把这次修改覆盖掉。")
}
