package wirediff

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// outcomeResponded is the recorded outcome of a request that received a valid response.
const outcomeResponded = "answered"

// Exchange records the outcome and the normalized response of one request.
type Exchange struct {
	Step    string `json:"step"`
	Key     int16  `json:"key"`
	Version int16  `json:"version"`
	// Outcome is outcomeResponded, "closed" if the broker disconnected without responding, or a
	// description of another result.
	Outcome string `json:"outcome"`
	// NonCanonical is set if kmsg would encode the decoded response to different bytes.
	NonCanonical bool `json:"loose,omitempty"`
	Response     any  `json:"response,omitempty"`
}

// scenario is a named sequence of requests to one broker. Its topic names are prefixed with the
// scenario name and a dot.
type scenario struct {
	name string
	run  func(*script)
}

// script holds the connection and the recorded exchanges of a running scenario.
type script struct {
	name       string
	client     rawClient
	normalizer normalizer
	exchanges  []Exchange
}

// setupFailure is the panic value that aborts a scenario when a setup step fails.
type setupFailure struct{ err error }

const clientID = "wirediff"

// runScenario runs sc against the broker at addr and returns the recorded exchanges.
func runScenario(sc scenario, addr string) ([]Exchange, error) {
	_, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, err
	}
	s := newScript(sc.name, addr, int32(port))
	defer s.client.close()
	if err := s.run(sc.run); err != nil {
		return s.exchanges, fmt.Errorf("scenario %s: %w", sc.name, err)
	}
	return s.exchanges, nil
}

// newScript returns a script that sends to addr and masks port in responses.
func newScript(name, addr string, port int32) *script {
	s := &script{name: name, client: rawClient{addr: addr}}
	s.normalizer = normalizer{
		topicNames: map[[16]byte]string{},
		members:    map[string]int{},
		port:       port,
		prefix:     name + ".",
		apiKeys:    map[int16]bool{},
	}
	for _, api := range supportedAPIs {
		s.normalizer.apiKeys[api.key] = true
	}
	return s
}

// run calls steps and returns the error of the setup step that aborted it, if any.
func (s *script) run(steps func(*script)) (err error) {
	defer func() {
		if r := recover(); r != nil {
			f, ok := r.(setupFailure)
			if !ok {
				panic(r)
			}
			err = f.err
		}
	}()
	steps(s)
	return nil
}

// scopedName prefixes a topic, group or transactional ID with the scenario name.
func (s *script) scopedName(name string) string { return s.name + "." + name }

// send sends req and records the exchange under the name step. It returns nil if no valid response
// arrives.
func (s *script) send(step string, version int16, req kmsg.Request) kmsg.Response {
	return s.sendRaw(step, req.Key(), version, s.client.encode(req, version))
}

// sendRaw is like send for an encoded frame. The response must carry the connection's latest
// correlation ID.
func (s *script) sendRaw(step string, key, version int16, bytes []byte) kmsg.Response {
	s.requireUniqueStep(step)
	x := Exchange{Step: step, Key: key, Version: version}
	resp, exact, err := s.roundTrip(key, version, bytes)
	switch {
	case err != nil:
		x.Outcome = err.Error()
	default:
		x.Outcome = outcomeResponded
		x.NonCanonical = !exact
		s.registerIDs(resp)
		x.Response = s.normalizer.normalize(resp)
	}
	s.exchanges = append(s.exchanges, x)
	return resp
}

// requireUniqueStep aborts on a duplicate step name, because recordings are matched by step name.
func (s *script) requireUniqueStep(step string) {
	for _, x := range s.exchanges {
		if x.Step == step {
			panic(setupFailure{fmt.Errorf("duplicate step name %q", step)})
		}
	}
}

func (s *script) roundTrip(key, version int16, bytes []byte) (kmsg.Response, bool, error) {
	if err := s.client.write(bytes); err != nil {
		panic(setupFailure{err})
	}
	payload, err := s.client.read(responseTimeout)
	if err != nil {
		return nil, false, err
	}
	return decodeResponse(payload, key, version, s.client.correlationID)
}

// sendRawBody sends and records a request with a valid header and a hand-encoded body.
func (s *script) sendRawBody(step string, key, version int16, flexible bool, body []byte) {
	s.client.correlationID++
	id := clientID
	s.sendRaw(
		step, key, version,
		encodeFrame(append(encodeHeader(key, version, s.client.correlationID, &id, flexible), body...)),
	)
}

// sendWithoutAck sends an acks=0 request and records whether the connection remains usable.
func (s *script) sendWithoutAck(step string, version int16, req kmsg.Request) {
	s.requireUniqueStep(step)
	x := Exchange{Step: step, Key: req.Key(), Version: version}
	if err := s.client.write(s.client.encode(req, version)); err != nil {
		panic(setupFailure{err})
	}
	_, _, err := s.roundTrip(apiVersionsKey, 0, s.client.encode(kmsg.NewPtrApiVersionsRequest(), 0))
	x.Outcome = "unanswered"
	if err != nil {
		x.Outcome = err.Error()
	}
	s.exchanges = append(s.exchanges, x)
}

// pipelinedRequest is one of the requests passed to sendPipelined.
type pipelinedRequest struct {
	step    string
	version int16
	req     kmsg.Request
}

// sendPipelined sends all requests in one write and records the responses, which must arrive in
// order.
func (s *script) sendPipelined(requests ...pipelinedRequest) {
	var bytes []byte
	first := s.client.correlationID + 1
	for _, p := range requests {
		s.requireUniqueStep(p.step)
		bytes = append(bytes, s.client.encode(p.req, p.version)...)
	}
	if err := s.client.write(bytes); err != nil {
		panic(setupFailure{err})
	}
	for i, p := range requests {
		x := Exchange{Step: p.step, Key: p.req.Key(), Version: p.version, Outcome: outcomeResponded}
		if s.client.conn == nil {
			x.Outcome = errClosed.Error()
		} else if payload, err := s.client.read(responseTimeout); err != nil {
			x.Outcome = err.Error()
		} else if resp, exact, err := decodeResponse(payload, p.req.Key(), p.version, first+int32(i)); err != nil {
			x.Outcome = err.Error()
		} else {
			x.NonCanonical, x.Response = !exact, s.normalizer.normalize(resp)
		}
		s.exchanges = append(s.exchanges, x)
	}
}

// sendVersions sends and records a request at every version from lo to hi inclusive.
func (s *script) sendVersions(step string, lo, hi int16, request func(v int16) kmsg.Request) {
	for v := lo; v <= hi; v++ {
		s.send(fmt.Sprintf("%s v%d", step, v), v, request(v))
	}
}

// sendUnrecorded sends a setup request and aborts the scenario if no valid response arrives.
func (s *script) sendUnrecorded(version int16, req kmsg.Request) kmsg.Response {
	resp, _, err := s.roundTrip(req.Key(), version, s.client.encode(req, version))
	if err != nil {
		panic(setupFailure{fmt.Errorf("%T v%d: %w", req, version, err)})
	}
	s.registerIDs(resp)
	return resp
}

// registerIDs stores the topic IDs and member IDs in resp so that they can be masked.
func (s *script) registerIDs(resp kmsg.Response) {
	var zero [16]byte
	register := func(id [16]byte, name *string) {
		if id != zero && name != nil && *name != "" {
			s.normalizer.topicNames[id] = *name
		}
	}
	switch r := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, t := range r.Topics {
			register(t.TopicID, &t.Topic)
		}
	case *kmsg.MetadataResponse:
		for _, t := range r.Topics {
			if t.ErrorCode == 0 {
				register(t.TopicID, t.Topic)
			}
		}
	case *kmsg.JoinGroupResponse:
		s.normalizer.normalizeString("MemberID", r.MemberID)
	case *kmsg.DescribeTopicPartitionsResponse:
		for _, t := range r.Topics {
			register(t.TopicID, t.Topic)
		}
	}
}

// createTopic creates a topic, waits until it is online and returns its full name. configs
// alternates keys and values.
func (s *script) createTopic(name string, partitions int32, configs ...string) string {
	name = s.scopedName(name)
	resp := s.sendUnrecorded(7, createTopics(createTopic(name, partitions, configs...))).(*kmsg.CreateTopicsResponse)
	if code := resp.Topics[0].ErrorCode; code != 0 {
		panic(setupFailure{fmt.Errorf("failed to create topic %s: error code %d", name, code)})
	}
	s.awaitTopic(name, partitions)
	return name
}

// awaitTopic waits until ListOffsets succeeds for every partition, and registers the topic ID.
func (s *script) awaitTopic(name string, partitions int32) {
	s.await("topic "+name, func() bool {
		meta := s.sendUnrecorded(12, metadata(name)).(*kmsg.MetadataResponse)
		if meta.Topics[0].ErrorCode != 0 || len(meta.Topics[0].Partitions) != int(partitions) {
			return false
		}
		req := listOffsets(name, -1)
		for p := range partitions - 1 {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, listOffsetsPartition(p+1, -1))
		}
		for _, p := range s.sendUnrecorded(5, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return false
			}
		}
		return true
	})
}

// awaitTopicDeleted waits until Metadata reports the topic as unknown.
func (s *script) awaitTopicDeleted(name string) {
	s.await("deletion of topic "+name, func() bool {
		return s.sendUnrecorded(12, metadata(name)).(*kmsg.MetadataResponse).Topics[0].ErrorCode == 3
	})
}

// awaitConfig waits until DescribeConfigs returns the given value for a topic config.
func (s *script) awaitConfig(topic, key, value string) {
	s.await("config "+key+"="+value+" of "+topic, func() bool {
		resp := s.sendUnrecorded(
			4, describeConfigs(false, false, topicResource(topic, key)),
		).(*kmsg.DescribeConfigsResponse)
		for _, c := range resp.Resources[0].Configs {
			if c.Name == key && c.Value != nil && *c.Value == value {
				return true
			}
		}
		return false
	})
}

// awaitProducerIDs waits until the broker has allocated its first block of producer IDs.
func (s *script) awaitProducerIDs() {
	s.await("producer ids", func() bool {
		return s.sendUnrecorded(4, kmsg.NewPtrInitProducerIDRequest()).(*kmsg.InitProducerIDResponse).ErrorCode == 0
	})
}

func (s *script) await(label string, done func() bool) {
	deadline := time.Now().Add(time.Minute)
	for !done() {
		if time.Now().After(deadline) {
			panic(setupFailure{errors.New("timed out after 60 s waiting for " + label)})
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// topicID returns the ID of a topic that the scenario created.
func (s *script) topicID(topic string) [16]byte {
	for id, name := range s.normalizer.topicNames {
		if name == topic {
			return id
		}
	}
	panic(setupFailure{fmt.Errorf("no id is known for topic %s", topic)})
}

// appendBatches produces each batch to partition 0 and aborts the scenario if a batch is rejected.
func (s *script) appendBatches(topic string, batches ...*batch) {
	for _, b := range batches {
		resp := s.sendUnrecorded(9, s.produce(9, topic, -1, b)).(*kmsg.ProduceResponse)
		if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
			panic(setupFailure{fmt.Errorf("failed to produce to %s: error code %d", topic, code)})
		}
	}
}

// produce returns a Produce request that sends batches[i] to partition i.
func (s *script) produce(version int16, topic string, acks int16, batches ...*batch) *kmsg.ProduceRequest {
	sets := make([][]byte, 0, len(batches))
	for _, b := range batches {
		sets = append(sets, b.encode())
	}
	return s.produceRaw(version, topic, acks, sets...)
}

// produceRaw returns a Produce request that sends the encoded record set sets[i] to partition i.
func (s *script) produceRaw(version int16, topic string, acks int16, sets ...[]byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = acks, 10_000
	t := kmsg.NewProduceRequestTopic()
	if t.Topic = topic; version >= 13 {
		t.TopicID = s.topicID(topic)
	}
	for i, set := range sets {
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = int32(i), set
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// appendUint16s appends big-endian 16-bit integers to a hand-encoded request body.
func appendUint16s(dst []byte, numbers ...int) []byte {
	for _, n := range numbers {
		dst = binary.BigEndian.AppendUint16(dst, uint16(n))
	}
	return dst
}
