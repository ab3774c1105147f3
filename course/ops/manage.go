package ops

import (
	"context"
	"fmt"
	"net/http"

	"minikafka/course/group"
	"minikafka/course/queue"
)

// Action is a change that an operator can make on the web page.
//
// Action 是运维人员能在网页上执行的一项操作。
type Action struct {
	Usage string // describes the argument; 参数的写法
	Run   func(ctx context.Context, argument string) error
}

// ManageHandler runs the action named by the form field "action" with the field "argument", and
// redirects to / with status 303. If the action fails, it responds with 400 and the error as plain
// text. It runs nothing for an unknown action (404), a method other than POST (405) or a request
// that a page of another site has caused (403; see http.CrossOriginProtection).
//
// ManageHandler 执行表单字段 "action" 指定的操作，参数是字段 "argument"，成功后以 303 重定向到 /。操作失败时返回 400
// 和纯文本的错误。以下情况不执行任何操作：操作不存在（404）；方法不是 POST（405）；请求由别的网站的页面发起
// （403，见 http.CrossOriginProtection）。
//
//course:task
func ManageHandler(actions map[string]Action) http.Handler {
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			http.Error(w, "use POST", http.StatusMethodNotAllowed)
			return
		}
		action, exists := actions[r.FormValue("action")]
		if !exists {
			http.Error(w, "unknown action", http.StatusNotFound)
			return
		}
		if err := action.Run(r.Context(), r.FormValue("argument")); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		http.Redirect(w, r, "/", http.StatusSeeOther)
	}))
}

// ResetOffset commits offset for the session's group and topic with group.NoMembership, to skip or
// repeat messages. It returns ErrOffsetOutOfRange unless the offset is in the partition's
// [start, end], and the coordinator's error if the group has members.
//
// ResetOffset 以 group.NoMembership 的身份为 s 的组和 Topic 提交 offset，用来跳过或重新消费消息。offset 不在分区的
// [start, end] 内时返回 queue.ErrOffsetOutOfRange；组里还有成员时返回协调器的错误。
//
//course:task
func ResetOffset(ctx context.Context, s *group.Session, partition int32, offset int64) error {
	start, end, err := s.Client.Offsets(ctx, queue.TopicPartition{Topic: s.Topic, Partition: partition})
	if err != nil {
		return err
	}
	if offset < start || offset > end {
		return fmt.Errorf("offset %d is not in [%d, %d]: %w", offset, start, end, queue.ErrOffsetOutOfRange)
	}
	return s.Commit(ctx, group.NoMembership, map[int32]int64{partition: offset})
}
