package brokerproc

import "syscall"

// signalOnParentDeath returns the attributes of a child that receives signal when this process exits.
func signalOnParentDeath(signal syscall.Signal) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: signal}
}
