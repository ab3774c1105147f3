// Package safeguards stops a node that has lost a setting on which its stored data or ACLs depend, as when it is
// restarted without its properties file. Any explicit value is accepted, so setting one confirms the change.
package safeguards

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// recordFile, in the metadata directory, holds the settings of the previous start as a JSON object. A node that has
// never had any of them has no such file.
const recordFile = ".configured-safeguards"

// Options describes a node that has caught up with the cluster metadata, and has not loaded its partitions.
type Options struct {
	// Config includes the dynamic broker configs.
	Config *config.Values
	Image  *metadata.Image
	// ClientACLs counts the ACLs that clients have created. The others come and go with the settings.
	ClientACLs int
	// FS must not wait for disk space, because a shorter retention is the remedy for a full disk.
	FS          vfs.FS
	MetadataDir string
	Logger      *slog.Logger
	// InContainer selects the advice in errors.
	InContainer bool
}

// Check returns an error if a setting of the previous start is missing, and the node would therefore delete data
// sooner or ignore its ACLs. Otherwise it records the settings for the next start.
func Check(o Options) error {
	path := filepath.Join(o.MetadataDir, recordFile)
	var previous settings
	if data, err := o.FS.ReadFile(path); err != nil || json.Unmarshal(data, &previous) != nil {
		previous = nil // Without a record, nothing is known to be missing.
	}
	current := settingsOf(o.Config)
	err := errors.Join(
		o.checkAuthorizer(previous, current),
		o.checkRetention(previous, current),
		o.checkNodeRetention(previous, current),
	)
	if err != nil || maps.Equal(previous, current) {
		return err
	}
	data, _ := json.Marshal(current) // It has only strings.
	if err := logstore.WriteAtomic(o.FS, path, data); err != nil {
		o.Logger.Warn("failed to record the settings; the next start cannot tell whether one is missing", "error", err)
	}
	return nil
}

// settings holds the static configs that are set, of those that keep data or enforce ACLs.
type settings map[string]string

func settingsOf(v *config.Values) settings {
	names := []string{config.AuthorizerClassName.Name()}
	for _, r := range nodeRetentions() {
		names = append(names, r.name)
	}
	for _, def := range config.Definitions(config.TopicScope) {
		if config.DataLossCheck(def.Name) != nil {
			for _, synonym := range def.Synonyms() {
				names = append(names, synonym.Name)
			}
		}
	}
	s := settings{}
	for _, name := range names {
		if value, isSet := v.Static(name); isSet {
			s[name] = value
		}
	}
	return s
}

func (o Options) checkAuthorizer(previous, current settings) error {
	name := config.AuthorizerClassName.Name()
	if _, isSet := current[name]; isSet || previous[name] == "" || o.ClientACLs == 0 {
		return nil
	}
	return fmt.Errorf("the previous start had an authorizer and this one has none, so the node would ignore %s "+
		"and give every client full access\n"+
		"Start it with the same %s as before, or with %s\nTo turn the ACLs off, start it once with %s",
		humanize.Count(o.ClientACLs, "ACL"), o.adviseSources("--user or --config"),
		o.adviseSetting(name+"="+previous[name]), o.adviseSetting(name+"="))
}

// checkRetention returns an error for each missing setting that has kept the records of one of the node's topics.
// The age of the records does not matter, because the newer ones would be lost later.
func (o Options) checkRetention(previous, current settings) error {
	v, image := o.Config, o.Image
	nodeID := config.Get(v, config.NodeID)
	own := image.Configs(metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(nodeID))})
	cluster := image.Configs(metadata.Resource{Type: metadata.ResourceBroker})
	before := config.New(previous).WithDynamic(own, cluster)
	var errs []error
	for _, change := range before.DataLossChanges(v) {
		missing := missingSetting(previous, current, change.TopicConfig)
		if missing == nil {
			continue
		}
		topics := affectedTopics(change, v, image)
		if len(topics) == 0 {
			continue
		}
		confirmation := missing.Name + "=" + change.To
		if value, hasDefault := missing.Default(); hasDefault {
			confirmation = missing.Name + "=" + value
		} else if missing != config.Lookup(config.TopicScope, change.TopicConfig).Synonyms()[0] {
			confirmation = config.RetentionMs.Name() + "=" + change.To // Only retention has settings in several units.
		}
		loss := fmt.Sprintf("records of %s sooner, such as those of %s",
			humanize.Count(len(topics), "topic"), slices.Min(topics))
		errs = append(errs, o.missingSettingError(missing.Name+"="+previous[missing.Name], loss, confirmation))
	}
	return errors.Join(errs...)
}

// missingSettingError refuses a start without the setting. confirmation is a setting that accepts the loss.
func (o Options) missingSettingError(setting, loss, confirmation string) error {
	return fmt.Errorf("the previous start had %s and this one does not, so the node would delete %s\n"+
		"Start it with the same %s as before, or with %s\nTo accept the loss, start it once with %s",
		setting, loss, o.adviseSources("--config"), o.adviseSetting(setting), o.adviseSetting(confirmation))
}

// adviseSources names where the node's settings come from. Outside a container, that is flags.
func (o Options) adviseSources(flags string) string {
	if o.InContainer {
		return "command, variables and config file"
	}
	return flags
}

// adviseSetting returns the flag or the variable for NAME=VALUE. The name must have only letters and dots.
func (o Options) adviseSetting(setting string) string {
	if !o.InContainer {
		return "--override " + setting
	}
	name, value, _ := strings.Cut(setting, "=")
	return "KAFKA_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "=" + value
}

// missingSetting returns the setting that gave a topic config its default at the previous start, if it is unset. It
// returns nil if the user has given a new value, possibly in another unit.
func missingSetting(previous, current settings, topicConfig string) (missing *config.Definition) {
	for _, synonym := range config.Lookup(config.TopicScope, topicConfig).Synonyms() {
		old, wasSet := previous[synonym.Name]
		value, isSet := current[synonym.Name]
		if isSet && (!wasSet || value != old) {
			return nil
		}
		if wasSet && !isSet && missing == nil {
			missing = synonym
		}
	}
	return missing
}

// affectedTopics returns the topics with a replica on the node that inherit a changed default, and lose records by it.
func affectedTopics(change config.DataLossChange, v *config.Values, image *metadata.Image) (names []string) {
	for t := range image.Topics() {
		overrides := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name})
		_, isOverridden := overrides[change.TopicConfig]
		if !isOverridden && hasLocalReplica(v, t.Partitions) && losesRecords(change, v.Topic(overrides)) {
			names = append(names, t.Name)
		}
	}
	return names
}

func hasLocalReplica(v *config.Values, partitions []metadata.Partition) bool {
	nodeID := config.Get(v, config.NodeID)
	isLocal := func(p metadata.Partition) bool { return slices.Contains(p.Replicas, nodeID) }
	return slices.ContainsFunc(partitions, isLocal)
}

// losesRecords reports whether a change matters to a topic that has the given configs after it.
func losesRecords(change config.DataLossChange, topic *config.Values) bool {
	policies := config.Get(topic, config.CleanupPolicy)
	switch change.TopicConfig {
	case "retention.ms", "retention.bytes":
		return slices.Contains(policies, "delete")
	case "cleanup.policy":
		isLimited := config.Get(topic, config.RetentionMs) >= 0 || config.Get(topic, config.RetentionBytes) >= 0
		return isLimited && !strings.Contains(change.From, "delete")
	case "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms":
		return slices.Contains(policies, "compact")
	}
	return false
}
