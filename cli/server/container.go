package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/textfile"
)

// Paths in the container image. They match the apache/kafka image.
const (
	containerConfigFile = "/mnt/shared/config/server.properties"
	containerSecretsDir = "/etc/kafka/secrets" //nolint:gosec // a path, not a credential
	containerDataDir    = "/var/lib/kafka/data"
	bashPath            = "/usr/lib/minikafka/bash" // Bash emulates sh when argv[0] is "sh".
)

// containerConsolePort is the HTTP port inside the container. The documentation publishes it as consolePort.
const containerConsolePort = 8080

// containerClusterID is the default cluster ID of the apache/kafka image.
const containerClusterID = "5L6g3nShT-eMCtK--X86sw"

// containerCommand returns the container image's entry point. It replaces the startup scripts of
// the apache/kafka image and supports the extra environment variables of the Confluent, Bitnami,
// Debezium and wurstmeister images, and the configuration of Redpanda's.
func containerCommand(version string) *cobra.Command {
	s := serverFlags{version: version}
	cmd := &cobra.Command{
		Use:     "container [VARIABLE=VALUE…]",
		Short:   "Run a broker in a container",
		Example: "minikafka container KAFKA_NUM_PARTITIONS=3",
		Long: `Run a broker configured by a mounted server.properties, KAFKA_* variables and arguments, in rising
precedence. The image's --help lists further variables, such as MINIKAFKA_HOST_PORT.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, a := range args {
				if !strings.Contains(a, "=") {
					return fmt.Errorf("argument %q is not of the form VARIABLE=VALUE", a)
				}
			}
			if err := s.prepareContainer(cmd.Flags(), args); err != nil {
				return err
			}
			return s.run(cmd.Context(), cmd.OutOrStdout(), false)
		},
	}
	s.register(cmd)
	cmd.Flags().Lookup("data-dir").DefValue, s.dataDir = containerDataDir, containerDataDir
	return cmd
}

// prepareContainer selects the config file, data directory and log level from the container's mounts
// and environment. Flags take precedence. assignments holds additional VARIABLE=VALUE pairs.
func (s *serverFlags) prepareContainer(flags *pflag.FlagSet, assignments []string) (err error) {
	s.environ, err = resolveSecretFiles(append(s.environ, assignments...), containerSecretsDir)
	if err != nil {
		return err
	}
	s.applyContainerDefaults()
	if err := s.readTLSVariable(); err != nil {
		return err
	}
	mountInfo, _ := os.ReadFile("/proc/self/mountinfo")
	s.mounts = parseMounts(string(mountInfo))
	if err := s.prepareRedpanda(); err != nil {
		return err
	}
	s.config = cmp.Or(s.config, lookupEnv(s.environ, configFileEnv))
	if s.config == "" {
		s.config, err = findConfigFile(configFileCandidates("", s.mounts))
		if err != nil {
			return err
		}
	}
	if !flags.Changed("data-dir") {
		s.dataDir, s.usesFallbackDataDir = findFallbackDataDir(containerDataDir, fallbackDataDirs(), s.mounts)
	}
	if !flags.Changed("log-level") {
		level, err := log4jLevel(s.environ)
		if s.redpanda != nil {
			level = cmp.Or(level, s.redpanda.LogLevel)
		}
		s.logLevel = cmp.Or(level, s.logLevel)
		return err
	}
	return nil
}

// runsInImage reports whether this process runs in the Mini Kafka container image.
func runsInImage() bool {
	_, err := os.Stat(bashPath)
	return err == nil
}

// translateImageEnv applies the variables of other Kafka images to sources, if s runs in a container.
func (s *serverFlags) translateImageEnv(sources *config.Sources) error {
	if !s.inContainer {
		return nil
	}
	if s.redpanda != nil {
		// Later lines win, so nothing that the user wrote in Kafka's terms is overridden.
		sources.File = append(s.redpanda.Properties(), sources.File...)
		sources.MayLackThirdBroker = s.redpanda.MayLackThirdBroker
	}
	e := newImageEnv("", s.environ)
	if err := e.translate(context.Background(), sources.File, sources.Overrides); err != nil {
		return err
	}
	if sources.Needed == nil { // The health check also runs on hosts, whose variables may be unrelated.
		if err := e.checkVariableNames(); err != nil {
			return err
		}
	}
	s.environ, s.published = e.environ(), e.published
	maps.Copy(e.passwords, s.passwords) // Those of --user take precedence.
	s.passwords = e.passwords
	sources.Environ, sources.Overrides = s.environ, append(slices.Clone(sources.Overrides), e.overrides()...)
	if props, _ := config.ParseProperties(sources.File); len(props) == 0 {
		sources.File = nil // The image's placeholder file must not disable the image's defaults.
	}
	s.usesImageDefaults = lacksFileAndQuorum(sources)
	return nil
}

// lacksFileAndQuorum reports whether there is no config file, and neither a variable nor a flag
// configures a quorum.
func lacksFileAndQuorum(sources *config.Sources) bool {
	explicit := config.PropertiesFromEnv(sources.Environ)
	for _, override := range sources.Overrides {
		name, value, _ := strings.Cut(override, "=")
		explicit[strings.TrimSpace(name)] = value
	}
	hasQuorum := explicit["controller.quorum.voters"] != "" || explicit["controller.quorum.bootstrap.servers"] != ""
	return sources.File == nil && !hasQuorum
}

// logContainerMounts reports which of the mounted config files and volumes the broker uses.
func (s *serverFlags) logContainerMounts(log *slog.Logger, v *config.Values) {
	if s.inContainer && s.config != "" {
		log.Info("using config file", "path", s.config)
	}
	dirs := config.Get(v, config.LogDirs)
	if s.usesFallbackDataDir && slices.Equal(dirs, []string{s.dataDir}) {
		log.Info(
			"using another Kafka image's data directory because "+containerDataDir+
				" is empty; set KAFKA_LOG_DIRS to override",
			"dir", s.dataDir)
	}
	metadataDir, _ := v.Raw("metadata.log.dir")
	for _, volume := range unusedDataVolumes(s.mounts, append(slices.Clone(dirs), metadataDir)) {
		log.Warn("mounted volume receives no data; set KAFKA_LOG_DIRS to a directory on it",
			"volume", volume, "logDirs", dirs)
	}
}

// applyContainerDefaults sets the image's default listener, cluster ID and HTTP address.
func (s *serverFlags) applyContainerDefaults() {
	s.inContainer = true
	// With advertised.listeners unset, the broker advertises a reachable address to each client.
	s.defaults = map[string]string{"listeners": "PLAINTEXT://:9092"}
	s.defaultClusterID = containerClusterID
	s.defaultHTTP = ":" + strconv.Itoa(containerConsolePort)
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
	pattern := regexp.MustCompile(`^(KAFKA_SSL_(?:KEY|KEYSTORE|TRUSTSTORE))_(FILENAME|CREDENTIALS)$`)
	resolved := make([]string, 0, len(environ))
	for _, kv := range environ {
		name, file, _ := strings.Cut(kv, "=")
		match := pattern.FindStringSubmatch(name)
		if match == nil || file == "" {
			resolved = append(resolved, kv)
			continue
		}
		value := filepath.Join(dir, file)
		if _, err := os.Stat(value); err != nil && filepath.IsAbs(file) {
			value = file
		}
		content, err := textfile.ReadBytes(value, textfile.MaxConfigBytes)
		isPassword := match[2] == "CREDENTIALS"
		if err == nil && isPassword {
			content, err = textfile.Decode(value, content)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s file does not exist (set by %s)", value, name)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		target := match[1] + "_LOCATION"
		if isPassword {
			target = match[1] + "_PASSWORD"
			value = strings.TrimRight(string(content), "\r\n")
		}
		resolved = append(resolved, target+"="+value)
	}
	return resolved, nil
}

// parseInitialTopics parses a comma-separated list of name[:partitions[:replicas[:cleanup.policy]]].
// source names the flag or variable in errors.
func parseInitialTopics(source, text string) (topics []broker.Topic, err error) {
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
				return nil, fmt.Errorf("%s: %q: invalid partition count %q", source, entry, f[1])
			}
			t.Partitions = int32(n)
		}
		if len(f) > 2 {
			n, err := strconv.ParseInt(f[2], 10, 16)
			if err != nil {
				return nil, fmt.Errorf("%s: %q: invalid replication factor %q", source, entry, f[2])
			}
			t.Replicas = int16(n)
		}
		if len(f) > 3 {
			t.Configs = map[string]string{"cleanup.policy": f[3]}
		}
		if len(f) > 4 {
			return nil, fmt.Errorf("%s: %q: expected name:partitions:replicas:cleanup.policy", source, entry)
		}
		topics = append(topics, t)
	}
	return topics, nil
}
