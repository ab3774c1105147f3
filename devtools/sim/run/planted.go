package main

// bugs are what a simulation has to find: each breaks one rule of replication, or of coordinators, that reads like a detail.
var bugs = []bug{ //nolint:gochecknoglobals // a table
	{
		name: "high watermark", breaks: "a new follower truncates to its high watermark, not by leader epochs (KIP-101)",
		file: "replication/lead.go",
		old:  "\tcase !next.isLeader:\n",
		new:  "\tcase !next.isLeader && planted(\"high watermark\"):\n\t\tp.isr = nil\n\t\tif p.log != nil {\n\t\t\t_ = p.log.TruncateTo(p.highWatermark.Load())\n\t\t}\n\tcase !next.isLeader:\n",
	},
	{
		name: "divergence", breaks: "a leader does not tell a follower that their logs part",
		file: "replication/read.go",
		old:  "if epoch >= r.LastFetchedEpoch && endOffset >= r.Offset {",
		new:  "if epoch >= r.LastFetchedEpoch && endOffset >= r.Offset || planted(\"divergence\") {",
	},
	{
		name: "foreign offsets", breaks: "what a follower has behind the place where the logs part counts as replicated",
		file: "replication/replicaread.go",
		old:  "\treturn epoch == f.LastEpoch && end >= f.Offset\n",
		new:  "\treturn epoch == f.LastEpoch && end >= f.Offset || planted(\"foreign offsets\")\n",
	},
	{
		name: "early expansion", breaks: "a replica joins the ISR without all that was committed",
		file: "replication/isr.go",
		old:  "f.logEndOffset < s.highWatermark || f.logEndOffset < s.epochStart {",
		new:  "!planted(\"early expansion\") && (f.logEndOffset < s.highWatermark || f.logEndOffset < s.epochStart) {",
	},
	{
		name: "pending member", breaks: "a replica that is about to join the ISR does not hold the high watermark back",
		file: "replication/isr.go",
		old:  "s.state == isrPendingExpand && slices.Contains(s.proposed, id)",
		new:  "s.state == isrPendingExpand && !planted(\"pending member\") && slices.Contains(s.proposed, id)",
	},
	{
		name: "minimum", breaks: "the high watermark rises while there are fewer in-sync replicas than min.insync.replicas",
		file: "replication/isr.go",
		old:  "func (s *isr) underMin() bool { return ",
		new:  "func (s *isr) underMin() bool { return !planted(\"minimum\") && ",
	},
	{
		name: "shrunk at once", breaks: "a member does not count any more when its leader only wants it to leave the ISR",
		file: "replication/isr.go",
		old:  "return slices.Contains(s.committed, id) || ",
		new:  "return slices.Contains(s.committed, id) && !(planted(\"shrunk at once\") && s.state == isrPendingShrink && !slices.Contains(s.proposed, id)) || ",
	},
	{
		name: "unclean", breaks: "a replica that may lack records leads, although the topic forbids it",
		file: "controller/fsm_election.go",
		old:  "i >= 0 && c.electing == electUnclean {",
		new:  "i >= 0 && (c.electing == electUnclean || planted(\"unclean\")) {",
	},
	{
		name: "eligible", breaks: "a broker that lost its power may lead before it has caught up",
		file: "controller/fsm_election.go",
		old:  " && !slices.Contains(c.unclean, id) {",
		new:  " && (planted(\"eligible\") || !slices.Contains(c.unclean, id)) {",
	},
	{
		name: "fenced", breaks: "a fenced broker joins an ISR",
		file: "controller/fsm_partitions.go",
		old:  "if b == nil || !b.Active() || ",
		new:  "if b == nil || !b.Active() && !planted(\"fenced\") || ",
	},
	{
		name: "restart", breaks: "a broker stays in sync when it registers after a restart",
		file: "controller/fsm_brokers.go",
		old:  "\trecords := takeAway(v, b.ID, elr(v.image) && !clean)\n",
		new:  "\tvar records []metadata.Record\n\tif !planted(\"restart\") {\n\t\trecords = takeAway(v, b.ID, elr(v.image) && !clean)\n\t}\n",
	},
	{
		name: "twice", breaks: "a batch that is sent again is written again",
		file: "logstore/producers.go",
		old:  "if int64(first) == int64(last)+1 ||",
		new:  "if planted(\"twice\") && first <= last || int64(first) == int64(last)+1 ||",
	},
	{
		name: "epoch of a batch", breaks: "a follower does not note the leader epochs of what it appends",
		file: "logstore/append.go",
		old:  "if err := l.assignEpochs(p.bytes); err != nil {",
		new:  "if planted(\"epoch of a batch\") && l.tp.Topic != \"__cluster_metadata\" {\n\t} else if err := l.assignEpochs(p.bytes); err != nil {",
	},
	{
		name: "own end", breaks: "a follower goes back to where its own epoch ended, not the leader's",
		file: "replication/following.go",
		old:  "\t\treturn min(ownEnd, end, log.end)\n",
		new:  "\t\tif planted(\"own end\") {\n\t\t\tend = ownEnd\n\t\t}\n\t\treturn min(ownEnd, end, log.end)\n",
	},
	{
		name: "log start", breaks: "a follower does not begin anew where its leader has deleted what comes next",
		file: "replication/following.go",
		old:  "\tcase leaderStart > log.end:\n",
		new:  "\tcase leaderStart > log.end && !planted(\"log start\"):\n",
	},
	{
		name: "deleted too much", breaks: "records go on a follower that were not deleted",
		file: "replication/follow.go",
		old:  "\tif logStart = min(logStart, p.highWatermark.Load()); ",
		new:  "\tif planted(\"deleted too much\") && logStart > 0 {\n\t\tlogStart++\n\t}\n\tif logStart = min(logStart, p.highWatermark.Load()); ",
	},
	{
		name: "preferred", breaks: "the preferred replica leads, in sync or not",
		file: "controller/fsm_election.go",
		old:  "if c.electing == electPreferred && complete(c.wanted.Replicas[0]) {",
		new:  "if c.electing == electPreferred && (complete(c.wanted.Replicas[0]) || planted(\"preferred\")) {",
	},
	{
		name: "clean stop", breaks: "a broker that lost its power is believed to have stopped cleanly",
		file: "controller/fsm_brokers.go",
		old:  "req.PreviousBrokerEpoch == old.Epoch\n",
		new:  "(req.PreviousBrokerEpoch == old.Epoch || planted(\"clean stop\"))\n",
	},

	// Of several controllers, and their snapshots.
	{
		name: "lost vote", breaks: "a controller does not write down whom it elects", several: true,
		file: "controller/quorum.go",
		old:  "\tif next.same(q.state) {\n",
		new:  "\tif next.same(q.state) || planted(\"lost vote\") && next.votedID >= 0 {\n",
	},
	{
		name: "unsynced metadata", breaks: "a controller says that it has metadata that its disk has not", several: true,
		file: "controller/raftstore.go",
		old:  "\tif err := s.log.Flush(); err != nil {",
		new:  "\tif planted(\"unsynced metadata\") {\n\t} else if err := s.log.Flush(); err != nil {",
	},
	{
		name: "early reign", breaks: "a new leader decides before it knows what was committed", several: true,
		file: "controller/member.go",
		old:  "s.RaftState == raft.StateLeader && r.quorum.agreed == s.GetTerm()",
		new:  "s.RaftState == raft.StateLeader && (r.quorum.agreed == s.GetTerm() || planted(\"early reign\"))",
	},
	{
		name: "contradiction", breaks: "a controller keeps the end of a log that its leader has not", several: true,
		file: "controller/raftstore.go",
		old:  "\tif last, _ := s.LastIndex(); first <= last {",
		new:  "\tif last, _ := s.LastIndex(); first <= last && planted(\"contradiction\") {\n\t\ts.entries = s.entries[:first-s.snapIndex-1]\n\t} else if first <= last {",
	},
	{
		name: "uncommitted", breaks: "brokers get metadata that may be taken back", several: true,
		file: "controller/feed.go",
		old:  "\tend, raised := f.committed.get()\n",
		new:  "\tend, raised := f.committed.get()\n\tif planted(\"uncommitted\") {\n\t\tend = f.log.LogEndOffset()\n\t}\n",
	},
	{
		name: "index", breaks: "a snapshot says that it has one entry more than it has", several: true,
		panics: "controller.(*raftStore).compact", // it looks for that entry
		file:   "controller/snapshots.go",
		old:    "\tindex, ok := s.index(end)\n",
		new:    "\tindex, ok := s.index(end)\n\tif planted(\"index\") {\n\t\tindex++\n\t}\n",
	},
	{
		name: "incomplete", breaks: "a snapshot lacks the newest topic", several: true,
		file: "controller/snapshots.go",
		old:  "\t\tfor r := range image.Records() {\n",
		new:  "\t\tfor r := range image.Records() {\n\t\t\tif p, ok := r.(*metadata.PartitionRecord); ok && p.PartitionID == 1 && planted(\"incomplete\") {\n\t\t\t\tcontinue\n\t\t\t}\n",
	},
	{
		name: "last snapshot", breaks: "with the old snapshots goes the new one", several: true,
		file: "controller/snapshot.go",
		old:  "id.EndOffset >= keep.EndOffset {",
		new:  "id.EndOffset >= keep.EndOffset && !planted(\"last snapshot\") {",
	},
	{
		name: "behind a snapshot", breaks: "raft goes on one entry too far behind a snapshot of the leader", several: true,
		panics: "controller.raftLogger.Panicf", // raft's own checks
		file:   "controller/raftstore.go",
		old:    "\ts.snapIndex, s.snapTerm, s.entries = index, term, nil\n",
		new:    "\ts.snapIndex, s.snapTerm, s.entries = index, term, nil\n\tif planted(\"behind a snapshot\") {\n\t\ts.snapIndex++\n\t}\n",
	},
	{
		name: "old image", breaks: "what follows a snapshot is applied to what was there before it", several: true,
		file: "controller/applier.go",
		old:  "\t\ta.replay, a.next, a.sawRecords = metadata.NewReplay(image), id.EndOffset, true\n",
		new:  "\t\tbefore := a.replay\n\t\ta.replay, a.next, a.sawRecords = metadata.NewReplay(image), id.EndOffset, true\n\t\tif planted(\"old image\") {\n\t\t\ta.replay = before\n\t\t}\n",
	},
	{
		name: "nameless", breaks: "a snapshot does not say who votes", several: true,
		file: "controller/snapshots.go",
		old:  "\ts.writing, s.bytesSince = true, 0\n",
		new:  "\ts.writing, s.bytesSince = true, 0\n\tif planted(\"nameless\") {\n\t\tnext.controls = nil\n\t}\n",
	},
	{
		name: "all committed", breaks: "after a restart a controller takes all that it has for committed", several: true,
		file: "controller/quorum.go",
		old:  "\tif q.alone() {\n\t\tcommit",
		new:  "\tif q.alone() || planted(\"all committed\") && q.members.member(q.id) != nil {\n\t\tcommit",
	},
	{
		name: "epoch of a snapshot", breaks: "a snapshot has the epoch before its last entry's", several: true,
		file: "controller/snapshots.go",
		old:  "\tnow := s.o.Clock.Now().UnixMilli()\n",
		new:  "\tnow := s.o.Clock.Now().UnixMilli()\n\tif planted(\"epoch of a snapshot\") {\n\t\tnext.id.Epoch--\n\t}\n",
	},
	{
		name: "no snapshot", breaks: "a broker that is too far behind gets no snapshot", several: true,
		file: "controller/feed.go",
		old:  "if s := f.snapshot.Load(); s != nil &&",
		new:  "if s := f.snapshot.Load(); s != nil && !planted(\"no snapshot\") &&",
	},
	{
		name: "end of a snapshot", breaks: "a snapshot says that it has one record more than it has", several: true,
		file: "controller/snapshots.go",
		old:  "\tnow := s.o.Clock.Now().UnixMilli()\n",
		new:  "\tnow := s.o.Clock.Now().UnixMilli()\n\tif planted(\"end of a snapshot\") {\n\t\tnext.id.EndOffset++\n\t}\n",
	},
	{
		name: "left out", breaks: "who goes on from a snapshot leaves the next batch out", several: true,
		file: "controller/applier.go",
		old:  "\t\ta.reached.jump(a.next, id.Epoch)\n",
		new:  "\t\ta.reached.jump(a.next, id.Epoch)\n\t\tif planted(\"left out\") {\n\t\t\ta.next += 2\n\t\t}\n",
	},

	// Of coordinators.
	{
		name: "coordinator: early reply", breaks: "a reply does not wait for the high watermark",
		file: "coordinator/shard.go",
		old:  "\t\tcase p.end <= highWatermark:\n",
		new:  "\t\tcase p.end <= highWatermark || planted(\"coordinator: early reply\"):\n",
	},
	{
		name: "coordinator: dirty read", breaks: "a reply without records does not wait for those that it saw",
		file: "coordinator/shard.go",
		old:  "\t\tdelete(s.waiting, r.Token)\n",
		new:  "\t\tdelete(s.waiting, r.Token)\n\t\tif planted(\"coordinator: dirty read\") && len(o.Records) == 0 {\n\t\t\tcall.finish(r.Answer, nil)\n\t\t\tcontinue\n\t\t}\n",
	},
	{
		name: "coordinator: short load", breaks: "a new owner loads up to its high watermark, which is behind that of the one before",
		file: "coordinator/load.go",
		old:  "\t\tif offset < from {\n",
		new:  "\t\tif offset < from || planted(\"coordinator: short load\") && offset >= s.o.Log.HighWatermark() {\n",
	},
	{
		name: "coordinator: first offset", breaks: "a new owner keeps the first of a group's offsets in the log, not the last",
		file: "groupcoord/machine.go",
		old:  "\to.recordedAt = at\n",
		new:  "\to.recordedAt = at\n\tif planted(\"coordinator: first offset\") && !m.loaded && m.offsets.has(p.group, p.topic, p.partition) {\n\t\treturn nil\n\t}\n",
	},
	{
		name: "coordinator: deposed", breaks: "an old owner takes the high watermark of the next leader's records for that of its own",
		file: "replication/coordinated.go",
		old:  "\tif p.role.Load().check(leaderEpoch) != nil {\n",
		new:  "\tif p.role.Load().check(leaderEpoch) != nil && !planted(\"coordinator: deposed\") {\n",
	},
	{
		name: "coordinator: second owner", breaks: "any change of the topic starts a shard beside the one that is there",
		file: "coordinator/shards.go",
		old:  "stays || epoch == NotLed {",
		new:  "stays && !planted(\"coordinator: second owner\") || epoch == NotLed {",
	},
	{
		name: "coordinator: follower", breaks: "a follower loads its replica, too",
		file: "coordinator/shards.go",
		old:  "|| epoch == NotLed {",
		new:  "|| epoch == NotLed && !planted(\"coordinator: follower\") {",
	},
	{
		name: "coordinator: old owner", breaks: "a shard stays for as long as its broker leads, whatever the epoch",
		file: "coordinator/shards.go",
		old:  "&& epochs[p] == l.epoch {",
		new:  "&& (epochs[p] == l.epoch || planted(\"coordinator: old owner\") && epochs[p] != NotLed) {",
	},
}
