package main

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// With -round-trip, a node's replication listener and its delay proxy use these offsets from
	// the client port.
	replicationPortOffset, proxyPortOffset = 2, 3
	// A delay proxy holds at most proxyChunks reads of proxyChunkBytes per direction. This acts
	// as the TCP window.
	proxyChunkBytes, proxyChunks = 256 * kib, 256
)

// replicationProperties returns the properties that route replication through the node's delay
// proxy. Clients and the controller are not delayed.
func (c *target) replicationProperties(port int) string {
	if c.roundTrip == 0 {
		return ""
	}
	common := fmt.Sprintf("PLAINTEXT://127.0.0.1:%d", port)
	if c.node == 1 {
		common += fmt.Sprintf(",CONTROLLER://127.0.0.1:%d", port+1)
	}
	return fmt.Sprintf(
		"listeners=%[1]s,REPLICATION://127.0.0.1:%[2]d\nadvertised.listeners=%[1]s,REPLICATION://127.0.0.1:%[3]d\n"+
			"inter.broker.listener.name=REPLICATION\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT\n",
		common, port+replicationPortOffset, port+proxyPortOffset)
}

// startDelayProxy serves the node's advertised replication port until the process exits.
func (c *target) startDelayProxy() error {
	port := c.basePort + portsPerNode*(c.node-1)
	return startDelayProxy(port+proxyPortOffset, port+replicationPortOffset, c.roundTrip)
}

// startDelayProxy forwards the connections to port to serverPort, until the process exits.
func startDelayProxy(port, serverPort int, roundTrip time.Duration) error {
	ln, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return fmt.Errorf("starting the delay proxy: %w", err)
	}
	chunks := &sync.Pool{New: func() any { return new([proxyChunkBytes]byte) }}
	delay := roundTrip / 2
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(serverPort))
			if err != nil {
				_ = client.Close()
				continue
			}
			go copyDelayed(server, client, delay, chunks)
			go copyDelayed(client, server, delay, chunks)
		}
	}()
	return nil
}

// copyDelayed writes each byte to dst delay after it was read from src, and then closes dst.
func copyDelayed(dst, src net.Conn, delay time.Duration, chunks *sync.Pool) {
	type chunk struct {
		buf *[proxyChunkBytes]byte
		n   int
		due time.Time
	}
	inFlight := make(chan chunk, proxyChunks)
	go func() {
		defer close(inFlight)
		for {
			buf := chunks.Get().(*[proxyChunkBytes]byte) //nolint:errcheck,forcetypeassert // the pool holds one type
			n, err := src.Read(buf[:])
			if err != nil {
				return
			}
			inFlight <- chunk{buf, n, time.Now().Add(delay)}
		}
	}()
	for c := range inFlight {
		time.Sleep(time.Until(c.due))
		if _, err := dst.Write(c.buf[:c.n]); err != nil {
			_ = src.Close()
		}
		chunks.Put(c.buf)
	}
	_ = dst.Close()
}

// replicaCatchUp fills a partition that has one replica and measures how fast a second replica
// copies it, from the start of the reassignment to its completion.
func replicaCatchUp(total int64) runFunc {
	return func(c *target, e *environment) (metricValues, resourceUsage, error) {
		topic := e.newTopicName()
		assignment := []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(c.node)}}}
		_, err := c.sendRequest(
			&kmsg.CreateTopicsRequest{TimeoutMillis: 120_000, Topics: []kmsg.CreateTopicsRequestTopic{
				{Topic: topic, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: assignment},
			}})
		if err == nil {
			err = c.awaitTopic(topic)
		}
		batch := recordBatch(64, 1024)
		n := int(total / int64(len(batch)))
		if err == nil {
			err = sendRequests(c.addr, 1, n, 5, produceFrame(topic, batch), func(a []byte) error {
				return produceError(a, topic)
			})
		}
		if err != nil {
			return nil, resourceUsage{}, err
		}
		u, err := measureUsage(c, func() error { return c.addReplica(topic, c.peers[0]) })
		if err != nil {
			return nil, u, err
		}
		return transferMetrics(u, int64(n)*int64(len(batch))), u, c.deleteTopic(topic)
	}
}

// addReplica adds follower to partition 0 and waits until it is in sync.
func (c *target) addReplica(topic string, follower *target) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{
			int32(c.node), int32(follower.node),
		}}},
	}}
	if _, err := c.sendRequest(req); err != nil {
		return fmt.Errorf("reassigning %s: %w", topic, err)
	}
	for start := time.Now(); time.Since(start) < 3*time.Minute; time.Sleep(20 * time.Millisecond) {
		resp, err := c.sendRequest(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
		if err != nil {
			return err
		}
		//nolint:errcheck,forcetypeassert // the request determines the response type
		for _, t := range resp.(*kmsg.MetadataResponse).Topics {
			if len(t.Partitions) == 1 && len(t.Partitions[0].ISR) == 2 {
				return nil
			}
		}
	}
	return errors.New("timed out waiting for the new replica to join the ISR")
}
