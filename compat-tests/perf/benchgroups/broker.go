package benchgroups

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// broker is a running Mini Kafka or Apache Kafka process.
type broker struct {
	name, addr string
	pid        int
}

// noRebalanceDelay lets a new group rebalance immediately.
const noRebalanceDelay = "group.initial.rebalance.delay.ms=0"

func startMiniKafka(t *testing.T, properties ...string) *broker {
	b := brokerproc.Start(t, append([]string{noRebalanceDelay, brokerproc.NotDurable}, properties...)...)
	return &broker{"minikafka", b.Addr, b.Pid()}
}

// startKafka starts Apache Kafka with the C2 JIT compiler and a 1 GB heap, as in production.
func startKafka(t *testing.T) *broker {
	t.Setenv("KAFKA_TIER", "4")
	t.Setenv("KAFKA_HEAP", "1g")
	b := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1, noRebalanceDelay)).Nodes[0]
	return &broker{"Apache Kafka", b.Addr, b.Pid()}
}

// cpuTime returns the user and system CPU time of the process.
func (b *broker) cpuTime(t testing.TB) time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.pid))
	require.NoError(t, err)
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	user, err1 := strconv.Atoi(fields[11])
	system, err2 := strconv.Atoi(fields[12])
	require.NoError(t, err1)
	require.NoError(t, err2)
	return time.Duration(user+system) * 10 * time.Millisecond
}

// residentMiB returns the resident set size of the process.
func (b *broker) residentMiB(t testing.TB) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.pid))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "VmRSS:" {
			kib, err := strconv.Atoi(f[1])
			require.NoError(t, err)
			return kib >> 10
		}
	}
	t.Fatal("VmRSS not found in /proc/PID/status")
	return 0
}

// createTopic creates a topic, waits for the group coordinator, and returns the topic ID.
func (b *broker) createTopic(t testing.TB, name string, partitions int32) [16]byte {
	c, err := dial(b.addr)
	require.NoError(t, err)
	defer c.Close()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis = 30_000
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}}
	resp, err := c.roundTrip(create, 7)
	require.NoError(t, err)
	created := resp.(*kmsg.CreateTopicsResponse).Topics[0]
	require.Zero(t, created.ErrorCode, "CreateTopics %s", name)
	b.awaitCoordinators(t, c)
	return created.TopicID
}

// awaitCoordinators waits until all group coordinator partitions are loaded.
func (b *broker) awaitCoordinators(t testing.TB, c *conn) {
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{"any"}
	require.Eventually(t, func() bool {
		resp, err := c.roundTrip(find, 4)
		if err != nil || resp.(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode != 0 {
			return false
		}
		resp, err = c.roundTrip(kmsg.NewPtrListGroupsRequest(), 4)
		return err == nil && resp.(*kmsg.ListGroupsResponse).ErrorCode == 0
	}, time.Minute, 50*time.Millisecond)
}
