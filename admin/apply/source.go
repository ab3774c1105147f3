package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"minikafka/config"
	"minikafka/internal/lib/textfile"
)

// The limits of a file or of standard input.
const (
	maxSourceBytes      = 16 << 20
	maxSourceSeparators = 2_000_000
)

// stdinName is the name of standard input in positions.
const stdinName = "<stdin>"

// Sources locates the documents of a Spec.
type Sources struct {
	// Names holds files, directories, ALIAS:PATH documents of Providers, and "-" for Stdin.
	Names     []string
	Providers *config.Providers // May be nil.
	Stdin     io.Reader         // May be nil if Names does not contain "-".

	readStdin func() ([]byte, error)
}

// Load reads and validates all sources. The error wraps config.ErrRemoteProvider if a retry may
// help, and ErrInvalid otherwise. It never contains a password. Standard input is read only once.
// Load is not safe for concurrent use.
func (s *Sources) Load(ctx context.Context) (*Spec, error) {
	var remoteErr error
	resolver := s.Providers.NewResolver()
	p := newParser(func(source, text string) (string, error) {
		if err := s.Providers.CheckReferences(source, text); err != nil {
			return "", err
		}
		value, err := resolver.Resolve(ctx, text)
		if errors.Is(err, config.ErrRemoteProvider) {
			remoteErr = err
		}
		return value, err
	})
	p.readSchema = func(source, file string) ([]byte, error) {
		data, err := s.readSchema(ctx, source, file)
		if errors.Is(err, config.ErrRemoteProvider) {
			remoteErr = err
		}
		return data, err
	}
	for _, source := range s.Names {
		names, err := s.expandDirectory(source)
		if err != nil {
			p.addf(position{source: source}, "%v", err)
		}
		for _, name := range names {
			data, err := s.read(ctx, name)
			err = cmp.Or(err, checkSeparatorCount(data))
			if name == "-" {
				name = stdinName
			}
			switch {
			case errors.Is(err, config.ErrRemoteProvider):
				return nil, err
			case err != nil:
				p.addf(position{source: name}, "%v", err)
			default:
				p.parseSource(name, data)
			}
		}
	}
	if remoteErr != nil {
		return nil, remoteErr
	}
	p.linkSchemas()
	if err := p.err(); err != nil {
		return nil, err
	}
	return p.spec, nil
}

// ParseExport returns the Spec of a file that Export has written for one kind other than Users and Schemas. Its values
// come from a cluster, so ${...} is ordinary text, and its size is not limited. The error wraps ErrInvalid.
func ParseExport(kind Kind, data []byte) (*Spec, error) {
	p := newParser(func(_, text string) (string, error) { return text, nil })
	p.isLiteral = true
	p.maxVisited += len(data) // Only aliases can exceed this.
	p.parseSource(string(kind), data)
	for other := range p.spec.sections {
		if other != kind {
			p.addf(position{source: string(kind)}, "unexpected section %s", other)
		}
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	return p.spec, nil
}

// expandDirectory returns the state files in source if it is a directory, and otherwise source.
func (s *Sources) expandDirectory(source string) (names []string, err error) {
	if info, err := os.Stat(source); err != nil || !info.IsDir() || source == "-" || s.Providers.IsSource(source) {
		return []string{source}, nil //nolint:nilerr // read reports the error
	}
	entries, err := os.ReadDir(source)
	for _, e := range entries {
		// Kubernetes keeps the versions of a mounted ConfigMap in hidden directories.
		if !strings.HasPrefix(e.Name(), ".") &&
			slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(e.Name()))) {
			names = append(names, filepath.Join(source, e.Name()))
		}
	}
	if err == nil && len(names) == 0 {
		err = errors.New("directory contains no .yaml, .yml or .json file")
	}
	return names, err
}

func (s *Sources) read(ctx context.Context, name string) ([]byte, error) {
	switch {
	case name == "-" && s.Stdin != nil:
		if s.readStdin == nil {
			s.readStdin = sync.OnceValues(func() ([]byte, error) { return readLimited(s.Stdin) })
		}
		return s.readStdin()
	case s.Providers.IsSource(name):
		return s.readDocument(ctx, name)
	}
	file, err := os.Open(name)
	// A single letter is a Windows drive.
	alias, _, ok := strings.Cut(name, ":")
	if errors.Is(err, os.ErrNotExist) && ok && len(alias) > 1 && !strings.ContainsAny(alias, `/\`) {
		return nil, fmt.Errorf("no such file, and config.providers does not declare a provider %q", alias)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to open the state file: %w", errors.Unwrap(err))
	}
	defer func() { _ = file.Close() }()
	return readLimited(file)
}

// readSchema reads a schema file relative to the document source.
//
// A document can name only files in or below its own directory. Its author could otherwise copy any file of this
// host, such as credentials in JSON, into the registry. Standard input has no directory.
func (s *Sources) readSchema(ctx context.Context, source, file string) ([]byte, error) {
	if s.Providers.IsSource(source) {
		extensions := []string{".avsc", ".proto", ".json", ".jsonschema"}
		if !filepath.IsLocal(file) || strings.ContainsAny(file, `\?#%:`) ||
			!slices.Contains(extensions, strings.ToLower(path.Ext(file))) {
			return nil, fmt.Errorf("a provider's document can name only a file below it that ends in one of %s",
				strings.Join(extensions, ", "))
		}
		alias, document, _ := strings.Cut(source, ":")
		return s.readDocument(ctx, alias+":"+path.Join(path.Dir(document), file))
	}
	// A pipe, as in -f <(curl URL), is like standard input. So is /dev/stdin, even if a file is redirected to it.
	info, err := os.Stat(source)
	if source == stdinName || err != nil || !info.Mode().IsRegular() || filepath.Dir(source) == "/dev" {
		return nil, errors.New("standard input and pipes cannot name files; put the text in the field schema")
	}
	if !filepath.IsLocal(file) {
		return nil, errors.New("a state file can name only files in or below its directory, by a relative path")
	}
	root, err := os.OpenRoot(filepath.Dir(source)) // It also confines symbolic links.
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	if info, err := root.Stat(file); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	f, err := root.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return readLimited(f)
}

func (s *Sources) readDocument(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Providers.Document(ctx, name)
	if err != nil {
		return nil, err
	}
	return textfile.Decode("", data)
}

// readLimited returns the text of r. The caller's message names the source.
func readLimited(r io.Reader) ([]byte, error) {
	text, err := textfile.Read("", r, maxSourceBytes)
	if errors.Is(err, textfile.ErrTooLarge) {
		return nil, fmt.Errorf("%w; split it into several files", textfile.TooLarge("source", maxSourceBytes))
	}
	return text, err
}

// checkSeparatorCount rejects a source that has too many values. The YAML library builds a tree of 200 bytes per
// value before the parser can count them, so this counts the characters that every value needs.
func checkSeparatorCount(text []byte) error {
	count := 0
	for _, separator := range []string{",", ":", "[", "{", "?", "- ", "-\t", "-\r", "-\n"} {
		count += bytes.Count(text, []byte(separator))
	}
	if count > maxSourceSeparators {
		return fmt.Errorf("source has more than %d separators, such as commas and colons; split it into several files",
			maxSourceSeparators)
	}
	return nil
}
