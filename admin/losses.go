package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
)

// maxDeletionsPerRequest keeps a request below the broker's size limit for privatetag.DeleteStrayLogs.
const maxDeletionsPerRequest = 100

// Loss is a loss that one or more brokers report, or a file with removed data. Its Time and Cause are those of the
// first broker.
type Loss struct {
	// ID changes if a broker reports the loss again, or if another broker reports it too.
	ID string `json:"id"`
	diskusage.LossFile
	Brokers []int32 `json:"brokers"`

	refs []string // The diskusage.LossFile.Ref on each of Brokers.
}

// Losses returns the unacknowledged losses and the files with removed data, sorted by partition. It records a gap
// for each broker and log directory that it cannot list. It needs Describe on the cluster.
func (c *Cluster) Losses(ctx context.Context) ([]Loss, error) {
	if err := c.RequireMiniKafka(ctx, "loss reports"); err != nil {
		return nil, err
	}
	isUnfenced, err := RegisteredBrokers(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	ids := slices.Sorted(maps.Keys(isUnfenced))
	files, errs := kclient.EachBroker(ctx, c.raw, ids, nodeTimeout,
		func(ctx context.Context, id int32, broker kmsg.Requestor) ([]diskusage.LossFile, error) {
			if !isUnfenced[id] {
				return nil, errors.New("the broker is down")
			}
			return c.listLossFiles(ctx, id, broker)
		})
	losses := []Loss{}
	indexes := map[diskusage.LossFile]int{}
	for _, id := range ids {
		if err := errs[id]; IsAuthorizationError(err) {
			return nil, err
		} else if err != nil {
			c.RecordGaps(Gap{listLossesAction, fmt.Sprint("broker ", id), ErrorMessage(err), true})
		}
		for _, f := range files[id] {
			key := diskusage.LossFile{Topic: f.Topic, Partition: f.Partition, Description: f.Description}
			if _, ok := indexes[key]; !ok {
				indexes[key] = len(losses)
				losses = append(losses, Loss{LossFile: f})
			}
			l := &losses[indexes[key]]
			l.Ref, l.Brokers, l.refs = "", append(l.Brokers, id), append(l.refs, f.Ref)
			l.ID = fmt.Sprintf("%.5x", sha256.Sum256(fmt.Append(nil, l.Brokers, l.refs)))
		}
	}
	slices.SortStableFunc(losses, func(a, b Loss) int {
		return cmp.Or(topics.CompareUserFirst(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return losses, nil
}

const listLossesAction = "list the losses of"

func (c *Cluster) listLossFiles(
	ctx context.Context, id int32, broker kmsg.Requestor,
) (files []diskusage.LossFile, _ error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{}
	privatetag.DiskUsage.Request().Set(&req.UnknownTags, privatetag.Empty{})
	resp, err := kclient.Send(ctx, broker, req)
	if err != nil {
		return nil, err
	}
	for _, d := range resp.Dirs {
		usage, _, _ := privatetag.DiskUsage.Response().Get(&d.UnknownTags)
		if usage.LossFiles == nil {
			const cause = "the log directory is unavailable, or the broker does not report losses"
			c.RecordGaps(Gap{listLossesAction, fmt.Sprintf("broker %d (%s)", id, d.Dir), cause, true})
		}
		files = append(files, usage.LossFiles...)
	}
	return files, kclient.ResponseError(resp.ErrorCode, nil)
}

// LossAcknowledgment is the result of AcknowledgeLosses.
type LossAcknowledgment struct {
	Acknowledged []Loss `json:"acknowledged"` // The loss reports, and the files with data that were deleted.
	Kept         []Loss `json:"kept"`         // The selected files with data that were not deleted.
	DryRun       bool   `json:"dryRun"`
}

// AcknowledgeLosses acknowledges the losses with the given IDs, topics or partitions ("orders-0"), or all if there
// are no names. It deletes the selected files with data only if deleteData is true. If a name selects nothing, it
// changes nothing and returns ErrNotFound, and if a name selects both a topic and a partition, ErrInvalidArgument.
// It needs Alter on the cluster, and supports DryRun.
func (c *Cluster) AcknowledgeLosses(ctx context.Context, names []string, deleteData bool) (*LossAcknowledgment, error) {
	losses, err := c.Losses(ctx)
	err = cmp.Or(err, c.CheckAlterCluster(ctx))
	if err != nil {
		return nil, err
	}
	result := &LossAcknowledgment{Acknowledged: []Loss{}, Kept: []Loss{}, DryRun: c.DryRun}
	unmatched := slices.Clone(names)
	refs := map[int32][]string{}
	for _, l := range losses {
		partition := fmt.Sprintf("%s-%d", l.Topic, l.Partition)
		isNamesake := func(other Loss) bool { return other.Topic == partition }
		if slices.Contains(names, partition) && slices.ContainsFunc(losses, isNamesake) {
			return nil, Errorf(ErrInvalidArgument,
				"%s is both a topic and a partition of %s; select the losses by ID", partition, l.Topic)
		}
		aliases := []string{l.ID, l.Topic, partition}
		matches := func(name string) bool { return slices.Contains(aliases, name) }
		unmatched = slices.DeleteFunc(unmatched, matches)
		switch {
		case len(names) > 0 && !slices.ContainsFunc(names, matches):
		case l.HasData && !deleteData:
			result.Kept = append(result.Kept, l)
		default:
			result.Acknowledged = append(result.Acknowledged, l)
			for i, id := range l.Brokers {
				refs[id] = append(refs[id], l.refs[i])
			}
		}
	}
	if len(unmatched) > 0 {
		return nil, Errorf(ErrNotFound, "no loss matches %s; list the losses again", unmatched[0])
	}
	if c.DryRun {
		return result, nil
	}
	return result, DeleteSetAside(ctx, c.raw, refs)
}

// DeleteSetAside deletes stray logs and loss files, given their paths or their diskusage.LossFile.Ref by broker.
func DeleteSetAside(ctx context.Context, client *kgo.Client, names map[int32][]string) error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(names)) {
		for batch := range slices.Chunk(names[id], maxDeletionsPerRequest) {
			if err := deleteSetAside(ctx, kclient.Broker(client, id), batch); err != nil {
				errs = append(errs, fmt.Errorf("failed to delete files of broker %d: %w", id, err))
				break
			}
		}
	}
	return errors.Join(errs...)
}

func deleteSetAside(ctx context.Context, broker kmsg.Requestor, names []string) error {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	privatetag.DeleteStrayLogs.Request().Set(&req.UnknownTags, names)
	resp, err := kclient.Send(ctx, broker, req)
	if err != nil {
		return err
	}
	switch failure, ok, _ := privatetag.DeleteStrayLogs.Response().Get(&resp.UnknownTags); {
	case !ok:
		return errors.New("the broker does not support that")
	case failure != "":
		return errors.New(failure)
	}
	return nil
}
