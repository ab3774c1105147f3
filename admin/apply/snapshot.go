package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/balance"
	placement "minikafka/admin/balance/planner"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
)

// maxBatchEntries is the number of resources in one request. It is below every broker limit.
const maxBatchEntries = 500

// maxReadAttempts applies to reading a snapshot when a request times out.
const maxReadAttempts = 3

// hiddenValue stands for a setting whose value the broker does not return. Apache Kafka hides the values
// of all configs that it does not know. Such a setting is neither exported nor pruned.
const hiddenValue = "(hidden)"

// snapshot is the part of a cluster's state that a plan or an export needs.
type snapshot struct {
	omissions admin.Gaps // The kinds that an export leaves out.

	clusterID string
	brokers   kadm.BrokerDetails // Unfenced brokers, sorted by ID.
	topics    map[string]*topicState
	// settings holds the configs and quotas that are set on a resource itself.
	settings map[resource]map[string]string
	// effective holds the values of the brokers' configs, wherever they are set.
	effective map[resource]map[string]string
	acls      map[admin.ACL]bool // Nil if the cluster has no authorizer.
	users     map[string][]int8  // SCRAM mechanisms by user name.
	schemas   *schemaState       // Nil without a schemas section.
	// placement holds racks, disks and replica sizes. It is read only to change a replication factor.
	placement placement.Snapshot
	// fencedBrokers lists the registered brokers that are not running.
	fencedBrokers []int32
	// factorChanges holds the balancer's pending requests by topic. balancerObstacle, if not empty,
	// explains why it accepts none. Both are read only if needsFactorChanges is true.
	factorChanges    map[string]balance.FactorRequest
	balancerObstacle string

	// hasRegistry is true if the built-in schema registry owns topics.Schemas.
	// It is read only if that topic is selected.
	hasRegistry bool
	// hasStateTopic is true if the balancer's state topic is visible to the caller and has a leader.
	hasStateTopic bool
	// mayAllowEveryone is true if a broker's allow.everyone.if.no.acl.found is true or hidden.
	mayAllowEveryone bool
	mayAlterCluster  bool
	// brokersMayUseSCRAM is true unless nodes are known to authenticate to each other without SCRAM.
	// It is read only for a Spec with users.
	brokersMayUseSCRAM bool
	// nodePrincipals combines privatetag.NodePrincipals of the running brokers. Apache Kafka reports none.
	nodePrincipals map[string]bool
}

func newSnapshot() *snapshot {
	return &snapshot{
		topics: map[string]*topicState{}, settings: map[resource]map[string]string{},
		effective: map[resource]map[string]string{}, users: map[string][]int8{},
		nodePrincipals: map[string]bool{},
	}
}

type topicState struct {
	id [16]byte
	// partitions holds the target replicas of a partition that is being reassigned.
	partitions  kadm.PartitionDetails
	reassigning bool
}

// replicationFactors returns the distinct replica counts of the partitions, in increasing order.
func (t *topicState) replicationFactors() (factors []int) {
	for _, p := range t.partitions {
		if !slices.Contains(factors, len(p.Replicas)) {
			factors = append(factors, len(p.Replicas))
		}
	}
	slices.Sort(factors)
	return factors
}

func brokerResource(id int32) resource { return resource{kind: Brokers, name: strconv.Itoa(int(id))} }

func (s *snapshot) isBrokerRunning(r resource) bool {
	return r.name == defaultBroker ||
		slices.ContainsFunc(s.brokers, func(b kadm.BrokerDetail) bool { return brokerResource(b.NodeID) == r })
}

// snapshotReader fills a snapshot.
type snapshotReader struct {
	*snapshot
	client *kgo.Client
	// broker serves all reads. Brokers apply metadata changes at different times, so a write that
	// was confirmed on one broker could otherwise appear to be missing in the next round.
	broker kmsg.Requestor
}

func wrapError(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("failed to %s: %w", action, err)
}

func newSnapshotReader(ctx context.Context, client *kgo.Client) (*snapshotReader, error) {
	resp, err := kclient.DescribeCluster(ctx, client)
	if err != nil {
		return nil, wrapError("describe the cluster", err)
	}
	r := &snapshotReader{snapshot: newSnapshot(), client: client}
	r.clusterID = resp.ClusterID
	r.mayAlterCluster = resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationAlter) != 0
	for _, b := range resp.Brokers {
		if b.IsFenced {
			r.fencedBrokers = append(r.fencedBrokers, b.NodeID)
		} else {
			r.brokers = append(r.brokers, kadm.BrokerDetail{NodeID: b.NodeID, Rack: b.Rack})
		}
	}
	if len(r.brokers) == 0 {
		return nil, wrapError("describe the cluster", kerr.BrokerNotAvailable)
	}
	slices.SortFunc(r.brokers, func(a, b kadm.BrokerDetail) int { return cmp.Compare(a.NodeID, b.NodeID) })
	r.broker = kclient.RetryingBroker(client, r.brokers[0].NodeID)
	return r, nil
}

// readCluster returns the snapshot that read fills. If a request times out, it starts again with a new
// list of brokers: the timeout outlasts a broker's session, so a frozen broker is fenced by then.
func readCluster(ctx context.Context, client *kgo.Client, read func(*snapshotReader) error) (*snapshot, error) {
	isTimeout := func(err error) bool {
		netErr, ok := errors.AsType[net.Error](err)
		return ok && netErr.Timeout()
	}
	var r *snapshotReader
	policy := kclient.Policy{RetryIf: isTimeout, MaxAttempts: maxReadAttempts}
	err := kclient.Retry(ctx, policy, func(ctx context.Context) (err error) {
		r, err = newSnapshotReader(ctx, client)
		if err != nil {
			return err
		}
		return read(r)
	})
	if err != nil {
		return nil, err
	}
	return r.snapshot, nil
}

// readSnapshot reads the kinds of resources that spec has sections for. Other kinds need no ACLs.
func readSnapshot(ctx context.Context, client *kgo.Client, spec *Spec, prune bool) (*snapshot, error) {
	return readCluster(ctx, client, func(r *snapshotReader) error { return r.readSections(ctx, spec, prune) })
}

func (r *snapshotReader) readSections(ctx context.Context, spec *Spec, prune bool) (err error) {
	selected := func(res resource) bool {
		if spec.resources[res] != nil {
			return true
		}
		return prune && spec.scope.containsResource(res)
	}
	var groups []resource
	for res := range spec.resources {
		if res.kind == Groups {
			groups = append(groups, res)
		}
	}
	for _, kind := range Kinds() {
		switch {
		case !spec.sections[kind]:
		case kind == Groups && !prune:
			err = r.readConfigs(ctx, groups)
		default:
			err = r.readKind(ctx, kind, selected)
		}
		if err != nil {
			return err
		}
	}
	if !spec.sections[Brokers] && spec.sections[ACLs] {
		err = r.readBrokerConfigs(ctx)
	}
	if err == nil && r.needsPlacement(spec) {
		r.placement, err = balance.VisibleSnapshot(ctx, r.client)
	}
	if err == nil && spec.sections[Users] {
		err = r.readBrokerAuthentication(ctx)
	}
	return err
}

// readFactorChanges reads the balancer's pending requests. A failure defers only the replication
// factor changes, because the other changes do not depend on the state topic.
func (s *snapshot) readFactorChanges(ctx context.Context, balancer *balance.Balancer) {
	pending, paused, err := balancer.PendingFactorChanges(ctx)
	s.factorChanges = pending
	switch {
	case admin.IsAuthorizationError(err):
		// Diff works without this permission, and the validation of a change names all missing ACLs.
	case err != nil:
		s.balancerObstacle = err.Error()
	case paused:
		s.balancerObstacle = balance.ErrPaused.Error()
	}
}

// readBrokerAuthentication reads the state that brokerUserEvidence needs.
func (r *snapshotReader) readBrokerAuthentication(ctx context.Context) error {
	// A separate snapshot keeps these configs out of the plan.
	configs := &snapshotReader{snapshot: newSnapshot()}
	broker := brokerResource(r.brokers[0].NodeID)
	err := configs.describeConfigs(ctx, r.broker, []resource{broker})
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}
	isSCRAM := func(name string) bool { return strings.HasPrefix(configs.effective[broker][name], "SCRAM-") }
	r.brokersMayUseSCRAM = err != nil ||
		isSCRAM("sasl.mechanism.inter.broker.protocol") ||
		isSCRAM("sasl.mechanism.controller.protocol")
	if !r.brokersMayUseSCRAM {
		return nil
	}
	for _, b := range r.brokers {
		if err := r.readNodePrincipals(ctx, b.NodeID); err != nil {
			return wrapError("describe the SCRAM users of "+brokerResource(b.NodeID).String(), err)
		}
	}
	if r.acls != nil {
		return nil
	}
	return wrapError("describe ACLs", r.readACLs(ctx))
}

func (r *snapshotReader) readNodePrincipals(ctx context.Context, broker int32) error {
	to := kclient.RetryingBroker(r.client, broker)
	principals, _, err := kclient.CallExtension(ctx, to, privatetag.NodePrincipals, privatetag.Empty{})
	for principal, isUsed := range principals {
		r.nodePrincipals[principal] = r.nodePrincipals[principal] || isUsed
	}
	return err
}

// readKind reads all resources of a kind, but the configs of only the selected topics and groups.
func (r *snapshotReader) readKind(ctx context.Context, kind Kind, selected func(resource) bool) (err error) {
	var names []string
	switch kind {
	case ACLs:
		return wrapError("describe ACLs", r.readACLs(ctx))
	case Schemas:
		return nil // They are not read from the brokers.
	case Quotas:
		return wrapError("describe quotas", r.readQuotas(ctx))
	case Users:
		return wrapError("describe users", r.readUsers(ctx))
	case Brokers:
		return r.readBrokerConfigs(ctx)
	case Topics:
		err = r.readTopics(ctx)
		if err == nil && selected(resource{kind: Topics, name: topics.Schemas}) {
			r.hasRegistry, err = admin.HasSchemaRegistry(ctx, r.broker)
		}
		if r.hasRegistry {
			delete(r.topics, topics.Schemas)
		}
		names = slices.Collect(maps.Keys(r.topics))
	case Groups:
		names, err = admin.ListConfigResources(ctx, r.broker, kmsg.ConfigResourceTypeGroupConfig)
	}
	if err != nil {
		return wrapError("list "+string(kind), err)
	}
	var resources []resource
	for _, name := range names {
		if res := (resource{kind: kind, name: name}); selected(res) {
			resources = append(resources, res)
		}
	}
	return r.readConfigs(ctx, resources)
}

// readTopics reads the topics and their reassignments. Metadata lists the union of a moving
// partition's old and new replicas, which looks like a higher replication factor. Reassignments are
// therefore listed both before and after it, to catch those that start or finish meanwhile.
func (r *snapshotReader) readTopics(ctx context.Context) error {
	before, err := r.listReassignments(ctx)
	if err != nil {
		return err
	}
	resp, err := kclient.Send(ctx, r.broker, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return err
	}
	after, err := r.listReassignments(ctx)
	if err != nil {
		return err
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.Topic != nil && *t.Topic == topics.State && len(t.Partitions) > 0 {
			r.hasStateTopic = t.Partitions[0].Leader >= 0
		}
		if t.Topic == nil || topics.IsReserved(*t.Topic) || t.IsInternal || len(t.Partitions) == 0 {
			continue
		}
		state := &topicState{id: t.TopicID, partitions: kadm.PartitionDetails{}}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			state.partitions[p.Partition] = kadm.PartitionDetail{
				Partition: p.Partition,
				Replicas:  p.Replicas,
				ISR:       p.ISR,
			}
		}
		r.topics[*t.Topic] = state
	}
	maps.Copy(before, after)
	for key, p := range before {
		if state := r.topics[key.Topic]; state != nil {
			target := slices.DeleteFunc(p.Replicas, func(id int32) bool {
				return slices.Contains(p.RemovingReplicas, id)
			})
			state.reassigning = true
			state.partitions[p.Partition] = kadm.PartitionDetail{Partition: p.Partition, Replicas: target}
		}
	}
	return nil
}

func (r *snapshotReader) listReassignments(
	ctx context.Context,
) (map[kclient.TopicPartition]kclient.Reassignment, error) {
	running, err := kclient.ListReassignments(ctx, r.broker)
	if !errors.As(err, new(*kerr.Error)) {
		return running, err
	}
	return nil, wrapError("list reassignments, which needs Describe on the cluster", err)
}

// configResource returns the protocol's name of a topic, broker or group.
func (r resource) configResource() kclient.Resource {
	switch {
	case r.kind == Topics:
		return kclient.TopicResource(r.name)
	case r.kind == Groups:
		return kclient.GroupResource(r.name)
	case r.name == defaultBroker:
		return kclient.DefaultBrokerResource()
	}
	return kclient.Resource{Type: kmsg.ConfigResourceTypeBroker, Name: r.name}
}

func (r *snapshotReader) readBrokerConfigs(ctx context.Context) error {
	if err := r.readConfigs(ctx, []resource{{kind: Brokers, name: defaultBroker}}); err != nil {
		return err
	}
	for _, b := range r.brokers {
		broker := kclient.RetryingBroker(r.client, b.NodeID)
		if err := r.describeConfigs(ctx, broker, []resource{brokerResource(b.NodeID)}); err != nil {
			return err
		}
	}
	return nil
}

func (r *snapshotReader) readConfigs(ctx context.Context, resources []resource) error {
	return r.describeConfigs(ctx, r.broker, resources)
}

// describeConfigs reads the configs of resources, which must be of one kind.
func (r *snapshotReader) describeConfigs(ctx context.Context, broker kmsg.Requestor, resources []resource) error {
	queries := make([]kclient.ConfigQuery, len(resources))
	for i, res := range resources {
		queries[i].Resource = res.configResource()
	}
	results, err := kclient.DescribeConfigs(ctx, broker, queries...)
	if err != nil {
		return wrapError("describe the configs of "+string(resources[0].kind), err)
	}
	for i, res := range resources {
		switch err := results[i].Err; {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			delete(r.topics, res.name) // It was deleted after the Metadata request.
		case err != nil:
			return wrapError("describe the configs of "+res.String(), err)
		default:
			r.addConfigs(res, results[i].Entries)
		}
	}
	return nil
}

func (s *snapshot) addConfigs(r resource, configs []kmsg.DescribeConfigsResponseResourceConfig) {
	ownSource := r.configResource().OwnSource()
	s.settings[r] = map[string]string{}
	s.effective[r] = map[string]string{}
	for i := range configs {
		c, value := &configs[i], ""
		if c.Value != nil {
			value = *c.Value
		}
		if c.Source == ownSource {
			if def := config.Lookup(r.kind.configScope(), c.Name); def != nil {
				value = def.Canonical(value)
			}
			s.settings[r][c.Name] = value
			if c.Value == nil {
				s.settings[r][c.Name] = hiddenValue
			}
		}
		if c.Value != nil && r.kind == Brokers {
			s.effective[r][c.Name] = value
		}
	}
	s.mayAllowEveryone = s.mayAllowEveryone || admin.DefaultAccessOf(configs).MayBeOpen()
}

func (r *snapshotReader) readACLs(ctx context.Context) error {
	acls, err := admin.ListACLs(ctx, r.broker)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	r.acls = map[admin.ACL]bool{}
	for _, acl := range acls {
		if _, err := acl.ToCreation(); err == nil { // A file cannot name an operation of a later release.
			r.acls[acl] = true
		}
	}
	return err
}

func (r *snapshotReader) readQuotas(ctx context.Context) error {
	resp, err := kclient.Send(ctx, r.broker, kmsg.NewPtrDescribeClientQuotasRequest())
	if err != nil {
		return err
	}
	for _, e := range resp.Entries {
		var entity quotaEntity
		for _, part := range e.Entity {
			entity.setComponent(part.Type, part.Name)
		}
		settings := map[string]string{}
		for _, v := range e.Values {
			settings[v.Key] = formatQuota(v.Value)
		}
		r.settings[entity.toResource()] = settings
	}
	return kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage)
}

// setComponent sets a component from its protocol representation, in which nil is the default.
func (e *quotaEntity) setComponent(entityType string, name *string) {
	for _, c := range e.components() {
		if c.entityType == entityType {
			*c.name = *cmp.Or(name, new(defaultEntity))
		}
	}
}

func (r *snapshotReader) readUsers(ctx context.Context) error {
	users, err := kclient.DescribeUsers(ctx, r.broker)
	for _, user := range users {
		for _, credential := range user.CredentialInfos {
			r.users[user.User] = append(r.users[user.User], credential.Mechanism)
		}
		slices.Sort(r.users[user.User])
	}
	return err
}
