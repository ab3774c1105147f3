package provider

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/lib/textfile"
)

// maxFileBytes is the size limit for a file that a provider reads.
const maxFileBytes = 16 << 20

// fileProvider resolves ${ALIAS:FILE:KEY} to a property of a Java properties file.
type fileProvider struct {
	allowedPaths
	parseProperties func([]byte) (map[string]string, error)
}

func (p fileProvider) Load(_ context.Context, path string) (Lookup, error) {
	if path == "" {
		return nil, errors.New("missing file path; use ${ALIAS:FILE:KEY}")
	}
	data, err := p.readFile(path)
	if err != nil {
		return nil, err
	}
	props, err := p.parseProperties(data)
	if err != nil {
		return nil, fmt.Errorf("invalid properties file: %w", err)
	}
	return func(key string) (string, error) {
		if value, ok := props[key]; ok {
			return value, nil
		}
		return "", errKeyNotFound
	}, nil
}

// directoryProvider resolves ${ALIAS:DIRECTORY:FILENAME} to the untrimmed contents of a file.
type directoryProvider struct{ allowedPaths }

func (p directoryProvider) Load(_ context.Context, path string) (Lookup, error) {
	return func(key string) (string, error) {
		if path == "" || key != filepath.Base(key) {
			return "", errors.New("invalid directory reference; use ${ALIAS:DIRECTORY:FILENAME}")
		}
		data, err := p.readText(filepath.Join(path, key))
		return string(data), err
	}, nil
}

// allowedPaths lists the files and directory trees that a provider may read. An empty list allows
// every path.
type allowedPaths []string

func newAllowedPaths(params map[string]string) (allowedPaths, error) {
	if err := rejectUnknownParams(params, allowedPathsParam); err != nil || params[allowedPathsParam] == "" {
		return nil, err
	}
	var allowed allowedPaths
	for path := range strings.SplitSeq(params[allowedPathsParam], ",") {
		path = strings.TrimSpace(path)
		if !filepath.IsAbs(path) {
			return nil, fmt.Errorf("invalid %s: %q must be an absolute path", allowedPathsParam, path)
		}
		if _, err := filepath.EvalSymlinks(path); err != nil {
			return nil, fmt.Errorf("invalid %s: %w", allowedPathsParam, err)
		}
		allowed = append(allowed, path)
	}
	return allowed, nil
}

// contains reports whether path, which has no symlinks, is allowed. The roots are resolved on each
// call, because Kubernetes updates a mounted volume by replacing a symlink.
func (a allowedPaths) contains(path string) bool {
	return len(a) == 0 || slices.ContainsFunc(a, func(root string) bool {
		root, err := filepath.EvalSymlinks(root)
		if err != nil {
			return false
		}
		relative, err := filepath.Rel(root, path)
		return err == nil && filepath.IsLocal(relative)
	})
}

func (a allowedPaths) Document(_ context.Context, path string) ([]byte, error) {
	return rejectEmpty(a.readFile(path))
}

// readFile reads the text of a regular file at any path.
func readFile(path string) ([]byte, error) { return allowedPaths(nil).readText(path) }

func (a allowedPaths) readText(path string) ([]byte, error) {
	data, err := a.readFile(path)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(path, data)
}

// readFile reads a regular file. It resolves ".." and symlinks before it checks the allowed paths.
func (a allowedPaths) readFile(path string) ([]byte, error) {
	data, err := a.readTarget(path)
	if err != nil { // A symlink may have been replaced, and its old target deleted, during the read.
		return a.readTarget(path)
	}
	return data, nil
}

func (a allowedPaths) readTarget(path string) ([]byte, error) {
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
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s must be a regular file", path)
	}
	return textfile.ReadBytes(target, maxFileBytes)
}
