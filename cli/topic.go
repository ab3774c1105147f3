package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/admin/balance"
	"minikafka/admin/balance/planner"
	"minikafka/admin/schema"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

func topicCommand() *cobra.Command {
	return parentCommand("topic", "List, create, show, alter and delete topics",
		topicListCommand(), topicCreateCommand(), topicShowCommand(), topicAlterCommand(), topicTrimCommand(),
		topicPurgeCommand(), topicDeleteCommand())
}

// createdTopic is the output of "topic create" for one topic.
type createdTopic struct {
	Name              string `json:"name"`
	Partitions        int32  `json:"partitions"`
	ReplicationFactor int16  `json:"replicationFactor"`
}

// describeLayout returns the words that follow the topic's name, or "" if its layout is unknown.
func (t createdTopic) describeLayout() string {
	if t.Partitions <= 0 || t.ReplicationFactor <= 0 {
		return ""
	}
	return " with " + humanize.Count(t.Partitions, "partition") + " and " +
		humanize.Count(t.ReplicationFactor, "replica")
}

func topicCreateCommand() *cobra.Command {
	var partitions int32
	var replicas int16
	var configs []string
	var ifNotExists bool
	cmd := &cobra.Command{
		Use: "create TOPIC…", Short: "Create topics",
		Example: "minikafka topic create orders\nminikafka topic create orders -p 6 -c retention.ms=7d -c cleanup.policy=compact",
	}
	f := cmd.Flags()
	f.Int32VarP(&partitions, "partitions", "p", -1, "partition count; -1 uses the broker's num.partitions")
	f.Int16VarP(&replicas, "replication-factor", "r", -1,
		"replication factor; -1 uses the broker's default.replication.factor")
	f.StringArrayVarP(&configs, "config", "c", nil,
		"topic config as name=value (repeatable); accepts units such as 90s, 12h, 7d and 64MB")
	f.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the topic already exists")
	withGuards := addForceFlag(cmd, "create it", forceInternalUsage)
	return adminCommand(cmd, withGuards(func(s *session, args []string) error {
		configValues, err := parseConfigs(configs)
		if err != nil {
			return err
		}
		results, err := s.CreateTopics(s.ctx, partitions, replicas, configValues, args...)
		if err != nil {
			return err
		}
		done, errs := []createdTopic{}, []error{}
		for _, name := range args {
			switch t := results[name]; {
			case errors.Is(t.Err, kerr.TopicAlreadyExists) && ifNotExists:
			case errors.Is(t.Err, kerr.TopicAlreadyExists):
				errs = append(errs, fmt.Errorf(
					"topic %s already exists; see minikafka topic show %s, or use --if-not-exists",
					name, humanize.Arg(name, "TOPIC")))
			case t.Err != nil:
				errs = append(errs, fmt.Errorf("failed to create topic %s: %w",
					humanize.Name(name), rejection(t.Err, t.ErrMessage)))
			default:
				count, factor := s.CreatedLayout(s.ctx, t, partitions, replicas)
				done = append(done, createdTopic{name, count, factor})
				s.warnIfMinISRExceedsReplicas(configValues, name)
			}
		}
		return cmp.Or(s.printResult(done, func() {
			for _, t := range done {
				s.printf("Created topic %s%s.\n", t.Name, t.describeLayout())
			}
		}), errors.Join(errs...))
	}))
}

// topicDescription is the output of "topic show": the topic's details and diagnostics.
type topicDescription struct {
	*admin.TopicDetail
	explain.Summary
}

func topicShowCommand() *cobra.Command {
	return withCompletion(withOutputFlag(connectsLater(&cobra.Command{
		Use:     "show TOPIC",
		Short:   "Show a topic's partitions, configs and diagnostics",
		Example: "minikafka topic show orders",
	}), func(s *session, args []string) error {
		ctx, cancel := context.WithTimeout(kclient.ReuseSeed(s.ctx), requestTimeout)
		defer cancel()
		registry := s.optionalRegistry()
		// The history would otherwise gain several events for each partition, and evict those of other commands.
		cluster, release := s.Unrecorded()
		defer release()
		findSubject := func() string { return registry.FindValueSubject(ctx, args[0]) }
		if s.props[schema.URLProperty] == "" { // An external registry is contacted only if a value needs it.
			findSubject = admin.InBackground(findSubject)
		}
		sampleFindings := admin.InBackground(func() []admin.Finding {
			return cluster.SampleRecords(ctx, args[0]).Findings(findSubject)
		})
		var t *admin.TopicDetail
		var summary explain.Summary
		awaitTopic := admin.InBackground(func() (err error) {
			t, summary, err = cluster.InspectTopic(ctx, args[0])
			return err
		})
		if err := s.connect(); err != nil {
			return err
		}
		err := s.withTimeout(requestTimeout, func() error {
			err := awaitTopic()
			s.RecordGaps(cluster.Gaps()...)
			if err != nil {
				return withSummary(s.suggestIfNotFound(err, "topic", args[0], s.topicNames), err, summary)
			}
			summary.Findings = append(summary.Findings, sampleFindings()...)
			return nil
		})
		if err != nil {
			return err
		}
		return s.printResult(topicDescription{t, summary}, func() { s.printTopic(t, summary) })
	}), (*session).topicNames)
}

func (s *session) printTopic(t *admin.TopicDetail, summary explain.Summary) {
	s.printf("Topic %s has %s (id %s).\n", t.Name, humanize.Count(len(t.Partitions), "partition"), t.ID)
	for _, c := range t.Configs {
		if c.Source == "DYNAMIC_TOPIC_CONFIG" && c.Value != nil {
			s.printf("%s=%s\n", c.Name, *c.Value)
		}
	}
	rows := [][]string{{"PARTITION", "LEADER", "REPLICAS", "ISR", "LOG-START-OFFSET", "HIGH-WATERMARK", "SIZE"}}
	for _, p := range t.Partitions {
		leader := "none"
		if p.Leader >= 0 {
			leader = fmt.Sprint(p.Leader)
		}
		rows = append(rows, []string{
			fmt.Sprint(p.Partition), leader, humanize.IDs(p.Replicas, ","), humanize.IDs(p.ISR, ","),
			formatCount(p.LogStartOffset), formatCount(p.HighWatermark), humanize.Bytes(p.Bytes),
		})
	}
	s.printf("\n")
	s.printTable(rows...)
	s.printSummary(summary)
}

func topicAlterCommand() *cobra.Command {
	var partitions, replicas int
	var configs, unset []string
	cmd := &cobra.Command{
		Use:     "alter TOPIC",
		Short:   "Change a topic's configs, partition count or replication factor",
		Example: "minikafka topic alter orders -c retention.ms=7d\nminikafka topic alter orders --partitions 12",
	}
	f := cmd.Flags()
	f.IntVarP(&partitions, "partitions", "p", 0, "new partition count; can only be increased")
	f.IntVarP(&replicas, "replication-factor", "r", 0,
		"new replication factor; waits until the new replicas are copied")
	throttle := f.String("throttle", "",
		"bytes per second and broker for copying new replicas; default minikafka.balance.rate")
	f.StringArrayVarP(&configs, "config", "c", nil,
		"topic config as name=value (repeatable); accepts units such as 90s, 12h, 7d and 64MB")
	f.StringSliceVar(&unset, "unset", nil, "configs to reset to their defaults")
	var allowWriteOutage bool
	registerAllowWriteOutage(f, &allowWriteOutage)
	withGuard(cmd, admin.DataLoss)
	withGuards := addForceFlag(cmd, "alter it", "allow changes that can lose the data of an internal topic")
	return withCompletion(withOutputFlag(withDryRun(cmd), withGuards(func(s *session, args []string) error {
		if partitions <= 0 && replicas == 0 && len(configs)+len(unset) == 0 {
			return usageError("topic alter %s: specify --partitions, --replication-factor, --config or --unset",
				args[0])
		}
		configValues, err := parseConfigs(configs)
		if err != nil {
			return err
		}
		rate, err := parseRate("throttle", *throttle, minThrottle)
		if err != nil {
			return err
		}
		if rate != 0 && replicas == 0 {
			return usageError("topic alter %s: --throttle applies only to --replication-factor", args[0])
		}
		b := balance.New(s.client)
		b.AllowWriteOutage = allowWriteOutage
		change := admin.ConfigChange{Set: configValues, Unset: unset}
		var effective admin.ConfigChange
		var absent []string
		err = s.withTimeout(requestTimeout, func() error {
			effective, absent = s.EffectiveChange(s.ctx, change, kclient.TopicResource(args[0]))
			if force, _ := f.GetBool("force"); force && s.IsInternalTopic(s.ctx, args[0]) {
				s.guard.consent.DataLoss = true
			}
			return s.alterTopic(args[0], change, effective, partitions, replicas)
		})
		if err != nil {
			return err
		}
		for _, name := range absent {
			s.printNotice("warning: %s is not set on topic %s", name, args[0])
		}
		if len(effective.Names()) == 0 && partitions == 0 && replicas == 0 {
			return s.printResult(map[string]string{"name": args[0]}, func() { s.printf(nothingChanged) })
		}
		return s.finishAlteration(b, args[0], replicas, partitions, rate)
	})), (*session).topicNames)
}

// finishAlteration sets the replication factor, unless replicas is 0, and prints the result of topic alter.
func (s *session) finishAlteration(b *balance.Balancer, topic string, replicas, partitions int, rate int64) error {
	if replicas != 0 && s.DryRun {
		return s.withTimeout(requestTimeout, func() error { return s.previewReplicationFactor(b, topic, replicas) })
	}
	if replicas != 0 {
		if err := s.setReplicationFactor(b, topic, replicas, partitions, rate); err != nil {
			err = fmt.Errorf("failed to alter topic %s to %s: %w", topic, humanize.Count(replicas, "replica"), err)
			return annotateBalanceError(err)
		}
	}
	return s.printChange(map[string]string{"name": topic}, "Changed topic "+topic+".\n")
}

// alterTopic applies the changes of configs and partitions that are not empty or 0. replicas is the
// replication factor that the caller sets next, or 0. A guard that rejects one change prevents all.
// effective is the part of configs that the output describes.
func (s *session) alterTopic(topic string, configs, effective admin.ConfigChange, partitions, replicas int) error {
	t, err := s.lookupTopic(topic)
	if err != nil {
		return err
	}
	if err := admin.GuardPartitionCount(topic); err != nil && partitions > 0 {
		return err
	}
	effects := s.TopicConfigEffects(s.ctx, topic, configs)
	if partitions > len(t.Partitions) {
		effects = append(effects, s.GrowthEffects(s.ctx, topic)...)
	}
	if replicas > 0 {
		if err := s.GuardReplicationFactor(s.ctx, topic, replicas); err != nil {
			return err
		}
		effects = append(effects, s.ReplicationFactorEffects(s.ctx, topic, replicas)...)
	}
	changeConfigs := func(c *admin.Cluster) error {
		if len(configs.Names()) == 0 {
			return nil
		}
		if err := c.ChangeTopicConfigs(s.ctx, topic, configs); err != nil {
			return fmt.Errorf("failed to alter configs of topic %s: %w", topic, err)
		}
		return nil
	}
	if err := s.confirmValid(effects, changeConfigs); err != nil {
		return err
	}
	if err := changeConfigs(s.Cluster); err != nil {
		return err
	}
	if names := effective.Names(); len(names) > 0 {
		s.printDryRun("Would change %s of topic %s.", strings.Join(names, ", "), topic)
	}
	if partitions > 0 {
		if err := s.GrowTopic(s.ctx, topic, partitions); err != nil {
			return fmt.Errorf("failed to alter topic %s to %s: %w", topic, humanize.Count(partitions, "partition"), err)
		}
		s.printDryRun("Would grow topic %s to %d partitions. That is permanent, and maps keys to other partitions.",
			topic, partitions)
	}
	if replicas == 0 {
		s.warnIfMinISRExceedsReplicas(configs.Set, topic)
	}
	return nil
}

// setReplicationFactor changes the replication factor of a topic that has at least the given number
// of partitions, and waits until the change is complete.
func (s *session) setReplicationFactor(b *balance.Balancer, topic string, replicas, partitions int, rate int64) error {
	var requests []balance.FactorRequest
	err := s.withTimeout(balanceTimeout, func() error {
		// Partitions that were just added may not be in the metadata yet.
		for t, err := s.lookupTopic(topic); len(t.Partitions) < partitions; t, err = s.lookupTopic(topic) {
			if err != nil {
				return err
			}
			time.Sleep(20 * time.Millisecond)
		}
		plan, started, err := b.RequestReplicationFactor(s.ctx, topic, replicas, rate)
		if err == nil && len(plan.Moves) > 0 {
			s.warnAboutReplicationFactor(topic, replicas, plan)
		}
		requests = started
		return err
	})
	if err != nil {
		return err
	}
	ctx, stop := s.interruptible()
	defer stop()
	bar := &moveProgress{s: s, terminal: isTerminal(s.stderr), started: time.Now(), printedAt: time.Now()}
	err = b.AwaitFactorChanges(ctx, bar.update, requests...)
	bar.finish()
	if ctx.Err() != nil {
		return errFactorChangeInterrupted
	}
	return err
}

var errFactorChangeInterrupted = errors.New("interrupted; the change is still pending, " +
	"and the brokers or the next command that moves replicas will complete it\n" +
	"Run the command again to wait for it, or stop it with: minikafka cluster balance cancel")

// warnAboutReplicationFactor prints a warning if plan gives less durability than the racks or the
// topic's min.insync.replicas suggest.
func (s *session) warnAboutReplicationFactor(topic string, replicas int, plan planner.Plan) {
	if warning := balance.RackWarning(topic, plan); warning != "" {
		_, _ = fmt.Fprintf(s.stderr, "warning: %s\n", warning)
	}
	configs, _ := s.TopicConfigs(s.ctx, topic) // The warning is only advice.
	for _, c := range configs {
		if c.Name != "min.insync.replicas" || c.Value == nil {
			continue
		}
		if minISR, _ := strconv.Atoi(*c.Value); minISR > replicas {
			_, _ = fmt.Fprintf(s.stderr,
				"warning: min.insync.replicas=%d exceeds the new replication factor of topic %s. It is capped, "+
					"so acks=all then succeeds with %s.\n", minISR, topic, humanize.Count(replicas, "replica"))
		}
	}
}

func (s *session) previewReplicationFactor(b *balance.Balancer, topic string, replicas int) error {
	_, plan, err := b.CheckReplicationFactor(s.ctx, topic, replicas)
	if err != nil {
		return fmt.Errorf("cannot alter topic %s to %s: %w", topic, humanize.Count(replicas, "replica"), err)
	}
	s.warnAboutReplicationFactor(topic, replicas, plan)
	return s.printResult(append([]planner.Move{}, plan.Moves...), func() {
		rows := [][]string{{"PARTITION", "REPLICAS", "COPY"}}
		for _, m := range plan.Moves {
			rows = append(rows, []string{
				fmt.Sprint(m.Partition),
				formatChange(humanize.IDs(m.From, ","), humanize.IDs(m.To, ",")),
				humanize.Bytes(m.Bytes),
			})
		}
		s.printTable(rows...)
		s.printf("\nWould change %s and copy %s.\n",
			humanize.Count(len(plan.Moves), "partition"), humanize.Bytes(plan.Bytes))
	})
}

const forceInternalUsage = "allow internal topics, such as __consumer_offsets"

// addForceFlag adds --force to a command. The returned function wraps the command's body, so that the
// flag overrides the data-loss guards of package admin and their errors mention it.
func addForceFlag(
	cmd *cobra.Command, action, usage string,
) func(run func(*session, []string) error) func(*session, []string) error {
	force := cmd.Flags().Bool("force", false, usage)
	return func(run func(*session, []string) error) func(*session, []string) error {
		return func(s *session, args []string) error {
			if *force {
				s.Cluster = s.WithForce()
			}
			err := run(s, args)
			if errors.Is(err, admin.ErrNeedsForce) {
				return fmt.Errorf("%w; nothing was changed. To %s anyway, add --force", err, action)
			}
			return err
		}
	}
}

// errSkipped makes applyToEach report neither success nor failure for a resource.
var errSkipped = errors.New("skipped")

// applyToEach calls fn for each name, prints successFormat for each success and returns the joined
// errors.
func (s *session) applyToEach(successFormat string, names []string, fn func(name string) error) error {
	succeeded, errs, message := []string{}, []error{}, ""
	for _, name := range names {
		if err := fn(name); err == nil {
			succeeded = append(succeeded, name)
			message += fmt.Sprintf(successFormat, humanize.Name(name))
		} else if !errors.Is(err, errSkipped) {
			errs = append(errs, err)
		}
	}
	return cmp.Or(s.printChange(succeeded, message), errors.Join(errs...))
}

func topicPurgeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "purge TOPIC…",
		Short:   "Delete all records of topics but keep the topics",
		Example: "minikafka topic purge orders --dry-run\nminikafka topic purge orders",
	}
	withGuard(cmd, admin.Deletion)
	withGuards := addForceFlag(cmd, "purge it", forceInternalUsage)
	return withCompletion(adminCommand(withDryRun(cmd), withGuards(func(s *session, args []string) error {
		if err := s.GuardRecords(s.ctx, args...); err != nil {
			return err
		}
		// The plans end where the question was asked, so that later records remain.
		plans, planErrs := map[string][]admin.OffsetChange{}, map[string]error{}
		var effects admin.Effects
		for _, name := range args {
			plans[name], planErrs[name] = s.PlanRecordDeletion(s.ctx, name, nil, "newest")
			effects = append(effects, admin.RecordDeletionEffects(plans[name])...)
		}
		if err := s.confirm(effects); err != nil {
			return err
		}
		return s.applyToEach("Purged topic %s.\n", args, func(name string) error {
			if _, err := s.lookupTopic(name); err != nil {
				return err
			}
			err := planErrs[name]
			if err == nil {
				err = s.ApplyRecordDeletion(s.ctx, plans[name])
			}
			if err != nil {
				return fmt.Errorf("failed to purge topic %s: %w", name, err)
			}
			return s.previewRecordLoss("purge", name)
		})
	})), (*session).topicNames)
}

// previewRecordLoss prints the size of a topic that action would empty, if this is a dry run.
func (s *session) previewRecordLoss(action, topic string) error {
	if !s.DryRun {
		return nil
	}
	matches, err := s.Topics(s.ctx, topic, true)
	for _, t := range matches {
		if t.Name == topic {
			s.printDryRun("Would %s topic %s: up to %s records (%s) in %s.", action, topic,
				formatCount(t.ApproxRecordCount), humanize.Bytes(t.Bytes), humanize.Count(t.Partitions, "partition"))
		}
	}
	return err
}

func topicTrimCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trim TOPIC --before POSITION",
		Short: "Delete the records of a topic that precede an offset or a past time",
		Example: `minikafka topic trim orders --before @7d --dry-run
minikafka topic trim orders --before 1 --partition 0`,
	}
	f := cmd.Flags()
	before := f.String("before", "",
		"first position to keep: an offset, -10 (last ten of each partition), @7d (seven days ago), @2026-01-31T12:00:00Z or latest")
	partitions := f.Int32SliceP("partition", "p", nil, "trim only these partitions, such as 0,3")
	withGuard(cmd, admin.Deletion)
	withGuards := addForceFlag(cmd, "trim it", forceInternalUsage)
	return withCompletion(adminCommand(withDryRun(cmd), withGuards(func(s *session, args []string) error {
		if !f.Changed("before") {
			return usageError("%s: missing --before, such as --before @7d", cmd.CommandPath())
		}
		plan, err := s.planTrim(args[0], *partitions, *before)
		if err == nil {
			err = s.confirm(admin.RecordDeletionEffects(plan))
		}
		if err != nil {
			return err
		}
		if err := s.ApplyRecordDeletion(s.ctx, plan); err != nil {
			return fmt.Errorf("failed to trim topic %s: %w", args[0], err)
		}
		return s.printOffsetChanges(plan, "LOG-START-OFFSET")
	})), (*session).topicNames)
}

// planTrim returns the log start offsets for topic trim. It rejects an offset that is probably meant for
// another partition and a time in the future, because they would delete more records than intended.
func (s *session) planTrim(topic string, partitions []int32, before string) ([]admin.OffsetChange, error) {
	position, err := parsePosition(before)
	if err != nil {
		return nil, usageError("invalid --before %w", err)
	}
	if timestamp, err := time.Parse(time.RFC3339, position); err == nil && timestamp.After(time.Now()) {
		return nil, usageError("--before %s is in the future; to delete all records, use --before latest", before)
	}
	if _, err := s.lookupTopic(topic); err != nil {
		return nil, err
	}
	if err := s.GuardRecords(s.ctx, topic); err != nil {
		return nil, err
	}
	plan, err := s.PlanRecordDeletion(s.ctx, topic, partitions, position)
	offset, parseErr := strconv.ParseInt(position, 10, 64)
	if err != nil || parseErr != nil || offset < 0 {
		return plan, err
	}
	if len(partitions) == 0 && len(plan) > 1 {
		return nil, usageError("--before %d needs --partition, because topic %s has %s",
			offset, topic, humanize.Count(len(plan), "partition"))
	}
	for _, change := range plan {
		if change.To < offset {
			return nil, fmt.Errorf("offset %d is beyond the high watermark %d of %s-%d; to delete all its records, "+
				"use --before latest", offset, change.To, topic, change.Partition)
		}
	}
	return plan, nil
}
