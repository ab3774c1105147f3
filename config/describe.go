package config

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// Source identifies where a config value was set. Its values match ConfigSource in DescribeConfigs.
type Source int8

// Config sources, with their wire values.
const (
	TopicSource                Source = 1
	DynamicBrokerSource        Source = 2
	DynamicDefaultBrokerSource Source = 3
	StaticBrokerSource         Source = 4
	DefaultSource              Source = 5
	BrokerLoggerSource         Source = 6
	ClientMetricsSource        Source = 7
	GroupSource                Source = 8
)

// Synonym is one candidate value of a config in a DescribeConfigs response. Value is nil for
// sensitive configs.
type Synonym struct {
	Name   string
	Value  *string
	Source Source
}

// Entry describes one config in a DescribeConfigs response. Value is nil if it is null or
// sensitive.
type Entry struct {
	Name                string
	Value               *string
	Source              Source
	Type                Type // Type is zero if the config name is unknown.
	ReadOnly, Sensitive bool
	// Synonyms lists the config's values from all sources, highest precedence first.
	Synonyms []Synonym
	// Doc is the config's documentation, or nil if its name is unknown.
	Doc *string
}

// topicDefaultsCache holds the entries of a topic without overrides. They are computed once,
// because a request can describe thousands of topics.
type topicDefaultsCache struct {
	once                sync.Once
	entries             []Entry           // Sorted by name.
	createTopicsSources map[string]Source // Config sources as CreateTopics reports them.
}

func (v *Values) cachedTopicDefaults() *topicDefaultsCache {
	t := v.topicDefaults
	t.once.Do(func() {
		t.createTopicsSources = map[string]Source{}
		for _, r := range Definitions(TopicScope) {
			e := r.newEntry()
			if len(r.synonyms) > 0 {
				e.Synonyms = v.synonyms(r.synonyms[0].Name)
			}
			text, source := v.topicDefault(r)
			e.Value = &text
			e.Source = highestPrecedenceSource(e.Synonyms)
			t.createTopicsSources[r.Name] = source
			t.entries = append(t.entries, e)
		}
		sortEntries(t.entries)
	})
	return t
}

// DescribeTopic returns all topic configs with the given overrides applied, sorted by name. v must
// be the node's Values, not the result of Topic.
func (v *Values) DescribeTopic(overrides map[string]string) []Entry {
	entries := slices.Clone(v.cachedTopicDefaults().entries)
	known := len(entries)
	for name, text := range overrides {
		if IsMirrorConfig(TopicScope, name) {
			continue
		}
		r := Lookup(TopicScope, name)
		if r == nil { // Unknown config, written by a different release.
			entries = append(entries, Entry{Name: name, Source: TopicSource, Sensitive: true,
				Synonyms: []Synonym{{name, nil, TopicSource}}})
			continue
		}
		text = r.Canonical(text)
		i, found := slices.BinarySearchFunc(entries[:known], name, func(e Entry, name string) int {
			return strings.Compare(e.Name, name)
		})
		if !found { // The config is hidden unless it is set.
			i = len(entries)
			entries = append(entries, r.newEntry())
		}
		e := &entries[i]
		e.Value = &text
		e.Source = TopicSource
		e.Synonyms = append([]Synonym{{name, &text, TopicSource}}, e.Synonyms...)
	}
	if len(entries) > known {
		sortEntries(entries)
	}
	return entries
}

// DescribeCreatedTopic is like DescribeTopic, but for a CreateTopics response. Overrides are not
// canonicalized, and the source also reflects synonyms such as log.retention.hours.
func (v *Values) DescribeCreatedTopic(overrides map[string]string) []Entry {
	entries := v.DescribeTopic(overrides)
	created := v.cachedTopicDefaults().createTopicsSources
	for i, e := range entries {
		text, given := overrides[e.Name]
		switch {
		case !given:
			entries[i].Source = created[e.Name]
		case !e.Sensitive:
			entries[i].Value = &text
		}
	}
	return entries
}

// DescribeBroker returns all broker configs, including any unknown or listener-prefixed configs
// that are set.
func (v *Values) DescribeBroker() []Entry {
	names := map[string]bool{}
	for _, r := range Definitions(BrokerScope) {
		names[r.Name] = true
	}
	for _, level := range v.brokerConfigsByPrecedence() {
		for name := range level {
			names[name] = true
		}
	}
	entries := make([]Entry, 0, len(names))
	for name := range names {
		entries = append(entries, v.describeBrokerConfig(name))
	}
	return sortEntries(entries)
}

// DescribeDefaultBroker returns the cluster-wide dynamic default configs.
func (v *Values) DescribeDefaultBroker() []Entry {
	entries := make([]Entry, 0, len(v.cluster))
	for name, text := range v.cluster {
		e := v.describeBrokerConfig(name)
		e.Synonyms = slices.DeleteFunc(e.Synonyms, func(s Synonym) bool {
			return s.Source != DynamicDefaultBrokerSource
		})
		e.Source = highestPrecedenceSource(e.Synonyms)
		if !e.Sensitive {
			e.Value = &text
		}
		entries = append(entries, e)
	}
	return sortEntries(entries)
}

func (v *Values) describeBrokerConfig(name string) Entry {
	r := Lookup(BrokerScope, stripListenerPrefix(name))
	if r == nil {
		e := Entry{Name: name, ReadOnly: true, Sensitive: true, Synonyms: v.synonyms(name)}
		e.Source = highestPrecedenceSource(e.Synonyms)
		return e
	}
	e := r.newEntry()
	e.Name = name
	// Kafka reports listener-prefixed configs as read-only.
	e.ReadOnly = r.Mode == ReadOnly || name != r.Name
	e.Synonyms = v.synonyms(name)
	e.Source = highestPrecedenceSource(e.Synonyms)
	if e.Source == StaticBrokerSource && v.hidesProviderValue(name) {
		e.Sensitive = true
	}
	named := *r
	named.Name = name
	if text, ok := v.rawOrDefault(&named); ok && !e.Sensitive {
		text = r.Canonical(text)
		e.Value = &text
	}
	return e
}

// DescribeGroup returns all group configs with the given overrides applied.
func (v *Values) DescribeGroup(overrides map[string]string) []Entry {
	return v.describeScope(GroupScope, GroupSource, overrides)
}

// DescribeClientMetrics returns the configs of a client metrics subscription with the given
// overrides applied.
func (v *Values) DescribeClientMetrics(overrides map[string]string) []Entry {
	return v.describeScope(ClientMetricsScope, ClientMetricsSource, overrides)
}

func (v *Values) describeScope(s Scope, source Source, overrides map[string]string) []Entry {
	definitions := Definitions(s)
	for name := range overrides {
		if r := Lookup(s, name); r != nil && r.hiddenUnlessSet {
			definitions = append(definitions, r)
		}
	}
	entries := make([]Entry, 0, len(definitions))
	for _, r := range definitions {
		e := r.newEntry()
		text, _ := r.Default()
		switch {
		case len(r.synonyms) > 0:
			e.Synonyms = v.synonyms(r.synonyms[0].Name)
			text, _ = v.rawOrDefault(r.synonyms[0])
		case s == GroupScope:
			defaultText := text
			e.Synonyms = []Synonym{{r.Name, &defaultText, DefaultSource}}
		}
		if given, ok := overrides[r.Name]; ok {
			text = given
			e.Synonyms = append([]Synonym{{r.Name, &text, source}}, e.Synonyms...)
		}
		text = r.Canonical(text)
		e.Value = &text
		e.Source = highestPrecedenceSource(e.Synonyms)
		entries = append(entries, e)
	}
	return sortEntries(entries)
}

func (r *Definition) newEntry() Entry {
	return Entry{Name: r.Name, Type: r.Type, Sensitive: r.Sensitive(), Doc: &r.Doc}
}

func highestPrecedenceSource(s []Synonym) Source {
	if len(s) == 0 {
		return DefaultSource
	}
	return s[0].Source
}

func sortEntries(entries []Entry) []Entry {
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries
}

// timeSynonymGroups lists the duration configs that are synonyms of each other, in precedence
// order.
var timeSynonymGroups = [][]string{
	{"log.roll.ms", "log.roll.hours"},
	{"log.roll.jitter.ms", "log.roll.jitter.hours"},
	{"log.flush.interval.ms", "log.flush.scheduler.interval.ms"},
	{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
}

// synonyms returns the values of name and its synonyms in precedence order, starting at the first
// value of name itself. For example, log.retention.ms has no synonyms if only log.retention.hours
// is set.
func (v *Values) synonyms(name string) (list []Synonym) {
	names := []string{name}
	for _, family := range timeSynonymGroups {
		isMember := slices.Contains(family, name) && name != "log.flush.scheduler.interval.ms"
		if family[0] == name || isMember {
			names = family
		}
	}
	if base := stripListenerPrefix(name); base != name {
		names = append(names, base)
	}
	levels := v.brokerConfigsByPrecedence()
	for i, source := range brokerSources {
		for _, n := range names {
			if text, ok := levels[i][n]; ok {
				synonym := newSynonym(n, text, source)
				if source == StaticBrokerSource && v.hidesProviderValue(n) {
					synonym.Value = nil
				}
				list = append(list, synonym)
			}
		}
	}
	for _, n := range names {
		if r := Lookup(BrokerScope, n); r != nil {
			if text, ok := v.defaultOf(r); ok {
				list = append(list, newSynonym(n, text, DefaultSource))
			}
		}
	}
	first := slices.IndexFunc(list, func(s Synonym) bool { return s.Name == name })
	if first < 0 {
		return nil
	}
	return list[first:]
}

// MayBeSecret reports whether the value of a broker config must be hidden, because the config is
// a password or unknown. name may have a listener prefix.
func MayBeSecret(name string) bool {
	r := Lookup(BrokerScope, stripListenerPrefix(name))
	return r == nil || r.Sensitive()
}

func newSynonym(name, text string, source Source) Synonym {
	if MayBeSecret(name) {
		return Synonym{name, nil, source}
	}
	if IsPathList(name) {
		text = unescapePath(text)
	}
	return Synonym{name, &text, source}
}

// brokerSources lists the sources of broker configs in precedence order, matching
// Values.brokerConfigsByPrecedence.
var brokerSources = [3]Source{DynamicBrokerSource, DynamicDefaultBrokerSource, StaticBrokerSource}

// topicDefault returns the value and source that a topic config inherits if it is not overridden.
func (v *Values) topicDefault(t *Definition) (string, Source) {
	for i, level := range v.brokerConfigsByPrecedence() {
		for _, r := range t.synonyms {
			text, ok := level[r.Name]
			if !ok {
				continue
			}
			if parsed, err := r.Parse(text); err == nil {
				return t.formatSynonymValue(r, parsed), brokerSources[i]
			}
		}
	}
	text, _ := v.defaultOf(t)
	return text, DefaultSource
}

// formatSynonymValue formats a synonym's parsed value in r's unit.
func (r *Definition) formatSynonymValue(synonym *Definition, parsed any) string {
	n, ok := parsed.(int64)
	if !ok || r.unit == 0 {
		return formatValue(parsed)
	}
	if n < 0 && r == RetentionMs.def.topic {
		return "-1" // Kafka reports any negative retention as -1 (unlimited).
	}
	return formatValue(n * int64(synonym.unit/time.Millisecond))
}
