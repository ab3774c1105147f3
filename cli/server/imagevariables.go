package server

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"minikafka/broker"
	"minikafka/broker/brokerconsole"
	"minikafka/config"
)

// The image's own variables, which docs/reference/image.md and docker/scripts/help describe.
const (
	consoleWriteEnv   = brokerconsole.WriteEnv
	schemaRegistryEnv = "MINIKAFKA_SCHEMA_REGISTRY"
	hostPortEnv       = "MINIKAFKA_HOST_PORT"
	gatewayPortEnv    = "MINIKAFKA_GATEWAY_PORT"
	tlsEnv            = "MINIKAFKA_TLS"
	expireMembersEnv  = "MINIKAFKA_EXPIRE_DISCONNECTED_MEMBERS"
)

// otherVariablePattern matches the MINIKAFKA_* variables that are not translated: those of the other commands,
// those of tests, and those that Kubernetes and `docker run --link` inject for a service named minikafka*.
func otherVariablePattern() *regexp.Regexp {
	return regexp.MustCompile(
		`^MINIKAFKA_((APPLY|CONFIG|FEATURES|REDPANDA_ARGS|BROKERS|COMMAND_CONFIG|PROFILE|BACKUP_URL|LOCK_TOKEN|` +
			`(CONSOLE|CONTROL)_URL|SCHEMA_REGISTRY_(URL|TOKEN|USER_INFO)|TEST_\w+)=|` +
			`(\w+_)?(SERVICE_(HOST|PORT\w*)=|PORT=(tcp|udp)://|PORT_\d+_(TCP|UDP)|NAME=/|ENV_))`)
}

// ownVariables returns the config that replaces each of the image's own variables where they do not apply.
func ownVariables() map[string]string {
	return map[string]string{
		consoleWriteEnv:   config.HTTPAnonymousWriteEnable.Name(),
		schemaRegistryEnv: config.SchemaRegistryListeners.Name(),
		expireMembersEnv:  config.GroupDisconnectTimeoutMs.Name(),
		tlsEnv:            config.SSLKeystoreLocation.Name(),
		hostPortEnv:       "advertised.listeners",
		gatewayPortEnv:    "advertised.listeners",
	}
}

// isOwnValue reports whether one of the image's own variables is set, and not by Kubernetes for a service.
func isOwnValue(name, value string) bool {
	return value != "" && !otherVariablePattern().MatchString(name+"="+value)
}

// checkOwnVariablesApply rejects the image's own variables for a command that does not translate them.
func (s *serverFlags) checkOwnVariablesApply() error {
	for name, replacement := range ownVariables() {
		if !s.inContainer && isOwnValue(name, lookupEnv(s.environ, name)) {
			return fmt.Errorf("%s applies only to the image's default command, or to minikafka dev in the image; "+
				"remove it, and set the config %s", name, replacement)
		}
	}
	return nil
}

// checkVariableNames rejects a MINIKAFKA_* variable that nothing reads. Unlike for KAFKA_* variables, no
// deployment for another image depends on tolerance.
func (e *imageEnv) checkVariableNames() error {
	known := slices.Sorted(maps.Keys(ownVariables()))
	isOther := otherVariablePattern().MatchString
	for _, name := range slices.Sorted(maps.Keys(e.vars)) {
		isRead := slices.Contains(known, name) ||
			isOther(name+"="+e.vars[name]) ||
			strings.Contains(e.references, ":"+name+"}")
		if strings.HasPrefix(name, "MINIKAFKA_") && !isRead {
			return fmt.Errorf("unknown variable %s: use %s or %s; a minikafka.* config needs the prefix KAFKA_",
				name, strings.Join(known, ", "), applyEnv)
		}
	}
	return nil
}

// translateOwnVariables converts the image's own variables to configs. An empty variable counts as unset.
// An explicit config may choose another address or time, but must agree on whether the feature is on.
func (e *imageEnv) translateOwnVariables() error {
	for _, v := range []struct{ variable, ifTrue, ifFalse string }{
		{consoleWriteEnv, "true", "false"}, {schemaRegistryEnv, ":8081", ""}, {expireMembersEnv, "1000", "0"},
	} {
		name, text := ownVariables()[v.variable], strings.ToLower(e.vars[v.variable])
		if text == "" {
			continue
		}
		value, isValid := map[string]string{"true": v.ifTrue, "false": v.ifFalse}[text]
		if !isValid {
			return fmt.Errorf("invalid %s=%s: must be true or false", v.variable, text)
		}
		if other, isSet := e.explicit[name]; !isSet {
			e.derived[name] = value
		} else if strings.EqualFold(other, v.ifFalse) != (text == "false") {
			return fmt.Errorf("%s=%s contradicts %s=%s; remove one of them", v.variable, text, name, other)
		}
	}
	if strings.EqualFold(e.vars[expireMembersEnv], "true") {
		for name, value := range expireMembersDefaults() {
			e.setDefault(name, value)
		}
	}
	return e.translatePublishedPorts()
}

// expireMembersDefaults turns off the delays that would follow the removal of a disconnected member.
func expireMembersDefaults() map[string]string {
	return map[string]string{
		"group.consumer.assignment.interval.ms":    "0",
		"group.streams.assignment.interval.ms":     "0",
		"group.streams.initial.rebalance.delay.ms": "0",
	}
}

// translatePublishedPorts adds a listener for each port variable, and records the addresses to advertise.
//
// The listener for the host's port makes the advertised address work inside the container too. Clients of
// host.docker.internal need their own, because they arrive from the same address as those on the host.
func (e *imageEnv) translatePublishedPorts() error {
	usedPorts := []uint64{containerConsolePort, 8081, defaultKafkaPort}
	listeners, protocols := "PLAINTEXT://:9092", "PLAINTEXT:PLAINTEXT"
	for _, p := range []struct{ variable, listener, host string }{
		{hostPortEnv, "HOST", "127.0.0.1"}, {gatewayPortEnv, "GATEWAY", "host.docker.internal"},
	} {
		text := e.vars[p.variable]
		if !isOwnValue(p.variable, text) {
			continue
		}
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil || port == 0 {
			return fmt.Errorf("invalid %s=%s: must be a port from 1 to 65535", p.variable, text)
		}
		for _, name := range []string{
			"advertised.listeners", "listeners", protocolMapConfig,
			"controller.quorum.voters", "controller.quorum.bootstrap.servers",
		} {
			if e.get(name) != "" {
				return fmt.Errorf("%s cannot be combined with %s=%s; it applies only to the image's default "+
					"command and listener", p.variable, name, e.get(name))
			}
		}
		address := broker.PublishedAddress{Host: p.host, Port: uint16(port)}
		if p.variable == hostPortEnv {
			e.published["PLAINTEXT"] = address
			if port == defaultKafkaPort {
				continue
			}
		}
		if slices.Contains(usedPorts, port) {
			return fmt.Errorf("invalid %s=%s: the container already uses this port; choose another", p.variable, text)
		}
		usedPorts = append(usedPorts, port)
		e.published[p.listener] = address
		listeners += fmt.Sprintf(",%s://:%d", p.listener, port)
		protocols += "," + p.listener + ":PLAINTEXT"
	}
	if len(e.published) > 0 {
		e.derived["listeners"] = listeners
		e.derived[protocolMapConfig] = protocols
	}
	return nil
}
