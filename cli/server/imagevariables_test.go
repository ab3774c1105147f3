package server

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/broker/brokerconsole"
	"minikafka/config"
)

// readContainerConfig loads the configuration of a container with a space-separated environment.
func readContainerConfig(environ string) (*serverFlags, *config.Values, error) {
	s := &serverFlags{dataDir: "/d", environ: strings.Fields(environ)}
	s.applyContainerDefaults()
	v, _, err := s.readConfig(nil)
	return s, v, err
}

func TestOwnVariablesTranslateToConfigs(t *testing.T) {
	help, err := os.ReadFile("../../docker/scripts/help")
	require.NoError(t, err)
	for environ, want := range map[string]string{
		"MINIKAFKA_CONSOLE_WRITE=TRUE":               "minikafka.http.anonymous.write.enable=true",
		"MINIKAFKA_SCHEMA_REGISTRY=true":             "minikafka.schema.registry.listeners=:8081",
		"MINIKAFKA_EXPIRE_DISCONNECTED_MEMBERS=true": "minikafka.group.disconnect.timeout.ms=1000",
		"MINIKAFKA_EXPIRE_DISCONNECTED_MEMBERS=TRUE": "group.consumer.assignment.interval.ms=0",
		"MINIKAFKA_HOST_PORT=9092":                   "listeners=PLAINTEXT://:9092",
		"MINIKAFKA_HOST_PORT=":                       "listeners=PLAINTEXT://:9092",
		"MINIKAFKA_HOST_PORT=1":                      "listeners=PLAINTEXT://:9092,HOST://:1",
		"MINIKAFKA_GATEWAY_PORT=2":                   "listeners=PLAINTEXT://:9092,GATEWAY://:2",
	} {
		_, v, err := readContainerConfig(environ)
		require.NoError(t, err, environ)
		name, value, _ := strings.Cut(want, "=")
		got, _ := v.Raw(name)
		require.Equal(t, value, got, environ)
		variable, _, _ := strings.Cut(environ, "=")
		require.Contains(t, string(help), variable+"=")
	}
	s, _, err := readContainerConfig("MINIKAFKA_HOST_PORT=1 MINIKAFKA_GATEWAY_PORT=2")
	require.NoError(t, err)
	require.Equal(t, map[string]broker.PublishedAddress{
		"PLAINTEXT": {Host: "127.0.0.1", Port: 1},
		"HOST":      {Host: "127.0.0.1", Port: 1},
		"GATEWAY":   {Host: "host.docker.internal", Port: 2},
	}, s.published)
}

func TestMisspelledAndContradictoryVariablesAreRejected(t *testing.T) {
	for _, c := range [][2]string{
		{"MINIKAFKA_CONSOLE_WRITES=true", "unknown variable MINIKAFKA_CONSOLE_WRITES"},
		{"MINIKAFKA_PORT=29092", "unknown variable MINIKAFKA_PORT"},
		{"MINIKAFKA_SCHEMA_REGISTRY=8081", "must be true or false"},
		{"MINIKAFKA_SCHEMA_REGISTRY=false KAFKA_MINIKAFKA_SCHEMA_REGISTRY_LISTENERS=:1", "contradicts"},
		{"MINIKAFKA_CONSOLE_WRITE=true KAFKA_MINIKAFKA_HTTP_ANONYMOUS_WRITE_ENABLE=False", "contradicts"},
		{"MINIKAFKA_HOST_PORT=0", "must be a port"},
		{"MINIKAFKA_HOST_PORT=localhost:1", "must be a port"},
		{"MINIKAFKA_HOST_PORT=8080", "already uses"},
		{"MINIKAFKA_GATEWAY_PORT=9092", "already uses"},
		{"MINIKAFKA_HOST_PORT=1 MINIKAFKA_GATEWAY_PORT=1", "already uses"},
		{"MINIKAFKA_HOST_PORT=1 KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://h:1", "combined with advertised.listeners"},
		{"MINIKAFKA_HOST_PORT=1 KAFKA_ADVERTISED_HOST_NAME=h", "combined with advertised.listeners"},
		{"MINIKAFKA_HOST_PORT=1 KAFKA_CFG_LISTENERS=PLAINTEXT://:1", "combined with listeners"},
		{"MINIKAFKA_HOST_PORT=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@h:1", "combined with controller.quorum.voters"},
	} {
		_, _, err := readContainerConfig(c[0])
		require.ErrorContains(t, err, c[1], c[0])
	}
}

func TestVariablesOfOtherProgramsAreAccepted(t *testing.T) {
	_, _, err := readContainerConfig("MINIKAFKA_BROKERS=h:1 MINIKAFKA_SCHEMA_REGISTRY_URL=http://h " +
		"MINIKAFKA_PORT=tcp://10.0.0.1:1 MINIKAFKA_0_EXTERNAL_SERVICE_PORT_KAFKA=1 MINIKAFKA_PORT_1_TCP_ADDR=a " +
		"MINIKAFKA_GATEWAY_PORT=tcp://10.0.0.1:1 MINIKAFKA_CONSOLE_URL=http://h MINIKAFKA_CONTROL_URL=http://h " +
		"MINIKAFKA_RACK=a KAFKA_BROKER_RACK=${env:MINIKAFKA_RACK} KAFKA_CONFIG_PROVIDERS=env " +
		"KAFKA_CONFIG_PROVIDERS_ENV_CLASS=org.apache.kafka.common.config.provider.EnvVarConfigProvider")
	require.NoError(t, err)
}

func TestServerRejectsOwnVariables(t *testing.T) {
	for name, replacement := range ownVariables() {
		s := &serverFlags{environ: []string{name + "=1"}}
		_, err := s.brokerOptions(t.Context(), config.New(config.DevDefaults(t.TempDir())), nil, nil)
		require.Regexp(t, "^"+name+" applies only to .* "+replacement+"$", err)
	}
	s := &serverFlags{environ: []string{"MINIKAFKA_CONSOLE_WRITE=", "MINIKAFKA_GATEWAY_PORT=tcp://10.0.0.1:1"}}
	require.NoError(t, s.checkOwnVariablesApply())
}

func TestOnlyConsoleWriteVariableLowersExposureWarnings(t *testing.T) {
	for variable, level := range map[string]string{
		"MINIKAFKA_CONSOLE_WRITE=true":                     "INFO",
		"MINIKAFKA_CONSOLE_WRITE=false":                    "WARN",
		"KAFKA_MINIKAFKA_HTTP_ANONYMOUS_WRITE_ENABLE=true": "WARN",
	} {
		out, err := os.CreateTemp(t.TempDir(), "log")
		require.NoError(t, err)
		log := slog.New(slog.NewTextHandler(out, nil))
		s := &serverFlags{dataDir: t.TempDir(), environ: []string{variable}, listen: ":0", http: ":0"}
		s.applyContainerDefaults()
		s.startOutput(io.Discard)
		v, _, err := s.readConfig(nil)
		require.NoError(t, err)
		o, err := s.brokerOptions(t.Context(), v, log, new(slog.LevelVar))
		require.NoError(t, err)
		b, err := broker.New(o)
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		brokerconsole.WarnIfExposed(log, &o, b)
		require.NoError(t, b.Stop(context.WithoutCancel(t.Context())))
		require.NoError(t, out.Close())
		text, err := os.ReadFile(out.Name())
		require.NoError(t, err)
		require.Contains(t, string(text), level+` msg="listener accepts unauthenticated`, variable)
		require.Contains(t, string(text), level+` msg="console lets unauthenticated`, variable)
	}
}
