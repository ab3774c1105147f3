// Package topicconfig gives a restored or mirrored topic the effective configs of its source
// (docs/design/mirroring-and-backups.md).
package topicconfig

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
)

// MaxRoutineAge covers yesterday's backup or recovery point. Every topic that is at its retention loses some records
// when such a copy becomes writable, as it would have in the source. An older copy is used for records that have
// expired since.
const MaxRoutineAge = 48 * time.Hour

// Purpose is the reason for which a topic is copied.
type Purpose int

// The purposes. They index exception.rules.
const (
	Restore Purpose = iota
	Mirror
)

// rule selects the values of a config that are copied.
type rule int

const (
	always                  rule = iota
	never                        // The config belongs to the destination.
	unlessWeaker                 // A value that is weaker than the destination's default is not copied.
	unlessWeakerAndImplicit      // Like unlessWeaker, except that an override is always copied.
)

// exception describes configs whose effective values can differ from the source's.
type exception struct {
	patterns []string // Config names, in the syntax of path.Match.
	rules    [2]rule
	// isWeaker reports whether value protects records less than other does.
	isWeaker func(value, other string) bool
	reason   string
}

// exceptions returns the only configs that a copy need not share with its source. A test compares the table with
// docs/reference/backup-and-mirroring.md.
func exceptions() []exception {
	isLower := func(value, other string) bool { return parseInt(value) < parseInt(other) }
	isHigher := func(value, other string) bool { return isLower(other, value) }
	isEnabled := func(value, other string) bool { return value == "true" && other != "true" }
	return []exception{
		{[]string{"flush.messages", "flush.ms"}, [2]rule{unlessWeakerAndImplicit, unlessWeaker}, isHigher,
			"a copy must not stop the destination from syncing each write"},
		{[]string{"min.insync.replicas"}, [2]rule{unlessWeakerAndImplicit, never}, isLower,
			"it depends on the number of replicas in the destination"},
		{[]string{"unclean.leader.election.enable"}, [2]rule{unlessWeakerAndImplicit, never}, isEnabled,
			"each cluster chooses between availability and its records"},
		{[]string{"*.throttled.replicas"}, [2]rule{never, never}, nil, "it names brokers of the source"},
		{[]string{"remote.*", "local.retention.*"}, [2]rule{never, never}, nil, "tiered storage is not implemented"},
		{[]string{mirrorspec.TopicKey + "*"}, [2]rule{never, never}, nil, "it holds the state of a mirror or restore"},
	}
}

// parseInt returns 0 for an unknown value.
func parseInt(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}

// findException returns the exception for a config, or one with the rule always.
func findException(key string) exception {
	for _, e := range exceptions() {
		for _, pattern := range e.patterns {
			if isMatch, _ := path.Match(pattern, key); isMatch {
				return e
			}
		}
	}
	return exception{}
}

// Defaults holds the values that a cluster's topics inherit, by topic config. A config has several values if the
// brokers differ.
type Defaults map[string][]string

// brokerTimeout bounds the request for the defaults of one broker.
const brokerTimeout = 5 * time.Second

// ReadDefaults returns the defaults of the responsive brokers, as they will be once the cluster-wide broker configs
// in pending are set. It needs DescribeConfigs on the cluster. A CreateTopics response cannot replace it, because
// that has the defaults of the controller, which need not be a broker.
func ReadDefaults(ctx context.Context, client *kgo.Client, pending map[string]string) (Defaults, error) {
	view, err := admin.ReadBrokers(ctx, client)
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, def := range config.Definitions(config.TopicScope) {
		for _, synonym := range def.Synonyms() {
			keys = append(keys, synonym.Name)
		}
	}
	results, errs := kclient.EachBroker(ctx, client, view.BrokerIDs, brokerTimeout,
		func(ctx context.Context, id int32, broker kmsg.Requestor) (kclient.Configs, error) {
			query := kclient.ConfigQuery{Resource: kclient.BrokerResource(id), Keys: keys}
			return kclient.DescribeResource(ctx, broker, query)
		})
	if len(results) == 0 {
		return nil, errors.Join(errors.New("no broker has returned its topic defaults"), kclient.AnyError(errs))
	}
	defaults := Defaults{}
	for _, id := range slices.Sorted(maps.Keys(results)) {
		defaults.addBroker(results[id], pending)
	}
	return defaults, nil
}

func (d Defaults) addBroker(broker kclient.Configs, pending map[string]string) {
	static, cluster, own := map[string]string{}, map[string]string{}, map[string]string{}
	isHidden := map[string]bool{} // A config provider supplies the value.
	for i := range broker.Entries {
		switch e := &broker.Entries[i]; {
		case e.Value == nil:
			isHidden[e.Name] = e.IsSensitive && pending[e.Name] == ""
		case e.Source == kmsg.ConfigSourceDefaultConfig && e.Name == config.FlushMessages.Name():
			static[e.Name] = *e.Value // Apache Kafka and test fixtures have another default than ours.
		case e.Source == kmsg.ConfigSourceStaticBrokerConfig:
			static[e.Name] = *e.Value
		case e.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig:
			cluster[e.Name] = *e.Value
		case e.Source == kmsg.ConfigSourceDynamicBrokerConfig:
			own[e.Name] = *e.Value
		}
	}
	maps.Copy(cluster, pending)
	for _, e := range config.New(static).WithDynamic(own, cluster).DescribeTopic(nil) {
		value, synonyms := *e.Value, config.Lookup(config.TopicScope, e.Name).Synonyms()
		if slices.ContainsFunc(synonyms, func(s *config.Definition) bool { return isHidden[s.Name] }) {
			value = "hidden"
		}
		if !slices.Contains(d[e.Name], value) {
			d[e.Name] = append(d[e.Name], value)
		}
	}
}

// Overrides returns the overrides with which a topic has the effective configs of a source topic. own holds the
// source's overrides, and inherited the known values of its other configs. omitted holds the reason for each config
// that is not copied, which is a *config.Error if only the source accepts its value.
func (d Defaults) Overrides(
	purpose Purpose, own, inherited map[string]string,
) (overrides map[string]string, omitted map[string]error) {
	overrides, omitted = map[string]string{}, map[string]error{}
	values := map[string]string{}
	maps.Copy(values, inherited)
	maps.Copy(values, own)
	for key, value := range values {
		_, isOwn := own[key]
		if err := d.checkCopied(purpose, key, value, isOwn); err != nil {
			omitted[key] = err
		} else if isOwn || !slices.Equal(d.valuesOf(key), []string{value}) {
			overrides[key] = value
		}
	}
	return overrides, omitted
}

// valuesOf returns the values that topics inherit for a config, even if DescribeConfigs omits it unless it is set.
func (d Defaults) valuesOf(key string) []string {
	if def := config.Lookup(config.TopicScope, key); d[key] == nil && def != nil && len(def.Synonyms()) == 0 {
		value, _ := def.Default()
		return []string{value}
	}
	return d[key]
}

// checkCopied returns the reason why a value of the source is not copied, or nil.
func (d Defaults) checkCopied(purpose Purpose, key, value string, isOwn bool) error {
	e := findException(key)
	r := e.rules[purpose]
	appliesToImplicit := r == unlessWeakerAndImplicit && !isOwn
	needsStrength := r == unlessWeaker || appliesToImplicit
	isStronger := func(local string) bool { return e.isWeaker(value, local) }
	isTooWeak := needsStrength && slices.ContainsFunc(d[key], isStronger)
	if r == never || isTooWeak {
		return errors.New(e.reason)
	}
	def := config.Lookup(config.TopicScope, key)
	if def == nil {
		return errors.New("this version of Mini Kafka has no such config")
	}
	_, err := def.Parse(value)
	return err
}

// KeepsLocalOverride reports whether a mirror leaves an override on a copy, instead of applying the result of
// Overrides, which is wanted.
func (d Defaults) KeepsLocalOverride(key, value string, wanted map[string]string) bool {
	e, replacements := findException(key), d[key]
	if replacement, ok := wanted[key]; ok {
		replacements = []string{replacement}
	}
	isWeaker := func(replacement string) bool { return e.isWeaker(replacement, value) }
	if e.rules[Mirror] == unlessWeaker {
		return slices.ContainsFunc(replacements, isWeaker)
	}
	return e.rules[Mirror] == never
}
