package vfs

import "golang.org/x/sys/windows"

func isPlatformDiskFull(err error) bool {
	return isOneOf(err, []error{
		windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED,
	})
}
