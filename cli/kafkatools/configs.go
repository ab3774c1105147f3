package kafkatools

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// entity is what has configurations: a topic, a broker, a user…
type entity struct {
	kind string // in the plural, as --entity-type has it
	name string // "" is the default entity
	all  bool   // no name was given: all of them
}

// singular is the kind as it is called in sentences.
func (e entity) singular() string { return strings.TrimSuffix(e.kind, "s") }

// nameFlag collects names in the order in which options give them; --entity-default gives "".
type nameFlag struct {
	names *[]string
	plain bool // the option has no argument
}

func (n nameFlag) String() string { return "" }

func (n nameFlag) Type() string {
	if n.plain {
		return "bool"
	}
	return "string"
}

func (n nameFlag) Set(value string) error {
	if n.plain {
		value = ""
	}
	*n.names = append(*n.names, value)
	return nil
}

// entityKinds are the options that name an entity of a kind, and the kind.
func entityKinds() [][2]string {
	return [][2]string{
		{"topic", "topics"}, {"client", "clients"}, {"user", "users"}, {"broker", "brokers"}, {"broker-logger", "broker-loggers"},
		{"ip", "ips"}, {"client-metrics", "client-metrics"}, {"group", "groups"},
	}
}

// Configs is kafka-configs.
func Configs() *cobra.Command {
	var names []string
	return command("configs", "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group", func(f *pflag.FlagSet) {
		connection(f)
		f.String("bootstrap-controller", "", "the controllers to connect to instead")
		f.Bool("describe", false, "show configurations")
		f.Bool("alter", false, "change them")
		f.Bool("all", false, "show those that nobody has set, too")
		f.StringArray("entity-type", nil, "topics, brokers, groups, clients, users, ips, client-metrics, broker-loggers")
		f.Var(nameFlag{&names, false}, "entity-name", "which one; all when there is none")
		f.Var(nameFlag{&names, true}, "entity-default", "what holds for all that have nothing of their own")
		f.Lookup("entity-default").NoOptDefVal = "true"
		for _, kind := range entityKinds() {
			f.String(kind[0], "", "short for --entity-type "+kind[1]+" --entity-name")
			if slices.Contains([]string{"client", "user", "broker", "ip"}, kind[0]) {
				f.Bool(kind[0]+"-defaults", false, "short for --entity-type "+kind[1]+" --entity-default")
			}
		}
		f.String("add-config", "", "k1=v1,k2=[v1,v2],k3=v3")
		f.String("add-config-file", "", "a file with properties to set")
		f.String("delete-config", "", "k1,k2")
	}, func(l *line) error { return runConfigs(l, names) })
}

func runConfigs(l *line, names []string) error {
	if l.count("describe", "alter") != 1 {
		return l.usage("Command must include exactly one action: --describe, --alter")
	}
	if err := l.forbid("describe", "add-config", "delete-config"); err != nil {
		return err
	}
	entities, err := l.entities(names)
	if err != nil {
		return err
	}
	set, err := l.toSet()
	if err != nil {
		return err
	}
	a, err := l.adminOf(l.value("command-config"))
	if err != nil {
		return err
	}
	defer a.close()
	quotas := slices.Contains([]string{"clients", "users", "ips"}, entities[0].kind)
	switch {
	case l.has("alter") && quotas:
		err = alterQuotas(l, a, entities, set)
	case l.has("alter"):
		err = alterConfigs(l, a, entities[0], set)
	case quotas:
		err = describeQuotas(l, a, entities)
	default:
		err = describeConfigs(l, a, entities[0])
	}
	if r := new(refused); errors.As(err, &r) {
		return fmt.Errorf("Error while executing config command with args '%s'\n%w", strings.Join(l.words, " "), thrown(err))
	}
	return err
}

// entities are what the options name, checked in Kafka's order.
func (l *line) entities(names []string) ([]entity, error) {
	kinds := l.values("entity-type")
	short := false
	for _, kind := range entityKinds() {
		if l.has(kind[0]) {
			kinds, names, short = append(kinds, kind[1]), append(names, l.value(kind[0])), true
		}
	}
	for _, kind := range entityKinds() {
		if l.has(kind[0] + "-defaults") {
			kinds, names, short = append(kinds, kind[1]), append(names, ""), true
		}
	}
	if l.count("bootstrap-server", "bootstrap-controller") == 0 {
		return nil, errors.New("Either --bootstrap-server or --bootstrap-controller must be specified.")
	}
	known := []string{"broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"}
	for _, kind := range kinds {
		if !slices.Contains(known, kind) {
			return nil, fmt.Errorf("Invalid entity type %s, the entity type must be one of %s with a --bootstrap-server or --bootstrap-controller argument",
				kind, strings.Join(known, ", "))
		}
	}
	switch {
	case len(kinds) == 0:
		return nil, errors.New("At least one entity type must be specified")
	case len(kinds) > 1 && !slices.Equal(slices.Sorted(slices.Values(kinds)), []string{"clients", "users"}):
		return nil, errors.New("Only 'users' and 'clients' entity types may be specified together")
	case short && l.count("entity-type", "entity-name", "entity-default") > 0:
		return nil, errors.New("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
	case l.count("bootstrap-server", "bootstrap-controller") == 2:
		return nil, errors.New("Only one of --bootstrap-server or --bootstrap-controller can be specified")
	case len(names) > len(kinds):
		return nil, errors.New("More entity names specified than entity types")
	}
	list := make([]entity, len(kinds))
	for i, kind := range kinds {
		list[i] = entity{kind: kind, all: i >= len(names)}
		if !list[i].all {
			list[i].name = names[i]
		}
	}
	return list, l.checkEntity(list)
}

func (l *line) checkEntity(list []entity) error {
	first := list[0]
	withDefault := slices.Contains([]string{"users", "clients", "brokers", "ips"}, first.kind)
	if _, err := strconv.Atoi(first.name); err != nil && first.name != "" && strings.HasPrefix(first.kind, "broker") {
		return fmt.Errorf("The entity name for %s must be a valid integer broker id, but it is: %s", first.kind, first.name)
	}
	if l.has("describe") {
		if !withDefault && l.has("entity-default") {
			return fmt.Errorf("--entity-default must not be specified with --describe of %s", first.kind)
		}
		if first.kind == "broker-loggers" && first.name == "" {
			return fmt.Errorf("An entity name must be specified with --describe of %s", first.kind)
		}
		return nil
	}
	switch {
	case withDefault && first.all:
		return errors.New("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
	case !withDefault && first.name == "":
		return fmt.Errorf("An entity name must be specified with --alter of %s", first.kind)
	case l.count("add-config", "add-config-file") == 2:
		return errors.New("Only one of --add-config or --add-config-file must be specified")
	case l.count("add-config", "add-config-file", "delete-config") == 0:
		return errors.New("At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter")
	case list[len(list)-1].all:
		return errors.New("An entity name must be specified for every entity type")
	}
	return nil
}

// toSet are the configurations to set: k1=v1,k2=[v1,v2], or a file's.
func (l *line) toSet() (Properties, error) {
	set, err := ReadProperties(l.value("add-config-file"))
	if err != nil || !l.has("add-config") {
		return set, err
	}
	for _, pair := range regexp.MustCompile(`(?:\[[^\]]*\]|[^,\[])+`).FindAllString(l.value("add-config"), -1) {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, errors.New(`Invalid entity config: all configs to be added must be in the format "key=val" or  "key=[val1,val2]" to group values which contain commas.`)
		}
		set[strings.TrimSpace(name)] = strings.TrimSpace(strings.NewReplacer("[", "", "]", "").Replace(value))
	}
	for name := range set {
		if !regexp.MustCompile(`^[$a-zA-Z0-9._-]*$`).MatchString(name) {
			return nil, fmt.Errorf("Invalid character found for config key: %s", name)
		}
	}
	return set, nil
}

// toDelete are the names of --delete-config.
func (l *line) toDelete() []string {
	names := strings.FieldsFunc(l.value("delete-config"), func(r rune) bool { return r == ',' })
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}

// resource is the protocol's type of an entity, and the source of what was set of it.
func (e entity) resource() (kmsg.ConfigResourceType, kmsg.ConfigSource) {
	switch e.kind {
	case "topics":
		return kmsg.ConfigResourceTypeTopic, kmsg.ConfigSourceDynamicTopicConfig
	case "brokers":
		if e.name == "" {
			return kmsg.ConfigResourceTypeBroker, kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		return kmsg.ConfigResourceTypeBroker, kmsg.ConfigSourceDynamicBrokerConfig
	case "broker-loggers":
		return kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigSourceDynamicBrokerLoggerConfig
	case "client-metrics":
		return kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigSourceClientMetricsConfig
	default:
		return kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigSourceGroupConfig
	}
}

func alterConfigs(l *line, a *admin, e entity, set Properties) error {
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, _ = e.resource()
	resource.ResourceName = e.name
	for _, name := range l.toDelete() {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Op = name, kmsg.IncrementalAlterConfigOpDelete
		resource.Configs = append(resource.Configs, c)
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Op, c.Value = name, kmsg.IncrementalAlterConfigOpSet, kmsg.StringPtr(set[name])
		resource.Configs = append(resource.Configs, c)
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, resource)
	if err := a.alter(req); err != nil {
		return err
	}
	l.completed(e)
	return nil
}

func (a *admin) alter(req *kmsg.IncrementalAlterConfigsRequest) error {
	resp, err := ask[*kmsg.IncrementalAlterConfigsResponse](a, req)
	if err != nil {
		return err
	}
	return firstRefusal(resp.Resources, func(r kmsg.IncrementalAlterConfigsResponseResource) (int16, *string) {
		return r.ErrorCode, r.ErrorMessage
	})
}

func (l *line) completed(e entity) {
	if e.name == "" {
		l.printf("Completed updating default config for %s in the cluster.\n", e.kind)
		return
	}
	l.printf("Completed updating config for %s %s.\n", e.singular(), e.name)
}

// entityNames are all entities of a kind.
func (a *admin) entityNames(e entity) ([]string, error) {
	var names []string
	switch e.kind {
	case "topics":
		topics, err := a.topics()
		for _, t := range topics {
			names = append(names, *t.Topic)
		}
		return names, err
	case "brokers", "broker-loggers":
		cluster, err := a.cluster(false)
		if err != nil {
			return nil, err
		}
		for _, b := range cluster.Brokers {
			names = append(names, strconv.Itoa(int(b.NodeID)))
		}
		return append(names, ""), nil
	case "groups":
		resp, err := ask[*kmsg.ListGroupsResponse](a, kmsg.NewPtrListGroupsRequest())
		if err != nil {
			return nil, err
		}
		for _, g := range resp.Groups {
			names = append(names, g.Group)
		}
	}
	req := kmsg.NewPtrListConfigResourcesRequest()
	kind, _ := e.resource()
	req.ResourceTypes = []int8{int8(kind)}
	resp, err := ask[*kmsg.ListConfigResourcesResponse](a, req)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), refusal(resp.ErrorCode, nil)
}

func describeConfigs(l *line, a *admin, e entity) error {
	names := []string{e.name}
	if e.all || !l.has("all") {
		known, err := a.entityNames(e)
		if err != nil {
			return err
		}
		if e.all {
			names = known
		} else if !slices.Contains(known, e.name) {
			l.printf("The %s '%s' doesn't exist and doesn't have dynamic config.\n", e.singular(), e.name)
			return nil
		}
	}
	for _, name := range names {
		if err := describeEntity(l, a, entity{kind: e.kind, name: name}); err != nil {
			return err
		}
	}
	return nil
}

func describeEntity(l *line, a *admin, e entity) error {
	kind, source := e.resource()
	resource := kmsg.NewDescribeConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kind, e.name
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources, req.IncludeSynonyms = append(req.Resources, resource), true
	resp, err := ask[*kmsg.DescribeConfigsResponse](a, req)
	if err != nil {
		return err
	}
	what := "Dynamic"
	if l.has("all") {
		what = "All"
	}
	if e.name == "" {
		l.printf("Default configs for %s in the cluster are:\n", e.kind)
	} else {
		l.printf("%s configs for %s %s are:\n", what, e.singular(), e.name)
	}
	for _, r := range resp.Resources {
		if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
			return err
		}
		slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return strings.Compare(a.Name, b.Name) })
		for _, c := range r.Configs {
			if !l.has("all") && c.Source != source {
				continue
			}
			synonyms := make([]string, len(c.ConfigSynonyms))
			for i, s := range c.ConfigSynonyms {
				synonyms[i] = fmt.Sprintf("%s:%s=%s", sourceName(s.Source), s.Name, orNull(s.Value))
			}
			l.printf("  %s=%s sensitive=%t synonyms={%s}\n", c.Name, orNull(c.Value), c.IsSensitive, strings.Join(synonyms, ", "))
		}
	}
	return nil
}

func orNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

// sourceName is what Kafka's clients call a source.
func sourceName(source kmsg.ConfigSource) string {
	switch source { //nolint:exhaustive // the others are called alike
	case kmsg.ConfigSourceGroupConfig:
		return "DYNAMIC_GROUP_CONFIG"
	case kmsg.ConfigSourceClientMetricsConfig:
		return "DYNAMIC_CLIENT_METRICS_CONFIG"
	}
	return source.String()
}
