package configcenters

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func localProviders(allowed string) []string {
	return []string{
		"config.providers=file,dir,env",
		"config.providers.file.class=" + kafkaProviderPackage + "FileConfigProvider",
		"config.providers.file.param.allowed.paths=" + allowed,
		"config.providers.dir.class=" + kafkaProviderPackage + "DirectoryConfigProvider",
		"config.providers.dir.param.allowed.paths=" + allowed,
		"config.providers.env.class=" + kafkaProviderPackage + "EnvVarConfigProvider",
		"config.providers.env.param.allowlist.pattern=PROVIDED_.*",
	}
}

func TestLocalProvidersMatchKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	dir := t.TempDir()
	t.Setenv("PROVIDED_PARTITIONS", "7")
	t.Setenv("PROVIDED_ZONE", "eu")
	file := writeFile(t, filepath.Join(dir, "p"), "retention : 1234567\npassword=secret\n")
	writeFile(t, filepath.Join(dir, "connections"), "500")
	settings := []string{
		"num.partitions=${env:PROVIDED_PARTITIONS}", "log.retention.ms=${file:" + file + ":retention}",
		"max.connections=${dir:" + dir + ":connections}",
		"ssl.key.password=${file:" + file + ":password}",
		"broker.rack=${env:PROVIDED_ZONE}-${dir:" + dir + ":connections}-${undeclared:x}",
	}
	properties := append(localProviders(dir), settings...)
	var described [2]map[string]string
	for i, b := range []*brokerproc.Broker{
		brokerproc.Start(t, properties...),
		brokerproc.StartCluster(t, brokerproc.CombinedNodes(brokerproc.ApacheKafka, 1, properties...)).Nodes[0],
	} {
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
		check(t, err)
		t.Cleanup(client.Close)
		described[i] = map[string]string{}
		for _, c := range describeBroker(t, client) {
			described[i][c.Name] = formatConfig(c)
		}
	}
	for _, setting := range settings {
		name, _, _ := strings.Cut(setting, "=")
		if got, want := described[0][name], described[1][name]; got != want || want == "" {
			t.Errorf("%s is %q; Apache Kafka has %q", name, got, want)
		}
		t.Logf("%s: %s", name, described[0][name])
	}
}

func formatConfig(c kmsg.DescribeConfigsResponseResourceConfig) string {
	value := "(hidden)"
	if c.Value != nil {
		value = *c.Value
	}
	return value + " from " + c.Source.String()
}

func TestReferencesCannotEscapeAllowedPaths(t *testing.T) {
	parent := t.TempDir()
	allowed := filepath.Join(parent, "allowed")
	check(t, os.Mkdir(allowed, 0o700))
	check(t, os.Symlink(writeFile(t, filepath.Join(parent, "outside"), "rack=a"), allowed+"/link"))
	for _, reference := range []string{
		"${file:DIR/../outside:rack}", "${file:DIR/link:rack}", "${dir:DIR/..:outside}", "${dir:DIR:link}",
	} {
		b, err := brokerproc.New(t.TempDir(), append(localProviders(allowed),
			"broker.rack="+strings.ReplaceAll(reference, "DIR", allowed))...)
		check(t, err)
		if err := b.Run(); err == nil || !strings.Contains(b.Log(), "is not allowed") {
			_ = b.Kill()
			t.Errorf("start with %s: %v", reference, err)
		}
	}
}
