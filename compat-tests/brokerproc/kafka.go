package brokerproc

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// kafkaJars is the cache subdirectory with the jars of the reference Apache Kafka version.
const kafkaJars = "broker-4.4.0"

// NewKafka configures and formats an Apache Kafka node in dir without starting it. Later properties
// override earlier ones. A controller is formatted with --standalone unless
// controller.quorum.voters is set, because kafka-storage rejects that combination.
func NewKafka(dir, clusterID string, properties ...string) (*Broker, error) {
	static := slices.ContainsFunc(properties, func(p string) bool { return strings.HasPrefix(p, "controller.quorum.voters=") })
	if static || slices.Contains(properties, "process.roles=broker") {
		return newKafka(dir, clusterID, nil, properties)
	}
	return newKafka(dir, clusterID, []string{"--standalone"}, properties)
}

// NewKafkaController is like NewKafka for a member of a multi-voter quorum. initialControllers is a
// comma-separated list of id@host:port:directory.id.
func NewKafkaController(dir, clusterID, initialControllers string, properties ...string) (*Broker, error) {
	return newKafka(dir, clusterID, []string{"--initial-controllers", initialControllers}, properties)
}

// NewJoiningKafka is like NewKafka for a controller that automatically joins an existing quorum.
func NewJoiningKafka(dir, clusterID string, properties ...string) (*Broker, error) {
	return newKafka(dir, clusterID, []string{"--no-initial-controllers"}, append(slices.Clone(properties), "controller.quorum.auto.join.enable=true"))
}

func newKafka(dir, clusterID string, formatFlags, properties []string) (*Broker, error) {
	if err := FetchKafka(); err != nil {
		return nil, err
	}
	b, err := New(dir, append([]string{"controller.listener.names=CONTROLLER"}, properties...)...)
	if err != nil {
		return nil, err
	}
	b.SwitchToKafka()
	format := append([]string{"format", "-t", clusterID, "-c", filepath.Join(dir, "server.properties")}, formatFlags...)
	if out, err := KafkaJava(kafkaJars, "256m", "kafka.tools.StorageTool", format...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("kafka-storage format: %w\n%s", err, out)
	}
	return b, nil
}

// SwitchToKafka makes the next Run start Apache Kafka with the same properties and directories. As
// in the apache-kafka script, KAFKA_HEAP sets the heap size and KAFKA_TIER the highest JIT tier.
func (b *Broker) SwitchToKafka() {
	b.command = KafkaJava(kafkaJars, cmp.Or(os.Getenv("KAFKA_HEAP"), "512m"), "kafka.Kafka", filepath.Join(b.Dir, "server.properties")).Args
}

// FetchKafka downloads the Apache Kafka jars unless they are cached.
var FetchKafka = sync.OnceValue(func() error {
	out, err := exec.Command(filepath.Join(CompatTestsDir(), "apache-kafka"), "fetch").CombinedOutput()
	if err != nil {
		return fmt.Errorf("apache-kafka fetch: %w\n%s", err, out)
	}
	return nil
})

// CompatTestsDir returns the absolute path of the compat-tests directory. It searches upward from
// the working directory, because -trimpath removes source paths from the binary, and panics if the
// working directory is outside the repository.
func CompatTestsDir() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		candidate := filepath.Join(dir, "compat-tests")
		if _, err := os.Stat(filepath.Join(candidate, "go.mod")); err == nil {
			return candidate
		}
	}
	panic("brokerproc: the working directory is outside the repository")
}

// KafkaJava returns a command that runs an Apache Kafka main class. jars is a cache subdirectory
// populated by `apache-kafka fetch`.
func KafkaJava(jars, heap, class string, args ...string) *exec.Cmd {
	cache := os.Getenv("KAFKA_CACHE")
	if cache == "" {
		cache = filepath.Join(CompatTestsDir(), ".cache")
	}
	return exec.Command("java", append([]string{
		"-Xmx" + heap, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=" + cmp.Or(os.Getenv("KAFKA_TIER"), "1"),
		"-Dlog4j2.configurationFile=" + filepath.Join(CompatTestsDir(), "kafka", "log4j2.properties"),
		"-Dkafka.log.level=" + cmp.Or(os.Getenv("KAFKA_LOG_LEVEL"), "warn"),
		"-cp", filepath.Join(cache, jars, "*"), class,
	}, args...)...)
}
