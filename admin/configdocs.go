package admin

import (
	"context"
	"html"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/registryspec"
)

// DocumentedConfig is a config entry with the information needed to edit it.
type DocumentedConfig struct {
	Config
	// Default is the value without the resource's dynamic overrides, or nil if there is none or it
	// is unknown.
	Default       *string `json:"default"`
	ReadOnly      bool    `json:"readOnly"` // The config cannot be changed without a restart.
	Documentation string  `json:"documentation"`
	// Choices lists all valid values. It is empty if the config is not a boolean or an enumeration.
	Choices []string `json:"choices,omitempty"`
}

// TopicConfigs returns a topic's configs, sorted by name. It needs DESCRIBE_CONFIGS on the topic.
func (c *Cluster) TopicConfigs(ctx context.Context, topic string) ([]DocumentedConfig, error) {
	return c.documentedConfigs(
		ctx, kclient.TopicResource(topic), config.TopicScope, kmsg.ConfigSourceDynamicTopicConfig,
	)
}

// BrokerConfigs returns a broker's configs, sorted by name. It needs DESCRIBE_CONFIGS on the cluster.
func (c *Cluster) BrokerConfigs(ctx context.Context, broker int32) ([]DocumentedConfig, error) {
	return c.documentedConfigs(ctx, kclient.BrokerResource(broker), config.BrokerScope,
		kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
}

func (c *Cluster) documentedConfigs(
	ctx context.Context, resource kclient.Resource, scope config.Scope, overrides ...kmsg.ConfigSource,
) ([]DocumentedConfig, error) {
	described, err := kclient.DescribeResource(ctx, c.raw, kclient.ConfigQuery{Resource: resource, Documented: true})
	if err != nil {
		return nil, err
	}
	list := []DocumentedConfig{}
	for i := range described.Entries {
		e := &described.Entries[i]
		list = append(list, DocumentedConfig{
			Config:        Config{e.Name, e.Value, e.Source.String(), e.IsSensitive},
			Default:       c.inheritedValue(ctx, e, scope, overrides),
			ReadOnly:      e.ReadOnly,
			Documentation: plainText(stringOrEmpty(e.Documentation)),
			Choices:       configChoices(config.Lookup(scope, e.Name)),
		})
	}
	slices.SortFunc(list, func(a, b DocumentedConfig) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// plainText removes the HTML with which Apache Kafka formats the documentation of configs. It keeps placeholders
// such as <listener>, which both implementations write without escaping.
func plainText(documentation string) string {
	if !strings.ContainsAny(documentation, "<&") {
		return documentation
	}
	inline, block := htmlTags()
	text := block.ReplaceAllString(inline.ReplaceAllString(documentation, ""), " ")
	return strings.Join(strings.Fields(html.UnescapeString(text)), " ")
}

//nolint:gochecknoglobals // Immutable after first use.
var htmlTags = sync.OnceValues(func() (inline, block *regexp.Regexp) {
	return regexp.MustCompile(`(?i)</?(a|b|code|em|i|strong|tt)( [^<>]*)?>`),
		regexp.MustCompile(`(?i)</?(br|li|ol|p|pre|ul) ?/?>`)
})

// inheritedValue returns the value that e would have without its overrides, or nil if there is none
// or it cannot be determined.
func (c *Cluster) inheritedValue(
	ctx context.Context,
	e *kmsg.DescribeConfigsResponseResourceConfig,
	scope config.Scope,
	overrides []kmsg.ConfigSource,
) *string {
	if !slices.Contains(overrides, e.Source) || e.IsSensitive {
		return e.Value
	}
	for _, s := range e.ConfigSynonyms {
		if !slices.Contains(overrides, s.Source) {
			return convertToUnitOf(e.Name, s.Name, s.Value)
		}
	}
	d := config.Lookup(scope, e.Name)
	if d == nil || len(d.Synonyms()) < 2 {
		return builtInDefault(d)
	}
	// As in Apache Kafka, the synonyms of retention.ms omit log.retention.hours and the like.
	brokerConfigs, _ := c.anyBrokerConfigs(ctx) // The principal may not be authorized.
	for _, s := range d.Synonyms() {
		if value := configValue(brokerConfigs, s.Name); value != "" {
			return convertToUnitOf(e.Name, s.Name, &value)
		}
	}
	return nil
}

// convertToUnitOf converts the value of a synonym in hours or minutes to milliseconds, if that is
// the unit of the config name.
func convertToUnitOf(name, synonym string, value *string) *string {
	ms := map[string]int64{".hours": 3_600_000, ".minutes": 60_000}[path.Ext(synonym)]
	n, err := strconv.ParseInt(stringOrEmpty(value), 10, 32)
	if err == nil && n > 0 && ms > 0 && path.Ext(name) == ".ms" {
		return new(strconv.FormatInt(n*ms, 10))
	}
	return value
}

// TopicConfigDefinitions returns the topic configs that this version applies, sorted by name, with
// their built-in defaults. A cluster's broker configs can override these defaults.
func TopicConfigDefinitions() []DocumentedConfig {
	var list []DocumentedConfig
	definitions := append(config.Definitions(config.TopicScope), // It omits those that Apache Kafka lacks.
		config.Lookup(config.TopicScope, registryspec.KeyValidationConfig),
		config.Lookup(config.TopicScope, registryspec.ValueValidationConfig))
	for _, d := range definitions {
		if d.Support == config.Applied {
			value := builtInDefault(d)
			list = append(list, DocumentedConfig{
				Config:        Config{Name: d.Name, Value: value, Source: kmsg.ConfigSourceDefaultConfig.String()},
				Default:       value,
				Documentation: d.Doc,
				Choices:       configChoices(d),
			})
		}
	}
	slices.SortFunc(list, func(a, b DocumentedConfig) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// builtInDefault returns nil if d is nil or has no default.
func builtInDefault(d *config.Definition) *string {
	if d != nil {
		if value, ok := d.Default(); ok {
			return &value
		}
	}
	return nil
}

func configChoices(d *config.Definition) []string {
	if d == nil {
		return nil
	}
	if choices, ok := d.Validator.(config.OneOf); ok {
		return choices.Values
	}
	if kmsg.ConfigType(d.Type) == kmsg.ConfigTypeBoolean {
		return []string{"true", "false"}
	}
	return nil
}
