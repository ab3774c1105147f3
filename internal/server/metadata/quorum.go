package metadata

// WithQuorum returns a copy of the image with kraft.version and the voter set updated from control
// records. They apply immediately, even during a metadata transaction.
func (i *Image) WithQuorum(records []ControlRecord) *Image {
	next := *i
	for _, r := range records {
		switch r := r.(type) {
		case *KRaftVersionRecord:
			next.KRaftVersion = r.KRaftVersion
		case *VotersRecord:
			next.Voters = r.Voters
		}
	}
	return &next
}

// VoterIDs returns the node IDs of Voters, or nil for a static quorum.
func (i *Image) VoterIDs() (ids []int32) {
	for _, voter := range i.Voters {
		ids = append(ids, voter.VoterID)
	}
	return ids
}

// QuorumRecords returns the control records that store KRaftVersion and Voters in a snapshot, or
// nil for a static quorum.
func (i *Image) QuorumRecords() []ControlRecord {
	if i.KRaftVersion == 0 {
		return nil
	}
	return []ControlRecord{&KRaftVersionRecord{KRaftVersion: i.KRaftVersion}, &VotersRecord{Voters: i.Voters}}
}

// ApplyControl applies a batch's control records. Call ApplyBatch with no records to advance the
// image's offset.
func (r *Replayer) ApplyControl(records []ControlRecord) { r.image = r.image.WithQuorum(records) }
