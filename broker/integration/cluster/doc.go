// Package cluster tests how several nodes work together: replication, the controller quorum, failover and
// mirroring. It also tests package kclient against brokers that stop or freeze.
package cluster
