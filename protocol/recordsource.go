package protocol

// RecordSource references record bytes, typically a range of an open segment file, so that a
// response can send them without copying. The response's sender must call Release exactly once.
type RecordSource interface {
	// Size returns the length in bytes.
	Size() int
	// AppendTo copies the records to dst when sendfile is unavailable (TLS, tests, in-memory file
	// systems).
	AppendTo(dst []byte) ([]byte, error)
	// FileRange returns the file descriptor and start position for sendfile. ok is false if the
	// records are not in a file.
	FileRange() (fd uintptr, position int64, ok bool)
	// Release drops the reference that keeps the file open.
	Release()
}

// ReadErrorReporter is implemented by a RecordSource that must be notified when sendfile fails to
// read its file.
type ReadErrorReporter interface{ ReadFailed(err error) }

// ChunkReader is implemented by a RecordSource that can be copied in chunks, as TLS connections
// require.
type ChunkReader interface {
	// ReadChunk fills b starting at position pos, relative to the start of the source.
	ReadChunk(b []byte, pos int) error
}
