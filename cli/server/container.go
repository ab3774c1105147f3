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

// Places in Apache Kafka's image, which are the same in ours.
const (
	containerConfig = "/mnt/shared/config/server.properties"
	containerFiles  = "/etc/kafka/secrets"
	containerData   = "/var/lib/kafka/data"
)

// containerClusterID is what every cluster of Apache Kafka's image has that is given no other.
const containerClusterID = "5L6g3nShT-eMCtK--X86sw"

// containerCommand is the broker of the image. What Apache Kafka's image does with scripts before the broker starts, and what
// those of Confluent, Bitnami and wurstmeister have beside it, is done here.
func containerCommand(version string) *cobra.Command {
	s := serverFlags{version: version}
	cmd := &cobra.Command{
		Use:   "container [VARIABLE=VALUE…]",
		Short: "Run a broker as a container: " + containerConfig + ", then KAFKA_* environment, then arguments",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, a := range args {
				if !strings.Contains(a, "=") {
					return fmt.Errorf("argument %q is not of the form VARIABLE=VALUE", a)
				}
			}
			if s.environ, err = withSecrets(append(os.Environ(), args...), containerFiles); err != nil {
				return err
			}
			s.inContainer()
			if !cmd.Flags().Changed("data-dir") {
				mounts, _ := os.ReadFile("/proc/self/mountinfo")
				s.dataDir, s.dataOfOthers = dataOfOthers(containerData, otherImages(), string(mounts))
			}
			return s.run(cmd.Context(), cmd.OutOrStdout(), false)
		},
	}
	s.register(cmd)
	cmd.Flags().Lookup("data-dir").DefValue, s.dataDir = containerData, containerData
	return cmd
}

// inContainer is where the image's broker looks, and what it begins with.
func (s *serverFlags) inContainer() {
	if _, err := os.Stat(containerConfig); s.config == "" && err == nil {
		s.config = containerConfig
	}
	// Without advertised.listeners each client is told the address that it can reach.
	s.defaults = map[string]string{"listeners": "PLAINTEXT://:9092"}
	s.defaultClusterID, s.defaultHTTP = containerClusterID, ":8080"
}

// variable is the last value of an environment variable, as a shell that exports them in turn has it.
func variable(environ []string, name string) string {
	for i := len(environ) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(environ[i], name+"="); ok {
			return value
		}
	}
	return ""
}

// withSecrets adds what the image's variables with names of files in dir stand for: where a key store is, and the passwords
// that the _CREDENTIALS files hold.
func withSecrets(environ []string, dir string) ([]string, error) {
	if strings.Contains(variable(environ, "KAFKA_ADVERTISED_LISTENERS"), "SSL://") && !strings.Contains(strings.Join(environ, "\n"), "SSL_KEYSTORE_") {
		return nil, errors.New("KAFKA_SSL_KEYSTORE_FILENAME environment variable not set")
	}
	kept := make([]string, 0, len(environ))
	for _, kv := range environ {
		name, file, _ := strings.Cut(kv, "=")
		wanted, isFile := secretVariable(name)
		if !isFile || file == "" {
			kept = append(kept, kv)
			continue
		}
		value := filepath.Join(dir, file)
		content, err := os.ReadFile(value)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s file does not exist: %s names it", value, name)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if strings.HasSuffix(wanted, "_PASSWORD") {
			value = strings.TrimRight(string(content), "\r\n")
		}
		kept = append(kept, wanted+"="+value)
	}
	return kept, nil
}

// secretVariable is the variable for what the file that name names holds.
func secretVariable(name string) (wanted string, ok bool) {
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

// firstTopics reads KAFKA_CREATE_TOPICS: name:partitions:replicas[:cleanup.policy], with commas between.
func firstTopics(text string) (topics []broker.Topic, err error) {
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
				return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q: %q is no number of partitions", entry, f[1])
			}
			t.Partitions = int32(n)
		}
		if len(f) > 2 {
			n, err := strconv.ParseInt(f[2], 10, 16)
			if err != nil {
				return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q: %q is no number of replicas", entry, f[2])
			}
			t.Replicas = int16(n)
		}
		if len(f) > 3 {
			t.Configs = map[string]string{"cleanup.policy": f[3]}
		}
		if len(f) > 4 {
			return nil, fmt.Errorf("KAFKA_CREATE_TOPICS: %q is not name:partitions:replicas:cleanup.policy", entry)
		}
		topics = append(topics, t)
	}
	return topics, nil
}
