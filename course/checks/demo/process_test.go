package demo

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"minikafka/course/checks/check"
)

// programs runs your three commands in a temporary directory.
//
// programs 在临时目录里运行你的三个命令。
type programs struct {
	t    *testing.T
	dir  string
	port int
}

// The ports of node 1, relative to its Kafka port.
//
// 节点 1 的各个端口相对于 Kafka 端口的偏移。
const (
	webPorts      = 50
	internalPorts = 100
)

// bin holds the commands, which build compiles once.
//
// bin 是存放命令的目录，build 只编译一次。
var (
	bin   string
	build = sync.OnceValues(func() ([]byte, error) {
		return exec.Command("go", "build", "-C", "../..", "-ldflags=-s -w", "-o", bin,
			"./cmd/broker", "./cmd/producer", "./cmd/consumer").CombinedOutput()
	})
)

func TestMain(m *testing.M) {
	var err error
	if bin, err = os.MkdirTemp("", "demo"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(bin)
	check.AllowSlowSteps(time.Minute)
	m.Run()
}

func newPrograms(t *testing.T) *programs {
	for stage := 1; stage <= 10; stage++ {
		if _, err := os.Stat(fmt.Sprintf("../stage%02d", stage)); err != nil {
			t.Skipf("The final demo needs stage %d. 最终演示需要第 %[1]d 阶段。", stage)
		}
	}
	out, err := build()
	check.True(t, err == nil, "go build must compile the three commands, or the demo cannot run.",
		"go build 应能编译这三个命令，否则演示无法运行。", string(out))
	p := &programs{t: t, dir: t.TempDir()}
	// The ports are below those that the operating system assigns, so they stay free.
	// 这些端口低于操作系统自动分配的范围，所以不会被抢走。
	for p.port == 0 || !p.reservePorts() {
		p.port = 10_000 + 200*rand.IntN(20)
	}
	config := fmt.Appendf(nil, "http.address=127.0.0.1:%d", p.port+webPorts)
	check.OK(t, os.WriteFile(filepath.Join(p.dir, "broker.properties"), config, 0o644))
	return p
}

// reservePorts reports whether the ports are free. It keeps one, so that other tests avoid them.
//
// reservePorts 判断这些端口是否空闲，并一直占着其中一个，别的测试就会避开它们。
func (p *programs) reservePorts() bool {
	for _, offset := range []int{199, 0, 1, 2, webPorts, webPorts + 1, webPorts + 2, internalPorts, 101, 102, 103} {
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p.port+offset))
		if err != nil {
			return false
		}
		if offset == 199 {
			p.t.Cleanup(func() { listener.Close() })
		} else {
			listener.Close()
		}
	}
	return true
}

func (p *programs) address(id int) string { return fmt.Sprint("127.0.0.1:", p.port+id-1) }

// process is a running command.
//
// process 是运行中的命令。
type process struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	killed atomic.Bool
	done   chan struct{} // closed after the exit; 进程退出后关闭

	mu     sync.Mutex
	output bytes.Buffer
}

func (p *process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(data)
}

// lines returns the complete lines of the standard output.
//
// lines 返回标准输出中完整的各行。
func (p *process) lines() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := strings.Split(p.output.String(), "\n")
	return lines[:len(lines)-1]
}

// kill is kill -9.
//
// kill 就是 kill -9。
func (p *process) kill() {
	p.killed.Store(true)
	_ = p.cmd.Process.Kill()
	<-p.done
}

// start runs a command that must keep running until it is killed.
//
// start 启动一个命令，它应一直运行到被杀掉。
func (p *programs) start(commandLine string) *process {
	p.t.Log(commandLine)
	args := strings.Fields(commandLine)
	proc := &process{cmd: exec.Command(filepath.Join(bin, args[0]), args[1:]...), done: make(chan struct{})}
	proc.cmd.Dir = p.dir
	proc.cmd.Stdout = proc
	proc.cmd.Stderr = p.t.Output()
	var err error
	proc.stdin, err = proc.cmd.StdinPipe()
	check.OK(p.t, err)
	check.OK(p.t, proc.cmd.Start())
	reportExit := check.WatchExit(p.t, commandLine)
	go func() {
		defer close(proc.done)
		err := proc.cmd.Wait()
		if !proc.killed.Load() {
			reportExit(err)
		}
	}()
	p.t.Cleanup(proc.kill)
	return proc
}

func (p *programs) startBroker(flags string) *process {
	broker := p.start("broker -listen " + p.address(1) + " " + flags)
	check.Eventually(p.t, func() bool { return len(broker.lines()) > 0 },
		"broker must print that it is listening, or no client can connect.", "broker 没有开始监听，客户端无法连接。")
	return broker
}

// run runs a command to its end, and returns its output and errors.
//
// run 运行一个命令直到结束，返回它的输出和错误信息。
func (p *programs) run(commandLine, input string) string {
	args := strings.Fields(commandLine)
	cmd := exec.CommandContext(check.Context(p.t), filepath.Join(bin, args[0]), args[1:]...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return fmt.Sprint(string(out), err)
}

func (p *programs) get(id int, path string) string {
	return p.request(http.MethodGet, id, path)
}

// manage runs an action on the page of node 1, and returns the page that follows.
//
// manage 在节点 1 的网页上执行一项操作，返回随后的页面。
func (p *programs) manage(action, argument string) string {
	return p.request(http.MethodPost, 1, "/manage?"+url.Values{"action": {action}, "argument": {argument}}.Encode())
}

func (p *programs) request(method string, id int, path string) string {
	time.Sleep(50 * time.Millisecond) // Callers poll, and a page is expensive; 调用方会轮询，而生成页面的开销不小
	address := fmt.Sprint("http://127.0.0.1:", p.port+webPorts+id-1, path)
	req, err := http.NewRequestWithContext(check.Context(p.t), method, address, nil)
	check.OK(p.t, err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	page, _ := io.ReadAll(resp.Body) // A partial page fails the caller's check; 不完整的页面通不过调用方的检查
	return string(page)
}
