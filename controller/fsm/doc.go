// Package fsm is the controller's metadata state machine. It maps a request and a [View] of the
// cluster metadata to a response and the records to append to the metadata log.
//
// The package does no I/O and reads no clock: the caller supplies the time and the randomness.
// Package controller calls it from the active controller's event loop, replicates the records and
// sends the response. The only state kept here, besides the random sources, is the broker sessions
// in [HeartbeatManager], which are not replicated.
//
// [RuleFor] returns the handler for an API. [FenceBroker], [BalanceLeaders], [RemoveExpiredTokens]
// and [ReconcilePartitions] generate the records for timers and controller failover.
// The handlers call the rules of mirroring and restores (mirror.go) and of the schema registry
// (schemaregistry.go).
//
// The scripts in testdata/scenarios show the records and response that each request produces.
package fsm
