package apply

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/admin"
	"minikafka/admin/balance"
	placement "minikafka/admin/balance/planner"
	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Action is the effect of a Change on its resource.
type Action string

// The actions.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
)

// step is a kind of request. Steps run in the order of their values, and a failed step ends the
// round, so nothing is deleted unless everything else has been applied.
type step int

const (
	// The registry cannot validate permissions, so its steps come first: a denial then changes nothing else.
	stepSchemaLevels step = iota // Precedes the versions that the new levels admit.
	stepRegisterSchemas
	stepSetTopicConfigs // Precedes the broker defaults that the new values override.
	stepBrokerConfigs
	stepUnsetTopicConfigs // Follows the broker defaults that the topics then inherit.
	stepCreateTopics
	stepAddPartitions
	stepGroupConfigs
	stepQuotas
	stepReassign
	stepSetPasswords
	stepCreateACLs
	stepDeleteSubjects
	stepDeleteTopics
	stepDeleteACLs // Follows every step that could need the deleted permissions, except the next.
	stepDeleteUsers
)

// Change is one difference between a Spec and the cluster. It never exposes a password.
type Change struct {
	Action  Action   `json:"action"`
	Kind    Kind     `json:"kind"`
	Name    string   `json:"name"`
	Details []string `json:"details,omitempty"` // Such as "partitions: 3 -> 6".
	// DataLoss explains how the change loses records or their durability. It is empty if it does not.
	DataLoss string `json:"dataLoss,omitempty"`
	// WiderAccess explains how deleting an ACL can grant access. It is empty if it cannot.
	WiderAccess string `json:"widerAccess,omitempty"`
	// Warning describes a drawback that does not prevent the change. It is empty if there is none.
	Warning string `json:"warning,omitempty"`
	// Deferred explains why the change cannot be made yet. It is empty if it can.
	Deferred string `json:"deferred,omitempty"`

	step     step
	pos      position
	resource resource
	spec     *resourceSpec // Nil if the resource is not listed.
	set      map[string]string
	unset    []string
	topicID  [16]byte
	factor   balance.FactorChange
	acl      admin.ACL
	password config.Password
	// mechanisms lists the SCRAM mechanisms of a user that is deleted.
	mechanisms []int8
	schema     schemaChange
}

// String returns the change as one line, such as "update topic orders (partitions: 3 -> 6)".
func (c *Change) String() string {
	text := fmt.Sprintf("%s %s %s", c.Action, c.Kind.singular(), c.Name)
	if len(c.Details) > 0 {
		text += " (" + strings.Join(c.Details, ", ") + ")"
	}
	return text
}

// plan holds the changes that turn a snapshot into a Spec.
type plan struct {
	changes []*Change // Sorted by step.
	// rewrites sets the passwords of existing users. Passwords cannot be read, so these are not
	// known to be differences.
	rewrites []*Change
	// awaited holds the pending replication factor changes of the listed topics.
	awaited []balance.FactorRequest
}

// executable returns the changes that are not deferred.
func (p *plan) executable() []*Change {
	return slices.DeleteFunc(slices.Clone(p.changes), func(c *Change) bool { return c.Deferred != "" })
}

type planner struct {
	plan
	problems
	spec  *Spec
	state *snapshot
	opts  *Options
	// placement is the snapshot's placement after the reassignments that are planned so far.
	placement placement.Snapshot
	// pruned holds the scope in which each kind is pruned. It is empty without Options.Prune.
	pruned map[Kind]*scope
}

// buildPlan compares spec with state. It performs no I/O. The error wraps ErrInvalid. Whether the
// options permit data loss or a lockout is checked separately, by checkPermitted.
func buildPlan(spec *Spec, state *snapshot, opts *Options) (*plan, error) {
	p := &planner{spec: spec, state: state, opts: opts, placement: state.placement, pruned: map[Kind]*scope{}}
	if id := spec.clusterID; id.value != "" && id.value != state.clusterID {
		p.addf(id.pos, "the file is for cluster %s, but this is cluster %s", id.value, state.clusterID)
	}
	if opts.Prune {
		p.checkPrunable()
		for _, kind := range Kinds() {
			p.pruned[kind] = spec.pruneScope(kind)
		}
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	resources := slices.Concat(slices.Collect(maps.Keys(spec.resources)), slices.Collect(maps.Keys(state.settings)))
	slices.SortFunc(resources, compareResources)
	resources = slices.Compact(resources)
	for _, r := range resources {
		switch {
		case spec.resources[r] == nil && !p.prunes(r):
		case r.kind == Topics:
			p.planTopic(r)
		default:
			p.planSettings(r)
		}
	}
	p.planACLs()
	p.markWiderAccess()
	p.planUsers()
	p.planSchemas()
	slices.SortStableFunc(p.changes, func(a, b *Change) int { return cmp.Compare(a.step, b.step) })
	return &p.plan, p.err()
}

func (p *planner) checkPrunable() {
	s := &p.spec.scope
	switch {
	case s.isEmpty():
		p.addf(s.pos, "pruning requires a scope, such as scope: {prefixes: [shop.]}")
	case len(p.spec.resources)+len(p.spec.acls)+len(p.spec.users)+len(p.spec.subjects) == 0:
		p.addf(s.pos, "the sources define no resources, so pruning would delete everything in scope; delete the last resources by hand")
	default:
		for _, d := range p.spec.documents {
			if len(d.sections) == 0 {
				p.addf(d.pos,
					"document has no resource section and may be truncated; to prune, complete it or remove it")
			}
		}
	}
}

func (p *planner) prunes(r resource) bool {
	return p.opts.Prune && p.pruned[r.kind].containsResource(r)
}

// newChange returns a change of r that is not yet part of the plan.
func (p *planner) newChange(s step, action Action, r resource) *Change {
	c := &Change{
		Action:   action,
		Kind:     r.kind,
		Name:     r.name,
		step:     s,
		resource: r,
		spec:     p.spec.resources[r],
		pos:      p.spec.scope.pos,
	}
	if c.spec != nil {
		c.pos = c.spec.pos
	}
	return c
}

func (p *planner) addChange(s step, action Action, r resource) *Change {
	c := p.newChange(s, action, r)
	p.changes = append(p.changes, c)
	return c
}

func (p *planner) planTopic(r resource) {
	spec := p.spec.resources[r]
	topic := p.state.topics[r.name]
	switch {
	case spec == nil:
		c := p.addChange(stepDeleteTopics, Delete, r)
		c.topicID = topic.id
		c.DataLoss = admin.TopicDeletionLoss(r.name, -1) // Until markDataLoss has counted its records.
		if topic.reassigning {
			c.Deferred = reassignmentRunning
		}
	case r.name == topics.Schemas && p.state.hasRegistry:
		p.addf(spec.pos, "%s is internal while the built-in schema registry is enabled; remove it from the file", r)
	case topic == nil:
		c := p.addChange(stepCreateTopics, Create, r)
		if n := spec.partitions.value; n > 0 {
			c.Details = append(c.Details, fmt.Sprint("partitions: ", n))
		}
		if n := spec.replicationFactor.value; n > 0 && p.checkBrokerCount(r) {
			c.Details = append(c.Details, fmt.Sprint("replicationFactor: ", n))
		}
		p.addSetOps(c)
	default:
		p.planSettings(r)
		p.planPartitions(r, spec.partitions, topic)
		p.planReplicationFactor(r, spec.replicationFactor, topic)
	}
}

func (p *planner) planPartitions(r resource, want located[int], topic *topicState) {
	switch current := len(topic.partitions); {
	case want.value == 0 || want.value == current:
	case want.value < current:
		p.addf(want.pos, "%s has %d partitions and cannot be reduced to %d; Kafka can only add partitions",
			r, current, want.value)
	default:
		c := p.addChange(stepAddPartitions, Update, r)
		c.pos = want.pos
		c.Details = []string{fmt.Sprintf("partitions: %d -> %d", current, want.value)}
		// New partitions would get the temporary replica count of a moving partition.
		if p.state.isMoving(r.name) {
			c.Deferred = reassignmentRunning
		}
	}
}

// planSettings plans the configs or quotas of an existing resource.
func (p *planner) planSettings(r resource) {
	s := map[Kind]step{
		Topics:  stepSetTopicConfigs,
		Brokers: stepBrokerConfigs,
		Groups:  stepGroupConfigs,
		Quotas:  stepQuotas,
	}[r.kind]
	c := p.newChange(s, Update, r)
	p.addSetOps(c)
	// Brokers sort before topics, so their changes are already known.
	if r.kind == Topics && len(p.changes) > 0 && p.changes[0].Kind == Brokers {
		p.addIfNotEmpty(c)
		c = p.newChange(stepUnsetTopicConfigs, Update, r)
	}
	if p.prunes(r) {
		p.addUnsetOps(c)
	}
	switch {
	case r.kind == Brokers && !p.state.isBrokerRunning(r):
		c.Deferred = "the broker is not running"
	case r.kind == Quotas && c.spec == nil:
		c.Action = Delete
	case r.kind == Quotas && len(p.state.settings[r]) == 0:
		c.Action = Create
	}
	p.addIfNotEmpty(c)
}

// Settings returns the configs or quotas that c sets. The caller must not modify them.
func (c *Change) Settings() map[string]string { return c.set }

func (p *planner) addIfNotEmpty(c *Change) {
	if len(c.set)+len(c.unset) > 0 {
		p.changes = append(p.changes, c)
	}
}

// addSetOps adds the listed settings that differ from the cluster to c.
func (p *planner) addSetOps(c *Change) {
	if c.spec == nil {
		return
	}
	c.set = map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(c.spec.settings)) {
		want := c.spec.settings[key]
		current, isSet := p.state.settings[c.resource][key]
		keepsValue := current == want.value || p.opts.KeepExisting
		if isSet && keepsValue {
			continue
		}
		c.set[key] = want.value
		if isSet {
			c.Details = append(c.Details, fmt.Sprintf("%s: %s -> %s", key, current, want.value))
		} else {
			c.Details = append(c.Details, fmt.Sprintf("%s: %s", key, want.value))
		}
	}
}

// addUnsetOps adds the settings that are set in the cluster but not listed to c.
func (p *planner) addUnsetOps(c *Change) {
	current := p.state.settings[c.resource]
	for _, key := range slices.Sorted(maps.Keys(current)) {
		if c.spec != nil {
			if _, listed := c.spec.settings[key]; listed {
				continue
			}
		}
		if current[key] == hiddenValue { // An export cannot list it.
			continue
		}
		// The controller sets the cluster's min.insync.replicas and rejects its removal (KIP-966).
		isClusterMinISR := c.Kind == Brokers && key == config.MinInsyncReplicas.Name()
		if unmanagedReason(c.Kind, key) != "" || isClusterMinISR {
			continue
		}
		c.unset = append(c.unset, key)
		c.Details = append(c.Details, fmt.Sprintf("%s: %s -> unset", key, current[key]))
	}
}

func compareACLs(a, b admin.ACL) int {
	return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.ResourceType, b.ResourceType),
		cmp.Compare(a.ResourceName, b.ResourceName),
		cmp.Compare(a.PatternType, b.PatternType), cmp.Compare(a.Host, b.Host),
		cmp.Compare(a.PermissionType, b.PermissionType), cmp.Compare(a.Operation, b.Operation))
}

func isClusterACL(acl admin.ACL) bool { return acl.ResourceType == "cluster" }

// orderForCreation puts the ACLs of the cluster resource first if acls need several requests. nextBatch keeps them in
// one request, because only all of them together are known not to lock the caller out of the next one.
func orderForCreation(acls []admin.ACL) []admin.ACL {
	if len(acls) <= maxBatchEntries {
		return acls
	}
	first := slices.DeleteFunc(slices.Clone(acls), func(acl admin.ACL) bool { return !isClusterACL(acl) })
	return append(first, slices.DeleteFunc(acls, isClusterACL)...)
}

func (p *planner) planACLs() {
	for _, acl := range orderForCreation(slices.SortedFunc(maps.Keys(p.spec.acls), compareACLs)) {
		if p.state.acls == nil {
			p.addf(p.spec.acls[acl],
				"the cluster has no authorizer, so it cannot store ACLs; set authorizer.class.name")
			return
		}
		if !p.state.acls[acl] {
			c := p.addChange(stepCreateACLs, Create, resource{kind: ACLs, name: admin.FormatACL(acl)})
			c.acl, c.pos = acl, p.spec.acls[acl]
		}
	}
	for _, acl := range slices.SortedFunc(maps.Keys(p.state.acls), compareACLs) {
		if _, listed := p.spec.acls[acl]; !listed && p.opts.Prune && p.pruned[ACLs].containsACL(acl) {
			p.addChange(stepDeleteACLs, Delete, resource{kind: ACLs, name: admin.FormatACL(acl)}).acl = acl
		}
	}
}

func (p *planner) planUsers() {
	for _, name := range slices.Sorted(maps.Keys(p.spec.users)) {
		user := p.spec.users[name]
		mechanisms := p.state.users[name]
		c := p.newChange(stepSetPasswords, Update, resource{kind: Users, name: name})
		c.password, c.pos = user.value, user.pos
		switch {
		case user.value == "" && len(mechanisms) == 0:
			p.addf(user.pos, "user %s does not exist and has no password in the file; add one or remove the user",
				humanize.Name(name))
		case user.value == "":
		case len(mechanisms) == 0:
			c.Action, p.changes = Create, append(p.changes, c)
		case len(mechanisms) < len(scramMechanisms()):
			c.Details, p.changes = []string{"set the password", "add the missing SCRAM mechanism"}, append(p.changes, c)
		case "User:"+name != p.opts.Caller.Principal || user.value != p.opts.Caller.SCRAMPassword:
			p.rewrites = append(p.rewrites, c)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.state.users)) {
		if _, listed := p.spec.users[name]; !listed && p.opts.Prune && slices.Contains(p.pruned[Users].users, name) {
			p.addChange(stepDeleteUsers, Delete, resource{kind: Users, name: name}).mechanisms = p.state.users[name]
		}
	}
}

// checkPermitted returns an error if opts or the caller's ACLs do not permit the plan.
func checkPermitted(spec *Spec, p *plan, state *snapshot, opts *Options) error {
	var found problems
	changes := slices.Concat(p.executable(), p.rewrites)
	consent := admin.Consent{DataLoss: opts.AllowDataLoss, WiderAccess: opts.AllowWiderAccess}
	remedies := map[admin.EffectKind]string{
		admin.DataLoss: cmp.Or(opts.DataLossHint, "--allow-data-loss"), admin.WiderAccess: widerAccessRemedy,
	}
	for _, c := range p.changes {
		for _, effect := range c.Effects() {
			if !consent.Accepts(effect.Kind) && !opts.confirmed[c.fingerprint()] {
				found.addf(c.pos, "%s: %s; this requires %s", c.resource, effect.Message, remedies[effect.Kind])
			}
		}
	}
	// These requests have no ValidateOnly that would detect the missing permission.
	i := slices.IndexFunc(changes, func(c *Change) bool { return c.Kind == ACLs || c.Kind == Users })
	if i >= 0 && !state.mayAlterCluster {
		found.addf(changes[i].pos, "not authorized to %s: the principal needs Alter on the cluster", changes[i])
	}
	if !opts.AllowLockout {
		checkLockout(&found, spec, changes, state, &opts.Caller)
	}
	return found.err()
}
