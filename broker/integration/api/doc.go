// Package api tests what clients and operators see of a running node: the Kafka APIs, security, HTTP
// endpoints and resource limits. A test starts several nodes only if such a feature spans them.
package api
