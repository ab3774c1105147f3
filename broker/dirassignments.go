package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/replication"
)

// maxAssignmentsPerRequest limits the partitions in one AssignReplicasToDirs request.
const maxAssignmentsPerRequest = 10_000

// writePlaces has the controller write down in which directories replicas of ours are. epoch is that of our
// registration, be it the last life's.
func (b *Broker) writePlaces(ctx context.Context, epoch int64, places []replication.Place) error {
	for part := range slices.Chunk(places, maxAssignmentsPerRequest) {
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
