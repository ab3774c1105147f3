package config

// Replica fetcher configs.
var (
	NumReplicaFetchers = intKey("num.replica.fetchers", 1,
		"Number of connections over which a follower fetches from each leader broker.", clusterWide, atLeast(1))
	ReplicaFetchMaxBytes = intKey("replica.fetch.max.bytes", 1048576,
		"Number of bytes that a follower fetches per partition and request. A larger first batch is still returned. "+
			"If it is unset, the size grows with the round-trip time while a replica lags.", atLeast(0))
	ReplicaFetchResponseMaxBytes = intKey("replica.fetch.response.max.bytes", 10485760,
		"Number of bytes that a follower fetches per request. A larger first batch is still returned. "+
			"If it is unset, the size grows with the round-trip time while a replica lags.", atLeast(0))
	ReplicaFetchMinBytes = intKey("replica.fetch.min.bytes", 1,
		"Number of bytes that the leader waits for, up to replica.fetch.wait.max.ms, before it responds to a follower.")
	ReplicaFetchWaitMaxMs = durationKey("replica.fetch.wait.max.ms", 500,
		"Maximum time that the leader delays the response to a follower's fetch.", withIntType)
	ReplicaFetchBackoffMs = durationKey("replica.fetch.backoff.ms", 1000,
		"Maximum delay before a follower retries a failed fetch. The delay starts at 5 ms and doubles.", withIntType,
		atLeast(0))
	ReplicaSocketTimeoutMs = durationKey("replica.socket.timeout.ms", 30000,
		"Timeout of a follower's request to the leader.", withIntType)
	ReplicaSocketReceiveBufferBytes = intKey("replica.socket.receive.buffer.bytes", 65536,
		"Receive buffer size (SO_RCVBUF) of a follower's connections. If it is unset or -1, the OS sizes the buffer automatically.")
)
