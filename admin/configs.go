package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
)

// ConfigChange lists the configs to set and to remove on one resource.
type ConfigChange struct {
	Set   map[string]*string
	Unset []string
	// AllowUnknown skips the check of config names, for the configs of broker plugins.
	AllowUnknown bool
}

// Names returns the sorted names of the changed configs.
func (c ConfigChange) Names() []string {
	return slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(c.Unset), maps.Keys(c.Set))))
}

func (c ConfigChange) operations() (ops []kadm.AlterConfig) {
	for name, value := range c.Set {
		ops = append(ops, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
	}
	for _, name := range c.Unset {
		ops = append(ops, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	return ops
}

// checkNames returns ErrInvalidArgument for a name that neither Kafka 4.4 nor the broker defines.
// Brokers accept such a name in a broker config, and in any removal, without effect. describe is
// called only if a name is not one of Kafka's.
func (c ConfigChange) checkNames(scope config.Scope, describe func() ([]Config, error)) error {
	for _, name := range c.Names() {
		finding := config.Classify(scope, name, "")
		if c.AllowUnknown || finding.Support != config.Unknown {
			continue
		}
		described, _ := describe() // Without the permission, only Kafka's names are accepted.
		// A broker describes a stored config that it does not define as sensitive. It can be removed.
		if slices.ContainsFunc(described, func(d Config) bool { return d.Name == name && (!d.Sensitive || c.Set[name] == nil) }) {
			continue
		}
		return errorf(ErrInvalidArgument, "unknown config %s: %s", name, finding.Reason)
	}
	return nil
}

// ChangeBrokerConfigs changes the dynamic configs of the given brokers, or the cluster-wide default
// if there are none. It returns ErrInvalidArgument for a misspelled name.
func (c *Cluster) ChangeBrokerConfigs(ctx context.Context, change ConfigChange, brokers ...int32) error {
	err := change.checkNames(config.BrokerScope, func() ([]Config, error) {
		if len(brokers) > 0 {
			return sortedConfigs(c.DescribeBrokerConfigs(ctx, brokers...))
		}
		defaults, _ := sortedConfigs(c.DescribeBrokerConfigs(ctx)) // The next request reports the error.
		own, err := c.anyBrokerConfigs(ctx)
		return append(own, defaults...), err
	})
	if err != nil {
		return err
	}
	return firstAlterError(c.AlterBrokerConfigs(ctx, change.operations(), brokers...))
}

// ChangeTopicConfigs changes a topic's configs. It returns ErrInvalidArgument for a misspelled name.
func (c *Cluster) ChangeTopicConfigs(ctx context.Context, topic string, change ConfigChange) error {
	removal := ConfigChange{Unset: change.Unset, AllowUnknown: change.AllowUnknown} // Brokers check the names that are set.
	if err := removal.checkNames(config.TopicScope, func() ([]Config, error) { return sortedConfigs(c.DescribeTopicConfigs(ctx, topic)) }); err != nil {
		return err
	}
	return firstAlterError(c.AlterTopicConfigs(ctx, change.operations(), topic))
}

func firstAlterError(results kadm.AlterConfigsResponses, err error) error {
	for _, r := range results {
		err = cmp.Or(err, WithBrokerMessage(r.Err, r.ErrMessage))
	}
	return err
}

// anyBrokerConfigs returns the configs of the broker with the lowest ID.
func (c *Cluster) anyBrokerConfigs(ctx context.Context) ([]Config, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil || len(m.Brokers) == 0 {
		return nil, err
	}
	return sortedConfigs(c.DescribeBrokerConfigs(ctx, slices.Min(m.Brokers.NodeIDs())))
}

// configValue returns the value of the named config, or "" if it is missing, unset or sensitive.
func configValue(configs []Config, name string) string {
	if i := slices.IndexFunc(configs, func(c Config) bool { return c.Name == name }); i >= 0 {
		return stringOrEmpty(configs[i].Value)
	}
	return ""
}

// MaxMessageBytes returns the size limit of a topic's record batches. For a topic that does not
// exist it returns the limit that the topic would get. ok is false if the limit cannot be described.
func (c *Cluster) MaxMessageBytes(ctx context.Context, topic string) (limit int32, ok bool) {
	configs, err := sortedConfigs(c.DescribeTopicConfigs(ctx, topic))
	value := configValue(configs, "max.message.bytes")
	if IsNotFound(err) {
		configs, _ = c.anyBrokerConfigs(ctx)
		value = configValue(configs, "message.max.bytes")
	}
	n, err := strconv.ParseInt(value, 10, 32)
	return int32(n), err == nil
}

// SCRAMListener is a client listener that offers a SCRAM mechanism.
type SCRAMListener struct {
	Name, Address    string // Address is the advertised host:port, or "" if unknown.
	SecurityProtocol string // SASL_SSL or SASL_PLAINTEXT.
	Mechanism        string // The first SCRAM mechanism that the listener enables.
}

// SCRAMListeners returns the listeners of one broker on which SCRAM users can authenticate.
func (c *Cluster) SCRAMListeners(ctx context.Context) ([]SCRAMListener, error) {
	configs, err := c.anyBrokerConfigs(ctx)
	list := func(name string) []string {
		return strings.Fields(strings.ReplaceAll(configValue(configs, name), ",", " "))
	}
	lookup := func(configName, listener, separator string) string {
		for _, entry := range list(configName) {
			if name, value, _ := strings.Cut(entry, separator); strings.EqualFold(name, listener) {
				return value
			}
		}
		return ""
	}
	var found []SCRAMListener
	for _, endpoint := range list("listeners") {
		name, _, _ := strings.Cut(endpoint, "://")
		protocol := strings.ToUpper(cmp.Or(lookup("listener.security.protocol.map", name, ":"), name))
		mechanisms := list("listener.name." + strings.ToLower(name) + ".sasl.enabled.mechanisms")
		if len(mechanisms) == 0 {
			mechanisms = list("sasl.enabled.mechanisms")
		}
		i := slices.IndexFunc(mechanisms, func(m string) bool { return strings.HasPrefix(m, "SCRAM-") })
		if i >= 0 && strings.HasPrefix(protocol, "SASL_") && !slices.Contains(list("controller.listener.names"), name) {
			found = append(found, SCRAMListener{name, lookup("advertised.listeners", name, "://"), protocol, mechanisms[i]})
		}
	}
	return found, err
}

// LogLevel is the level of one logger on one broker (KIP-412).
type LogLevel struct {
	Broker int32  `json:"broker"`
	Logger string `json:"logger"`
	Level  string `json:"level"`
}

// LogLevels returns the loggers of a broker, sorted by name.
func (c *Cluster) LogLevels(ctx context.Context, broker int32) ([]LogLevel, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBrokerLogger, ResourceName: strconv.Itoa(int(broker))}}
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	levels := []LogLevel{}
	for _, r := range resp.Resources {
		err = cmp.Or(err, responseError(r.ErrorCode, r.ErrorMessage))
		for _, entry := range r.Configs {
			levels = append(levels, LogLevel{broker, entry.Name, stringOrEmpty(entry.Value)})
		}
	}
	slices.SortFunc(levels, func(a, b LogLevel) int { return strings.Compare(a.Logger, b.Logger) })
	return levels, err
}

// ChangeLogLevels sets and resets the levels of a broker's loggers until the broker restarts.
func (c *Cluster) ChangeLogLevels(ctx context.Context, broker int32, change ConfigChange) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBrokerLogger, ResourceName: strconv.Itoa(int(broker))}
	for _, op := range change.operations() {
		entry := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: op.Name, Value: op.Value}
		if op.Op == kadm.DeleteConfig {
			entry.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, entry)
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		err = cmp.Or(err, responseError(r.ErrorCode, r.ErrorMessage))
	}
	return err
}

// responseError returns the error for a response's error code and message, or nil for code 0.
func responseError(code int16, message *string) error {
	return WithBrokerMessage(kerr.ErrorForCode(code), stringOrEmpty(message))
}
