package metadata

import (
	"encoding/binary"
	"errors"
)

// ReplicaReport is what a broker observes and the controller cannot (docs/design/replication.md). Every heartbeat
// carries the complete report, so a new controller needs no state from its predecessor.
type ReplicaReport struct {
	// Suspected lists the brokers that have not responded to this broker for a few seconds, and
	// Unreachable those among them that have not for long enough to be replaced as leaders.
	Suspected, Unreachable []int32
	// Logs describes the local replicas of partitions for which NeedsUncleanRecovery is true, and the
	// leaders that do not serve because their log may be incomplete.
	Logs []LogPosition
	// MetadataBlocked is true if the broker's metadata log has not accepted writes for a few seconds.
	MetadataBlocked bool
}

// LogPosition is the end of a replica's log while no leader serves its partition (KIP-966).
type LogPosition struct {
	Topic     UUID
	Partition int32
	// LeaderEpoch is the partition's current leader epoch. The log cannot shrink during it.
	LeaderEpoch int32
	LastEpoch   int32 // Leader epoch of the last record, or -1.
	EndOffset   int64 // -1 if the replica has no usable log.
	// Epochs holds the log's last leader epochs that have records, the latest first. Unused elements
	// are zero.
	Epochs [4]EpochRange
	// Reserved in the encoding. It must be zero: an older controller would elect without all logs otherwise.
	_ byte
}

// EpochRange is the offset range [Start, End) of a log's records from one leader epoch.
type EpochRange struct {
	Epoch      int32
	Start, End int64
}

// Extends reports whether the log of p starts with the log of other. Two logs are identical up to an
// offset at which their records have the same leader epoch. If either log does not report the epoch of
// other's last record, the lengths decide.
func (p *LogPosition) Extends(other *LogPosition) bool {
	last := other.Epochs[0]
	for _, r := range p.Epochs {
		if r.Start < last.End && last.End <= r.End {
			return r.Epoch == last.Epoch
		}
	}
	return p.EndOffset >= other.EndOffset
}

// NeedsUncleanRecovery reports whether no replica of a replicated partition is certain to have all
// committed records, because each member of the ISR and ELR has shut down uncleanly or could not confirm
// the end of its log. LastKnownELR is empty if the disk of the last leader was wiped or rolled back.
func (p *Partition) NeedsUncleanRecovery() bool {
	return len(p.ISR) == 0 && len(p.ELR) == 0 && len(p.LastKnownELR) <= 1 && len(p.Replicas) > 1
}

// Encode returns the three lists in order, each as a big-endian uint32 count and fixed-size
// elements, and then a byte with the value 1 if MetadataBlocked is true. An empty report has no bytes.
func (r *ReplicaReport) Encode() []byte {
	if len(r.Suspected)+len(r.Unreachable)+len(r.Logs) == 0 && !r.MetadataBlocked {
		return nil
	}
	b := appendReportList(appendReportList(appendReportList(nil, r.Suspected), r.Unreachable), r.Logs)
	if r.MetadataBlocked {
		b = append(b, 1)
	}
	return b
}

func appendReportList[T int32 | LogPosition](b []byte, list []T) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(list)))
	b, _ = binary.Append(b, binary.BigEndian, list) // It fails only for types of variable size.
	return b
}

var errTruncatedReport = errors.New("replica report is truncated")

// DecodeReplicaReport is the inverse of Encode. It ignores trailing bytes, which later versions may
// add, and does not retain b.
func DecodeReplicaReport(b []byte) (r ReplicaReport, err error) {
	if len(b) == 0 {
		return r, nil
	}
	r.Suspected, b, err = decodeReportList[int32](b)
	if err != nil {
		return r, err
	}
	r.Unreachable, b, err = decodeReportList[int32](b)
	if err != nil {
		return r, err
	}
	r.Logs, b, err = decodeReportList[LogPosition](b)
	r.MetadataBlocked = len(b) > 0 && b[0] == 1
	return r, err
}

func decodeReportList[T int32 | LogPosition](b []byte) (list []T, rest []byte, err error) {
	const countBytes = 4
	if len(b) < countBytes {
		return nil, nil, errTruncatedReport
	}
	count := int64(binary.BigEndian.Uint32(b))
	b = b[countBytes:]
	switch {
	case count == 0:
		return nil, b, nil
	case count*int64(binary.Size(new(T))) > int64(len(b)):
		return nil, nil, errTruncatedReport
	}
	list = make([]T, count)
	n, _ := binary.Decode(b, binary.BigEndian, list) // The size was checked.
	return list, b[n:], nil
}
