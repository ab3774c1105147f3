package testapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// MoveLeaderRequest selects the partitions for MoveLeader.
type MoveLeaderRequest struct {
	Topic     string `json:"topic"`
	Partition *int32 `json:"partition"` // Nil selects all partitions.
}

// LeaderMove is the change of a partition's leader, with the IDs of both brokers.
type LeaderMove struct {
	Partition int32 `json:"partition"`
	From      int32 `json:"from"`
	To        int32 `json:"to"`
}

// MoveLeaderResponse lists the moves in the order of their partitions.
type MoveLeaderResponse struct {
	Leaders []LeaderMove `json:"leaders"`
}

// plannedMove is a LeaderMove with the assignment that makes the new leader the preferred one.
type plannedMove struct {
	LeaderMove
	replicas []int32
}

// MoveLeader makes another broker the leader of partitions, as an operator would: by a reassignment and a
// preferred election. The new leader becomes the first replica, so automatic leader balancing keeps it.
// MoveLeader returns when every running node knows the new leaders, and these serve their partitions.
func (k *Kit) MoveLeader(ctx context.Context, req MoveLeaderRequest) (MoveLeaderResponse, error) {
	if req.Topic == "" {
		return MoveLeaderResponse{}, errNoTopic
	}
	goal := "new leaders of topic " + req.Topic
	var moves []plannedMove
	err := await(ctx, goal, func() (err error) {
		moves, err = k.planMoves(req)
		return err
	})
	if err == nil {
		err = await(ctx, goal, func() error { return k.advanceMoves(ctx, req.Topic, moves) })
	}
	if err == nil {
		err = await(ctx, goal, func() error { return k.checkMoved(req.Topic, moves) })
	}
	if err != nil {
		return MoveLeaderResponse{}, err
	}

	var resp MoveLeaderResponse
	for _, move := range moves {
		resp.Leaders = append(resp.Leaders, move.LeaderMove)
		k.recordEvent(req.Topic, fmt.Sprintf("the test moved the leader of %s-%d from broker %d to %d",
			req.Topic, move.Partition, move.From, move.To))
	}
	if n, err := k.latestBroker(); err == nil {
		n.Logger.Info("moved partition leaders for a test", "topic", req.Topic, "moves", resp.Leaders)
	}
	return resp, nil
}

// planMoves chooses the new leader of each selected partition. The cases are:
//   - Another replica is on a running broker: the next one becomes the first replica.
//   - Otherwise another running broker replaces the leader's replica, and copies its records.
func (k *Kit) planMoves(req MoveLeaderRequest) (moves []plannedMove, err error) {
	n, err := k.latestBroker()
	if err != nil {
		return nil, err
	}
	image := n.Cluster.Image()
	topic := image.TopicByName(req.Topic)
	if topic == nil {
		return nil, missingTopicError(req.Topic)
	}
	if p := req.Partition; p != nil && (*p < 0 || int(*p) >= len(topic.Partitions)) {
		return nil, conflictError(fmt.Sprintf("partition %d does not exist; topic %s has the partitions 0 to %d",
			*p, req.Topic, len(topic.Partitions)-1))
	}
	brokers, err := k.leaderCandidates(image)
	if err != nil {
		return nil, err
	}

	for index := range int32(len(topic.Partitions)) {
		if req.Partition != nil && *req.Partition != index {
			continue
		}
		p := &topic.Partitions[index]
		position := slices.Index(p.Replicas, p.Leader)
		switch {
		case !slices.Contains(brokers, p.Leader):
			return nil, unavailableError(fmt.Sprintf("partition %d has no running leader", index))
		case len(p.Adding)+len(p.Removing) > 0:
			return nil, unavailableError(fmt.Sprintf("partition %d is being reassigned", index))
		}
		followers := slices.Concat(p.Replicas[position+1:], p.Replicas[:position])
		var replicas []int32
		if i := slices.IndexFunc(followers, func(id int32) bool { return slices.Contains(brokers, id) }); i >= 0 {
			replicas = slices.Concat(followers[i:], []int32{p.Leader}, followers[:i])
		} else {
			next := brokers[(slices.Index(brokers, p.Leader)+1)%len(brokers)]
			replicas = slices.Concat([]int32{next}, followers)
		}
		moves = append(moves, plannedMove{LeaderMove{Partition: index, From: p.Leader, To: replicas[0]}, replicas})
	}
	return moves, nil
}

// leaderCandidates returns the IDs of the brokers that can lead, in ascending order. It fails unless
// there are two.
func (k *Kit) leaderCandidates(image *metadata.Image) (ids []int32, err error) {
	running := 0
	for b := range image.Brokers() {
		_, err := k.broker(b.ID)
		if errors.As(err, new(conflictError)) {
			return nil, err
		}
		if err != nil {
			continue
		}
		running++
		if !b.Fenced && !b.InControlledShutdown {
			ids = append(ids, b.ID)
		}
	}
	switch {
	case running < 2:
		return nil, conflictError("a leader cannot move, because only one broker is running; " +
			"start three nodes: minikafka dev --nodes 3, or the fixture's option for the number of nodes")
	case len(ids) < 2:
		return nil, unavailableError("fewer than two brokers are unfenced")
	}
	slices.Sort(ids)
	return ids, nil
}

// advanceMoves sends the next request that the moves need. It returns nil once the controller has elected
// all new leaders. Both requests are idempotent, so metadata that lags only causes a repetition.
func (k *Kit) advanceMoves(ctx context.Context, name string, moves []plannedMove) error {
	n, err := k.latestBroker()
	if err != nil {
		return err
	}
	topic := n.Cluster.Image().TopicByName(name)
	if topic == nil || int(moves[len(moves)-1].Partition) >= len(topic.Partitions) {
		return conflictError(fmt.Sprintf("topic %s was deleted", name))
	}
	var toReassign []plannedMove
	var toElect []int32
	var pending error
	for _, move := range moves {
		p := &topic.Partitions[move.Partition]
		switch {
		case p.Replicas[0] != move.To:
			toReassign = append(toReassign, move)
		case p.Leader == move.To:
			continue
		case slices.Contains(p.ISR, move.To):
			toElect = append(toElect, move.Partition)
		}
		pending = unavailableError(fmt.Sprintf("broker %d does not lead partition %d yet; the ISR is %v",
			move.To, move.Partition, p.ISR))
	}
	if len(toReassign) > 0 {
		err = n.reassign(ctx, name, toReassign)
	} else if len(toElect) > 0 {
		err = n.electPreferredLeaders(ctx, name, toElect)
	}
	if err != nil {
		return err
	}
	return pending
}

func (n node) reassign(ctx context.Context, topic string, moves []plannedMove) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = int32(controllerTimeout.Milliseconds())
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic}}
	for _, move := range moves {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: move.Partition, Replicas: move.replicas})
	}
	return n.requestMove(ctx, req)
}

func (n node) electPreferredLeaders(ctx context.Context, topic string, partitions []int32) error {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = 2
	req.TimeoutMillis = int32(controllerTimeout.Milliseconds())
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: partitions}}
	return n.requestMove(ctx, req)
}

// requestMove sends a reassignment or an election to the controller. An error that a repetition can
// overcome is an unavailableError.
func (n node) requestMove(ctx context.Context, req kmsg.Request) (err error) {
	resp, err := n.Cluster.Request(ctx, req)
	if err != nil {
		return unavailableError(fmt.Sprintf("the controller does not respond: %v", err))
	}
	protocol.EachErrorCode(resp, req.GetVersion(), func(code int16) {
		if code != kerr.ElectionNotNeeded.Code {
			err = responseError(protocol.APIName(req.Key())+" failed", code, nil)
		}
	})
	return err
}

// checkMoved returns nil if every running node knows the new leaders, and only these serve their partitions.
func (k *Kit) checkMoved(name string, moves []plannedMove) error {
	for _, n := range k.runningNodes() {
		topic := n.Cluster.Image().TopicByName(name)
		for _, move := range moves {
			isKnown := topic != nil && int(move.Partition) < len(topic.Partitions) &&
				topic.Partitions[move.Partition].Leader == move.To
			if !isKnown || n.servesPartition(name, move.Partition) != (n.ID == move.To) {
				return unavailableError(fmt.Sprintf("node %d has not yet applied that broker %d leads partition %d",
					n.ID, move.To, move.Partition))
			}
		}
	}
	return nil
}

// servesPartition reports whether the node leads a partition and has its log open.
func (n node) servesPartition(topic string, index int32) bool {
	if !n.isBroker() {
		return false
	}
	p := n.Partitions.Partition(topic, index)
	if p == nil {
		return false
	}
	_, _, isLeader := p.Leader()
	return isLeader && p.CheckOnline() == nil
}
