package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// shareFetchRecords is the number of records that consume holds at a time, as in Java's default.
const shareFetchRecords = 500

// shareFlags holds the flags of consume that apply to share groups.
type shareFlags struct {
	group, ack string
	status     kgo.AckStatus
	// offsetReset is the share.auto.offset.reset to set, or empty to keep the group's.
	offsetReset string
}

func (s *shareFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.group, "share-group", "",
		"join this share group and print records until --count is reached or the command is interrupted")
	f.StringVar(&s.ack, "ack", "accept",
		"with --share-group, the acknowledgement for printed records: accept, release or reject")
}

// parse validates the flags. from is the parsed --offset.
func (s *shareFlags) parse(f *pflag.FlagSet, from string) error {
	if !f.Changed("share-group") {
		if f.Changed("ack") {
			return usageError("--ack requires --share-group")
		}
		return nil
	}
	if s.group == "" {
		return usageError("--share-group needs a group name")
	}
	for _, name := range []string{"group", "partition", "regex", "until"} {
		if f.Changed(name) {
			return usageError("--%s cannot be combined with --share-group", name)
		}
	}
	if f.Changed("isolation-level") || f.Changed("committed") {
		return usageError("a share group's isolation level is its config share.isolation.level, not a flag")
	}
	var ok bool
	s.status, ok = map[string]kgo.AckStatus{
		"accept":  kgo.AckAccept,
		"release": kgo.AckRelease,
		"reject":  kgo.AckReject,
	}[s.ack]
	if !ok {
		return usageError("invalid --ack %s: must be accept, release or reject", s.ack)
	}
	if f.Changed("offset") || f.Changed("from-beginning") {
		s.offsetReset, ok = map[string]string{"oldest": "earliest", "newest": "latest"}[from]
		if !ok {
			return usageError(
				"--offset must be earliest or latest with --share-group; use minikafka group reset for other positions")
		}
	}
	return nil
}

// consumeAsShareMember joins the share group and acknowledges each record after printing it.
func (c *consumeCmd) consumeAsShareMember() error {
	if err := c.withTimeout(requestTimeout, c.prepareShareGroup); err != nil {
		return err
	}
	var stop func()
	c.ctx, stop = c.interruptible()
	defer stop()
	ackErrs := make(chan error, 1)
	ackCallback := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if err := results.Error(); err != nil {
			select {
			case ackErrs <- err:
			default:
			}
		}
	})
	member := &kclient.ShareMember{
		MaxRecords: shareFetchRecords, Releases: c.share.status == kgo.AckRelease,
		NewClient: func(opts ...kgo.Opt) (*kgo.Client, error) {
			opts = append(opts, kgo.ShareGroup(c.share.group), kgo.ConsumeTopics(c.names...), ackCallback)
			return c.newClient(opts...)
		},
	}
	if err := member.Join(c.ctx, c.remaining); err != nil {
		return err
	}
	defer func() { member.Close() }() // A poll can replace the client.
	c.reportOutages.Store(true)
	return c.printSharedRecords(member, ackErrs)
}

// printSharedRecords prints and acknowledges the records of member, until --count or a signal.
func (c *consumeCmd) printSharedRecords(member *kclient.ShareMember, ackErrs <-chan error) error {
	group := humanize.Name(c.share.group)
	for c.remaining != 0 {
		fetches := member.PollRecords(c.ctx, c.remaining)
		records := fetches.Records()
		if c.ctx.Err() != nil && len(records) == 0 {
			return c.signalResult()
		}
		if err := c.printPoll(member, records); err != nil {
			member.MarkAcks(kgo.AckRelease)
			return c.withOutcome(err, "The last records were released, so share group "+group+" delivers them again")
		}
		member.MarkAcks(c.share.status)
		if err := cmp.Or(c.flushShareAcks(member.Client, ackErrs), fetches.Err()); err != nil {
			return fmt.Errorf("share group %s: %w", group, err)
		}
		if member.Releases && len(records) > 0 && c.remaining != 0 {
			return fmt.Errorf("stopped because share group %s delivers the released records again, and drops a record "+
				"after its last attempt\nTo look at a queue, omit --share-group", group)
		}
	}
	return nil
}

// printPoll prints the records of one poll of member.
func (c *consumeCmd) printPoll(member *kclient.ShareMember, records []*kgo.Record) error {
	for decompressed, err := range member.Decompress(records) {
		if err == nil {
			_, err = c.printRecords(decompressed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// flushShareAcks waits for the acknowledgements. A failure, for example after a leader change, is
// only a warning unless the command is about to exit.
func (c *consumeCmd) flushShareAcks(client *kgo.Client, ackErrs <-chan error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), requestTimeout)
	defer cancel()
	err := client.FlushAcks(ctx)
	select {
	case err = <-ackErrs:
	default:
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("failed to acknowledge printed records, which will be delivered again: %w", err)
	if c.remaining == 0 {
		return err
	}
	_, _ = fmt.Fprintln(c.stderr, "warning:", err)
	return nil
}

// prepareShareGroup checks the group's type and applies --offset. Without that flag, it explains
// where a new group starts.
func (c *consumeCmd) prepareShareGroup() error {
	const key = "share.auto.offset.reset"
	// The client would retry forever on a cluster without share groups, or to join a group of another type.
	if err := kclient.RequireAPI(c.ctx, c.client, kmsg.ShareGroupHeartbeat, 1, "share groups"); err != nil {
		return err
	}
	g, err := c.FindGroup(c.ctx, c.share.group)
	isNew := admin.IsNotFound(err)
	if errors.Is(err, admin.ErrUnavailable) { // The client waits for the coordinator.
		_, _ = fmt.Fprintln(c.stderr, "warning:", err)
	} else if err != nil && !isNew {
		return err
	}
	configs := c.groupConfigs()
	// If the level is unknown, transactional records are marked.
	c.source.ReadUncommitted = configs["share.isolation.level"] != "read_committed"
	switch {
	case err == nil && g.Type != admin.ShareGroupType:
		return fmt.Errorf("%s is a %s group, not a share group; use --group or another name",
			humanize.Name(c.share.group), g.Type)
	case c.share.offsetReset != "" && c.share.offsetReset != configs[key]:
		return c.setGroupConfig(key, c.share.offsetReset)
	case !isNew || c.share.offsetReset != "":
		return nil
	}
	if configs[key] == "latest" {
		_, _ = fmt.Fprintf(c.stderr,
			"new share group %s receives only records produced from now on; a new group started with --from-beginning also receives older ones\n",
			humanize.Name(c.share.group))
	}
	return nil
}

// groupConfigs returns the configs of the share group, or none if they are unknown. It avoids a denial
// in the audit log. Brokers report no authorized operations for a new group, so those of a topic decide.
func (c *consumeCmd) groupConfigs() map[string]string {
	names := c.source.Topics.Names()
	isOptional := c.share.offsetReset == "" // --offset needs an ACL for the group's configs.
	if isOptional && len(names) > 0 && c.CheckTopicOperation(c.ctx, names[0], kadm.OpDescribeConfigs) != nil {
		return nil
	}
	query := kclient.ConfigQuery{Resource: kclient.GroupResource(c.share.group)}
	configs, _ := kclient.DescribeResource(c.ctx, c.client, query)
	return configs.Values()
}

// setGroupConfig sets a config of the share group.
func (c *consumeCmd) setGroupConfig(key, value string) error {
	change := kclient.ConfigChange{
		Resource: kclient.GroupResource(c.share.group),
		Ops:      []kclient.ConfigOp{kclient.SetConfig(key, &value)},
	}
	if err := kclient.AlterResource(c.ctx, c.client, change); err != nil {
		return fmt.Errorf("failed to set %s=%s for group %s: %w",
			key, value, humanize.Name(c.share.group), admin.WithoutErrorCode(err))
	}
	return nil
}
