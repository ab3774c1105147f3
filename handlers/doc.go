// Package handlers implements the Kafka APIs, like Kafka's KafkaApis and ControllerApis.
//
// [Table] lists each API's versions, size limit, required ACLs and handler. Most handlers are in a
// file named after their API. A handler translates a request into calls to the partitions,
// controller and coordinators held by [Handlers], and maps Go errors to Kafka error codes.
package handlers
