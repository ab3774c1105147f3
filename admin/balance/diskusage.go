package balance

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin/balance/planner"
	"minikafka/internal/diskusage"
	"minikafka/internal/privatetag"
)

// This file accounts for the disk space that no replica uses. Without that, a directory would look
// just as full after a move as before it, and the planner would empty it.

// assumedDeletionDelay is the time for which a deleted log is assumed to occupy the disk of a broker that
// does not report that. It is a little more than the default file.delete.delay.ms.
const assumedDeletionDelay = 65 * time.Second

type dirKey struct {
	broker int32
	path   string
}

// deletedLog is a log that has disappeared from a broker that does not report its deleted logs.
type deletedLog struct {
	dirKey
	bytes int64
	at    time.Time
}

// retainedLogs is the size of a directory's logs of deleted topics, which its broker evicts on demand.
type retainedLogs struct {
	dirKey
	volume string
	bytes  int64
}

// addLogDir adds a directory of a DescribeLogDirs response to b and to the observation.
func (o *observation) addLogDir(b *planner.Broker, d *kmsg.DescribeLogDirsResponseDir) {
	var usage diskusage.Dir
	d.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == privatetag.DiskUsage && json.Unmarshal(value, &usage) == nil {
			o.reportsUsage[b.ID] = true
		}
	})
	if usage.RetainedBytes > 0 && usage.Volume != "" {
		o.retained = append(o.retained, retainedLogs{dirKey{b.ID, d.Dir}, usage.Volume, usage.RetainedBytes})
	}
	stalled := d.ErrorCode == kerr.RequestTimedOut.Code
	b.Dirs = append(b.Dirs, planner.LogDir{
		Path:          d.Dir,
		TotalBytes:    d.TotalBytes,
		UsableBytes:   d.UsableBytes,
		Volume:        usage.Volume,
		ReservedBytes: usage.ReservedBytes,
		DeletingBytes: usage.DeletingBytes,
		Cordoned:      d.IsCordoned,
		Offline:       d.ErrorCode != 0 && !stalled,
		Stalled:       stalled,
	})
	for _, l := range usage.Strays {
		o.strays = append(o.strays, StrayLog{
			Broker: b.ID, Dir: d.Dir, Name: l.Name, Topic: l.Topic, Partition: l.Partition, Bytes: l.Bytes, reported: l,
		})
	}
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			key := replicaKey{partitionKey{t.Topic, p.Partition}, b.ID}
			log := o.logs[key]
			if p.IsFuture {
				log.futureDir, log.futureSize = d.Dir, p.Size
			} else {
				log.dir, log.size = d.Dir, p.Size
			}
			o.logs[key] = log
		}
	}
}

// addUnusedBytes completes the directories' UsableBytes, DeletingBytes and StrayBytes.
func (c *collector) addUnusedBytes(o *observation) {
	c.trackDeletedLogs(o)
	deleting := map[dirKey]int64{}
	kept := map[dirKey]int64{}
	for _, l := range c.deleted {
		deleting[l.dirKey] += l.bytes
	}
	for key, log := range o.logs {
		// The broker has yet to learn that its replica was removed.
		if p := o.partitions[key.partitionKey]; p != nil && !slices.Contains(p.Replicas, key.broker) {
			deleting[dirKey{key.broker, log.dir}] += log.size
		}
	}
	for i := range o.strays {
		if l := &o.strays[i]; l.Redundant {
			deleting[dirKey{l.Broker, l.Dir}] += l.Bytes
		} else {
			kept[dirKey{l.Broker, l.Dir}] += l.Bytes
		}
	}
	for _, b := range o.Brokers {
		for i := range b.Dirs {
			d := &b.Dirs[i]
			d.DeletingBytes += deleting[dirKey{b.ID, d.Path}]
			d.StrayBytes = kept[dirKey{b.ID, d.Path}]
			o.addRetainedBytes(b.ID, d)
		}
	}
}

// addRetainedBytes counts the retained logs of the other directories on d's volume as usable. Its broker has
// counted only those of d itself.
func (o *observation) addRetainedBytes(broker int32, d *planner.LogDir) {
	for _, r := range o.retained {
		if r.volume == d.Volume && r.dirKey != (dirKey{broker, d.Path}) && d.UsableBytes > 0 {
			d.UsableBytes = min(d.UsableBytes+r.bytes, d.TotalBytes)
		}
	}
}

// trackDeletedLogs infers the deleted logs of Apache Kafka brokers from successive observations.
func (c *collector) trackDeletedLogs(o *observation) {
	c.deleted = slices.DeleteFunc(c.deleted, func(l deletedLog) bool { return o.at.Sub(l.at) > assumedDeletionDelay })
	if o.at.Sub(c.logsAt) < assumedDeletionDelay {
		for key, log := range c.logs {
			if !o.reportsUsage[key.broker] && o.logs[key].dir != log.dir && o.isLive(key.broker) {
				c.deleted = append(c.deleted, deletedLog{dirKey{key.broker, log.dir}, log.size, o.at})
			}
		}
	}
	c.logs = o.logs
	c.logsAt = o.at
}

// markStalledDirs treats a directory that has been stalled for RepairAfter as offline.
func (r *round) markStalledDirs() {
	stalledSince := map[dirKey]time.Time{}
	for _, b := range r.observation.Brokers {
		for i := range b.Dirs {
			d := &b.Dirs[i]
			if !d.Stalled || r.opts.Mode == ModeOff {
				continue
			}
			since, known := r.stalledSince[dirKey{b.ID, d.Path}]
			if !known {
				since = r.now
			}
			stalledSince[dirKey{b.ID, d.Path}] = since
			d.Offline = r.now.Sub(since) >= r.opts.RepairAfter
			d.Stalled = !d.Offline
		}
	}
	r.stalledSince = stalledSince
}
