package layout

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/javaprops"
	"minikafka/internal/lib/kafkauuid"
	"minikafka/internal/lib/vfs"
)

// Names of the files that identify a log directory and a partition.
const (
	MetaPropertiesFile    = "meta.properties"
	PartitionMetadataFile = "partition.metadata"
	CleanShutdownFile     = ".kafka_cleanshutdown"
)

// ErrMalformedFile means that meta.properties, partition.metadata or the clean shutdown file cannot
// be parsed.
var ErrMalformedFile = errors.New("malformed file")

// ErrZooKeeperMode means that a broker in ZooKeeper mode wrote the directory.
var ErrZooKeeperMode = errors.New("written by a broker in ZooKeeper mode, which is not supported, as in " +
	"Apache Kafka 4: the topics are defined in ZooKeeper, not in this directory. Nothing was changed. " +
	"To keep the data, start the previous broker again and migrate it to KRaft with Apache Kafka 3.9, or copy " +
	"its topics with MirrorMaker 2. To start without the data, use an empty directory or volume")

// MetaProperties is the content of meta.properties (version 1). If DirectoryID is zero, startup
// generates one.
type MetaProperties struct {
	ClusterID   string
	NodeID      int32
	DirectoryID UUID
}

// ReadMetaProperties reads meta.properties in dir. It returns fs.ErrNotExist if the file is
// missing, ErrZooKeeperMode for version 0, and ErrMalformedFile for invalid fields.
func ReadMetaProperties(fsys vfs.FS, dir string) (MetaProperties, error) {
	parse := func(data []byte) (MetaProperties, error) { return ParseMetaProperties(string(data)) }
	return ParseFile(fsys, filepath.Join(dir, MetaPropertiesFile), parse)
}

// ParseMetaProperties parses the content of meta.properties. It returns ErrZooKeeperMode for
// version 0, and ErrMalformedFile for invalid fields.
func ParseMetaProperties(text string) (MetaProperties, error) {
	p, err := javaprops.Parse([]byte(text))
	if err != nil {
		return MetaProperties{}, fmt.Errorf("%w: %w", ErrMalformedFile, err)
	}
	// A KRaft file whose version is corrupt has no broker.id. Kafka treats a missing version as 0.
	isVersion0 := p["version"] == "0" || p["version"] == ""
	if isVersion0 && p["broker.id"] != "" {
		return MetaProperties{}, ErrZooKeeperMode
	}
	if p["version"] != "1" {
		return MetaProperties{}, fmt.Errorf("%w: unsupported version %q, want 1", ErrMalformedFile, p["version"])
	}
	node, err := strconv.ParseInt(p["node.id"], 10, 32)
	if err != nil || node < 0 || p["cluster.id"] == "" {
		return MetaProperties{}, fmt.Errorf("%w: missing or invalid cluster.id (%q) or node.id (%q)",
			ErrMalformedFile, p["cluster.id"], p["node.id"])
	}
	m := MetaProperties{ClusterID: p["cluster.id"], NodeID: int32(node)}
	if id := p["directory.id"]; id != "" {
		m.DirectoryID, err = ParseUUID(id)
		if err != nil {
			return MetaProperties{}, fmt.Errorf("directory.id: %w", err)
		}
	}
	return m, nil
}

// Write replaces meta.properties in dir, which the caller must then sync. now is used for the date
// comment that java.util.Properties writes.
func (m MetaProperties) Write(fsys vfs.FS, dir string, now time.Time) error {
	header := "#\n#" + now.UTC().Format("Mon Jan 02 15:04:05 MST 2006") + "\n"
	return ReplaceFile(fsys, filepath.Join(dir, MetaPropertiesFile), []byte(header+m.Format()))
}

// Format returns the properties as lines of text, without the date comment.
func (m MetaProperties) Format() string {
	return fmt.Sprintf("cluster.id=%s\ndirectory.id=%s\nnode.id=%d\nversion=1\n",
		escapeProperty(m.ClusterID), FormatUUID(m.DirectoryID), m.NodeID)
}

func escapeProperty(s string) string {
	return strings.NewReplacer(`\`, `\\`, "=", `\=`, ":", `\:`, "#", `\#`, "!", `\!`, "\n", `\n`, "\r", `\r`, "\t",
		`\t`).Replace(s)
}

// UUID is a topic ID or directory ID.
type UUID = [16]byte

// FormatUUID returns Kafka's string form of a UUID: 22 characters of unpadded base64url.
func FormatUUID(id UUID) string { return kafkauuid.Format(id) }

// ParseUUID parses the output of FormatUUID or returns ErrMalformedFile. Like Java, it accepts
// padding.
func ParseUUID(s string) (UUID, error) {
	id, err := kafkauuid.Parse(strings.TrimRight(s, "="))
	if err != nil {
		return UUID{}, fmt.Errorf("%w: invalid UUID %q", ErrMalformedFile, s)
	}
	return id, nil
}

var metadataSeparator = regexp.MustCompile(`:\s+`)

// ReadPartitionMetadata returns the topic ID from partition.metadata in dir. It returns
// fs.ErrNotExist if the file is missing, and ErrMalformedFile if it is invalid or the ID is zero.
func ReadPartitionMetadata(fsys vfs.FS, dir string) (UUID, error) {
	parse := func(data []byte) (UUID, error) { return parsePartitionMetadata(string(data)) }
	return ParseFile(fsys, filepath.Join(dir, PartitionMetadataFile), parse)
}

func parsePartitionMetadata(text string) (UUID, error) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	if len(lines) < 2 {
		return UUID{}, fmt.Errorf("%w: expected 2 lines, found %d", ErrMalformedFile, len(lines))
	}
	version := metadataSeparator.Split(lines[0], -1)
	topic := metadataSeparator.Split(lines[1], -1)
	hasVersion := len(version) == 2 && version[0] == "version"
	hasTopicID := len(topic) == 2 && topic[0] == "topic_id"
	if !hasVersion || !hasTopicID {
		return UUID{}, fmt.Errorf("%w: expected a version line and a topic_id line, found %q", ErrMalformedFile, text)
	}
	if v, err := strconv.Atoi(version[1]); err != nil || v < 0 {
		return UUID{}, fmt.Errorf("%w: invalid version %q", ErrMalformedFile, version[1])
	}
	id, err := ParseUUID(topic[1])
	if err != nil {
		return UUID{}, err
	}
	if id == (UUID{}) {
		return UUID{}, fmt.Errorf("%w: topic id is zero", ErrMalformedFile)
	}
	return id, nil
}

// WritePartitionMetadata durably writes the topic ID. It must precede the log's first flush.
func WritePartitionMetadata(fsys vfs.FS, dir string, topicID UUID) error {
	return WriteAtomic(
		fsys, filepath.Join(dir, PartitionMetadataFile), []byte("version: 0\ntopic_id: "+FormatUUID(topicID)),
	)
}

// CleanShutdownMarker is the content of CleanShutdownFile. The field names are part of the format.
type CleanShutdownMarker struct {
	Version     int64 `json:"version"`
	BrokerEpoch int64 `json:"brokerEpoch"` // -1 if unknown.
	// UnconfirmedLogs holds the sorted directory names of the logs for which Condition.EndUnconfirmed was true.
	// Apache Kafka does not know this field.
	UnconfirmedLogs []string `json:"unconfirmedLogs,omitempty"`
}

// ReadCleanShutdown reports whether dir has a clean shutdown marker. The broker epoch is -1 if the marker
// is missing or malformed.
func ReadCleanShutdown(fsys vfs.FS, dir string) (present bool, marker CleanShutdownMarker, err error) {
	unknown := CleanShutdownMarker{Version: -1, BrokerEpoch: -1}
	data, err := fsys.ReadFile(filepath.Join(dir, CleanShutdownFile))
	if errors.Is(err, fs.ErrNotExist) || vfs.IsUnreadable(err) {
		return false, unknown, nil
	}
	if err != nil {
		return false, unknown, err
	}
	marker = unknown
	isValid := json.Unmarshal(data, &marker) == nil && marker.Version == 0
	if !isValid {
		marker = unknown
	}
	return true, marker, nil
}

// WriteCleanShutdown writes the clean shutdown marker in dir.
func WriteCleanShutdown(fsys vfs.FS, dir string, brokerEpoch int64, unconfirmedLogs ...string) error {
	data, err := json.Marshal(CleanShutdownMarker{BrokerEpoch: brokerEpoch, UnconfirmedLogs: unconfirmedLogs})
	if err != nil {
		return err
	}
	return WriteAtomic(fsys, filepath.Join(dir, CleanShutdownFile), data)
}

// RemoveCleanShutdown durably removes the clean shutdown marker. Startup calls it before modifying
// any log.
func RemoveCleanShutdown(fsys vfs.FS, dir string) error {
	if err := fsys.Remove(filepath.Join(dir, CleanShutdownFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsys.SyncDir(dir)
}
