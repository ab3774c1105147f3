package recordredrive

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// The sent letters are the union of the receipts in topics.Redriven. A receipt is written in the transaction of its
// letters. No receipt replaces another, so the compacted topic keeps all, even those of runs that overlap.

const (
	// receiptVersion must grow with any change that an older release would misread. Such a release then refuses to run.
	receiptVersion    = 1
	maxReceiptLetters = 4096
	wordOffsets       = 64
)

var errMemoryBlocked = errors.New("an open transaction blocks topic " + topics.Redriven +
	"; see minikafka transaction list --open")

// receipt is the stored form of some sent letters of one partition. docs/internals/storage-format.md
// specifies it.
type receipt struct {
	Version   int        `json:"version"`
	Partition int32      `json:"partition"`
	Offsets   [][2]int64 `json:"offsets"` // The first and the last offset of each range.
	// MaxTimestamp tells the letters from later ones that have their offsets, although the topic's ID is the same:
	// after a restore or a truncation, or in a cluster without topic IDs.
	MaxTimestamp int64 `json:"maxTimestamp"`
}

// position identifies a letter within its topic.
type position struct {
	partition         int32
	offset, timestamp int64
}

// memory has a bit for each sent letter. Its key is the partition and the offset divided by wordOffsets.
type memory map[[2]int64][]word

type word struct {
	bits         uint64
	maxTimestamp int64
}

func (m memory) has(r *kgo.Record) bool {
	return slices.ContainsFunc(m[[2]int64{int64(r.Partition), r.Offset / wordOffsets}], func(w word) bool {
		return w.bits&(1<<(r.Offset%wordOffsets)) != 0 && r.Timestamp.UnixMilli() <= w.maxTimestamp
	})
}

// add adds the letters of a stored receipt. The text of its error is a predicate, without a subject.
func (m memory) add(value []byte) error {
	var r receipt
	isValid, count := json.Unmarshal(value, &r) == nil && len(r.Offsets) > 0, int64(0)
	if r.Version > receiptVersion { // It is the first member, so the others can have any form.
		return fmt.Errorf("has version %d, which only a newer release of minikafka can read", r.Version)
	}
	for _, span := range r.Offsets {
		isValid = isValid && 0 <= span[0] && span[0] <= span[1] && span[1]-span[0] < maxReceiptLetters-count
		if !isValid {
			break
		}
		count += span[1] - span[0] + 1
		for n := range span[1] - span[0] + 1 {
			key := [2]int64{int64(r.Partition), (span[0] + n) / wordOffsets}
			words := m[key]
			if len(words) == 0 || words[len(words)-1].maxTimestamp != r.MaxTimestamp {
				words = append(words, word{maxTimestamp: r.MaxTimestamp})
				m[key] = words
			}
			words[len(words)-1].bits |= 1 << ((span[0] + n) % wordOffsets)
		}
	}
	if !isValid {
		return errors.New("is invalid")
	}
	return nil
}

// keyPrefix starts the keys of the topic's receipts. A topic that is created again has another ID.
func (r *Redriver) keyPrefix() string {
	t := r.Source.Topics[r.Ranges[0].Topic]
	return fmt.Sprintf("%s/%x/", t.Topic, t.ID[:])
}

// loadMemory reads the committed receipts. After errMemoryBlocked, r.memory has only some of them.
func (r *Redriver) loadMemory(ctx context.Context) error {
	r.memory, r.formerMemory = memory{}, memory{}
	cluster, prefix, namePrefix := r.Source.Cluster, r.keyPrefix(), r.Ranges[0].Topic+"/"
	t, err := cluster.FindTopic(ctx, topics.Redriven)
	if err != nil {
		return fmt.Errorf("failed to read topic %s, which lists the sent letters: %w", topics.Redriven, err)
	}
	if policy := cluster.EffectiveTopicConfigs(ctx, t.Topic)("cleanup.policy"); strings.Contains(policy, "delete") {
		return admin.Errorf(admin.ErrRejected, "topic %s would forget the sent letters, because its cleanup.policy "+
			"is %s; set that to compact", t.Topic, policy)
	}
	source := recordscan.Source{Cluster: cluster, Topics: kadm.TopicDetails{t.Topic: t}, Limits: r.Source.Limits}
	ranges, err := source.ListBounds(ctx)
	if err != nil {
		return err
	}
	return source.Scan(ctx, ranges, func(chunk *recordreader.Chunk) error {
		for _, record := range chunk.Records {
			key := string(record.Key)
			if record.Value == nil || !strings.HasPrefix(key, namePrefix) {
				continue
			} else if !strings.HasPrefix(key, prefix) {
				_ = r.formerMemory.add(record.Value) // It only serves a warning.
			} else if err := r.memory.add(record.Value); err != nil {
				return admin.Errorf(admin.ErrRejected, "the sent letters are unknown, because the record "+
					"at offset %d of topic %s %v", record.Offset, t.Topic, err)
			}
		}
		if chunk.IsBlocked {
			return errMemoryBlocked
		}
		return nil
	})
}

// checkMemoryAccess returns an error unless the user may write receipts. Otherwise each run would send the letters,
// and then fail to list them. If their topic is missing, it returns the error of create.
func (r *Redriver) checkMemoryAccess(ctx context.Context, create func(context.Context) error) error {
	// CheckTopicOperation does not learn the authorized operations of an internal topic.
	listed, err := r.Source.Cluster.ListTopicsWithInternal(kadm.WithAuthorizedOps(ctx), topics.Redriven)
	switch t := listed[topics.Redriven]; {
	case errors.Is(t.Err, kerr.UnknownTopicOrPartition):
		err = create(ctx)
	case len(t.AuthorizedOperations) > 0 && !slices.Contains(t.AuthorizedOperations, kadm.OpWrite):
		err = kerr.TopicAuthorizationFailed
	default:
		err = cmp.Or(err, t.Err)
	}
	if err != nil {
		return fmt.Errorf("failed to create or write topic %s, which lists the sent letters and needs "+
			"cleanup.policy=compact: %w", topics.Redriven, err)
	}
	return nil
}

// checkMemoryCreation returns an error if the ACLs forbid the creation of the topic of the receipts.
func (r *Redriver) checkMemoryCreation(ctx context.Context) error {
	validated, _ := r.Source.Cluster.ValidateCreateTopics(ctx, 1, 1, nil, topics.Redriven)
	if err := validated[topics.Redriven].Err; admin.IsAuthorizationError(err) {
		return err
	}
	return nil
}

// newReceipts returns the records that say that letters have been sent. It sorts letters.
func newReceipts(keyPrefix string, letters []position) (records []*kgo.Record) {
	slices.SortFunc(letters, func(a, b position) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	for len(letters) > 0 {
		r := receipt{Version: receiptVersion, Partition: letters[0].partition, MaxTimestamp: letters[0].timestamp}
		for n := 0; n < maxReceiptLetters && len(letters) > 0 && letters[0].partition == r.Partition; n++ {
			l := letters[0]
			if last := len(r.Offsets) - 1; last >= 0 && r.Offsets[last][1] == l.offset-1 {
				r.Offsets[last][1] = l.offset
			} else {
				r.Offsets = append(r.Offsets, [2]int64{l.offset, l.offset})
			}
			r.MaxTimestamp, letters = max(r.MaxTimestamp, l.timestamp), letters[1:]
		}
		value, _ := json.Marshal(r) // It has only numbers.
		key := []byte(keyPrefix + rand.Text())
		records = append(records, &kgo.Record{Topic: topics.Redriven, Key: key, Value: value})
	}
	return records
}
