package replication

import (
	"errors"
	"fmt"
	"slices"

	"minikafka/logstore"
	"minikafka/metadata"
)

// The metadata log says in which directory each replica is. That is how a start tells a log that was never made from
// one whose directory is not there: the first is made, the second is offline until the directory is back, or until
// another replica can give its records. Kafka makes both, and so loses the second.

// Place says in which of its directories a broker has a replica.
type Place struct {
	Topic     metadata.UUID
	Partition int32
	Directory metadata.UUID
}

// placed says that the metadata has a directory for a replica, be it one that is gone.
func placed(directory metadata.UUID) bool {
	return directory != metadata.UnassignedDirectory && directory != metadata.MigratingDirectory
}

// wasLost is why a partition without a log must not get an empty one.
func (m *Manager) wasLost(p *Partition, state *metadata.Partition) error {
	name := p.tp.String()
	if path := m.o.Store.MissingFrom(p.tp); path != "" {
		return fmt.Errorf("%w: the log is gone: restore %s. To go on without its records, make an empty directory there", logstore.ErrStorage, path)
	}
	directory := state.DirectoryOf(m.o.NodeID)
	if !placed(directory) || slices.Contains(m.online(), directory) {
		return nil
	}
	which := "a log directory that is"
	if directory != metadata.LostDirectory {
		which = "the log directory with directory.id=" + directory.String() + " in its meta.properties, which is"
	}
	return fmt.Errorf("%w: the log is in %s offline or not in log.dirs. To go on without its records, make an empty directory %s in one of log.dirs",
		logstore.ErrStorage, which, name)
}

// follows says that another replica leads, and nobody takes this one for complete.
func (m *Manager) follows(state *metadata.Partition) bool {
	return state.Leader != metadata.NoLeader && state.Leader != m.o.NodeID &&
		!slices.Contains(state.ISR, m.o.NodeID) && !slices.Contains(state.ELR, m.o.NodeID)
}

// fetchesAgain says that a log that was lost may begin anew. While a directory is offline its logs are not lost; as in
// Kafka, they wait for it.
func (m *Manager) fetchesAgain(state *metadata.Partition) bool {
	return m.follows(state) && !m.anyOffline()
}

// errLost ends a partition whose log is not usable. A new one with a new log takes its place.
var errLost = fmt.Errorf("%w: the log was lost, and is fetched again", logstore.ErrStorage)

func isCorrupt(log *logstore.Log) bool {
	var corrupt *logstore.CorruptError
	return errors.As(log.Usable(), &corrupt)
}

// isLost says that an open partition has no log, or a corrupt one.
func (p *Partition) isLost() bool { return p.log == nil || isCorrupt(p.log) }

// isBroken says that the log cannot be used. Of one that is not there yet nothing is known.
func (p *Partition) isBroken() bool { return !p.Unopened() && (p.log == nil || p.log.Usable() != nil) }

// othersHave says that another replica has all that was committed. Without one the log waits for a human: nobody else may
// decide that records go. So it does while a directory is offline, as it may be there.
func (m *Manager) othersHave(state *metadata.Partition) bool {
	other := func(id int32) bool { return id != m.o.NodeID }
	return (slices.ContainsFunc(state.ISR, other) || slices.ContainsFunc(state.ELR, other)) && !m.anyOffline()
}

// giveUp has the controller take a lost replica for what it is: another leads, and once this one is out of the ISR its log
// begins anew (place).
func (m *Manager) giveUp(p *Partition) {
	m.o.Logger.Warn("a log is lost here: others have its records", "topic", p.tp.Topic, "partition", p.tp.Partition)
	if m.o.Placed != nil {
		m.o.Placed(m.closing, []Place{{Topic: p.topicID, Partition: p.tp.Partition, Directory: metadata.LostDirectory}})
	}
}

// giveUpFollowed is giveUp for a follower: its leader has all that was committed.
func (m *Manager) giveUpFollowed(p *Partition) {
	if !m.anyOffline() {
		m.inBackground(func() { m.giveUp(p) })
	}
}

func (m *Manager) anyOffline() bool {
	return slices.ContainsFunc(m.o.Store.Dirs(), func(d logstore.DirInfo) bool { return d.Offline })
}

// online are the ids of the directories that can be used.
func (m *Manager) online() (ids []metadata.UUID) {
	for _, d := range m.o.Store.Dirs() {
		if !d.Offline {
			ids = append(ids, metadata.UUID(d.ID))
		}
	}
	return ids
}

// Places are the replicas of this broker that are not where the metadata has them. One that has no directory there and
// no log here was never made, or its log is in a directory that we had in our last life and have no more: then it is
// lost, and stays so until it is found. last is our registration of that life.
func (m *Manager) Places(last *metadata.Broker, image *metadata.Image) (places []Place) {
	online := m.online()
	missesOne := slices.ContainsFunc(last.Directories, func(id metadata.UUID) bool { return !slices.Contains(online, id) })
	for t := range image.Topics() {
		for i := range t.Partitions {
			if !m.hosts(t, int32(i)) {
				continue
			}
			known := t.Partitions[i].DirectoryOf(m.o.NodeID)
			at, found := m.o.Store.DirOf(logstore.TopicPartition{Topic: t.Name, Partition: int32(i)})
			now := metadata.UUID(at)
			if !found {
				if placed(known) || !missesOne {
					continue
				}
				now = metadata.LostDirectory
			}
			if now != known {
				places = append(places, Place{Topic: t.ID, Partition: int32(i), Directory: now})
			}
		}
	}
	return places
}

// tellPlaces says where the logs of new partitions were made.
func (m *Manager) tellPlaces(partitions []*Partition) {
	var places []Place
	for _, p := range partitions {
		if !p.Unopened() && p.log != nil {
			places = append(places, Place{Topic: p.topicID, Partition: p.tp.Partition, Directory: metadata.UUID(p.log.DirID())})
		}
	}
	if len(places) > 0 && m.o.Placed != nil {
		m.o.Placed(m.closing, places)
	}
}
