// Package brokerregistry links the schema registry into an embedded broker or a test:
//
//	broker.Options{Config: values, SchemaRegistry: brokerregistry.New}
//	brokertest.Options{SchemaRegistry: brokerregistry.New}
package brokerregistry

import (
	"minikafka/internal/server/registryapi"
	"minikafka/internal/server/schemaregistry"
)

// New is the value for the option SchemaRegistry. Only the broker calls it.
func New(o registryapi.Options) registryapi.Service { return schemaregistry.NewService(o) }
