package project

import (
	"io"
	"os"
	"path/filepath"
)

// markerName is the file with which a log directory outside a project names that project. It may be stale, so
// it only says where to look for the locks.
const markerName = "dev-project"

// MarkLogDir lets FindByLogDir get from a log directory of this broker to its project. If that fails, the
// commands of other projects treat the broker as one without a project.
func (f *File) MarkLogDir(logDir string) {
	dir, dirErr := realPath(f.dir)
	logDir, logDirErr := realPath(logDir)
	if dirErr != nil || logDirErr != nil {
		return
	}
	marker := filepath.Join(logDir, markerName)
	if path, err := filepath.Rel(dir, logDir); err == nil && filepath.IsLocal(path) {
		_ = os.Remove(marker) // The data may have been copied from elsewhere.
	} else if file, err := openOwn(marker, os.O_WRONLY|os.O_CREATE|os.O_TRUNC); err == nil {
		_, _ = file.WriteString(dir)
		_ = file.Close()
	}
}

// FindByLogDir is like Find for a log directory that a broker reports, which may be outside its project.
func FindByLogDir(logDir string) (*Broker, error) {
	marker, err := openOwn(filepath.Join(logDir, markerName), os.O_RDONLY)
	if err != nil {
		return Find(logDir)
	}
	defer func() { _ = marker.Close() }() // It is only read.
	dir, err := io.ReadAll(io.LimitReader(marker, maxFileBytes))
	if err != nil || !filepath.IsAbs(string(dir)) { // A crash may have left it empty.
		return nil, err
	}
	return Find(string(dir))
}

// realPath returns an absolute path without symbolic links.
func realPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}
