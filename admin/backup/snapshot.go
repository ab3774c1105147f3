package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/admin/apply"
	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
)

// A snapshot reads everything except the records, in this order:
//
//  1. The log start offsets, which tell the records that existed when the backup began.
//  2. The group offsets.
//  3. The transactions, until each one that was committing has its markers.
//  4. The topics, and the high watermarks of the changelogs of Kafka Streams, followed by step 3 again.
//  5. The other high watermarks.
//
// So a record that was committed before the backup started is below its partition's high watermark, with its
// marker. The same holds for the output that a group had committed before its offsets, or with the state in its
// changelogs. A transaction that is still open at a high watermark was therefore not committed at the start, and the
// backup need not wait for it.
type snapshot struct {
	*index
	cluster *cluster
	exclude *regexp.Regexp // Nil if no topic is excluded.
	// versions holds the highest version of each API that the brokers support.
	versions map[kmsg.Key]int16
	// starts holds the first result of step 1 for each partition.
	starts map[partitionKey]int64
	// knownProducers holds the producer IDs that step 3 has seen. The principal may not be allowed to see others.
	knownProducers map[int64]bool
	// hasHiddenTransactions is true if the principal may not describe every transactional ID.
	hasHiddenTransactions bool
	// omitsOffline makes a topic with a partition without a leader a gap, and not a failure.
	omitsOffline bool
	// gaps holds what the principal may not read.
	gaps admin.Gaps
	// omittedTopics holds names by the reason for their omission.
	omittedTopics map[string][]string
}

// Reasons for the omission of a topic. They complete "Topics that ...".
const (
	omittedDeleted   = "were deleted during the backup"
	omittedRestoring = "were still being restored"
	omittedOffline   = "had a partition without a leader"
	omittedExcluded  = "were not selected"
	omittedReserved  = "hold internal state"
)

// maxListedNames is the number of names in one message.
const maxListedNames = 50

func listNames(names []string) string {
	return admin.ListNames(slices.Compact(slices.Sorted(slices.Values(names))), maxListedNames)
}

// compileExclude returns the expression of Selection.Exclude, or nil if it is empty.
func compileExclude(expr string) (re *regexp.Regexp, err error) {
	if expr == "" {
		return re, nil
	}
	_, err = regexp.Compile(expr)
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid expression for the excluded topics: %v", err)
	}
	return regexp.Compile("^(?:" + expr + ")$")
}

func (s *snapshot) omitTopic(name, reason string) {
	s.omittedTopics[reason] = append(s.omittedTopics[reason], name)
}

func (s *snapshot) addGap(action, subject, missingACL string) {
	gap := admin.Gap{Action: action, Subject: subject, Cause: "the principal needs " + missingACL, OmitsEntries: true}
	if !slices.Contains(s.gaps, gap) {
		s.gaps = append(s.gaps, gap)
	}
}

func (s *snapshot) isWholeCluster() bool { return len(s.Only) == 0 }

// omissionReason returns the reason why a topic is not selected, or "".
func (s *snapshot) omissionReason(name string) string {
	isNamed := slices.Contains(s.Only, name)
	isAllowedByName := isNamed && topics.AllowsMirrorState(name)
	switch {
	case !topics.IsMirrored(name) && !isAllowedByName:
		return omittedReserved
	case !isNamed && !s.isWholeCluster(), s.exclude != nil && s.exclude.MatchString(name):
		return omittedExcluded
	}
	return ""
}

// read fills the index.
func (s *snapshot) read(ctx context.Context) error {
	if err := s.readOffsets(ctx); err != nil {
		return err
	}
	return s.exportState(ctx)
}

// readOffsets reads the groups and the topics. Each step is safe to repeat, because it changes the snapshot only when
// it succeeds.
func (s *snapshot) readOffsets(ctx context.Context) error {
	for _, step := range []struct {
		action string
		run    func(context.Context) error
	}{
		{"list the topics", s.selectTopics},
		{"read the log start offsets", s.readStarts},
		{"read the group offsets", s.readGroups},
		{"wait for the transactions that are committing", s.awaitCommits},
		// The output of a group can be in a topic that was created meanwhile.
		{"list the topics", s.selectTopics},
		{"check the principal's permissions", s.findHiddenTopics},
		{"describe the topics", s.describeTopics},
		{"read the fencing tokens of the locks", s.readLockOffset},
	} {
		if err := s.cluster.retry(ctx, step.run); err != nil {
			return fmt.Errorf("failed to %s: %w", step.action, admin.WithoutShardDetails(err))
		}
	}
	return nil
}

func (s *snapshot) selectTopics(ctx context.Context) error {
	resp, err := kclient.Send(ctx, s.cluster.client, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return err
	}
	m, err := s.cluster.readMetadata(ctx)
	if err != nil {
		return err
	}
	for _, name := range s.Only {
		if m.Topics[name] == nil {
			cause := "does not exist; see minikafka topic list"
			if _, err := admin.NewCluster(s.cluster.client).FindTopic(ctx, name); admin.IsAuthorizationError(err) {
				cause = "is hidden: the principal needs Describe on it"
			}
			return admin.Errorf(errors.Join(admin.ErrNotFound, admin.ErrRejected), "topic %q %s", name, cause)
		} else if s.omissionReason(name) == omittedReserved {
			return admin.Errorf(admin.ErrRejected, "topic %s is internal and cannot be backed up", name)
		}
	}
	s.versions = map[kmsg.Key]int16{}
	for _, api := range resp.ApiKeys {
		s.versions[kmsg.Key(api.ApiKey)] = api.MaxVersion
	}
	s.ClusterID, s.Addresses = m.ClusterID, m.Addresses
	s.Topics, s.InternalTopicIDs = nil, nil
	clear(s.omittedTopics)
	for _, name := range slices.Sorted(maps.Keys(m.Topics)) {
		t := m.Topics[name]
		if topics.IsInternal(name) {
			s.InternalTopicIDs = append(s.InternalTopicIDs, t.ID)
		} else if reason := s.omissionReason(name); reason != "" {
			s.omitTopic(name, reason)
		} else {
			s.Topics = append(s.Topics, &topic{Name: name, ID: t.ID, ReplicationFactor: t.ReplicationFactor})
		}
	}
	return nil
}

func (s *snapshot) supports(api kmsg.Key, version int16) bool {
	highest, ok := s.versions[api]
	return ok && highest >= version
}

// findHiddenTopics records a gap for each topic that Metadata omits because the principal may not describe it.
// DescribeLogDirs lists all topics to a principal that may describe the cluster. ListGroups needs the same ACL to
// list all groups.
func (s *snapshot) findHiddenTopics(ctx context.Context) error {
	stored, err := s.listStoredTopics(ctx)
	switch {
	case admin.IsAuthorizationError(err) && s.isWholeCluster():
		s.addGap("list", "all topics and groups", "Describe on the cluster")
		return nil
	case admin.IsAuthorizationError(err):
		s.Omitted = append(s.Omitted, "Offsets of any group that the principal may not describe")
		return nil
	case err != nil || !s.isWholeCluster():
		return err
	}
	visible := s.cluster.view.Load().Topics
	unlisted := slices.DeleteFunc(stored, func(name string) bool {
		return visible[name] != nil || s.omissionReason(name) != ""
	})
	if len(unlisted) == 0 {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest() // It tells hidden topics from those that were just created or deleted.
	for _, name := range unlisted {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := kclient.Send(ctx, s.cluster.client, req)
	if err != nil {
		return err
	}
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.ErrorCode == kerr.TopicAuthorizationFailed.Code && t.Topic != nil {
			s.addTopicGap(*t.Topic)
		}
	}
	return nil
}

// listStoredTopics returns the names of the topics in the log directories. It skips a broker that does not respond,
// as with a stalled disk, because its partitions are on other brokers too or are offline.
func (s *snapshot) listStoredTopics(ctx context.Context) ([]string, error) {
	m, err := admin.ReadBrokers(ctx, s.cluster.client)
	if err != nil {
		return nil, err
	}
	byBroker, errs := kclient.EachBroker(ctx, s.cluster.client, m.BrokerIDs, brokerTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (names []string, _ error) {
			resp, err := kclient.Send(ctx, broker, kmsg.NewPtrDescribeLogDirsRequest())
			if err != nil {
				return nil, err
			}
			for _, dir := range resp.Dirs {
				for _, t := range dir.Topics {
					names = append(names, t.Topic)
				}
			}
			if resp.Version < 3 && len(resp.Dirs) == 0 { // These versions have no error code.
				return nil, kerr.ClusterAuthorizationFailed
			}
			return names, kclient.ResponseError(resp.ErrorCode, nil)
		})
	if len(byBroker) == 0 {
		return nil, kclient.AnyError(errs)
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(byBroker))...)))), nil
}

func (s *snapshot) addTopicGap(name string) {
	s.addGap("read topic", name, "Read and DescribeConfigs on the topic")
}

// outageError returns a retriable error if there are gaps.
func outageError(gaps admin.Gaps) error {
	if len(gaps) == 0 {
		return nil
	}
	return admin.Errorf(kerr.CoordinatorNotAvailable, "%s", strings.Join(gaps.Messages(), "; "))
}

// readStarts adds the partitions that s.starts lacks. It leaves a topic with an offline partition to describeTopics.
func (s *snapshot) readStarts(ctx context.Context) error {
	m, err := s.cluster.readMetadata(ctx)
	if err != nil {
		return err
	}
	online := map[string]*admin.TopicView{}
	for _, t := range s.Topics {
		if found := t.findIn(m); found != nil && slices.Min(found.Leaders) >= 0 {
			online[t.Name] = found
		}
	}
	starts, err := s.cluster.listOffsets(ctx, online, earliestOffset)
	if admin.IsAuthorizationError(err) { // An ACL has just changed, or the client has cached an earlier denial.
		return admin.Errorf(kerr.OffsetNotAvailable, "%v", err)
	} else if err != nil {
		return err
	}
	for name, offsets := range starts {
		for p, start := range offsets {
			key := partitionKey{name, online[name].ID, p}
			if _, ok := s.starts[key]; !ok {
				s.starts[key] = start
			}
		}
	}
	return nil
}

func (s *snapshot) readGroups(ctx context.Context) error {
	// A listing omits the groups of an unavailable coordinator, so there must be none before or after it.
	coordinators := admin.NewCluster(s.cluster.client)
	if err := outageError(coordinators.GroupCoordinatorGaps(ctx)); err != nil {
		return err
	}
	offsets, denied, err := admin.ReadGroupOffsets(ctx, s.cluster.client)
	if err == nil {
		err = outageError(coordinators.GroupCoordinatorGaps(ctx))
	}
	if err != nil {
		return err
	}
	for _, name := range denied {
		s.addGap("read the offsets of group", humanize.Name(name), "Describe on the group")
	}
	for _, o := range offsets {
		if len(s.Groups) == 0 || s.Groups[len(s.Groups)-1].Name != o.Group {
			s.Groups = append(s.Groups, group{Name: o.Group, IsShare: o.IsShare})
		}
		g := &s.Groups[len(s.Groups)-1]
		g.Offsets = append(g.Offsets, groupOffset{o.Topic, o.Partition, o.Offset, []byte(o.Metadata)})
	}
	return nil
}

// commitPollInterval is the time between two listings of the transactions that are committing.
const commitPollInterval = 20 * time.Millisecond

// awaitCommits waits until each transaction that is in the state PrepareCommit has left it. Its producer already
// counts it as committed, but its markers may not be written yet.
func (s *snapshot) awaitCommits(ctx context.Context) error {
	if !s.supports(kmsg.ListTransactions, 0) {
		return nil
	}
	known, err := kclient.Call(ctx, kclient.DefaultTimeout, func(ctx context.Context) (kadm.ListedTransactions, error) {
		return kadm.NewClient(s.cluster.client).ListTransactions(ctx, nil, nil)
	})
	if err != nil {
		return err
	}
	if err := s.findHiddenTransactions(ctx); err != nil {
		return err
	}
	awaited, err := s.listCommitting(ctx)
	for deadline := time.Now().Add(s.cluster.timeout); err == nil && len(awaited) > 0; {
		if time.Now().After(deadline) || !kclient.Sleep(ctx, commitPollInterval) {
			return admin.Errorf(admin.ErrUnavailable, "the commit of transactional ID %q does not complete; "+
				"see minikafka cluster health", awaited[0].ID)
		}
		var current []admin.Transaction
		current, err = s.listCommitting(ctx)
		awaited = slices.DeleteFunc(awaited, func(old admin.Transaction) bool {
			return !slices.ContainsFunc(current, func(t admin.Transaction) bool {
				return t.ID == old.ID && t.StartTimestamp == old.StartTimestamp
			})
		})
	}
	s.knownProducers = map[int64]bool{}
	for _, t := range known {
		s.knownProducers[t.ProducerID] = true
	}
	return err
}

// findHiddenTransactions sets hasHiddenTransactions. A listing omits the IDs that the principal may not describe, but
// a broker rejects a request that names one, and only a wildcard ACL covers a random name. The request goes to any
// broker, because looking for a coordinator would create the transaction state topic.
func (s *snapshot) findHiddenTransactions(ctx context.Context) error {
	m, err := admin.ReadBrokers(ctx, s.cluster.client)
	if err != nil {
		return err
	}
	hides, errs := kclient.EachBroker(ctx, s.cluster.client, m.BrokerIDs, brokerTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (bool, error) {
			return kclient.HidesTransactionalID(ctx, broker, rand.Text())
		})
	if len(hides) == 0 {
		return kclient.AnyError(errs)
	}
	s.hasHiddenTransactions = slices.Contains(slices.Collect(maps.Values(hides)), true)
	return nil
}

func (s *snapshot) listCommitting(ctx context.Context) ([]admin.Transaction, error) {
	return kclient.Call(ctx, kclient.DefaultTimeout, func(ctx context.Context) ([]admin.Transaction, error) {
		const committing = "PrepareCommit"
		coordinators := admin.NewCluster(s.cluster.client)
		listed, err := coordinators.Transactions(ctx, committing)
		if err != nil {
			return nil, err
		}
		listed = slices.DeleteFunc(listed, func(t admin.Transaction) bool { return t.State != committing })
		return listed, outageError(coordinators.Gaps())
	})
}

// describeTopics reads the configs and the offsets of the selected topics, and drops those that it cannot include.
func (s *snapshot) describeTopics(ctx context.Context) error {
	m, err := s.cluster.readMetadata(ctx)
	if err != nil {
		return err
	}
	isOffline := func(t *topic) bool {
		found := t.findIn(m)
		return s.omitsOffline && found != nil && slices.Min(found.Leaders) < 0
	}
	existing := slices.DeleteFunc(slices.Clone(s.Topics), func(t *topic) bool {
		return t.findIn(m) == nil || isOffline(t)
	})
	denied, restoring, err := s.readConfigs(ctx, m, existing)
	if err != nil {
		return err
	}
	readable := slices.DeleteFunc(existing, func(t *topic) bool { return denied[t.Name] || restoring[t.Name] })
	bounds, err := s.readBounds(ctx, m, readable)
	if err != nil {
		return err
	}
	s.Topics = slices.DeleteFunc(s.Topics, func(t *topic) bool {
		t.Partitions = bounds[t.Name]
		switch {
		case denied[t.Name]:
			s.addTopicGap(t.Name)
		case isOffline(t):
			s.omitTopic(t.Name, omittedOffline)
		case restoring[t.Name]:
			s.omitTopic(t.Name, omittedRestoring)
		case t.Partitions == nil:
			s.omitTopic(t.Name, omittedDeleted)
		}
		return t.Partitions == nil
	})
	return nil
}

// readBounds is like cluster.readBounds, but reads the changelogs first, and returns the log start offsets of s.starts.
func (s *snapshot) readBounds(
	ctx context.Context, m *admin.ClusterView, list []*topic,
) (map[string][]partition, error) {
	isChangelog := func(t *topic) bool { return s.findStreamsGroup(t, changelogSuffix) != "" }
	changelogs := slices.DeleteFunc(slices.Clone(list), func(t *topic) bool { return !isChangelog(t) })
	var earlier map[string][]partition
	if len(changelogs) > 0 {
		var err error
		earlier, err = s.cluster.readBounds(ctx, m, changelogs)
		if err != nil {
			return nil, err
		}
		if err := s.awaitCommits(ctx); err != nil {
			return nil, err
		}
	}
	bounds, err := s.cluster.readBounds(ctx, m, slices.DeleteFunc(slices.Clone(list), isChangelog))
	if err != nil {
		return nil, err
	}
	maps.Copy(bounds, earlier)
	for _, t := range list {
		for p, b := range bounds[t.Name] {
			if start, ok := s.starts[partitionKey{t.Name, t.ID, p}]; ok {
				bounds[t.Name][p].Start = min(start, b.Start)
			}
		}
	}
	return bounds, nil
}

// configsPerRequest bounds the memory of a response, which has about 40 entries for each topic.
const configsPerRequest = 500

// readConfigs sets the configs of the topics. It returns the names of those that the principal may not describe,
// and of those that a restore has yet to complete.
func (s *snapshot) readConfigs(
	ctx context.Context, m *admin.ClusterView, list []*topic,
) (denied, restoring map[string]bool, _ error) {
	denied, restoring = map[string]bool{}, map[string]bool{}
	s.TopicDefaults = map[string]string{}
	for chunk := range slices.Chunk(list, configsPerRequest) {
		configs, states, err := s.describeConfigs(ctx, m, chunk)
		if err != nil {
			return nil, nil, err
		}
		for i, t := range chunk {
			err := errors.Join(configs[i].Err, states[i].Err)
			denied[t.Name] = admin.IsAuthorizationError(err)
			if err != nil && !denied[t.Name] {
				return nil, nil, fmt.Errorf("topic %s: %w", t.Name, err)
			}
			// Apache Kafka hides the value of a state that it does not know, which then does not parse.
			state, _ := mirrorspec.ParseTopic(states[i].Values())
			restoring[t.Name] = state.State == mirrorspec.Restoring
			s.setConfigs(t, configs[i])
		}
	}
	return denied, restoring, nil
}

// describeConfigs returns the configs of the topics, and their mirror states, which must be requested by name.
func (s *snapshot) describeConfigs(
	ctx context.Context, m *admin.ClusterView, list []*topic,
) (configs, states []kclient.Configs, err error) {
	configQueries := make([]kclient.ConfigQuery, len(list))
	stateQueries := make([]kclient.ConfigQuery, len(list))
	for i, t := range list {
		configQueries[i].Resource = kclient.TopicResource(t.Name)
		stateQueries[i].Resource = kclient.TopicResource(t.Name)
		stateQueries[i].Keys = mirrorspec.TopicKeys(len(t.findIn(m).Leaders))
	}
	configs, err = kclient.DescribeConfigs(ctx, s.cluster.client, configQueries...)
	if err == nil {
		states, err = kclient.DescribeConfigs(ctx, s.cluster.client, stateQueries...)
	}
	return configs, states, err
}

// setConfigs keeps the configs that a restore needs. Sensitive and unknown configs have no value.
func (s *snapshot) setConfigs(t *topic, configs kclient.Configs) {
	t.Configs, t.Defaults = map[string]string{}, map[string]string{}
	for i := range configs.Entries {
		switch c := &configs.Entries[i]; {
		case c.Value == nil || c.IsSensitive:
		case c.Source == configs.OwnSource():
			t.Configs[c.Name] = *c.Value
		case config.DataLossCheck(c.Name) != nil:
			t.Defaults[c.Name] = *c.Value
		default:
			s.TopicDefaults[c.Name] = *c.Value
		}
	}
}

// config returns the effective value of a config that decides which records are kept.
func (t *topic) config(name string) string {
	if value, ok := t.Configs[name]; ok {
		return value
	}
	return t.Defaults[name]
}

func (t *topic) isCompacted() bool { return strings.Contains(t.config("cleanup.policy"), "compact") }

func (s *snapshot) readLockOffset(ctx context.Context) error {
	m, err := s.cluster.readMetadata(ctx)
	if err != nil || m.Topics[topics.Locks] == nil || !s.isWholeCluster() {
		return err
	}
	locks := map[string]*admin.TopicView{topics.Locks: m.Topics[topics.Locks]}
	ends, err := s.cluster.listOffsets(ctx, locks, latestOffset)
	if err == nil {
		s.LockOffset = ends[topics.Locks][0]
	}
	return err
}

// stateKind is a kind of resource that a backup stores as a state file.
type stateKind struct {
	kind       apply.Kind
	noun       string
	missingACL string
	api        kmsg.Key // With version, the API that a broker must support to list the resources.
	version    int16
}

// stateKinds returns the kinds in the order in which they are restored.
func stateKinds() []stateKind {
	return []stateKind{
		{apply.ACLs, "ACLs", "Describe on the cluster", kmsg.DescribeACLs, 0},
		{apply.Quotas, "quotas", "DescribeConfigs on the cluster", kmsg.DescribeClientQuotas, 0},
		{apply.Brokers, "broker configs", "DescribeConfigs on the cluster", kmsg.DescribeConfigs, 0},
		{apply.Groups, "group configs", "DescribeConfigs on the cluster and all groups", kmsg.ListConfigResources, 1},
	}
}

// exportState stores the resources other than topics, and lists those that no backup contains.
func (s *snapshot) exportState(ctx context.Context) error {
	if !s.isWholeCluster() {
		s.Omitted = append(s.Omitted, "ACLs, quotas, broker configs and group configs, because topics were selected")
		return nil
	}
	s.State = map[apply.Kind]string{}
	for _, k := range stateKinds() {
		if !s.supports(k.api, k.version) {
			s.Omitted = append(s.Omitted, "Any "+k.noun+", because the cluster does not support listing them")
			continue
		}
		err := s.cluster.retry(ctx, func(ctx context.Context) error { return s.exportKind(ctx, k) })
		if admin.IsAuthorizationError(err) {
			s.addGap("read", "the "+k.noun, k.missingACL)
		} else if err != nil {
			return fmt.Errorf("failed to read the %s: %w", k.noun, err)
		}
	}
	s.Omitted = append(s.Omitted, s.describeUsers(ctx),
		"Delegation tokens, mirrors and their credentials, and client metrics subscriptions",
		"Static broker configs; sensitive, listener and security configs; throttles",
		"Replica assignments, group members, and the acknowledgments of share groups above their start offsets")
	return nil
}

func (s *snapshot) exportKind(ctx context.Context, k stateKind) error {
	text, gaps, err := apply.Export(ctx, s.cluster.client, nil, []apply.Kind{k.kind}, "")
	if err != nil {
		return err
	}
	s.State[k.kind] = string(text)
	s.Warnings = append(s.Warnings, gaps.Messages()...)
	if _, err := apply.ParseExport(k.kind, text); err != nil {
		s.Gaps = append(s.Gaps, fmt.Sprintf("the %s are stored, but a restore cannot apply them: %v", k.noun, err))
	}
	return nil
}

// describeUsers returns the omission of the SCRAM credentials, with the users' names if they can be read.
func (s *snapshot) describeUsers(ctx context.Context) string {
	const omission = "SCRAM credentials"
	users, err := kclient.Call(ctx, kclient.DefaultTimeout, admin.NewCluster(s.cluster.client).Users)
	if err != nil || len(users) == 0 {
		return omission
	}
	var names []string
	for _, u := range users {
		names = append(names, u.Name)
	}
	return omission + " of these users: " + listNames(names)
}

// finish completes the index once its topics are final.
func (s *snapshot) finish() {
	partitions := map[string]int{}
	for _, t := range s.Topics {
		partitions[t.Name] = len(t.Partitions)
		for p := range t.Partitions {
			s.Bytes += t.Partitions[p].batchBytes()
		}
	}
	for i := range s.Groups {
		s.Groups[i].Offsets = slices.DeleteFunc(s.Groups[i].Offsets, func(o groupOffset) bool {
			return int(o.Partition) >= partitions[o.Topic]
		})
	}
	s.Groups = slices.DeleteFunc(s.Groups, func(g group) bool { return len(g.Offsets) == 0 })
	for _, reason := range slices.Sorted(maps.Keys(s.omittedTopics)) {
		names := listNames(s.omittedTopics[reason])
		s.Omitted = slices.Insert(s.Omitted, 0, fmt.Sprintf("Topics that %s: %s", reason, names))
		switch message := fmt.Sprintf("omitted the topics that %s: %s", reason, names); reason {
		case omittedDeleted, omittedRestoring:
			s.Warnings = append(s.Warnings, message)
		case omittedOffline:
			s.Gaps = append(s.Gaps, message)
		}
	}
	if len(s.gaps) > 0 {
		s.Gaps = slices.Concat(s.Gaps, s.gaps.Messages())
	}
	s.TopicCount = len(s.Topics)
	s.GroupCount = len(s.Groups)
}
