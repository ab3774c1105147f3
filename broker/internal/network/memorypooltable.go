package network

import (
	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/lib/membudget"
)

// poolID identifies a memory pool. Separate pools keep one class of requests from starving another.
type poolID int

const (
	// framePool holds the read buffers of large requests.
	framePool poolID = iota
	// nonRecordFramePool holds the read buffers of requests above 1 MiB other than Produce and
	// Envelope. A small pool suffices: such requests grow many times larger when decoded, so only a
	// few can be handled at a time anyway.
	nonRecordFramePool
	// requestPool holds decoded requests with many elements while their handlers run.
	requestPool
	// responsePool holds large responses to small requests until they are encoded.
	responsePool
	// coordinatorRequestPool holds large decoded requests until the coordinators have responded.
	coordinatorRequestPool
	// coordinatorResponsePool holds responses built by coordinators, which may block on disk I/O or
	// replication.
	coordinatorResponsePool
	// memberResponsePool holds the large responses to group members while they are encoded. They must not
	// wait behind descriptions, or a flood of those would make the members miss their rebalance.
	memberResponsePool
	// configsResponsePool holds large DescribeConfigs responses. They are slow to build and must
	// not delay Metadata responses.
	configsResponsePool
	// controllerWaitPool accounts for the memory of requests that are waiting for the controller,
	// so that an unavailable controller cannot exhaust the other pools.
	controllerWaitPool
	poolCount
)

// Sizes of the memory pools, in bytes.
const (
	defaultRequestMemory    = 256 << 20
	nonRecordFramePoolBytes = 8 << 20
	requestPoolBytes        = 64 << 20
	responsePoolBytes       = 24 << 20
)

// maxWaitingMemberResponses limits the responses that wait for memberResponsePool.
const maxWaitingMemberResponses = 32

// memoryPools holds the memory pools of a ListenerGroup, indexed by poolID.
type memoryPools [poolCount]*memoryPool

func newMemoryPools(maxRequestBytes int, node *membudget.Pool) memoryPools {
	// Three request pools and four response pools divide the budget's share.
	share := node.Budget().Share(membudget.Requests)
	requestBytes := min(requestPoolBytes, share/4)
	responseBytes := min(responsePoolBytes, share/16)
	pools := memoryPools{
		framePool:              {limit: maxRequestBytes},
		nonRecordFramePool:     {limit: min(nonRecordFramePoolBytes, maxRequestBytes), waitWhileProgressing: true},
		requestPool:            {limit: requestBytes, waitWhileProgressing: true},
		responsePool:           {limit: responseBytes, waitWhileProgressing: true},
		coordinatorRequestPool: {limit: requestBytes, waitWhileProgressing: true},
		coordinatorResponsePool: {
			limit:                responseBytes,
			waitWhileProgressing: true,
			maxResponseBytes:     min(defaultRequestMemory, share/3*2),
		},
		memberResponsePool:  {limit: responseBytes, waitWhileProgressing: true, maxWaiters: maxWaitingMemberResponses},
		configsResponsePool: {limit: responseBytes, waitWhileProgressing: true},
		controllerWaitPool:  {limit: requestBytes},
	}
	// Any other size was set with queued.max.request.bytes. The remaining pools are limited by the CPUs.
	pools[framePool].borrows = maxRequestBytes == node.Budget().Share(membudget.Frames)
	for _, pool := range pools {
		pool.node = node
	}
	return pools
}

// poolPolicy describes how the APIs of one handlers.PoolClass reserve memory.
type poolPolicy struct {
	request, response poolID
	// retainRequest keeps the request's reservation until its deferred response is encoded.
	retainRequest bool
	// cpuBound limits how many responses are built concurrently, and presizes their buffers.
	cpuBound bool
}

//nolint:gochecknoglobals // Read-only table.
var poolPolicies = [...]poolPolicy{
	handlers.PoolDefault:     {request: requestPool, response: responsePool, cpuBound: true},
	handlers.PoolCoordinator: {request: coordinatorRequestPool, response: coordinatorResponsePool, retainRequest: true},
	handlers.PoolConfigs:     {request: requestPool, response: configsResponsePool},
}

// queuedRequests returns the number of requests that wait for memory before they can be handled.
func (p *memoryPools) queuedRequests() (n int) {
	for id, pool := range p {
		if poolID(id) == controllerWaitPool || poolID(id) == memberResponsePool { // Already being handled.
			continue
		}
		pool.mu.Lock()
		n += len(pool.waiters)
		pool.mu.Unlock()
	}
	return n
}

// maxRequestMemory returns the memory limit for in-flight large requests, in bytes:
// queued.max.request.bytes if set, otherwise a share of the memory budget, or 256 MiB without one.
func maxRequestMemory(v *config.Values) int {
	if n := config.Get(v, config.QueuedMaxRequestBytes); n > 0 {
		return int(n)
	}
	if budget := membudget.Current(); budget > 0 {
		return budget.Share(membudget.Frames)
	}
	return defaultRequestMemory
}
