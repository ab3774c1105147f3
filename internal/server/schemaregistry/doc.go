// Package schemaregistry is a schema registry with the REST API and the topic format of Confluent Schema
// Registry (docs/design/groups.md).
//
// The state is a [Machine] over partition 0 of the topic _schemas, which only that partition's leader runs.
// A [Service] on every broker serves a request in these steps:
//
//  1. Handler authenticates an HTTP request (http.go). A Kafka client is already authenticated.
//  2. The service forwards it to the leader and retries through elections. Without a leader, it serves
//     the IDs in its cache and fails all other requests with a 5xx status (service.go).
//  3. The leader authorizes and executes it (routes.go and the api files). Parsing and comparison run
//     outside the shard's event loop, on immutable versions (parser.go). A registration commits only if the
//     state that it has checked is unchanged (register.go).
//
// machine_ids.go explains why no ID is issued twice, and leadership.go when the registry may write.
package schemaregistry
