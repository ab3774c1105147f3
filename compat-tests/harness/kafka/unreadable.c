// A library for LD_PRELOAD that fails the reads of marked files with EIO. The mark is in the nanoseconds of the
// modification time, so a file that is written or replaced is readable again.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

static int is_unreadable(int fd) {
	struct stat st;
	if (fd < 0 || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_mtim.tv_nsec != UNREADABLE_MARK) {
		return 0;
	}
	errno = EIO;
	return 1;
}

// FORWARD returns failure if fd is marked, and otherwise calls the C library's function.
#define FORWARD(name, failure, ...) \
	static __typeof__(name) *next; \
	if (!next) next = dlsym(RTLD_NEXT, #name); \
	return is_unreadable(fd) ? failure : next(__VA_ARGS__)

ssize_t read(int fd, void *buf, size_t n) { FORWARD(read, -1, fd, buf, n); }

ssize_t pread64(int fd, void *buf, size_t n, off64_t at) { FORWARD(pread64, -1, fd, buf, n, at); }

ssize_t sendfile64(int out, int fd, off64_t *at, size_t n) { FORWARD(sendfile64, -1, out, fd, at, n); }

void *mmap64(void *addr, size_t n, int prot, int flags, int fd, off64_t at) {
	FORWARD(mmap64, MAP_FAILED, addr, n, prot, flags, fd, at);
}
