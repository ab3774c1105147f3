package project

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

func lockRange(f *os.File, offset int64, mode uint32) error {
	position := &windows.Overlapped{Offset: uint32(offset)}
	return windows.LockFileEx(windows.Handle(f.Fd()), mode|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, position)
}

func lockByte(f *os.File, offset int64) error {
	return lockRange(f, offset, windows.LOCKFILE_EXCLUSIVE_LOCK)
}

func isConflict(err error) bool {
	return errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING)
}

func unlockByte(f *os.File, offset int64) {
	position := &windows.Overlapped{Offset: uint32(offset)}
	_ = windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, position) // The exit also releases it.
}

// lockHolder reports whether another handle holds a lock. Windows does not name its process, and can test a
// lock only by taking it. The test takes a shared lock, so that two tests do not see each other.
func lockHolder(f *os.File, offset int64) (pid int, isHeld bool) {
	err := lockRange(f, offset, 0)
	if err == nil {
		unlockByte(f, offset)
	}
	return 0, isConflict(err)
}

// isOwn reports whether path belongs to this user. What an elevated process creates belongs to the
// administrators, who can act as any user anyway.
func isOwn(path string) bool {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return false
	}
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION)
	if err != nil {
		return false
	}
	owner, _, err := descriptor.Owner()
	if err != nil || owner == nil {
		return false
	}
	return owner.Equals(user.User.Sid) || owner.IsWellKnown(windows.WinBuiltinAdministratorsSid)
}

// makePrivate replaces the inherited access control list by one for this user, unless the file system has none.
func makePrivate(f *os.File) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return
	}
	descriptor, err := windows.SecurityDescriptorFromString("D:P(A;;FA;;;" + user.User.Sid.String() + ")")
	if err != nil {
		return
	}
	if list, _, err := descriptor.DACL(); err == nil {
		const parts = windows.DACL_SECURITY_INFORMATION | windows.PROTECTED_DACL_SECURITY_INFORMATION
		_ = windows.SetNamedSecurityInfo(f.Name(), windows.SE_FILE_OBJECT, parts, nil, nil, list, nil)
	}
}

// startDetached starts a process without a console. It also leaves the caller's job, which may end with a
// terminal, if that job allows it. Go passes on no other handle than stdio.
func startDetached(program string, args []string, stdio []*os.File) (*os.Process, error) {
	start := func(flags uint32) (*os.Process, error) {
		flags |= windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP
		attributes := &os.ProcAttr{Files: stdio, Sys: &syscall.SysProcAttr{CreationFlags: flags}}
		return os.StartProcess(program, args, attributes)
	}
	if process, err := start(windows.CREATE_BREAKAWAY_FROM_JOB); err == nil {
		return process, nil
	}
	return start(0)
}
