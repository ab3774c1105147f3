package replication

// This file holds the Partition methods that coordinators use on their state partitions.

// CheckWritable returns nil if an acks=all write in leaderEpoch would be accepted now.
func (p *Partition) CheckWritable(leaderEpoch int32) error {
	return p.admit(opCheckWritable, p.role.Load(), leaderEpoch)
}

// HighWatermarkInEpoch returns the high watermark, or -1 if this broker no longer leads in
// leaderEpoch: another leader's records may then occupy the same offsets.
func (p *Partition) HighWatermarkInEpoch(leaderEpoch int32) int64 {
	if p.log == nil {
		return -1
	}
	// Read the high watermark before checking leadership, so that it cannot come from a later
	// leader epoch.
	highWatermark := p.log.HighWatermark()
	if p.role.Load().checkLeader(leaderEpoch) != nil {
		return -1
	}
	return highWatermark
}

// HasLedSince reports whether this broker has led the partition continuously since leaderEpoch.
func (p *Partition) HasLedSince(leaderEpoch int32) bool {
	return p.role.Load().hasLedSince(leaderEpoch)
}

// MaxMessageBytes returns the topic's max.message.bytes.
func (p *Partition) MaxMessageBytes() int32 { return p.config.Load().validate.MaxMessageBytes }
