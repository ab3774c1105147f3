package main

// wrongSolution is a plausible mistake, as a change to the reference, and the feedback that a test
// of its stage must give.
type wrongSolution struct {
	stage            int
	pkg              string
	old, replacement string
	test, feedback   string
}

func wrongSolutions() []wrongSolution {
	return []wrongSolution{
		{1, "queue", "stored := m.Clone()", "stored := m", "TestLog", "reused its buffer"},
		{1, "queue", "offset > end {", "offset >= end {", "TestLog", "has caught up does it"},
		{1, "queue", "int32(crc32.ChecksumIEEE(key) % uint32(partitions))",
			"int32(crc32.ChecksumIEEE(key)) % partitions", "TestPartitioners", "hash be negative"},
		{
			1, "queue", "case <-changed:", "case <-c.broker.Changed():\n_ = changed", "TestClientsDoNot",
			"missed the wakeup",
		},

		{2, "wire", "io.ReadFull(r, payload)", "r.Read(payload)", "TestFraming", "byte stream"},
		{2, "wire", "size < 0 || size > MaxFrameBytes", "size < 0", "TestFraming", "exhaust the broker's memory"},
		{2, "wire", "if count >= 0 {", "if count > 0 {", "TestDecoding", "null array"},
		{2, "wire", "\t\tc.disconnect()\n", "", "TestConn", "broke the next call"},
		{2, "wire", "defer wg.Wait()", "", "TestServerWaits", "returned during a request"},
		{2, "api", "req.Acks == 0", "false", "TestHandlersProduce", "desynchronize"},
		{2, "batch", "io.LimitReader(r, MaxDecompressedBytes+1)", "r", "TestDecompression", "runs out of memory"},
		{2, "client", "messages[0].Offset < offset", "false", "TestClientsSkip", "processed twice"},

		{3, "disklog", "position := s.index.Lookup(offset)", "var position int64", "TestLogLocate", "use the index"},
		{
			3, "disklog", "size > 0 && size+h.Size > maxBytes", "size+h.Size > maxBytes", "TestLogLocate",
			"stuck forever",
		},
		{3, "disklog", "if active && errors.Is", "if errors.Is", "TestRecoveryKeeps", "destroys acknowledged messages"},
		{3, "disklog", "h.BaseOffset != s.end", "false", "TestRecoveryTruncates", "exactly the valid batches"},
		{3, "disklog", "max(s.maxTimestamp, h.MaxTimestamp)", "h.MaxTimestamp", "TestRetention", "unexpired message"},

		{4, "placement", "shift := p / n", "shift := 0", "TestPlace", "spread over all the others"},
		{4, "placement", "slices.Clone(replicas)", "replicas", "TestReassign", "modified its input"},
		{4, "placement", " && !slices.Contains(replicas, to)", "", "TestReassign", "destroys several copies"},
		{4, "placement", "return steps", "slices.Reverse(steps)\nreturn steps", "TestPlan", "lose the only copy"},

		{5, "group", "generation != g.generation", "false", "TestGroupFences", "stale member would overwrite"},
		{
			5, "group", "m.join != nil || m.sync != nil", "m.sync != nil", "TestGroupRebalanceTimeout",
			"cannot send heartbeats",
		},
		{5, "group", "b.Messages[len(b.Messages)-1].Offset + 1", "b.Messages[len(b.Messages)-1].Offset",
			"TestConsumerResumes", "Commit the next offset"},
		{5, "group", "c.assigned[c.turn%len(c.assigned)]", "c.assigned[len(c.assigned)-1]", "TestConsumerServes",
			"starves the others"},
		{5, "group", "if g.state != PreparingRebalance {", "if true {", "TestGroupJoinDoes", "delay the rebalance"},
		{5, "group", "ctx, b.Membership,", "ctx, c.session.Membership,", "TestConsumerStale", "old generation"},

		{6, "perf", "b.flushes == flushes", "b.flushes >= flushes", "TestBatcher", "linger after its first message"},
		{6, "perf", "base, err := b.send(b.messages)", "go b.send(b.messages)\nbase, err := int64(0), error(nil)",
			"TestBatcherKeepsOrder", "overtook a slow one"},
		{6, "perf", "io.CopyN(w, region.File, region.Size)", "io.CopyN(w, io.MultiReader(region.File), region.Size)",
			"TestZeroCopy", "through user space"},
		{6, "perf", "buffer.Reset()", "", "TestPoolOfBuffers", "data of another"},

		{7, "ops", `err = errors.New("unknown key")`, "", "TestConfig", "is in effect"},
		{
			7, "ops", "d.Seconds() <= bound", "d.Seconds() <= bound && d.Seconds() > bound/10", "TestMetrics",
			"cumulative",
		},
		{7, "ops", "!known || current.committed != s.Committed", "!known", "TestLag", "slow consumer is not stuck"},
		{7, "ops", "html/template\"\n\t\"io", "text/template\"\n\t\"io", "TestHTTPStatusPage", "run scripts"},

		{8, "cluster", "maps.Copy(next.Brokers, im.Brokers)", "if im.Brokers != nil {\nnext.Brokers = im.Brokers\n}",
			"TestImage", "handlers are reading"},
		{8, "cluster", " || im.Brokers[id].Epoch != epoch", "", "TestControllerSessions", "delayed heartbeat"},
		{8, "cluster", "c.lastContact[id]; !known", "c.lastContact[id]; !known && false", "TestControllerTakeover",
			"fence the whole cluster"},
		{8, "cluster", "image.Version >= a.epoch", "true", "TestAgent", "before its registration"},

		{9, "replica", "isr = slices.DeleteFunc(slices.Clone(p.ISR)",
			"if !slices.ContainsFunc(p.ISR, alive) {\np.ISR = p.Replicas\n}\nisr = slices.DeleteFunc(slices.Clone(p.ISR)",
			"TestControllerElect", "Only the ISR has all"},
		{9, "replica", " || slices.Contains(r.proposed, id)", "", "TestReplicaISR", "may already have added"},
		{9, "replica", "max(r.highWatermark, r.epochStart)", "r.highWatermark", "TestReplicaNewLeader", "may be stale"},
		{9, "replica", " || end.Offset < req.Offset", "", "TestReplicaDivergence", "old leader must truncate"},
		{9, "replica", "min(own.Offset, resp.Diverging.Offset)", "max(own.Offset, resp.Diverging.Offset)",
			"TestReplicaDivergenceAcross", "Both ends"},
		{9, "replica", "if end.Epoch != req.LastEpoch",
			"f.logEnd = req.Offset\nr.advanceHighWatermark()\nif end.Epoch != req.LastEpoch",
			"TestReplicaDiverged", "acknowledged with one copy"},
		{9, "replica", "r.followers = map[int32]*follower{}",
			"if newEpoch = r.followers == nil; newEpoch {\nr.followers = map[int32]*follower{}\n}",
			"TestReplicaHighWatermarkAfter", "earlier leader epoch is void"},
		{9, "replica", "p.Version <= r.state.Version", "p.Version == r.state.Version",
			"TestReplicaHighWatermarkAfter", "follow a deposed leader"},
		{9, "replica", "min(resp.HighWatermark, r.LogEnd())", "resp.HighWatermark",
			"TestReplicaHighWatermarkOf", "this replica lacks"},
		{9, "replica", "alive(id) && f.logEnd", "f.logEnd", "TestReplicaISR", "not add a fenced broker"},
		{9, "replica", "p.Version++\n\treturn",
			"if slices.Equal(p.ISR, im.Partitions[p.TopicPartition].ISR) {\nreturn nil, nil\n}\np.Version++\nreturn",
			"TestControllerAlterISR", "new Version ends the proposal"},

		{10, "coord", "token < s.highest", "false", "TestLockFences", "paused holder overwrote"},
		{10, "coord", "if c.Owner == l.holder {", "if true {", "TestLockFences", "released the lease of the new one"},
		{10, "coord", "maps.Copy(settings, w.Current())", "maps.Copy(settings, w.Current())\nsettings = w.Current()",
			"TestConfig", "tombstone restores"},
		{10, "coord", "return c.target, nil", "return c.source, nil", "TestMirrorCopy", "skip or repeat"},
		{10, "coord", "m.Target.Append(ctx, message)",
			"m.Target.Append(ctx, queue.Message{Value: message.Value, Headers: message.Headers})",
			"TestMirrorCopiesWhole", "original key"},
		{10, "coord", "slices.Backward(message.Headers)", "slices.All(message.Headers)", "TestMirrorCopiesWhole",
			"last header"},
	}
}
