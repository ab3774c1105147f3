package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"minikafka/internal/lib/schemadef"
)

// The files that java/Dump.java writes.
const (
	apiSchemasFile    = "api-schemas.txt"
	recordSchemasFile = "record-schemas.txt"
	configsFile       = "configs.tsv"
	catalogFile       = "catalog.tsv"
)

// release describes one version of Apache Kafka.
type release struct {
	version       string
	files         map[string][]byte // By name.
	apis, records []*schemadef.Message
	catalog       map[string][]entry // By kind; see java/Catalog.java.
}

// entry is an API, record, config, error code or feature level. The entries of one kind have the same
// properties in the same order.
type entry struct {
	name       string
	sentences  []string // Kafka's description, if it has one.
	properties []property
}

// property is an attribute of an entry. An empty value means that it does not apply.
type property struct{ name, value string }

// dumpRelease downloads a release's jars unless they are cached, and describes them in files in dir,
// which it empties first. root is the repository root.
func dumpRelease(ctx context.Context, root, version, dir string) (*release, error) {
	if _, err := exec.LookPath("javac"); err != nil {
		return nil, fmt.Errorf("%w; install JDK 25 or later", err)
	}
	jars, err := output(ctx, filepath.Join(root, "compat-tests", "apache-kafka"), "jars", version)
	if err != nil {
		return nil, fmt.Errorf("downloading Apache Kafka %s: %w", version, err)
	}
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := runDumpPrograms(ctx, root, version, jars, dir); err != nil {
		return nil, fmt.Errorf("reading the jars of Apache Kafka %s: %w\n"+
			"If Kafka has moved a class, change its name in devtools/kafkarelease/java", version, err)
	}
	files := map[string][]byte{}
	for _, name := range []string{apiSchemasFile, recordSchemasFile, configsFile, catalogFile} {
		files[name], err = os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
	}
	return parseRelease(version, files)
}

// runDumpPrograms compiles the Java programs against the jars in a directory, and runs them.
func runDumpPrograms(ctx context.Context, root, version, jars, dir string) error {
	sources, err := filepath.Glob(filepath.Join(root, "devtools", "kafkarelease", "java", "*.java"))
	if err != nil {
		return err
	}
	classes := filepath.Join(dir, "classes")
	classPath := classes + string(os.PathListSeparator) + filepath.Join(jars, "*")
	// These flags use the least CPU time for short programs.
	const serialGC, firstTier = "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"
	compilerFlags := []string{
		"-J" + serialGC, "-J" + firstTier, "-encoding", "UTF-8", "-proc:none", "-cp", classPath, "-d", classes,
	}
	if _, err := output(ctx, "javac", slices.Concat(compilerFlags, sources)...); err != nil {
		return err
	}
	_, err = output(ctx, "java", serialGC, firstTier, "-cp", classPath, "Dump", version, jars, dir)
	return err
}

// output runs a program and returns its trimmed standard output. An error includes its standard error.
func output(ctx context.Context, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...) //nolint:gosec // The callers name the programs.
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", filepath.Base(program), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(stdout)), nil
}

func parseRelease(version string, files map[string][]byte) (*release, error) {
	apis, err := schemadef.Parse(string(files[apiSchemasFile]))
	if err != nil {
		return nil, fmt.Errorf("%s of %s: %w", apiSchemasFile, version, err)
	}
	records, err := schemadef.Parse(string(files[recordSchemasFile]))
	if err != nil {
		return nil, fmt.Errorf("%s of %s: %w", recordSchemasFile, version, err)
	}
	catalog := map[string][]entry{}
	for line := range strings.Lines(string(files[catalogFile])) {
		columns := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(columns) < 4 {
			return nil, fmt.Errorf("%s of %s: invalid line %q", catalogFile, version, line)
		}
		e := entry{name: columns[1], sentences: splitSentences(columns[2])}
		for _, column := range columns[3:] {
			name, value, _ := strings.Cut(column, "=")
			e.properties = append(e.properties, property{name, value})
		}
		kind := columns[0]
		catalog[kind] = append(catalog[kind], e)
	}
	for _, m := range records {
		// The module tells the reader which component stores the record.
		m.Name = strings.TrimSuffix(m.Jar, "-"+version+".jar") + " " + m.Name
		catalog["record"] = append(catalog["record"], entry{name: m.Name, properties: []property{
			{"key", fmt.Sprint(m.Key)},
			{"versions", fmt.Sprintf("%d-%d", m.MinVersion, m.MaxVersion)},
		}})
	}
	return &release{version: version, files: files, apis: apis, records: records, catalog: catalog}, nil
}

var (
	// sentenceEnd also matches the HTML tags that separate paragraphs and list items.
	sentenceEnd = regexp.MustCompile(`(\.) +([A-Z])|</?(?:p|br|li|ul|ol) ?/?>`)
	// inlineTag names its tags, because a description may have a placeholder such as <listener>.
	inlineTag = regexp.MustCompile(`</?(?:a|b|i|em|code|pre|strong)(?: [^>]*)?>`)
)

// splitSentences returns the sentences of an HTML description as plain text.
func splitSentences(html string) []string {
	text := inlineTag.ReplaceAllString(html, "")
	var sentences []string
	for line := range strings.Lines(sentenceEnd.ReplaceAllString(text, "$1\n$2")) {
		words := strings.Fields(line)
		if len(words) > 0 {
			sentences = append(sentences, strings.Join(words, " "))
		}
	}
	return sentences
}
