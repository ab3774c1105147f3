package replication

// forgetProgressAbove discards the progress of followers that reported an offset above logEnd before
// the leader truncated its log. They still hold the truncated records.
func (s *isrTracker) forgetProgressAbove(logEnd int64) {
	for i := range s.followers {
		if f := &s.followers[i]; f.logEndOffset > logEnd {
			f.logEndOffset = -1
		}
	}
}

// restartAt records that the leader's log is empty and starts at offset. The high watermark moves
// there immediately, because no record below it remains to be replicated.
func (s *isrTracker) restartAt(offset int64) {
	s.logEnd = offset
	s.highWatermark = offset
}

// isSettled reports whether the ISR is large enough and each member has confirmed in this leader
// epoch that it has exactly the leader's log, which ends at logEnd.
func (s *isrTracker) isSettled(logEnd int64) bool {
	for i := range s.followers {
		if f := &s.followers[i]; s.inMaximalISR(f.id) && f.logEndOffset != logEnd {
			return false
		}
	}
	return s.mayCommit()
}
