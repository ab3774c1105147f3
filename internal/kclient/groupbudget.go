package kclient

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/membudget"
)

const (
	// groupEntryBytes is the memory that a tool needs for one partition, topic or task of a group, without its names.
	groupEntryBytes = 256
	// maxGroupBytes suffices for about 100,000 partitions.
	maxGroupBytes = 32 << 20
)

// The errors of a GroupBudget. They concern one group, whose clients have sent the data.
var (
	ErrGroupTooLarge     = errors.New("its members have sent assignments or a topology too large to show")
	ErrInvalidAssignment = errors.New("a member has an assignment that is not in the format of consumers")
)

// GroupBudget limits the memory into which a tool expands the data that the clients of one group have sent. Four bytes
// of an assignment become a row that repeats the names of its topic and member, and no broker checks them.
// The zero value is an unused budget.
type GroupBudget struct{ usedBytes int64 }

// MaxGroupBytes returns the size of a GroupBudget. Under a memory limit, it still covers several times the partitions
// that a node with that limit can hold.
func MaxGroupBytes() int64 { return int64(membudget.Current().Cap(membudget.HTTP, maxGroupBytes)) }

// UsedBytes returns the memory that has been charged.
func (b *GroupBudget) UsedBytes() int64 { return b.usedBytes }

// Charge reserves memory for entries that each repeat names, or returns ErrGroupTooLarge.
func (b *GroupBudget) Charge(entries int, names ...string) error {
	entryBytes := int64(groupEntryBytes)
	for _, name := range names {
		entryBytes += int64(len(strconv.QuoteToASCII(name))) // The output escapes it.
	}
	used := b.usedBytes + int64(entries)*entryBytes
	if used > MaxGroupBytes() {
		return ErrGroupTooLarge
	}
	b.usedBytes = used
	return nil
}

// DecodeAssignment decodes the ConsumerProtocolAssignment of a classic group's member, and charges for its topics and
// partitions. Empty data is an empty assignment. The result can have duplicates, and partitions that do not exist.
// It returns ErrInvalidAssignment or ErrGroupTooLarge.
func (b *GroupBudget) DecodeAssignment(memberID string, data []byte) ([]kmsg.ConsumerMemberAssignmentTopic, error) {
	const versionBytes, countBytes, minTopicBytes = 2, 4, 6
	if len(data) == 0 {
		return nil, nil
	}
	if len(data) < versionBytes+countBytes {
		return nil, ErrInvalidAssignment
	}
	// The topics are charged before kmsg allocates them. The partitions take no more memory than their encoding.
	topicCount := max(0, int(int32(binary.BigEndian.Uint32(data[versionBytes:]))))
	if topicCount > len(data)/minTopicBytes {
		return nil, ErrInvalidAssignment
	}
	if err := b.Charge(topicCount); err != nil {
		return nil, err
	}
	var assignment kmsg.ConsumerMemberAssignment
	if assignment.ReadFrom(data) != nil {
		return nil, ErrInvalidAssignment
	}
	for _, t := range assignment.Topics {
		if err := b.Charge(len(t.Partitions), t.Topic, memberID); err != nil {
			return nil, err
		}
	}
	return assignment.Topics, nil
}
