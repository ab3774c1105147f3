package brokerproc

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// kafkaJars is the class path of the Apache Kafka that stands beside ours.
const kafkaJars = "broker-4.4.0"

// NewKafka prepares an Apache Kafka in dir without starting it: a node of the cluster with this id. Like New it takes
// server properties, of which the last one counts where one comes twice. A controller is the first of its cluster,
// unless controller.quorum.voters names them: kafka-storage refuses --standalone then.
func NewKafka(dir, clusterID string, properties ...string) (*Broker, error) {
	static := slices.ContainsFunc(properties, func(p string) bool { return strings.HasPrefix(p, "controller.quorum.voters=") })
	if static || slices.Contains(properties, "process.roles=broker") {
		return newKafka(dir, clusterID, nil, properties)
	}
	return newKafka(dir, clusterID, []string{"--standalone"}, properties)
}

// NewKafkaController is NewKafka for one of several controllers; initial names all: id@host:port:directory.id,…
func NewKafkaController(dir, clusterID, initial string, properties ...string) (*Broker, error) {
	return newKafka(dir, clusterID, []string{"--initial-controllers", initial}, properties)
}

// NewJoiningKafka is NewKafka for a controller that joins those that there are.
func NewJoiningKafka(dir, clusterID string, properties ...string) (*Broker, error) {
	return newKafka(dir, clusterID, []string{"--no-initial-controllers"}, append(slices.Clone(properties), "controller.quorum.auto.join.enable=true"))
}

func newKafka(dir, clusterID string, how, properties []string) (*Broker, error) {
	if err := FetchKafka(); err != nil {
		return nil, err
	}
	b, err := New(dir, append([]string{"controller.listener.names=CONTROLLER"}, properties...)...)
	if err != nil {
		return nil, err
	}
	b.BecomeKafka()
	format := append([]string{"format", "-t", clusterID, "-c", filepath.Join(dir, "server.properties")}, how...)
	if out, err := KafkaJava(kafkaJars, "256m", "kafka.tools.StorageTool", format...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("kafka-storage format: %w\n%s", err, out)
	}
	return b, nil
}

// BecomeKafka has the next start be Apache Kafka's, with the same properties and directories. KAFKA_HEAP and KAFKA_TIER
// are its heap and its highest compiler, as for the script apache-kafka.
func (b *Broker) BecomeKafka() {
	b.command = KafkaJava(kafkaJars, cmp.Or(os.Getenv("KAFKA_HEAP"), "512m"), "kafka.Kafka", filepath.Join(b.Dir, "server.properties")).Args
}

// FetchKafka gets the jars when they are not there.
var FetchKafka = sync.OnceValue(func() error {
	out, err := exec.Command(filepath.Join(root(), "apache-kafka"), "fetch").CombinedOutput()
	if err != nil {
		return fmt.Errorf("apache-kafka fetch: %w\n%s", err, out)
	}
	return nil
})

// root is the folder of all compatibility tests.
func root() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Dir(filepath.Dir(file))
}

// KafkaJava is a class of Kafka's; jars is one of the class paths that `apache-kafka fetch` gets.
func KafkaJava(jars, heap, class string, args ...string) *exec.Cmd {
	cache := os.Getenv("KAFKA_CACHE")
	if cache == "" {
		cache = filepath.Join(root(), ".cache")
	}
	return exec.Command("java", append([]string{
		"-Xmx" + heap, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=" + cmp.Or(os.Getenv("KAFKA_TIER"), "1"),
		"-Dlog4j2.configurationFile=" + filepath.Join(root(), "kafka", "log4j2.properties"),
		"-Dkafka.log.level=" + cmp.Or(os.Getenv("KAFKA_LOG_LEVEL"), "warn"),
		"-cp", filepath.Join(cache, jars, "*"), class,
	}, args...)...)
}
