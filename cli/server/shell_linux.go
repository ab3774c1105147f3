package server

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"
)

// ExecShell runs bash and never returns if name is sh or bash; otherwise it does nothing. The image
// links both shells to this binary because a shell running as PID 1 neither handles nor forwards
// SIGTERM, so the container would be killed after ten seconds. As PID 1, ExecShell therefore acts
// as an init process with the shell as its child.
func ExecShell(name string) {
	if name != "sh" && name != "bash" && name != "-sh" && name != "-bash" {
		return
	}
	if os.Getpid() == 1 && !term.IsTerminal(syscall.Stdin) { // An interactive shell needs no init process.
		os.Exit(runAsInit(bashPath, os.Args))
	}
	err := syscall.Exec(bashPath, os.Args, os.Environ()) //nolint:gosec // a shell runs arbitrary commands by design
	fmt.Fprintln(os.Stderr, bashPath+":", err)
	os.Exit(127)
}

// runAsInit runs program in a new process group, forwards signals to the group and returns the
// program's exit status. After a signal it also waits for all remaining children, so that a broker
// started by the shell can shut down gracefully.
func runAsInit(program string, args []string) int {
	signals := make(chan os.Signal, 8)
	signal.Notify(
		signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
	)
	//nolint:gosec // a shell runs arbitrary commands by design
	child, err := syscall.ForkExec(program, args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, program+":", err)
		return 127
	}
	exited := make(chan int)
	go func() { // Reap all children, including orphans reparented to PID 1.
		for {
			var status syscall.WaitStatus
			pid, err := syscall.Wait4(-1, &status, 0, nil)
			switch {
			case err == syscall.ECHILD:
				close(exited)
				return
			case pid == child && status.Signaled():
				exited <- 128 + int(status.Signal())
			case pid == child:
				exited <- status.ExitStatus()
			}
		}
	}()
	for signaled := false; ; {
		select {
		case s := <-signals:
			signaled = true
			_ = syscall.Kill(-child, s.(syscall.Signal))
		case status := <-exited:
			if signaled {
				<-exited
			}
			return status
		}
	}
}
