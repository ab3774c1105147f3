package groupcoord

import "minikafka/protocol"

// kmsg does not bound a tagged field count by the remaining input. These functions validate every
// tagged field section of a flexible value before kmsg decodes it.

// validateOffsetTaggedFields validates the tagged fields of an OffsetCommitValue v4.
func validateOffsetTaggedFields(value []byte) error {
	r := protocol.NewFieldReader(value)
	r.Int16()       // version
	r.Int64()       // offset
	r.Int32()       // leader epoch
	r.SkipCompact() // metadata
	r.Int64()       // commit timestamp
	r.SkipTags()
	return r.Err()
}

// validateGroupTaggedFields validates the tagged fields of a GroupMetadataValue v4.
func validateGroupTaggedFields(value []byte) error {
	r := protocol.NewFieldReader(value)
	r.Int16()       // version
	r.SkipCompact() // protocol type
	r.Int32()       // generation
	r.SkipCompact() // protocol
	r.SkipCompact() // leader
	r.Int64()       // state timestamp
	members, _ := r.CompactCount(1, true)
	for range members {
		for range 4 { // member id, instance id, client id, host
			r.SkipCompact()
		}
		r.Int64()       // rebalance and session timeout
		r.SkipCompact() // subscription
		r.SkipCompact() // assignment
		r.SkipTags()
	}

	r.SkipTags()
	return r.Err()
}
