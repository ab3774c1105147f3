package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
)

// DefineResult is the result of Create and Alter.
type DefineResult struct {
	Name            string `json:"name"`
	DryRun          bool   `json:"dryRun"`
	SourceClusterID string `json:"sourceClusterId"`
	// Topics lists the topics that follow the source, including the new ones.
	Topics   []DefinedTopic `json:"topics"`
	Warnings []string       `json:"warnings"`
}

// DefinedTopic is a topic that a mirror copies.
type DefinedTopic struct {
	Topic       string `json:"topic"`
	SourceTopic string `json:"sourceTopic"`
	Partitions  int    `json:"partitions"`
}

// ChangeResult lists the topics that Pause, Resume, Delete or Unfreeze has changed.
type ChangeResult struct {
	Name   string   `json:"name,omitempty"`
	DryRun bool     `json:"dryRun,omitempty"`
	Topics []string `json:"topics"`
}

// validateDefinition validates a definition whose SourceClusterID may not be known yet.
func validateDefinition(name string, def mirrorspec.Mirror) error {
	def.SourceClusterID = "unknown"
	if err := cmp.Or(mirrorspec.ValidateName(name), def.Validate()); err != nil {
		return admin.Errorf(admin.ErrInvalidArgument, "%v", err)
	}
	if topics.HasReservedPrefix(def.Prefix) ||
		mirrorspec.ValidateName("a"+strings.ReplaceAll(def.Prefix, ".", "-")) != nil {
		return admin.Errorf(admin.ErrInvalidArgument,
			"invalid prefix %q: use letters, digits, '.', '-' and '_', and do not start with \"__\"",
			def.Prefix)
	}
	return nil
}

// Create defines a mirror and creates its topics. It changes nothing if the source is unreachable,
// denies access or has a topic whose name is taken locally. It ignores def.SourceClusterID. A nil
// secret means PLAINTEXT. Repeating the call with the same definition succeeds.
func (a *Admin) Create(
	ctx context.Context, name string, def mirrorspec.Mirror, secret *mirrorspec.Secret, dryRun bool,
) (*DefineResult, error) {
	if err := validateDefinition(name, def); err != nil {
		return nil, err
	}
	def.SourceClusterID = ""
	if def.Prefix != "" && def.Groups == "" {
		// The local group of the same name is a different consumer, which must not skip records.
		def.Groups = NoGroups
	}
	existing, err := a.Definition(ctx, name)
	isNew := errors.Is(err, admin.ErrNotFound)
	if err != nil && !isNew {
		return nil, err
	}
	def.SourceClusterID = existing.SourceClusterID
	def.Paused = existing.Paused
	if !isNew && def.Encode() != existing.Encode() {
		return nil, admin.Errorf(admin.ErrRejected,
			"mirror %s already exists with other settings; change them with minikafka mirror alter %[1]s; "+
				"to mirror another cluster, choose another name, or delete it with minikafka mirror delete %[1]s",
			name)
	}
	source, id, err := connectSource(ctx, &def, secret)
	if err != nil {
		return nil, err
	}
	defer source.close()
	def.SourceClusterID = id
	l := a.newLink(name, &def, source)
	plan, result, err := l.preflight(ctx, secret, dryRun)
	if err == nil && isNew {
		err = cmp.Or(l.checkNamedTopics(plan), l.checkSchemaMismatch(ctx, plan.source), l.checkAccess(ctx, plan))
	}
	if err != nil {
		return nil, err
	}
	if dryRun {
		return result, nil
	}
	if isNew {
		if err := a.deleteSyncState(ctx, name); err != nil { // An interrupted Delete can leave entries.
			return nil, err
		}
	}
	return result, l.define(ctx, plan, cmp.Or(secret, new(mirrorspec.Secret)))
}

// Alter changes a mirror's definition with change, and its credentials unless secret is nil. Topics
// that the new definition no longer selects continue to be mirrored.
//
// The stored credentials cannot be read. Without a secret, a mirror that has credentials is
// therefore changed without checking the source, and its address cannot be changed: the brokers
// would send the credentials to the new address.
func (a *Admin) Alter(
	ctx context.Context, name string, change func(*mirrorspec.Mirror), secret *mirrorspec.Secret, dryRun bool,
) (*DefineResult, error) {
	old, err := a.Definition(ctx, name)
	if err != nil {
		return nil, err
	}
	def := old
	change(&def)
	if err := validateDefinition(name, def); err != nil {
		return nil, err
	}
	hasSecret, err := a.hasSecret(ctx, name)
	if err != nil {
		return nil, err
	}
	isSameSource := slices.Equal(def.BootstrapServers, old.BootstrapServers)
	hasSamePatterns := def.Topics == old.Topics && def.Exclude == old.Exclude && def.Groups == old.Groups
	enablesACLs := def.ACLs && !old.ACLs
	isSameSelection := hasSamePatterns && !enablesACLs
	if secret == nil && hasSecret && !isSameSource {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"mirror %s has stored credentials: a new address needs --source-config",
			name)
	}
	readsSameData := isSameSource && isSameSelection
	skipsSourceCheck := hasSecret || readsSameData
	replaces := func(old, next string) bool { return old != "" && old != next } // A first pattern only selects less.
	mayAddTopics := replaces(old.Topics, def.Topics) || replaces(old.Exclude, def.Exclude)
	if secret == nil && skipsSourceCheck {
		if err := uncheckedAccessEffects(mayAddTopics && !def.ACLs).Check(a.Consent); err != nil {
			return nil, err
		}
		result := &DefineResult{
			Name:            name,
			DryRun:          dryRun,
			SourceClusterID: def.SourceClusterID,
			Topics:          []DefinedTopic{},
			Warnings:        []string{},
		}
		if !isSameSelection {
			result.Warnings = append(result.Warnings,
				"the source was not checked, because --source-config is not set; see minikafka mirror show "+name)
		}
		return result, a.local.writeDefinition(ctx, name, &def, nil, dryRun)
	}
	source, _, err := connectSource(ctx, &def, secret)
	if err != nil {
		return nil, err
	}
	defer source.close()
	l := a.newLink(name, &def, source)
	l.tolerateProblems = isSameSelection // A name clash must not prevent a change of the password.
	plan, result, err := l.preflight(ctx, secret, dryRun)
	if err == nil && mayAddTopics && len(plan.missing) > 0 {
		err = l.checkAccess(ctx, plan)
	}
	if err != nil || dryRun {
		return result, err
	}
	return result, l.define(ctx, plan, secret)
}

// uncheckedAccessEffects returns the effects of a change that is made without reading the source.
func uncheckedAccessEffects(mayAddTopicsWithoutACLs bool) admin.Effects {
	if !mayAddTopicsWithoutACLs {
		return nil
	}
	return admin.Effectf(admin.WiderAccess, "newly selected topics may be open to more clients than in the "+
		"source, whose ACLs cannot be read without --source-config")
}

func (a *Admin) hasSecret(ctx context.Context, name string) (bool, error) {
	values, err := describeDefaults(ctx, a.local.client, mirrorspec.SecretKey(name))
	_, ok := values[mirrorspec.SecretKey(name)]
	return ok, err
}

// connectStoredSource connects to the source of an existing mirror with the caller's credentials.
func (a *Admin) connectStoredSource(
	ctx context.Context, name string, def *mirrorspec.Mirror, secret *mirrorspec.Secret,
) (*cluster, error) {
	hasSecret, err := a.hasSecret(ctx, name)
	if err != nil {
		return nil, err
	}
	if hasSecret && secret == nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"this command connects to the source of mirror %s and cannot read the stored credentials: set --source-config",
			name)
	}
	source, _, err := connectSource(ctx, def, secret)
	return source, err
}

// preflight checks that both clusters allow the definition, without changing either.
func (l *link) preflight(
	ctx context.Context, secret *mirrorspec.Secret, dryRun bool,
) (*topicPlan, *DefineResult, error) {
	local, err := l.snapshot(ctx, l.local, nil)
	if err != nil {
		return nil, nil, err
	}
	if local.clusterID == l.def.SourceClusterID {
		return nil, nil, admin.Errorf(admin.ErrRejected,
			"the source and the destination have the same cluster ID %s: --from must be another cluster, with its own ID",
			local.clusterID)
	}
	if err := l.local.checkSupportsMirrors(ctx, l.name); err != nil {
		return nil, nil, err
	}
	if err := l.local.writeDefinition(ctx, l.name, l.def, secret, true); err != nil {
		return nil, nil, err
	}
	plan, err := l.planTopics(ctx, local)
	if err != nil {
		return nil, nil, err
	}
	problems := append(slices.Clone(plan.problems), l.createTopics(ctx, plan.missing, true)...)
	if l.def.ACLs {
		_, _, err := l.readACLs(ctx)
		problems = append(problems, err)
	}
	if err := errors.Join(problems...); err != nil && !l.tolerateProblems {
		return nil, nil, err
	}
	result := &DefineResult{
		Name:            l.name,
		DryRun:          dryRun,
		SourceClusterID: l.def.SourceClusterID,
		Topics:          []DefinedTopic{},
	}
	for _, p := range slices.Concat(plan.existing, plan.missing) {
		result.Topics = append(result.Topics, DefinedTopic{p.local.name, p.source.name, len(p.source.leaders)})
	}
	slices.SortFunc(result.Topics, func(a, b DefinedTopic) int { return cmp.Compare(a.Topic, b.Topic) })
	result.Warnings = append(l.selectionWarnings(ctx, plan), errorMessages(problems)...)
	return plan, result, nil
}

// checkNamedTopics returns an error if the selection only lists names, and the source has none of them. A pattern with
// a wildcard can be meant for future topics.
func (l *link) checkNamedTopics(plan *topicPlan) error {
	isList := l.def.Topics != "" && !strings.ContainsAny(l.def.Topics, `*+?[{\`)
	if !isList || slices.ContainsFunc(plan.source.sortedTopics(), func(t *topic) bool {
		return l.selector.selectsTopic(t.name)
	}) {
		return nil
	}
	return admin.Errorf(admin.ErrNotFound, "--topics %q selects no topic that the source principal may describe; "+
		"check the names, and separate them with |", l.def.Topics)
}

// omitsSchemas reports whether the source has a schema registry's topic that is not copied under its name.
func (l *link) omitsSchemas(source *snapshot) bool {
	isCopiedUnderName := l.def.Prefix == "" && l.selector.selectsTopic(topics.Schemas)
	return source.topics[topics.Schemas] != nil && !isCopiedUnderName
}

// selectionWarnings describes the selections that are valid but probably not intended. A broker
// hides the topics and groups that the principal may not describe, so an empty list is the only
// sign of a missing ACL.
func (l *link) selectionWarnings(ctx context.Context, plan *topicPlan) []string {
	warnings := append([]string{}, plan.skipped...)
	if len(plan.existing)+len(plan.missing) == 0 {
		warnings = append(warnings, "no source topic is selected yet; check --topics and --exclude, and that the source principal has the Describe and Read ACLs on the topics")
	}
	var deselected []string
	for _, p := range plan.existing {
		if !l.selector.selectsTopic(p.source.name) {
			deselected = append(deselected, p.local.name)
		}
	}
	if len(deselected) > 0 {
		warnings = append(warnings,
			"these topics are no longer selected, but are mirrored until you delete them or fail them over, and do not block checkpoints while they are unavailable: "+
				listNames(deselected))
	}
	if l.omitsSchemas(plan.source) {
		warnings = append(warnings,
			"the source's schemas are not mirrored to the topic _schemas, so a schema registry on this cluster "+
				"cannot decode the copied records; select _schemas and use no prefix")
	}
	if l.def.Groups == NoGroups {
		return warnings
	}
	groups, err := l.source.listGroups(ctx, l.selector.selectsGroup)
	var c checkpoint
	if err == nil {
		_, c.denied, err = l.source.fetchOffsets(ctx, groups)
	}
	err = cmp.Or(explainSourceError(l.def, err), c.deniedError())
	if err != nil {
		return append(warnings, err.Error())
	}
	if len(groups) == 0 {
		warnings = append(warnings, "no source group is selected yet; if the source has consumer groups, check --groups and that the source principal has the Describe ACL on them")
	}
	return warnings
}

// define stores the definition and creates the planned topics.
func (l *link) define(ctx context.Context, plan *topicPlan, secret *mirrorspec.Secret) error {
	if err := l.local.writeDefinition(ctx, l.name, l.def, secret, false); err != nil || l.def.Paused ||
		l.tolerateProblems {
		return err
	}
	var err error
	if l.def.ACLs {
		err = l.protectMissing(ctx, plan)
	}
	if err == nil {
		err = errors.Join(l.createTopics(ctx, plan.missing, false)...)
	}
	if err != nil {
		return fmt.Errorf("mirror %s is stored, and the brokers will retry the rest: %w", l.name, err)
	}
	return nil
}

// load returns a mirror's definition, the local metadata, and the named topics of the mirror, or all
// of its topics if names is empty.
func (a *Admin) load(
	ctx context.Context, name string, names []string,
) (*mirrorspec.Mirror, *snapshot, []*topic, error) {
	def, err := a.Definition(ctx, name)
	if err != nil {
		return nil, nil, nil, err
	}
	local, err := a.snapshot(ctx, a.local, nil)
	if err != nil {
		return nil, nil, nil, err
	}
	topics, err := local.selectTopics(name, names)
	return &def, local, topics, err
}

// setSyncPaused suspends or resumes a mirror's sync task.
func (a *Admin) setSyncPaused(ctx context.Context, name string, paused bool) error {
	return a.retry(ctx, func() error {
		def, err := a.Definition(ctx, name)
		if err != nil || def.Paused == paused {
			return err
		}
		def.Paused = paused
		return a.local.writeDefinition(ctx, name, &def, nil, false)
	})
}

// Pause suspends copying the named topics. If names is empty, it pauses all topics and the sync task.
// A paused topic blocks the checkpoints of its mirror.
func (a *Admin) Pause(ctx context.Context, name string, names []string) (*ChangeResult, error) {
	if len(names) == 0 {
		if err := a.setSyncPaused(ctx, name, true); err != nil {
			return nil, err
		}
	}
	return a.switchActive(ctx, name, names, mirrorspec.Paused)
}

// Resume reverses Pause. It also resumes the sync task if it resumes any topic. Without names, on a mirror
// that is not paused, it accepts the ACL changes that the mirror holds.
func (a *Admin) Resume(ctx context.Context, name string, names []string) (*ChangeResult, error) {
	if len(names) == 0 {
		if err := a.releaseHeldACLs(ctx, name); err != nil {
			return nil, err
		}
	}
	result, err := a.switchActive(ctx, name, names, mirrorspec.Mirroring)
	if err != nil {
		return nil, err
	}
	return result, a.setSyncPaused(ctx, name, false)
}

func (a *Admin) switchActive(
	ctx context.Context, name string, names []string, state mirrorspec.State,
) (*ChangeResult, error) {
	_, _, topics, err := a.load(ctx, name, names)
	if err != nil {
		return nil, err
	}
	active := withState(topics, mirrorspec.Mirroring, mirrorspec.Paused)
	i := slices.IndexFunc(topics, func(t *topic) bool { return !t.isActive() })
	maySkipInactive := len(names) == 0 && len(active) > 0
	if i >= 0 && !maySkipInactive {
		return nil, admin.Errorf(admin.ErrRejected,
			"topic %s is %s and no longer follows its source; to mirror it again, run %s",
			topics[i].name, topics[i].spec.State, resyncCommand(name, topics[i].name))
	}
	return &ChangeResult{Name: name, Topics: topicNames(active)}, a.changeState(ctx, active, state)
}

// Delete removes a mirror, none of whose topics may still follow the source. The topics, their
// records and the copied ACLs remain. The cut offsets do not, so a failback is no longer possible.
//
// The topics stay stopped or frozen without a mirror, like restored topics. That state makes the schema
// registry skip the IDs that the source may have issued, even if the registry is enabled only later.
func (a *Admin) Delete(ctx context.Context, name string, dryRun bool) (*ChangeResult, error) {
	def, _, topics, err := a.load(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	copies := slices.DeleteFunc(slices.Clone(topics), func(t *topic) bool { return !t.spec.State.IsCopy() })
	if len(copies) > 0 {
		reports, _ := a.local.readReports(ctx) // Only the recommendation depends on them.
		return nil, admin.Errorf(admin.ErrRejected, "mirror %s still has read-only topics: %s; %s",
			name, listNames(topicNames(copies)), stopRemedy(name, copies, reports))
	}
	result := &ChangeResult{Name: name, DryRun: dryRun, Topics: topicNames(topics)}
	if dryRun {
		return result, nil
	}
	err = a.detachTopics(ctx, name, def, topics)
	if err == nil {
		err = a.local.writeDefinition(ctx, name, nil, nil, false)
	}
	if err != nil {
		return nil, err
	}
	return result, a.deleteSyncState(ctx, name)
}

// detachTopics pauses the sync task of a mirror and removes the topics from the mirror.
func (a *Admin) detachTopics(ctx context.Context, name string, def *mirrorspec.Mirror, topics []*topic) error {
	if err := a.setSyncPaused(ctx, name, true); err != nil {
		return err
	}
	return a.writeStates(ctx, topics, func(t *topic) mirrorspec.Topic {
		return mirrorspec.Topic{
			State: t.spec.State, SinceMs: t.spec.SinceMs, FrozenFor: t.spec.FrozenFor,
			Lineage: mirrorspec.Lineage{SourceClusterID: def.SourceClusterID},
		}
	})
}

// Unfreeze makes topics writable that Promote or an interrupted Failback has frozen in this cluster.
func (a *Admin) Unfreeze(ctx context.Context, names []string, dryRun bool) (*ChangeResult, error) {
	local, err := a.snapshot(ctx, a.local, names)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if slices.Contains(local.denied, name) {
			return nil, admin.Errorf(kerr.TopicAuthorizationFailed,
				"the principal lacks the DescribeConfigs ACL on topic %s", name)
		} else if t := local.topics[name]; t == nil {
			return nil, admin.Errorf(admin.ErrNotFound, "topic %q does not exist; see minikafka topic list", name)
		} else if t.hasState(mirrorspec.Restoring) {
			return nil, admin.Errorf(admin.ErrRejected,
				"topic %s is not frozen but being restored; complete the restore, or delete it", name)
		} else if t.spec.State.IsCopy() {
			return nil, admin.Errorf(admin.ErrRejected,
				"topic %s is not frozen but %s in mirror %s; run minikafka mirror promote %[3]s --topic %[1]s, "+
					"or failover if the source is lost", name, t.spec.State, t.spec.Mirror)
		}
	}
	frozen := withState(local.sortedTopics(), mirrorspec.Frozen)
	result := &ChangeResult{DryRun: dryRun, Topics: topicNames(frozen)}
	if dryRun {
		return result, nil
	}
	return result, a.unfreeze(ctx, frozen)
}

func (a *Admin) unfreeze(ctx context.Context, topics []*topic) error {
	return a.writeStates(ctx, withState(topics, mirrorspec.Frozen), func(t *topic) mirrorspec.Topic {
		if t.spec.Mirror == "" && t.spec.SourceClusterID == "" { // No mirror has ever copied to the topic.
			return mirrorspec.Topic{}
		}
		return t.spec.WithState(mirrorspec.Stopped, time.Now())
	})
}
