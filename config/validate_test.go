package config

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// knownKafkaDifferences maps the inputs that this broker validates differently from Kafka to the
// reason.
var knownKafkaDifferences = map[string]string{
	"controller.quorum.voters=UNSET":            "a standalone node needs no quorum configuration",
	"controller.quorum.voters=":                 "a standalone node needs no quorum configuration",
	"max.connections.per.ip.overrides=abc:x":    "the message names the config",
	"offsets.topic.compression.codec=99":        "not validated when the configuration is loaded",
	"principal.builder.class=nope":              "Java classes cannot be loaded",
	"group.consumer.assignors=java.lang.String": "Java classes cannot be loaded",
	"cordoned.log.dirs=/x":                      "not validated when the configuration is loaded",
	"early.start.listeners=FOO":                 "not validated when the configuration is loaded",
	"min.cleanable.dirty.ratio=0x1p3":           "hexadecimal doubles are not supported",
}

// TestValidationMatchesKafka replays inputs recorded on Kafka 4.4.0 and compares the error
// messages.
func TestValidationMatchesKafka(t *testing.T) {
	text, err := os.ReadFile("testdata/checks-4.4.0.tsv")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		kind, input, want := f[0], f[1], f[2]
		t.Run(kind+"/"+input, func(t *testing.T) {
			got := "OK"
			if err := validateTestCase(kind, input); err != nil {
				got = err.Error()
			}
			if reason, ok := knownKafkaDifferences[input]; ok {
				require.NotEqual(t, want, got, "result now matches Kafka; remove the known difference: %s", reason)
				return
			}
			require.Equal(t, want, got)
		})
	}
}

func validateTestCase(kind, input string) error {
	props := map[string]string{}
	if kind == "broker" {
		props = map[string]string{
			"process.roles": "broker,controller", "node.id": "1", "controller.listener.names": "CONTROLLER",
			"controller.quorum.voters": "1@localhost:9093", "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
		}
	}
	for kv := range strings.SplitSeq(input, ";;") {
		name, value, _ := strings.Cut(kv, "=")
		if value == "UNSET" {
			delete(props, name)
		} else {
			props[name] = value
		}
	}
	if kind == "topic" {
		return New(nil).ValidateTopic(props)
	}
	_, err := FromProperties(props)
	return err
}

func TestCustomReplicaSelectorIsRejectedOnlyOnBrokers(t *testing.T) {
	require.NoError(t, validateTestCase("broker", "replica.selector.class="+RackAwareReplicaSelector))
	require.ErrorContains(t, validateTestCase("broker", "replica.selector.class=com.example.Near"),
		"replica.selector.class=com.example.Near: custom classes are not supported")
	require.NoError(t, validateTestCase("broker",
		"replica.selector.class=com.example.Near;;process.roles=controller;;listeners=CONTROLLER://:9093"))
}
