// Package optionalfile reads config files that need not exist. Such a file may hold security settings, so
// a file that cannot be read must not be mistaken for an absent one.
package optionalfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"minikafka/internal/lib/textfile"
)

// Read returns the undecoded bytes of a file. exists is false only if the file is known to be absent, so it is
// true with every error. A dangling symbolic link at the path or at one of its directories is an error.
func Read(path string) (content []byte, exists bool, err error) {
	content, err = textfile.ReadBytes(path, textfile.MaxConfigBytes)
	if !errors.Is(err, fs.ErrNotExist) {
		return content, true, err
	}
	// Only the deepest existing entry can be the dangling link, because Lstat follows the links above it.
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Lstat(path); err != nil {
			continue
		}
		if _, err := os.Stat(path); err == nil {
			break
		}
		target, _ := os.Readlink(path)
		return nil, true, fmt.Errorf("%s is a symbolic link to %s, which does not exist", path, target)
	}
	return nil, false, nil
}
