package controller

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"minikafka/protocol"
)

// What controllers say to each other is their own affair, and no API of Kafka's. It travels in Kafka's Envelope, so that limits,
// TLS and authorisation are those of every request: two bytes peerKey, one byte for the kind, then its content. Apache Kafka's
// controllers refuse the key.
const (
	peerKey = 0x6d6b
	// saysWho carries an introduction in JSON, and is answered with one.
	saysWho = 1
	// saysRaft carries a raftpb.Message whose Responses are raft's messages; its Index is where the sender's image ends. The answer is empty,
	// unless somebody else was meant.
	saysRaft = 2

	peerHeader = 3
)

// PeerFrameBytes is the largest Envelope: a batch of the metadata log, and the messages around it.
const PeerFrameBytes = maxBatchBytes + 2*maxWaitingBytes

// Bounds of what waits for one voter. Raft sends again what was dropped.
const maxWaitingBytes = 4 << 20

// unreachedAfter is when that is said, once. Controllers that start together miss each other at first.
const unreachedAfter = 5 * time.Second

// FromPeer says whether an Envelope's request is what controllers say to each other.
func FromPeer(request []byte) bool {
	return len(request) >= peerHeader && binary.BigEndian.Uint16(request) == peerKey
}

// askPeer says something to another controller, and returns its answer.
func askPeer(ctx context.Context, client *protocol.Client, kind byte, content []byte) ([]byte, error) {
	envelope := kmsg.NewPtrEnvelopeRequest()
	envelope.RequestData = append(append(binary.BigEndian.AppendUint16(make([]byte, 0, peerHeader+len(content)), peerKey), kind), content...)
	envelope.RequestPrincipal, envelope.ClientHostAddress = principalBytes("User:ANONYMOUS", false), []byte{127, 0, 0, 1}
	answered, err := client.Do(ctx, envelope)
	if err != nil {
		return nil, err
	}
	resp := answered.(*kmsg.EnvelopeResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("the controller at %s does not take part in this quorum (is it Apache Kafka's?): %w", client.Address, err)
	}
	return resp.ResponseData, nil
}

// askWho exchanges introductions.
func askWho(ctx context.Context, client *protocol.Client, self introduction) (other introduction, err error) {
	content, err := json.Marshal(self)
	if err != nil {
		return other, fmt.Errorf("encoding an introduction: %w", err)
	}
	answer, err := askPeer(ctx, client, saysWho, content)
	if err != nil {
		return other, err
	}
	if err := json.Unmarshal(answer, &other); err != nil {
		return other, fmt.Errorf("the introduction of the controller at %s: %w", client.Address, err)
	}
	return other, nil
}

// peers carry raft's messages to the other controllers, over one connection to each. Nobody waits for one that is slow.
type peers struct {
	o           Options
	self        uint64     // in raft
	incarnation string     // identifies this process in every request
	mu          sync.Mutex // of list
	list        map[uint64]*peer
	// applied is where this node's image ends: whoever leads wants to know.
	applied  func() int64
	running  context.Context //nolint:containedctx // until close
	stop     context.CancelFunc
	carriers sync.WaitGroup
}

type peer struct {
	id     uint64
	client protocol.Client
	poke   chan struct{}
	stop   context.CancelFunc
	deaf   atomic.Bool // it did not take what was said last
	// took is when this node began to say the last thing that it took.
	took atomic.Pointer[time.Time]

	mu      sync.Mutex
	waiting []*raftpb.Message
	bytes   int
}

// newPeers knows nobody yet.
func newPeers(o Options, applied func() int64) *peers {
	ctx, stop := context.WithCancel(context.Background())
	return &peers{o: o, self: raftID(o.NodeID, o.DirectoryID), list: map[uint64]*peer{}, applied: applied, running: ctx, stop: stop}
}

// set says to whom messages are carried from now on, and where they are.
func (p *peers) set(all voters) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, one := range p.list {
		if v := all.member(id); v == nil || addressOf(v) != one.client.Address {
			one.stop()
			delete(p.list, id)
		}
	}
	for i := range all {
		id := raftID(all[i].VoterID, all[i].VoterDirectoryID)
		if id == p.self || p.list[id] != nil {
			continue
		}
		one := &peer{id: id, poke: make(chan struct{}, 1), client: protocol.Client{
			ID: fmt.Sprintf("controller-%d", p.o.NodeID), Address: addressOf(&all[i]), Dial: p.o.dialController(), Timeout: p.o.requestTimeout(),
		}}
		ctx, stop := context.WithCancel(p.running)
		one.stop, p.list[id] = stop, one
		if p.o.ask == nil {
			p.carriers.Go(func() { p.carry(ctx, one) })
		}
	}
}

func (p *peers) get(id uint64) *peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list[id]
}

// send does not wait.
func (p *peers) send(messages []*raftpb.Message) {
	for _, m := range messages {
		to := p.get(m.GetTo())
		if to == nil {
			continue // this node's own, or for a voter that was just removed
		}
		to.mu.Lock()
		if size := proto.Size(m); len(to.waiting) == 0 || to.bytes+size <= maxWaitingBytes {
			to.waiting = append(to.waiting, m)
			to.bytes += size
		}
		to.mu.Unlock()
		to.wake()
	}
}

// reaches says whether a node heard what was said to it last. One that speaks and does not hear is not where this node looks for it.
func (p *peers) reaches(id uint64) bool {
	to := p.get(id)
	return to != nil && !to.deaf.Load()
}

// tookSince says whether a node has answered to something that was said after this time: it lived then, and heard.
func (p *peers) tookSince(id uint64, then time.Time) bool {
	to := p.get(id)
	if to == nil {
		return false
	}
	took := to.took.Load()
	return took != nil && took.After(then)
}

// tell has a voter know how much this node has applied.
func (p *peers) tell(id uint64) {
	if to := p.get(id); to != nil {
		to.wake()
	}
}

func (to *peer) wake() {
	select {
	case to.poke <- struct{}{}:
	default:
	}
}

func (p *peers) carry(ctx context.Context, to *peer) {
	defer to.client.Close()
	heard, told := time.Now(), false
	for {
		select {
		case <-to.poke:
		case <-ctx.Done():
			return
		}
		content, err := p.words(to)
		if err == nil {
			var answer []byte
			began := time.Now()
			answer, err = askPeer(ctx, &to.client, saysRaft, content)
			if to.deaf.Store(err != nil || len(answer) > 0); !to.deaf.Load() {
				to.took.Store(&began)
			}
		}
		if err == nil {
			heard, told = time.Now(), false
			continue
		}
		if !told && time.Since(heard) > unreachedAfter && ctx.Err() == nil {
			told = true
			p.o.Logger.Warn("another controller cannot be reached", "address", to.client.Address, "error", err)
		}
		select {
		case <-time.After(p.o.retryBackoff()):
		case <-ctx.Done():
			return
		}
	}
}

// words is what this node says to another one next.
func (p *peers) words(to *peer) ([]byte, error) {
	to.mu.Lock()
	messages := to.waiting
	to.waiting, to.bytes = nil, 0
	to.mu.Unlock()
	return proto.Marshal(&raftpb.Message{
		From: new(p.self), To: new(to.id), Index: new(uint64(p.applied())), Context: []byte(p.incarnation), Responses: messages,
	})
}

func (p *peers) close() {
	p.stop()
	p.carriers.Wait()
}

var (
	errStranger = errors.New("a stranger to this quorum")
	// errNotHere: this node has the address that another one had, or another disk than when it became a voter.
	errNotHere          = errors.New("a message for another node, or for a disk that this one does not have")
	errUnverifiedSender = errors.New("sender is not the process listening at the voter's address")
)

// mostParts is more messages and entries than maxWaitingBytes of a voter's have. An empty one has 2 bytes, and 200 when it is decoded.
const mostParts = 100_000

// partsOf counts the messages and entries within a raftpb.Message, and decodes none. What is malformed is left to the decoder.
func partsOf(content []byte, depth int) (parts int) {
	const entries, snapshot, responses = 7, 9, 14 // the fields
	for len(content) > 0 && parts <= mostParts {
		field, kind, tag := protowire.ConsumeTag(content)
		if tag < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(field, kind, content[tag:])
		if size < 0 {
			break
		}
		switch {
		case field == responses && depth > 0:
			return mostParts + 1
		case field == responses:
			inner, _ := protowire.ConsumeBytes(content[tag : tag+size])
			parts += 1 + partsOf(inner, depth+1)
		case field == entries:
			parts++
		case field == snapshot: // each of its bytes may be a voter
			parts += size
		}
		content = content[tag+size:]
	}
	return parts
}

// openRaft is what another controller says of raft, and where its image ends.
func openRaft(content []byte, self uint64, known voters) (*raftpb.Message, error) {
	if partsOf(content, 0) > mostParts {
		return nil, fmt.Errorf("raft's messages: %w: more than %d parts", kerr.InvalidRequest, mostParts)
	}
	var m raftpb.Message
	if err := proto.Unmarshal(content, &m); err != nil {
		return nil, fmt.Errorf("raft's messages: %w", err)
	}
	switch {
	case known.member(m.GetFrom()) == nil:
		return nil, errStranger
	case m.GetTo() != self:
		return nil, errNotHere
	}
	for _, one := range m.GetResponses() {
		if one.GetFrom() != m.GetFrom() || one.GetTo() != self || one.Type == nil {
			return nil, errStranger
		}
	}
	return &m, nil
}
