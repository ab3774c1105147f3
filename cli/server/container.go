package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/broker"
)

// Paths in the container image. They match the apache/kafka image.
const (
	containerConfigFile = "/mnt/shared/config/server.properties"
	containerSecretsDir = "/etc/kafka/secrets" //nolint:gosec // a path, not a credential
	containerDataDir    = "/var/lib/kafka/data"
)

// containerClusterID is the default cluster ID of the apache/kafka image.
const containerClusterID = "5L6g3nShT-eMCtK--X86sw"

// containerCommand returns the container image's entry point. It replaces the startup scripts of
// the apache/kafka image and supports the extra environment variables of the Confluent, Bitnami and
// wurstmeister images.
func containerCommand(version string) *cobra.Command {
	s := serverFlags{version: version}
	cmd := &cobra.Command{
		Use:   "container [VARIABLE=VALUE…]",
		Short: "Run a broker in a container, configured by " + containerConfigFile + ", KAFKA_* variables and arguments (highest precedence)",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, a := range args {
				if !strings.Contains(a, "=") {
					return fmt.Errorf("argument %q is not of the form VARIABLE=VALUE", a)
				}
			}
			if s.environ, err = resolveSecretFiles(append(os.Environ(), args...), containerSecretsDir); err != nil {
				return err
			}
			s.applyContainerDefaults()
			if !cmd.Flags().Changed("data-dir") {
				mounts, _ := os.ReadFile("/proc/self/mountinfo")
				s.dataDir, s.usesFallbackDataDir = findFallbackDataDir(containerDataDir, fallbackDataDirs(), string(mounts))
			}
			return s.run(cmd.Context(), cmd.OutOrStdout(), false)
		},
	}
	s.register(cmd)
	cmd.Flags().Lookup("data-dir").DefValue, s.dataDir = containerDataDir, containerDataDir
	return cmd
}

// applyContainerDefaults sets the image's default config file, listener, cluster ID and HTTP
// address.
func (s *serverFlags) applyContainerDefaults() {
	if _, err := os.Stat(containerConfigFile); s.config == "" && err == nil {
		s.config = containerConfigFile
	}
	// With advertised.listeners unset, the broker advertises a reachable address to each client.
	s.defaults = map[string]string{"listeners": "PLAINTEXT://:9092"}
	s.defaultClusterID, s.defaultHTTP = containerClusterID, ":8080"
}

// lookupEnv returns the value of name in environ, or "" if it is unset. The last assignment wins,
// as in a shell.
func lookupEnv(environ []string, name string) string {
	for i := len(environ) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(environ[i], name+"="); ok {
			return value
		}
	}
	return ""
}

// resolveSecretFiles replaces the KAFKA_SSL_*_FILENAME and *_CREDENTIALS variables, which name
// files in dir, with the corresponding *_LOCATION paths and *_PASSWORD values.
func resolveSecretFiles(environ []string, dir string) ([]string, error) {
	if strings.Contains(lookupEnv(environ, "KAFKA_ADVERTISED_LISTENERS"), "SSL://") && !strings.Contains(strings.Join(environ, "\n"), "SSL_KEYSTORE_") {
		return nil, errors.New("KAFKA_SSL_KEYSTORE_FILENAME environment variable not set")
	}
	resolved := make([]string, 0, len(environ))
	for _, kv := range environ {
		name, file, _ := strings.Cut(kv, "=")
		target, isFile := secretTargetVariable(name)
		if !isFile || file == "" {
			resolved = append(resolved, kv)
			continue
		}
		value := filepath.Join(dir, file)
		content, err := os.ReadFile(value)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s file does not exist (set by %s)", value, name)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if strings.HasSuffix(target, "_PASSWORD") {
			value = strings.TrimRight(string(content), "\r\n")
		}
		resolved = append(resolved, target+"="+value)
	}
	return resolved, nil
}

// secretTargetVariable maps a *_FILENAME or *_CREDENTIALS variable to the *_LOCATION or *_PASSWORD
// variable that replaces it.
func secretTargetVariable(name string) (target string, ok bool) {
	switch name {
	case "KAFKA_SSL_KEYSTORE_FILENAME":
		return "KAFKA_SSL_KEYSTORE_LOCATION", true
	case "KAFKA_SSL_TRUSTSTORE_FILENAME":
		return "KAFKA_SSL_TRUSTSTORE_LOCATION", true
	case "KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_SSL_KEYSTORE_CREDENTIALS", "KAFKA_SSL_TRUSTSTORE_CREDENTIALS":
		return strings.TrimSuffix(name, "_CREDENTIALS") + "_PASSWORD", true
	}
	return "", false
}

// parseInitialTopics parses KAFKA_CREATE_TOPICS, a comma-separated list of
// name:partitions:replicas[:cleanup.policy].
func parseInitialTopics(text string) (topics []broker.Topic, err error) {
	for entry := range strings.SplitSeq(text, ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" {
			continue
		}
		f := strings.Split(entry, ":")
		t := broker.Topic{Name: f[0], Partitions: -1, Replicas: -1}
		if len(f) > 1 {
			n, err := strconv.ParseInt(f[1], 10, 32)
			if err != nil {
				return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q: invalid partition count %q", entry, f[1])
			}
			t.Partitions = int32(n)
		}
		if len(f) > 2 {
			n, err := strconv.ParseInt(f[2], 10, 16)
			if err != nil {
				return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q: invalid replication factor %q", entry, f[2])
			}
			t.Replicas = int16(n)
		}
		if len(f) > 3 {
			t.Configs = map[string]string{"cleanup.policy": f[3]}
		}
		if len(f) > 4 {
			return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q: expected name:partitions:replicas:cleanup.policy", entry)
		}
		topics = append(topics, t)
	}
	return topics, nil
}
