package broker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (b *Broker) openStore(ctx context.Context) (err error) {
	v := b.o.Config
	defer close(b.storeOpened)
	files, _ := descriptorShares()
	clusterID, forms := b.o.ClusterID, logstore.MetadataLog((*metadataLog)(b))
	if !config.IsController(v) {
		forms = nil // the controllers have the metadata log; here is a copy
		if clusterID == "" {
			if clusterID, err = b.findCluster(ctx, config.QuorumServers(v)); err != nil {
				return err
			}
		}
	}
	b.store, err = logstore.Open(ctx, logstore.Options{
		FS: b.o.FS, Clock: b.o.Clock, Logger: b.o.Logger,
		Dirs: config.Get(v, config.LogDirs), MetadataDir: config.Get(v, config.MetadataLogDir),
		NodeID: b.nodeID, ClusterID: clusterID, NewClusterID: func() (string, error) { return b.newClusterID(ctx) },
		// Nothing is deleted before the topic's own configuration is known.
		DefaultConfig:          logstore.Config{RetentionBytes: -1, RetentionMs: -1, IndexIntervalBytes: -1},
		RecoveryThreads:        int(config.Get(v, config.NumRecoveryThreadsPerDataDir)),
		RetentionCheckInterval: config.Get(v, config.LogRetentionCheckIntervalMs),
		InitialTaskDelay:       max(config.Get(v, config.LogInitialTaskDelayMs), time.Nanosecond),
		HighWatermarkInterval:  checkpointInterval(v, config.ReplicaHighWatermarkCheckpointIntervalMs),
		RecoveryPointInterval:  checkpointInterval(v, config.LogFlushOffsetCheckpointIntervalMs),
		LogStartInterval:       checkpointInterval(v, config.LogFlushStartOffsetCheckpointIntervalMs),
		Cleaner:                cleanerConfig(v),
		OnDirFailure:           b.dirFailed,
		OpenFiles:              files,
		AllDirs:                b.o.formats,
		Lazy:                   true,
		Metadata:               forms,
		MetadataDirID:          logstore.UUID(controller.DirectoryOf(b.o.initial, b.nodeID)),
	})
	return err
}

// metadataLog is the broker as the store's logstore.MetadataLog.
type metadataLog Broker

func (m *metadataLog) Admit(dir string) (known []logstore.UUID, err error) {
	if m.inspected, err = controller.Inspect((*Broker)(m).controllerOptions(dir)); err != nil {
		return nil, err
	}
	for _, id := range m.inspected.LogDirectories {
		known = append(known, logstore.UUID(id))
	}
	return known, nil
}

func (m *metadataLog) Format(dir string, id logstore.UUID) error {
	o := (*Broker)(m).controllerOptions(dir)
	o.DirectoryID = metadata.UUID(id)
	return m.inspected.Format(o)
}

// dirFailed: the partitions of other directories go on, and other replicas lead those of this one; without the metadata's
// directory, or any, nothing does. It is called with a log's locks held.
func (b *Broker) dirFailed(dir string, cause error) {
	<-b.storeOpened // a directory may fail while the store is being opened
	if b.store == nil {
		return // the start ends with an error of its own
	}
	b.o.Logger.Error("log directory is offline", "dir", dir, "error", cause)
	var offline []metadata.UUID
	dirs := b.store.Dirs()
	for _, d := range dirs {
		if d.Offline {
			offline = append(offline, metadata.UUID(d.ID))
		}
	}
	if len(offline) == len(dirs) || dir == b.store.MetadataDir() {
		b.fatal(fmt.Errorf("log directory %s: %w", dir, cause))
		return
	}
	if l := b.life.Load(); l != nil { // else the registration says which are online
		l.change(func(m *lifecycle.Machine) { m.Offline(offline) })
	}
}

// findStaleLogs holds the directories against those of this broker's last life.
func (b *Broker) findStaleLogs() error {
	last := b.cluster.Image().Broker(b.nodeID)
	if last == nil {
		return nil
	}
	known := make([]logstore.UUID, 0, len(last.Directories))
	for _, id := range last.Directories {
		known = append(known, logstore.UUID(id))
	}
	return b.store.Stale(known)
}

// cordon has new logs made in the directories alone that are not in cordoned.log.dirs.
func (b *Broker) cordon(m *lifecycle.Machine) {
	m.Cordoned(b.store.Cordon(config.Get(b.values.Load(), config.CordonedLogDirs)))
}

// writePlaces has the controller write down in which directories replicas of ours are. epoch is that of our
// registration, be it the last life's.
func (b *Broker) writePlaces(ctx context.Context, epoch int64, places []replication.Place) error {
	for part := range slices.Chunk(places, maxSentPartitions) {
		if err := b.writeSomePlaces(ctx, epoch, part); err != nil {
			return err
		}
	}
	return nil
}

func (b *Broker) writeSomePlaces(ctx context.Context, epoch int64, places []replication.Place) error {
	type topic struct{ directory, id metadata.UUID }
	partitions := map[topic][]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}
	for _, p := range places {
		in := topic{p.Directory, p.Topic}
		partitions[in] = append(partitions[in], kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: p.Partition})
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = b.nodeID, epoch
	for in, list := range partitions {
		req.Directories = append(req.Directories, kmsg.AssignReplicasToDirsRequestDirectory{
			ID: in.directory, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: in.id, Partitions: list}},
		})
	}
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.AssignReplicasToDirsResponse).ErrorCode)
}

// untold is where replicas are, as far as the controller has yet to write it down. The zero value is ready.
type untold struct {
	mu      sync.Mutex
	places  map[replication.Place]metadata.UUID // the newest directory of each; there is none in the key
	telling bool                                // somebody is at it
}

// add says whether the caller has to tell all of them.
func (u *untold) add(places []replication.Place) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.places == nil {
		u.places = map[replication.Place]metadata.UUID{}
	}
	for _, p := range places {
		u.places[replication.Place{Topic: p.Topic, Partition: p.Partition}] = p.Directory
	}
	tells := !u.telling
	u.telling = true
	return tells
}

// next is empty when all are told.
func (u *untold) next() (places []replication.Place) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for p, directory := range u.places {
		p.Directory = directory
		places = append(places, p)
	}
	u.telling = len(places) > 0
	return places
}

// told forgets places, but not where a replica has moved on.
func (u *untold) told(places []replication.Place) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range places {
		if key := (replication.Place{Topic: p.Topic, Partition: p.Partition}); u.places[key] == p.Directory {
			delete(u.places, key)
		}
	}
}

// placedAgain is the pause after the controller did not write down where logs are.
const placedAgain = 5 * time.Second

// placed is told where the logs of new partitions are, or that one is lost. It does not give up: of a directory that fails, the controller has
// others lead what it knows to be there.
func (b *Broker) placed(ctx context.Context, places []replication.Place) {
	if !b.untold.add(places) {
		return
	}
	for places = b.untold.next(); len(places) > 0; places = b.untold.next() {
		err := b.writePlaces(ctx, b.epoch(), places)
		switch {
		case err == nil:
			b.untold.told(places)
			continue
		case ctx.Err() != nil:
			return
		}
		b.o.Logger.Warn("cannot write down the directories of logs", "logs", len(places), "error", err)
		timer := b.o.Clock.NewTimer(placedAgain)
		select {
		case <-timer.C():
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// cleanerConfig is what compaction reads of the broker's configuration; all of it but enable is dynamic.
func cleanerConfig(v *config.Values) logstore.CleanerConfig {
	threads := int(config.Get(v, config.LogCleanerThreads))
	return logstore.CleanerConfig{
		Disabled:          !config.Get(v, config.LogCleanerEnable) || threads == 0,
		Threads:           threads,
		DedupeBufferSize:  config.Get(v, config.LogCleanerDedupeBufferSize),
		LoadFactor:        config.Get(v, config.LogCleanerIOBufferLoadFactor),
		MaxBytesPerSecond: config.Get(v, config.LogCleanerIOMaxBytesPerSecond),
		Backoff:           max(config.Get(v, config.LogCleanerBackoffMs), time.Millisecond), // 0 would spin
	}
}

// checkpointInterval: 0, or less, is once after the start.
func checkpointInterval(v *config.Values, k config.Key[time.Duration]) time.Duration {
	if d := config.Get(v, k); d > 0 {
		return d
	}
	return logstore.Never
}
