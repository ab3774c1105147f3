package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/optionalfile"
)

// configFileEnv names the variable that selects the config file in a container.
const configFileEnv = "MINIKAFKA_CONFIG"

// mount is an entry of /proc/self/mountinfo.
type mount struct {
	path     string
	readOnly bool
	// anonymous is true for a volume that the container runtime created for the image's VOLUME
	// instruction, as opposed to one that the user mounted.
	anonymous bool
	// isTmpfs is true for a tmpfs that ends with the container. A directory of the host's tmpfs outlives it.
	isTmpfs bool
}

// parseMounts parses the content of /proc/self/mountinfo.
func parseMounts(text string) (mounts []mount) {
	anonymousVolumePattern := regexp.MustCompile(`/volumes/[0-9a-f]{64}(/_data)?$`)
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 5 {
			mounts = append(mounts, mount{
				path:      f[4],
				readOnly:  strings.HasPrefix(f[5], "ro"),
				anonymous: anonymousVolumePattern.MatchString(f[3]),
				isTmpfs:   f[3] == "/" && strings.Contains(line, " - tmpfs "),
			})
		}
	}
	return mounts
}

// hasUserVolume reports whether the user mounted a writable volume at one of the paths.
func hasUserVolume(mounts []mount, paths ...string) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool {
		return !m.readOnly && !m.anonymous && slices.Contains(paths, m.path)
	})
}

// isOnUserVolume reports whether logDir is on a writable volume that the user mounted. A tmpfs counts only
// at logDir or at a data path, where the user has chosen it for the records.
func isOnUserVolume(mounts []mount, logDir string) bool {
	logDir, _ = filepath.Abs(logDir)
	for dir := logDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if slices.ContainsFunc(mounts, func(m mount) bool { return m.path == dir }) {
			isForRecords := dir == logDir || slices.Contains(dataPaths(), dir)
			return hasUserVolume(mounts, dir) && (isForRecords || !hasTmpfs(mounts, dir))
		}
	}
	return false
}

func hasTmpfs(mounts []mount, dir string) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool { return m.isTmpfs && m.path == dir })
}

// dataPaths returns the paths at which this image and others keep their data.
func dataPaths() []string { return append(slices.Concat(fallbackDataDirs()...), containerDataDir) }

// fallbackDataDirs returns the data directories of other Kafka images. Each entry lists the data
// directory, followed by any other mount point that may contain it.
func fallbackDataDirs() [][]string {
	return [][]string{
		{"/tmp/kraft-combined-logs"}, {"/tmp/kafka-logs"}, {"/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"},
		{"/kafka/kafka-logs", "/kafka"}, {"/kafka/data"}, {"/opt/kafka/data"},
		// The image's anonymous volume hides the data subdirectory of a volume at /var/lib/kafka.
		{"/var/lib/kafka/kafka-logs", "/var/lib/kafka"},
		redpandaVolumes(),
	}
}

// findFallbackDataDir supports users who switch from another Kafka image. If defaultDir is empty,
// it returns the first fallback directory that is formatted or, unless the user also mounted
// defaultDir, on a volume. Otherwise it returns defaultDir.
func findFallbackDataDir(defaultDir string, fallbacks [][]string, mounts []mount) (dir string, found bool) {
	entries, err := os.ReadDir(defaultDir)
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	if isUnreadable || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return defaultDir, false
	}
	for _, paths := range fallbacks {
		if i := slices.IndexFunc(paths, isFormatted); i >= 0 {
			return paths[i], true
		}
	}
	// Debezium's image appends /NODE_ID to the directory, and wurstmeister's appends -HOSTNAME.
	for _, paths := range fallbacks {
		for _, suffix := range []string{"/[0-9]*/", "-*/"} {
			if found, _ := filepath.Glob(paths[0] + suffix + metaPropertiesFile); len(found) > 0 {
				return filepath.Dir(found[0]), true
			}
		}
	}
	for _, paths := range fallbacks {
		if hasUserVolume(mounts, paths...) && !hasUserVolume(mounts, defaultDir) {
			return paths[0], true
		}
	}
	return defaultDir, false
}

// unusedDataVolumes returns the volumes at well-known data paths that contain none of dirs. It omits a
// tmpfs, which promises no persistence.
func unusedDataVolumes(mounts []mount, dirs []string) (unused []string) {
	for _, volume := range dataPaths() {
		contains := func(dir string) bool { return strings.HasPrefix(path.Clean(dir)+"/", volume+"/") }
		if hasUserVolume(mounts, volume) && !hasTmpfs(mounts, volume) && !slices.ContainsFunc(dirs, contains) {
			unused = append(unused, volume)
		}
	}
	return unused
}

// checkDataVolumes returns an error if the broker would format one of dirs in the container, although the user has
// mounted a volume for the data.
func checkDataVolumes(mounts []mount, dirs []string, log *slog.Logger) error {
	unused := unusedDataVolumes(mounts, dirs)
	for _, dir := range dirs {
		if len(unused) == 0 || isOnUserVolume(mounts, dir) {
			continue
		}
		if !isFormatted(dir) {
			return fmt.Errorf("log directory %s is on no volume, so its records would be lost with the container, "+
				"and the volume at %s would stay unused; set KAFKA_LOG_DIRS=%[2]s, or remove that volume", dir,
				unused[0])
		}
		// Stopping the node would not save the records that it already has.
		log.Warn("log directory is on no volume, and the mounted volume receives no data; "+
			"copy the directory there, and set KAFKA_LOG_DIRS", "dir", dir, "volume", unused[0])
	}
	return nil
}

// configFileCandidates returns the paths at which Kafka images read server.properties, followed by
// any other mounted file of that name.
func configFileCandidates(root string, mounts []mount) (paths []string) {
	for _, dir := range []string{
		path.Dir(containerConfigFile), "/bitnami/kafka/config", "/opt/bitnami/kafka/config", "/opt/bitnami/kafka/conf",
		"/opt/kafka/config", "/etc/kafka", "/etc/kafka/docker",
	} {
		paths = append(paths, root+dir+"/server.properties", root+dir+"/kraft/server.properties")
	}
	paths = append(paths, root+"/etc/kafka/kafka.properties")
	for _, m := range mounts {
		if path.Base(m.path) == "server.properties" {
			paths = append(paths, m.path)
		}
	}
	return paths
}

// findConfigFile returns the candidate that sets at least one config, or "" if there is none. The
// image's own files contain only comments. An unreadable candidate, or two with different content,
// is an error: skipping either could start the broker without its security configs.
func findConfigFile(candidates []string) (found string, err error) {
	var foundContent []byte
	for _, candidate := range candidates {
		content, exists, err := optionalfile.Read(candidate)
		if !exists {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("failed to read the config file: %w; it must be a file that user %d can read",
				err, os.Getuid())
		}
		switch props, err := config.ParseProperties(content); {
		case err != nil:
			return "", fmt.Errorf("%s: %w", candidate, err)
		case len(props) == 0:
		case found == "":
			found, foundContent = candidate, content
		case !bytes.Equal(content, foundContent):
			return "", fmt.Errorf(
				"found two config files, %s and %s; remove one, or set %s to the path of the file to use",
				found, candidate, configFileEnv)
		}
	}
	return found, nil
}
