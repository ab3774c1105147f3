package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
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

func (c ConfigChange) apply(ctx context.Context, to kmsg.Requestor, resource kclient.Resource, dryRun bool) error {
	change := kclient.ConfigChange{Resource: resource}
	for name, value := range c.Set {
		change.Ops = append(change.Ops, kclient.ConfigOp{
			Op:    kmsg.IncrementalAlterConfigOpSet,
			Name:  name,
			Value: value,
		})
	}
	for _, name := range c.Unset {
		change.Ops = append(change.Ops, kclient.SetConfig(name, nil))
	}
	errs, err := kclient.AlterConfigs(ctx, to, dryRun, change)
	return WithoutErrorCode(cmp.Or(err, cmp.Or(errs...)))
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
		if slices.ContainsFunc(described, func(d Config) bool {
			setsUndefined := d.Sensitive && c.Set[name] != nil
			return d.Name == name && !setsUndefined
		}) {
			continue
		}
		return Errorf(ErrInvalidArgument, "unknown config %s: %s", name, finding.Reason)
	}
	return nil
}

// ChangeBrokerConfigs changes the dynamic configs of the given brokers, or the cluster-wide default
// if there are none. It returns ErrInvalidArgument for a misspelled name. It honors DryRun.
func (c *Cluster) ChangeBrokerConfigs(ctx context.Context, change ConfigChange, brokers ...int32) error {
	err := change.checkNames(config.BrokerScope, func() ([]Config, error) {
		if len(brokers) > 0 {
			var all []Config
			for _, id := range brokers {
				configs, err := c.brokerConfigs(ctx, id)
				if err != nil {
					return nil, err
				}
				all = append(all, configs...)
			}
			return all, nil
		}
		defaults, _ := sortedConfigs(ctx, c.raw, kclient.DefaultBrokerResource()) // The next request reports the error.
		own, err := c.anyBrokerConfigs(ctx)
		return append(own, defaults...), err
	})
	if err != nil {
		return err
	}
	if len(brokers) == 0 {
		return change.apply(ctx, c.raw, kclient.DefaultBrokerResource(), c.DryRun)
	}
	_, errs := kclient.EachBroker(ctx, c.raw, brokers, kclient.DefaultTimeout,
		func(ctx context.Context, id int32, broker kmsg.Requestor) (struct{}, error) {
			return struct{}{}, change.apply(ctx, broker, kclient.BrokerResource(id), c.DryRun)
		})
	for _, id := range brokers {
		err = cmp.Or(err, errs[id])
	}
	return err
}

// EffectiveChange returns change without the removals of configs that are set on none of the resources, and the
// names of those configs. It omits no removal if a resource cannot be described.
func (c *Cluster) EffectiveChange(
	ctx context.Context, change ConfigChange, resources ...kclient.Resource,
) (effective ConfigChange, absent []string) {
	absent = slices.Clone(change.Unset)
	for _, resource := range resources {
		if len(absent) == 0 {
			break
		}
		described, err := kclient.DescribeResource(ctx, c.raw, kclient.ConfigQuery{Resource: resource})
		if err != nil {
			return change, nil
		}
		overrides := described.Overrides()
		absent = slices.DeleteFunc(absent, func(name string) bool { _, isSet := overrides[name]; return isSet })
	}
	change.Unset = slices.DeleteFunc(slices.Clone(change.Unset), func(name string) bool {
		return slices.Contains(absent, name)
	})
	return change, absent
}

// ChangeTopicConfigs changes a topic's configs. It returns ErrInvalidArgument for a misspelled name,
// and ErrNeedsForce if the change can delete or reject the records of an internal topic. It honors DryRun.
func (c *Cluster) ChangeTopicConfigs(ctx context.Context, topic string, change ConfigChange) error {
	// Brokers check the names that are set.
	removal := ConfigChange{Unset: change.Unset, AllowUnknown: change.AllowUnknown}
	err := removal.checkNames(config.TopicScope, func() ([]Config, error) { return c.topicConfigs(ctx, topic) })
	if err != nil {
		return err
	}
	if err := c.guardConfigs(ctx, topic, change); err != nil {
		return err
	}
	return change.apply(ctx, c.raw, kclient.TopicResource(topic), c.DryRun)
}

// sortedConfigs returns the configs of a resource, sorted by name.
func sortedConfigs(ctx context.Context, from kmsg.Requestor, resource kclient.Resource) ([]Config, error) {
	described, err := kclient.DescribeResource(ctx, from, kclient.ConfigQuery{Resource: resource})
	if err != nil {
		return nil, err
	}
	list := []Config{}
	for i := range described.Entries {
		e := &described.Entries[i]
		list = append(list, Config{e.Name, e.Value, e.Source.String(), e.IsSensitive})
	}
	slices.SortFunc(list, func(a, b Config) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

func (c *Cluster) topicConfigs(ctx context.Context, topic string) ([]Config, error) {
	return sortedConfigs(ctx, c.raw, kclient.TopicResource(topic))
}

func (c *Cluster) brokerConfigs(ctx context.Context, id int32) ([]Config, error) {
	return sortedConfigs(ctx, kclient.RetryingBroker(c.raw, id), kclient.BrokerResource(id))
}

// MinISRByTopic returns min.insync.replicas by topic. It omits the topics whose configs cannot be
// described, and returns the first such error unless the topic does not exist.
func (c *Cluster) MinISRByTopic(ctx context.Context, topics []string) (map[string]int, error) {
	return requestMinISR(ctx, c.raw, topics)
}

func requestMinISR(ctx context.Context, from kmsg.Requestor, topics []string) (map[string]int, error) {
	const key = "min.insync.replicas"
	queries := make([]kclient.ConfigQuery, len(topics))
	for i, topic := range topics {
		queries[i] = kclient.ConfigQuery{Resource: kclient.TopicResource(topic), Keys: []string{key}}
	}
	results, err := kclient.DescribeConfigs(ctx, from, queries...)
	minISR := map[string]int{}
	for _, r := range results {
		if r.Err == nil {
			minISR[r.Name], _ = strconv.Atoi(r.Values()[key])
		} else if !IsNotFound(r.Err) {
			err = cmp.Or(err, r.Err)
		}
	}
	return minISR, err
}

// anyBrokerConfigs returns the configs of the broker with the lowest ID.
func (c *Cluster) anyBrokerConfigs(ctx context.Context) ([]Config, error) {
	m, err := c.BrokerMetadata(ctx)
	if err != nil || len(m.Brokers) == 0 {
		return nil, err
	}
	return c.brokerConfigs(ctx, slices.Min(m.Brokers.NodeIDs()))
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
	n, err := strconv.ParseInt(c.EffectiveTopicConfigs(ctx, topic)("max.message.bytes"), 10, 32)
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
			found = append(found, SCRAMListener{
				name, lookup("advertised.listeners", name, "://"), protocol, mechanisms[i],
			})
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
	loggers, err := kclient.DescribeResource(ctx, c.raw, kclient.ConfigQuery{Resource: loggerResource(broker)})
	if err != nil {
		return nil, err
	}
	levels := []LogLevel{}
	for logger, level := range loggers.Values() {
		levels = append(levels, LogLevel{broker, logger, level})
	}
	slices.SortFunc(levels, func(a, b LogLevel) int { return strings.Compare(a.Logger, b.Logger) })
	return levels, nil
}

// ChangeLogLevels sets and resets the levels of a broker's loggers until the broker restarts.
func (c *Cluster) ChangeLogLevels(ctx context.Context, broker int32, change ConfigChange) error {
	return change.apply(ctx, c.raw, loggerResource(broker), c.DryRun)
}

func loggerResource(broker int32) kclient.Resource {
	return kclient.Resource{Type: kmsg.ConfigResourceTypeBrokerLogger, Name: strconv.Itoa(int(broker))}
}
