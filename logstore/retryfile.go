package logstore

import (
	"slices"
	"sync"

	"minikafka/internal/lib/vfs"
)

// maxRememberedBytes limits the unsynced writes that a retryFile can repeat.
const maxRememberedBytes = 1 << 20

// retryFile is a file of retryFS. Its writes are positional, so repeating a partial one is safe.
//
// Some file systems allocate space only when they sync. The kernel treats the pages of a failed sync as clean or
// drops them, so the next sync would succeed without them. A retry therefore first repeats the unsynced writes.
type retryFile struct {
	vfs.File
	fs *retryFS

	syncMu     sync.Mutex // syncMu serializes syncs. Acquire it before mu.
	mu         sync.Mutex
	unsynced   []rememberedWrite
	remembered int // The size that the writes in unsynced had.
	forgotten  int // The number of unsynced writes that did not fit.
}

type rememberedWrite struct {
	position int64
	data     []byte // A truncation can shorten it.
}

func (f *retryFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.fs.do(f.Name(), vfs.IsDiskFull, func() (err error) {
		n, err = f.File.WriteAt(p, off)
		return err
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.remembered+n > maxRememberedBytes {
		f.forgotten++
	} else {
		f.unsynced = append(f.unsynced, rememberedWrite{off, slices.Clone(p[:n])})
		f.remembered += n
	}
	return n, err
}

func (f *retryFile) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, w := range f.unsynced {
		f.unsynced[i].data = w.data[:min(max(size-w.position, 0), int64(len(w.data)))]
	}
	return f.File.Truncate(size)
}

func (f *retryFile) Sync() error {
	f.syncMu.Lock()
	defer f.syncMu.Unlock()
	isRetry := false
	return f.fs.doSync(f.Name(), f.prepareRetry, func() error {
		if isRetry {
			if err := f.repeatWrites(); err != nil {
				return err
			}
		}
		isRetry = true
		return f.syncOnce()
	})
}

// prepareRetry reports whether a sync that has failed with err can be repeated.
func (f *retryFile) prepareRetry(err error) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !vfs.IsDiskFull(err) || f.forgotten > 0 {
		return false
	}
	if len(f.unsynced) > 0 {
		return true
	}
	// The file was written through another handle, so any part of it may be unsynced.
	size, err := f.Size()
	if err != nil {
		return false
	}
	content := make([]byte, size)
	if n, _ := f.ReadAt(content, 0); n < len(content) {
		return false
	}
	f.unsynced = []rememberedWrite{{0, content}}
	return true
}

func (f *retryFile) repeatWrites() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.unsynced {
		if _, err := f.File.WriteAt(w.data, w.position); err != nil {
			return err
		}
	}
	return nil
}

// syncOnce syncs the file, and then forgets the writes that preceded the sync.
func (f *retryFile) syncOnce() error {
	f.mu.Lock()
	writes, remembered, forgotten := len(f.unsynced), f.remembered, f.forgotten
	f.mu.Unlock()
	if err := f.File.Sync(); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsynced = slices.Delete(f.unsynced, 0, writes)
	f.remembered -= remembered
	f.forgotten -= forgotten
	return nil
}
