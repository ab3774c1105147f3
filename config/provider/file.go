package provider

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// maxFileBytes is the size limit for a file that a provider reads.
const maxFileBytes = 16 << 20

// fileProvider resolves ${ALIAS:FILE:KEY} to a property of a Java properties file.
type fileProvider struct {
	allowed         allowedPaths
	parseProperties func([]byte) (map[string]string, error)
}

func (p fileProvider) Get(path, key string) (string, error) {
	if path == "" {
		return "", errors.New("missing file path; use ${ALIAS:FILE:KEY}")
	}
	data, err := p.allowed.readFile(path)
	if err != nil {
		return "", err
	}
	props, err := p.parseProperties(data)
	if err != nil {
		return "", fmt.Errorf("invalid properties file: %w", err)
	}
	value, ok := props[key]
	if !ok {
		return "", errors.New("key not found in the file; add it or correct the reference")
	}
	return value, nil
}

// directoryProvider resolves ${ALIAS:DIRECTORY:FILENAME} to the untrimmed contents of a file.
type directoryProvider struct{ allowed allowedPaths }

func (p directoryProvider) Get(path, key string) (string, error) {
	if path == "" || key != filepath.Base(key) {
		return "", errors.New("invalid directory reference; use ${ALIAS:DIRECTORY:FILENAME}")
	}
	data, err := p.allowed.readFile(filepath.Join(path, key))
	return string(data), err
}

// allowedPaths lists the files and directory trees that a provider may read, with symlinks
// resolved. An empty list allows every path.
type allowedPaths []string

func newAllowedPaths(params map[string]string) (allowedPaths, error) {
	if err := rejectUnknownParams(params, allowedPathsParam); err != nil || params[allowedPathsParam] == "" {
		return nil, err
	}
	var allowed allowedPaths
	for path := range strings.SplitSeq(params[allowedPathsParam], ",") {
		if path = strings.TrimSpace(path); !filepath.IsAbs(path) {
			return nil, fmt.Errorf("invalid %s: %q must be an absolute path", allowedPathsParam, path)
		}
		target, err := filepath.EvalSymlinks(path)
		if err != nil {
			return nil, fmt.Errorf("invalid %s: %w", allowedPathsParam, err)
		}
		allowed = append(allowed, target)
	}
	return allowed, nil
}

func (a allowedPaths) contains(path string) bool {
	return len(a) == 0 || slices.ContainsFunc(a, func(root string) bool {
		relative, err := filepath.Rel(root, path)
		return err == nil && filepath.IsLocal(relative)
	})
}

// readFile reads a regular file. It resolves ".." and symlinks before it checks the allowed paths.
func (a allowedPaths) readFile(path string) ([]byte, error) {
	target, err := filepath.Abs(path)
	if err == nil {
		target, err = filepath.EvalSymlinks(target)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; check that the file exists and is readable", err)
	}
	if !a.contains(target) {
		return nil, fmt.Errorf("path %s is not allowed; add it to the provider's %s", target, allowedPathsParam)
	}
	info, err := os.Stat(target)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFileBytes {
		return nil, fmt.Errorf("%s must be a regular file of at most %d bytes", path, maxFileBytes)
	}
	return os.ReadFile(target)
}
