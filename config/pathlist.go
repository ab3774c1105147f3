package config

import (
	"fmt"
	"net/url"
	"strings"
)

// Kafka's list syntax cannot express a path that contains a comma, has surrounding whitespace or
// looks like a config provider reference. Such paths come from flags and from t.TempDir, so the path
// lists also accept escaped bytes. An escape sequence contains NUL, which no path does, so it never
// changes the meaning of a value that Kafka accepts.

// pathEscape precedes the two hexadecimal digits of an escaped byte. It does not start with NUL,
// which is trimmed like whitespace.
const pathEscape = "%\x00"

// pathList marks a list config whose elements may come from EscapePath.
func pathList(r *Definition) { r.isPathList = true }

// IsPathList reports whether name is a broker config that holds a list of paths, such as log.dirs.
func IsPathList(name string) bool {
	r := Lookup(BrokerScope, name)
	return r != nil && r.isPathList
}

// EscapePath returns the text that stands for exactly this path as an element of log.dirs, log.dir
// or cordoned.log.dirs. Most paths are returned unchanged.
func EscapePath(path string) string {
	var b strings.Builder
	for i := range len(path) {
		c := path[i]
		isAtEdge := i == 0 || i == len(path)-1
		isTrimmed := c <= ' ' && isAtEdge
		if c == ',' || isTrimmed || strings.HasPrefix(path[i:], "${") {
			fmt.Fprintf(&b, "%s%02x", pathEscape, c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// unescapePath reverses EscapePath. It returns text with an invalid escape sequence unchanged.
func unescapePath(text string) string {
	if !strings.Contains(text, pathEscape) {
		return text
	}
	path, err := url.PathUnescape(strings.NewReplacer(pathEscape, "%", "%", "%25").Replace(text))
	if err != nil {
		return text
	}
	return path
}
