package server

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// realShell is bash, in the image. What it is called by says whether it is sh.
const realShell = "/usr/lib/minikafka/bash"

// ExecShell does not return when the program is called sh or bash, as the image's shells are. They are the real shell, but for one
// thing: as the first process of a container a shell ignores SIGTERM and passes it to nobody, and the container
// is killed after ten seconds. So the first process is an init, with the shell as its child.
func ExecShell(name string) {
	if name != "sh" && name != "bash" && name != "-sh" && name != "-bash" {
		return
	}
	if os.Getpid() == 1 && !isTerminal(os.Stdin) { // at a terminal somebody types "exit"
		os.Exit(initWith(realShell, os.Args))
	}
	err := syscall.Exec(realShell, os.Args, os.Environ()) //nolint:gosec // a shell runs what it is told
	fmt.Fprintln(os.Stderr, realShell+":", err)
	os.Exit(127)
}

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// initWith runs a program in a process group that gets all signals, and returns its exit status. After a signal it waits for
// the others, too: a broker that the shell started is to stop cleanly.
func initWith(program string, args []string) int {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	child, err := syscall.ForkExec(program, args, &syscall.ProcAttr{ //nolint:gosec // as above
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, program+":", err)
		return 127
	}
	ended := make(chan int)
	go func() { // whoever loses its parent becomes a child of the first process
		for {
			var status syscall.WaitStatus
			pid, err := syscall.Wait4(-1, &status, 0, nil)
			switch {
			case err == syscall.ECHILD:
				close(ended)
				return
			case pid == child && status.Signaled():
				ended <- 128 + int(status.Signal())
			case pid == child:
				ended <- status.ExitStatus()
			}
		}
	}()
	for signaled := false; ; {
		select {
		case s := <-signals:
			signaled = true
			_ = syscall.Kill(-child, s.(syscall.Signal))
		case status := <-ended:
			if signaled {
				<-ended
			}
			return status
		}
	}
}
