package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
)

// Valid values of process.roles.
const (
	RoleBroker     = "broker"
	RoleController = "controller"
)

// checkRequirement returns Kafka's "requirement failed" error unless ok is true.
func checkRequirement(ok bool, text string) error {
	if ok {
		return nil
	}
	return &Error{Text: "requirement failed: " + text}
}

// firstError runs checks in order and returns the first error.
func firstError(checks ...func() error) error {
	for _, c := range checks {
		if err := c(); err != nil {
			return err
		}
	}
	return nil
}

// validateStatic runs the cross-config checks that Kafka performs at startup.
func (v *Values) validateStatic() error {
	return firstError(
		v.validateRequired, v.validateLogs, v.validateReplication, v.validateQuorum, v.validateListeners,
		v.validateNetwork, v.validateGroups,
	)
}

func (v *Values) validateRequired() error {
	required := []string{NodeID.Name(), processRoles.Name()}
	if !v.isStandalone() {
		required = append(required, controllerListeners.Name())
	}
	for _, name := range required {
		if !v.IsSet(name) {
			return &Error{Text: fmt.Sprintf("Missing required configuration %q which has no default value.", name)}
		}
	}
	return nil
}

// isStandalone reports whether the node has both roles and no quorum configuration. Unlike in
// Kafka, such a node needs no controller listener.
func (v *Values) isStandalone() bool {
	roles := Get(v, processRoles)
	return slices.Contains(roles, RoleBroker) && slices.Contains(roles, RoleController) &&
		len(Get(v, quorumVoters)) == 0 && len(Get(v, quorumBootstrapServers)) == 0
}

func (v *Values) validateLogs() error {
	return firstError(
		func() error {
			return checkRequirement(
				Get(v, SegmentMs) >= time.Millisecond, "log.roll.ms must be greater than or equal to 1",
			)
		},
		func() error {
			return checkRequirement(
				Get(v, SegmentJitterMs) >= 0, "log.roll.jitter.ms must be greater than or equal to 0",
			)
		},
		func() error {
			return checkRequirement(
				Get(v, RetentionMs) != 0, "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
			)
		},
		func() error {
			threads := v.int64Value("log.cleaner.threads")
			return checkRequirement(threads == 0 || v.int64Value("log.cleaner.dedupe.buffer.size")/threads > 1<<20,
				"log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.")
		},
	)
}

func (v *Values) validateReplication() error {
	return firstError(
		func() error {
			class := Get(v, ReplicaSelectorClass)
			isBroker := slices.Contains(Get(v, processRoles), RoleBroker)
			return checkRequirement(!isBroker || class == "" || class == RackAwareReplicaSelector, fmt.Sprintf(
				"replica.selector.class=%s: custom classes are not supported. Use %s, or remove the config so that consumers fetch from leaders",
				class, RackAwareReplicaSelector))
		},
		func() error {
			return checkRequirement(v.int64Value(
				"replica.fetch.wait.max.ms") <= v.int64Value("replica.socket.timeout.ms"),
				"replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent unnecessary socket timeouts")
		},
		func() error {
			return checkRequirement(
				v.int64Value("replica.fetch.wait.max.ms") <= v.int64Value("replica.lag.time.max.ms"),
				"replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to prevent frequent changes in ISR")
		},
	)
}

func (v *Values) validateNetwork() error {
	queued := Get(v, QueuedMaxRequestBytes)
	failedDelay := v.int64Value("connection.failed.authentication.delay.ms")
	return firstError(
		func() error {
			return checkRequirement(queued <= 0 || queued >= int64(Get(v, SocketRequestMaxBytes)),
				"queued.max.request.bytes must be larger or equal to socket.request.max.bytes")
		},
		func() error {
			return checkRequirement(Get(v, MaxConnectionsPerIP) != 0 || Get(v, MaxConnectionsPerIPOverrides) != "",
				"max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.")
		},
		func() error {
			idle := v.int64Value("connections.max.idle.ms")
			return checkRequirement(idle <= 0 || failedDelay < idle, fmt.Sprintf(
				"connection.failed.authentication.delay.ms=%d should always be less than connections.max.idle.ms=%d to prevent failed authentication responses from timing out",
				failedDelay, idle))
		},
	)
}

// rawOrDefault returns a broker config's unparsed effective value, or false if it is null.
func (v *Values) rawOrDefault(r *Definition) (string, bool) {
	for _, level := range v.brokerConfigsByPrecedence() {
		if text, ok := level[r.Name]; ok {
			return text, true
		}
	}
	return v.defaultOf(r)
}

// int64Value returns an integer broker config by name, or 0 if it is null or invalid.
func (v *Values) int64Value(name string) int64 {
	r := Lookup(BrokerScope, name)
	text, _ := v.rawOrDefault(r)
	parsed, err := r.Parse(text)
	if err != nil {
		return 0
	}
	n, _ := parsed.(int64)
	return n
}

func (v *Values) validateQuorum() error {
	configured, err := QuorumVoters(v)
	if err != nil {
		return err
	}
	voters := make([]int32, len(configured))
	for i, voter := range configured {
		voters[i] = voter.ID
	}
	if len(voters) == 0 && len(Get(v, quorumBootstrapServers)) == 0 {
		if v.isStandalone() {
			return nil
		}
		return &Error{
			Text: "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of " +
				"bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers.",
		}
	}
	node := Get(v, NodeID)
	roles := Get(v, processRoles)
	isVoter := slices.Contains(voters, node)
	formatted := humanize.IDs(voters, ", ")
	if !slices.Contains(roles, RoleController) {
		return checkRequirement(!isVoter,
			fmt.Sprintf("If process.roles contains just the 'broker' role, the node id %d must not be "+
				"included in the set of voters controller.quorum.voters=Set(%s)", node, formatted))
	}
	return checkRequirement(len(voters) == 0 || isVoter,
		fmt.Sprintf("If process.roles contains the 'controller' role, the node id %d "+
			"must be included in the set of voters controller.quorum.voters=Set(%s)", node, formatted))
}

// IsController reports whether process.roles includes controller.
func IsController(v *Values) bool { return slices.Contains(Get(v, processRoles), RoleController) }

// IsBroker reports whether process.roles includes broker.
func IsBroker(v *Values) bool { return slices.Contains(Get(v, processRoles), RoleBroker) }

// HasStaticVoters reports whether controller.quorum.voters is non-empty.
func HasStaticVoters(v *Values) bool { return len(Get(v, quorumVoters)) > 0 }

// ExpectsDynamicQuorum reports whether this controller is configured to gain or join other voters
// at run time: it has no static voters, and has multiple bootstrap servers or auto-join enabled.
func ExpectsDynamicQuorum(v *Values) bool {
	if !IsController(v) || HasStaticVoters(v) {
		return false
	}
	return len(QuorumServers(v)) > 1 || Get(v, QuorumAutoJoin)
}

// QuorumServers returns the controllers' host:port addresses from
// controller.quorum.bootstrap.servers or, if that is empty, controller.quorum.voters.
func QuorumServers(v *Values) []string {
	if servers := Get(v, quorumBootstrapServers); len(servers) > 0 {
		return servers
	}
	var servers []string
	for _, voter := range Get(v, quorumVoters) {
		if _, address, ok := strings.Cut(voter, "@"); ok {
			servers = append(servers, address)
		}
	}
	return servers
}

// Voter is an entry of controller.quorum.voters.
type Voter struct {
	ID   int32
	Host string
	Port uint16
}

// QuorumVoters parses controller.quorum.voters.
func QuorumVoters(v *Values) ([]Voter, error) {
	const form = "Each entry should be in the form `{id}@{host}:{port}`."
	var voters []Voter
	for _, entry := range Get(v, quorumVoters) {
		id, address, ok := strings.Cut(entry, "@")
		if !ok {
			return nil, &Error{Text: "Invalid configuration value for controller.quorum.voters. " + form}
		}
		n, err := strconv.ParseInt(id, 10, 32)
		if err != nil {
			return nil, &Error{Text: "Failed to parse voter ID as integer from " + id}
		}
		colon := strings.LastIndexByte(address, ':')
		if colon <= 0 {
			return nil, &Error{Text: "Failed to parse host name from entry " + entry +
				" for the configuration controller.quorum.voters. " + form}
		}
		port, err := strconv.ParseUint(address[colon+1:], 10, 16)
		if err != nil {
			return nil, &Error{Text: "Failed to parse host port from entry " + entry +
				" for the configuration controller.quorum.voters. " + form}
		}
		voters = append(voters, Voter{ID: int32(n), Host: strings.Trim(address[:colon], "[]"), Port: uint16(port)})
	}
	return voters, nil
}

func (v *Values) validateListeners() error {
	interBroker, err := InterBrokerListener(v)
	if err != nil {
		return err
	}
	bound, err := parseListenerList(v, Get(v, listeners), true)
	if err != nil {
		return err
	}
	controllers := Get(v, controllerListeners)
	isControllerListener := func(e endpoint) bool { return slices.Contains(controllers, e.name) }
	advertised, err := advertisedEndpoints(v)
	if err != nil {
		return err
	}
	advertised = slices.DeleteFunc(advertised, isControllerListener)
	roles := Get(v, processRoles)
	return firstError(
		func() error { return v.validateRoles(roles, bound, isControllerListener) },
		func() error {
			if !slices.Contains(roles, RoleBroker) {
				return nil
			}
			return validateAdvertised(interBroker, bound, advertised)
		},
		func() error {
			return checkRequirement(
				!slices.ContainsFunc(advertised, func(e endpoint) bool { return e.host == "0.0.0.0" }),
				"advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address.")
		},
	)
}

// validateRoles checks that the bound listeners are consistent with process.roles.
func (v *Values) validateRoles(roles []string, bound []endpoint, isControllerListener func(endpoint) bool) error {
	hasControllerListener := slices.ContainsFunc(bound, isControllerListener)
	switch {
	case v.isStandalone():
		return nil
	case !slices.Contains(roles, RoleController):
		return checkRequirement(!hasControllerListener,
			"controller.listener.names must not contain a value appearing in the 'listeners' "+
				"configuration when running KRaft with just the broker role")
	case !slices.Contains(roles, RoleBroker) &&
		slices.ContainsFunc(bound, func(e endpoint) bool { return !isControllerListener(e) }):
		return checkRequirement(false, "The listeners config must only contain KRaft controller listeners from "+
			"controller.listener.names when process.roles=controller")
	}
	return checkRequirement(hasControllerListener,
		"controller.listener.names must contain at least one value appearing in the "+
			"'listeners' configuration when running the KRaft controller role")
}

func validateAdvertised(interBroker string, bound, advertised []endpoint) error {
	boundNames := endpointNames(bound)
	names := endpointNames(advertised)
	return firstError(
		func() error {
			return checkRequirement(len(advertised) > 0, "There must be at least one broker advertised listener. "+
				"Perhaps all listeners appear in controller.listener.names?")
		},
		func() error {
			return checkRequirement(slices.Contains(names, interBroker),
				"inter.broker.listener.name must be a listener name "+
					"defined in advertised.listeners. The valid options based on currently configured listeners are "+
					strings.Join(names, ","))
		},
		func() error {
			return checkRequirement(
				!slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(boundNames, n) }),
				"advertised.listeners listener names must be equal to or a subset of the ones defined in listeners. Found "+
					strings.Join(names, ",")+". The valid options based on the current configuration are "+
					strings.Join(boundNames, ","))
		},
	)
}

func endpointNames(endpoints []endpoint) (names []string) {
	for _, e := range endpoints {
		names = append(names, e.name)
	}
	return names
}

// ValidateTopic validates a topic's complete set of config overrides, using v for the defaults. The
// error is an *Error with Kafka's message and maps to INVALID_CONFIG.
func (v *Values) ValidateTopic(overrides map[string]string) error {
	names := slices.Sorted(maps.Keys(overrides))
	for _, name := range names {
		if Lookup(TopicScope, name) == nil {
			return &Error{Text: "Unknown topic config name: " + name}
		}
	}
	for _, name := range names {
		if _, err := Lookup(TopicScope, name).Parse(overrides[name]); err != nil {
			return err
		}
	}
	t := v.Topic(overrides)
	lo := Get(t, MinCompactionLagMs)
	hi := Get(t, MaxCompactionLagMs)
	if lo > hi {
		return &Error{
			Text: fmt.Sprintf("conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)",
				lo.Milliseconds(), hi.Milliseconds()),
		}
	}
	if on, err := Lookup(TopicScope, "remote.storage.enable").Parse(
		overrides["remote.storage.enable"],
	); err == nil && on == true {
		return &Error{Text: "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."}
	}
	return validateSchemaValidation(t)
}
