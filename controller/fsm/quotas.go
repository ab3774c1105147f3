package fsm

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// quotaValueType describes the valid values of a quota. Byte rates and connection rates must be
// integers.
type quotaValueType struct {
	maxValue float64 // upper bound of an integer quota; 0 for floating-point quotas
	name     string  // type name in Kafka's error message
}

var (
	clientQuotaValueTypes = map[string]quotaValueType{ //nolint:gochecknoglobals // read-only lookup table
		"producer_byte_rate": {math.MaxInt64, "a LONG"}, "consumer_byte_rate": {math.MaxInt64, "a LONG"},
		"request_percentage": {}, "controller_mutation_rate": {},
	}
	//nolint:gochecknoglobals // read-only lookup table
	ipQuotaValueTypes = map[string]quotaValueType{"connection_creation_rate": {math.MaxInt32, "an INT"}}
)

// alterClientQuotas handles AlterClientQuotas. Each entity succeeds or fails independently. If an
// entity is repeated, only its first entry is applied, but its one response entry reports the
// duplicate.
func (*Machine) alterClientQuotas(
	v View, req *kmsg.AlterClientQuotasRequest,
) (records []metadata.Record, _ *kmsg.AlterClientQuotasResponse) {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	resp.Entries = []kmsg.AlterClientQuotasResponseEntry{}
	// indexByEntity maps a quota entity's ID to its index in resp.Entries.
	indexByEntity := map[string]int{}
	for i := range req.Entries {
		entity := normalizeQuotaEntity(req.Entries[i].Entity)
		operations := req.Entries[i].Ops
		id := metadata.QuotaEntityID(entity)
		index, duplicate := indexByEntity[id]
		if !duplicate {
			index = len(resp.Entries)
			indexByEntity[id] = index
			resp.Entries = append(resp.Entries, newQuotaResponseEntry(entity))
		}

		var changes []metadata.Record
		apiErr := validateQuotaEntity(entity)
		switch {
		case duplicate, hasDuplicateQuotaKey(operations):
			apiErr = protocol.NewAPIError(
				kerr.InvalidRequest,
				"Ignoring duplicate entity ClientQuotaEntity(entries=%s)",
				formatQuotaEntity(entity),
			)
		case apiErr == nil:
			changes, apiErr = quotaChangeRecords(v.Image, entity, operations)
		}
		if apiErr != nil {
			resp.Entries[index].ErrorCode = apiErr.Code.Code
			resp.Entries[index].ErrorMessage = apiErr.Message()
			continue
		}
		records = append(records, changes...)
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

// normalizeQuotaEntity sorts an entity's components by type, as Kafka writes them. If a type is
// repeated, the last name wins.
func normalizeQuotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) []metadata.QuotaEntity {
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

func formatQuotaEntity(entity []metadata.QuotaEntity) string {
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

func newQuotaResponseEntry(entity []metadata.QuotaEntity) kmsg.AlterClientQuotasResponseEntry {
	var entry kmsg.AlterClientQuotasResponseEntry
	for _, e := range entity {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasResponseEntryEntity{
			Type: e.EntityType,
			Name: e.EntityName,
		})
	}
	return entry
}

func hasDuplicateQuotaKey(operations []kmsg.AlterClientQuotasRequestEntryOp) bool {
	seen := map[string]bool{}
	for _, op := range operations {
		if seen[op.Key] {
			return true
		}
		seen[op.Key] = true
	}
	return false
}

// validateQuotaEntity applies Kafka's checks to a quota entity. Package handlers has already
// checked that the name of an IP entity resolves.
func validateQuotaEntity(entity []metadata.QuotaEntity) *apiError {
	for _, e := range entity {
		isKnownType := e.EntityType == metadata.QuotaUser || e.EntityType == metadata.QuotaClientID ||
			e.EntityType == metadata.QuotaIP
		if !isKnownType {
			return protocol.NewAPIError(kerr.InvalidRequest, "Unhandled client quota entity type: %s", e.EntityType)
		}
		if e.EntityName != nil && *e.EntityName == "" {
			return protocol.NewAPIError(kerr.InvalidRequest, "Empty %s not supported", e.EntityType)
		}
	}
	switch {
	case len(entity) == 0:
		return protocol.NewAPIError(kerr.InvalidRequest, "Invalid empty client quota entity")
	case len(entity) > 1 &&
		slices.ContainsFunc(entity, func(e metadata.QuotaEntity) bool { return e.EntityType == metadata.QuotaIP }):
		//nolint:misspell // the typo is in Kafka's message
		return protocol.NewAPIError(
			kerr.InvalidRequest,
			"Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId",
		)
	}
	return nil
}

// quotaChangeRecords returns the records for one entity's quota operations, omitting no-ops.
func quotaChangeRecords(
	image *metadata.Image, entity []metadata.QuotaEntity, operations []kmsg.AlterClientQuotasRequestEntryOp,
) (records []metadata.Record, _ *apiError) {
	valueTypes := clientQuotaValueTypes
	if entity[0].EntityType == metadata.QuotaIP {
		valueTypes = ipQuotaValueTypes
	}
	for _, op := range operations {
		value, exists := image.ClientQuota(entity, op.Key)
		if op.Remove {
			if exists {
				records = append(records, &metadata.ClientQuotaRecord{Entity: entity, QuotaKey: op.Key, Remove: true})
			}
			continue
		}
		if apiErr := validateQuotaValue(valueTypes, op.Key, op.Value); apiErr != nil {
			return nil, apiErr
		}
		if !exists || value != op.Value {
			records = append(records, &metadata.ClientQuotaRecord{Entity: entity, QuotaKey: op.Key, Value: op.Value})
		}
	}
	return records, nil
}

func validateQuotaValue(valueTypes map[string]quotaValueType, key string, value float64) *apiError {
	kind, ok := valueTypes[key]
	switch {
	case !ok:
		return protocol.NewAPIError(kerr.InvalidRequest, "Invalid configuration key %s", key)
	case math.IsNaN(value), math.IsInf(value, 0):
		return protocol.NewAPIError(kerr.InvalidRequest, "Quota %s must be a finite number", key)
	case value <= 0:
		return protocol.NewAPIError(kerr.InvalidRequest, "Quota %s must be greater than 0", key)
	case kind.maxValue == 0:
		return nil
	case value > kind.maxValue:
		return protocol.NewAPIError(kerr.InvalidRequest, "Proposed value for %s is too large for %s.", key, kind.name)
	case math.Mod(value, 1) > 1e-6:
		return protocol.NewAPIError(kerr.InvalidRequest, "%s cannot be a fractional value.", key)
	}
	return nil
}
