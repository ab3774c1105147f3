package stage03

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"minikafka/course/checks/check"
)

// TestRecoveryAfterKill runs itself as a child process, which appends until it is killed.
//
// TestRecoveryAfterKill 把自己作为子进程再运行一遍，子进程不停地追加，直到被杀掉。
func TestRecoveryAfterKill(t *testing.T) {
	check.AllowSlowSteps(check.Timeout)
	if dir := os.Getenv("COURSE_WRITER_DIR"); dir != "" {
		for log := open(t, dir); ; {
			fill(t, log, 1, 1)
			_, end := log.Offsets()
			fmt.Println("acknowledged", end)
		}
	}
	dir := t.TempDir()
	for range 3 {
		child := exec.CommandContext(check.Context(t), os.Args[0], "-test.run=^TestRecoveryAfterKill$")
		child.Env = append(os.Environ(), "COURSE_WRITER_DIR="+dir)
		child.Stderr = os.Stderr
		stdout, err := child.StdoutPipe()
		check.OK(t, err)
		check.OK(t, child.Start())
		var acknowledged int64
		const appendsBeforeKill = 25
		appends := 0
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if _, err := fmt.Sscanf(lines.Text(), "acknowledged %d", &acknowledged); err != nil {
				t.Log(lines.Text()) // The child's own failure; 子进程自己的失败信息
				continue
			}
			appends++
			if appends == appendsBeforeKill {
				check.OK(t, child.Process.Kill())
			}
		}
		err = child.Wait()
		if appends < appendsBeforeKill {
			check.WatchExit(t, "Open and Append in a child process")(err)
			t.FailNow()
		}
		log := open(t, dir)
		_, end := log.Offsets()
		check.True(t, acknowledged > 0 && end >= acknowledged,
			"kill -9 lost acknowledged messages. Were they still in a buffer of the process?",
			"kill -9 之后丢了已确认的消息。它们是不是还在进程自己的缓冲区里？",
			check.Want("a log end offset of at least the acknowledged one / LEO 不小于已确认的位置"), "end", end,
			"acknowledged", acknowledged)
		expectRange(t, log, 0, end,
			"The log is corrupt after kill -9. Consumers would get wrong messages.", "kill -9 之后日志内容不对。消费者会读到错误的消息。")
		check.OK(t, log.Close())
	}
}
