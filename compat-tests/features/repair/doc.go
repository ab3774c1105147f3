// Package repair runs each operation that moves replicas in each state of a damaged cluster, on broker
// processes with small disks and generated configs. It also follows the guide for growing one node to
// three. It needs root, to mount the disks.
package repair
