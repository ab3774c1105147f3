// Package benchgroups benchmarks the group coordinator against Apache Kafka's (`make bench
// NAME=groups`) and with thousands of groups and members (`make bench NAME=load-groups`). Members
// are simulated over real sockets. Like the Java client, each follows the heartbeat interval in its
// responses; it revokes partitions and acknowledges assignments immediately.
//
// The tests run at no level, because absolute timings are unreliable on a busy host.
package benchgroups
