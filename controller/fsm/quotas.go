package fsm

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// quotaKind is what a quota's value may be. Rates of bytes and connections are whole numbers.
type quotaKind struct {
	most float64 // 0: any number
	name string  // of the type, in Kafka's words
}

var (
	clientQuotas = map[string]quotaKind{ //nolint:gochecknoglobals // a table
		"producer_byte_rate": {math.MaxInt64, "a LONG"}, "consumer_byte_rate": {math.MaxInt64, "a LONG"},
		"request_percentage": {}, "controller_mutation_rate": {},
	}
	ipQuotas = map[string]quotaKind{"connection_creation_rate": {math.MaxInt32, "an INT"}} //nolint:gochecknoglobals // a table
)

// alterClientQuotas sets and removes quotas, each entity by itself. Of an entity that comes again only the first one counts.
func (*Machine) alterClientQuotas(v View, req *kmsg.AlterClientQuotasRequest) (records []metadata.Record, _ *kmsg.AlterClientQuotasResponse) {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	resp.Entries = []kmsg.AlterClientQuotasResponseEntry{}
	rows := map[string]int{} // of the answer, by entity
	for i := range req.Entries {
		entity, operations := quotaEntity(req.Entries[i].Entity), req.Entries[i].Ops
		id := metadata.QuotaEntityID(entity)
		row, again := rows[id]
		if !again {
			row = len(resp.Entries)
			rows[id], resp.Entries = row, append(resp.Entries, quotaAnswer(entity))
		}
		var changes []metadata.Record
		refused := checkQuotaEntity(entity)
		switch {
		case again, repeatsKey(operations):
			refused = protocol.Refuse(kerr.InvalidRequest, "Ignoring duplicate entity ClientQuotaEntity(entries=%s)", quotaEntityText(entity))
		case refused == nil:
			changes, refused = changedQuotas(v.Image, entity, operations)
		}
		if refused != nil {
			resp.Entries[row].ErrorCode, resp.Entries[row].ErrorMessage = refused.Code.Code, refused.Message()
			continue
		}
		records = append(records, changes...)
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

// quotaEntity has each type once, with the name that came last, in the order in which Kafka writes them.
func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) []metadata.QuotaEntity {
	names := make(map[string]*string, len(parts))
	for _, p := range parts {
		names[p.Type] = p.Name
	}
	entity := make([]metadata.QuotaEntity, 0, len(names))
	for _, kind := range slices.Sorted(maps.Keys(names)) {
		entity = append(entity, metadata.QuotaEntity{EntityType: kind, EntityName: names[kind]})
	}
	return entity
}

func quotaEntityText(entity []metadata.QuotaEntity) string {
	parts := make([]string, 0, len(entity))
	for _, e := range entity {
		name := "null"
		if e.EntityName != nil {
			name = *e.EntityName
		}
		parts = append(parts, e.EntityType+"="+name)
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

func quotaAnswer(entity []metadata.QuotaEntity) kmsg.AlterClientQuotasResponseEntry {
	var row kmsg.AlterClientQuotasResponseEntry
	for _, e := range entity {
		row.Entity = append(row.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: e.EntityType, Name: e.EntityName})
	}
	return row
}

func repeatsKey(operations []kmsg.AlterClientQuotasRequestEntryOp) bool {
	seen := map[string]bool{}
	for _, op := range operations {
		if seen[op.Key] {
			return true
		}
		seen[op.Key] = true
	}
	return false
}

// checkQuotaEntity has Kafka's checks. That the name of an address is known is looked up before (package handlers).
func checkQuotaEntity(entity []metadata.QuotaEntity) *refusal {
	for _, e := range entity {
		switch e.EntityType {
		case metadata.QuotaUser, metadata.QuotaClientID, metadata.QuotaIP:
		default:
			return protocol.Refuse(kerr.InvalidRequest, "Unhandled client quota entity type: %s", e.EntityType)
		}
		if e.EntityName != nil && *e.EntityName == "" {
			return protocol.Refuse(kerr.InvalidRequest, "Empty %s not supported", e.EntityType)
		}
	}
	switch {
	case len(entity) == 0:
		return protocol.Refuse(kerr.InvalidRequest, "Invalid empty client quota entity")
	case len(entity) > 1 && slices.ContainsFunc(entity, func(e metadata.QuotaEntity) bool { return e.EntityType == metadata.QuotaIP }):
		return protocol.Refuse(kerr.InvalidRequest, "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId") //nolint:misspell // Kafka's words
	}
	return nil
}

// changedQuotas are the records of one entity's operations: none for what is so already.
func changedQuotas(image *metadata.Image, entity []metadata.QuotaEntity, operations []kmsg.AlterClientQuotasRequestEntryOp) (records []metadata.Record, _ *refusal) {
	known := clientQuotas
	if entity[0].EntityType == metadata.QuotaIP {
		known = ipQuotas
	}
	for _, op := range operations {
		value, there := image.ClientQuota(entity, op.Key)
		if op.Remove {
			if there {
				records = append(records, &metadata.ClientQuotaRecord{Entity: entity, QuotaKey: op.Key, Remove: true})
			}
			continue
		}
		if refused := checkQuota(known, op.Key, op.Value); refused != nil {
			return nil, refused
		}
		if !there || value != op.Value {
			records = append(records, &metadata.ClientQuotaRecord{Entity: entity, QuotaKey: op.Key, Value: op.Value})
		}
	}
	return records, nil
}

func checkQuota(known map[string]quotaKind, key string, value float64) *refusal {
	kind, ok := known[key]
	switch {
	case !ok:
		return protocol.Refuse(kerr.InvalidRequest, "Invalid configuration key %s", key)
	case math.IsNaN(value), math.IsInf(value, 0):
		return protocol.Refuse(kerr.InvalidRequest, "Quota %s must be a finite number", key)
	case value <= 0:
		return protocol.Refuse(kerr.InvalidRequest, "Quota %s must be greater than 0", key)
	case kind.most == 0:
		return nil
	case value > kind.most:
		return protocol.Refuse(kerr.InvalidRequest, "Proposed value for %s is too large for %s.", key, kind.name)
	case math.Mod(value, 1) > 1e-6:
		return protocol.Refuse(kerr.InvalidRequest, "%s cannot be a fractional value.", key)
	}
	return nil
}
