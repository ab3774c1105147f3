package main

import "slices"

// mistake is a handwritten mutant: the body of a function with some of its text replaced.
type mistake struct {
	function string
	name     string
	edits    []string // pairs of a text that occurs once in the body, and its replacement
}

// mistakes returns the mistakes that no operator generates. Many are the "tempting mistake" of a task's text.
func mistakes() []mistake {
	return slices.Concat(
		mistakesOfStage1(), mistakesOfStage2(), mistakesOfStage3(), mistakesOfStage4(), mistakesOfStage5(),
		mistakesOfStage6(), mistakesOfStage7(), mistakesOfStage8(), mistakesOfStage9(), mistakesOfStage10(),
	)
}

func mistakesOfStage1() []mistake {
	return []mistake{
		{"queue.MemoryLog.Append", "returns the offset after the batch", []string{
			"return base, nil", "return base + int64(len(messages)), nil",
		}},
		{"queue.MemoryLog.Append", "replaces the log", []string{
			"base := int64(len(l.messages))", "l.messages = nil; var base int64",
		}},
		{"queue.MemoryLog.Append", "stores nil as empty", []string{
			"stored := m.Clone()", "stored := m.Clone(); stored.Key = append([]byte{}, m.Key...)",
		}},
		{"queue.MemoryLog.Append", "stores empty as nil", []string{
			"stored := m.Clone()", "stored := m.Clone(); stored.Value = append([]byte(nil), m.Value...)",
		}},
		{"queue.MemoryLog.Append", "drops the timestamp", []string{
			"stored := m.Clone()", "stored := m.Clone(); stored.Timestamp = 0",
		}},
		{"queue.MemoryLog.Append", "drops the leader epoch", []string{
			"stored := m.Clone()", "stored := m.Clone(); stored.LeaderEpoch = 0",
		}},
		{"queue.RoundRobin.Partition", "keeps the next partition", []string{
			"(r.calls.Add(1) - 1) % uint64(partitions)",
			`func() uint64 {
				turn := mutant.Semaphore(r); turn <- true; defer func() { <-turn }()
				return r.calls.Swap((r.calls.Load() + 1) % uint64(partitions))
			}()`,
		}},
		{"queue.MemoryLog.Read", "adds the limit first", []string{
			"offset + min(int64(limit), end-offset)", "min(offset+int64(limit), end)",
		}},
		{"queue.KeyHash.Partition", "uses a signed hash", []string{
			"(key) % uint32(partitions))", "(key)) % partitions",
		}},
		{"queue.KeyHash.Partition", "seeds the hash per process", []string{
			"crc32.ChecksumIEEE(key)", "(crc32.ChecksumIEEE(key) + mutant.Seed)",
		}},
		{"queue.KeyHash.Partition", "rotates empty keys", []string{"key == nil", "len(key) == 0"}},
		{"queue.KeyHash.Partition", "shares the hash's state", []string{
			"return int32(crc32.ChecksumIEEE(key) %",
			`h.keyless.calls.Store(uint64(crc32.ChecksumIEEE(key)))
			if string(key) < "customer" { mutant.Yield() }
			return int32(uint32(h.keyless.calls.Load()) %`,
		}},
		{"queue.Broker.CreateTopic", "checks before locking", []string{
			"b.mu.Lock()", "_, exists := b.Topics()[name]; mutant.Yield(); b.mu.Lock()",
			"_, exists := b.topics[name]; exists", "exists",
		}},
		{"queue.Broker.CreateTopic", "leaves a partial topic", []string{
			"logs = append(logs, log)", "logs = append(logs, log); b.topics[name] = logs",
		}},
		{"queue.Broker.CreateTopic", "opens a log before checking", []string{
			"b.mu.Lock()", "b.mu.Lock(); b.openLog(TopicPartition{Topic: name})",
		}},
		{"queue.Broker.CreateTopic", "validates only a new topic", []string{
			"ValidateTopic(name, partitions); err != nil",
			"ValidateTopic(name, partitions); err != nil && b.Topics()[name] == 0",
		}},
		{"queue.Broker.CreateTopic", "hides the error of openLog", []string{
			"Partition: p})", "Partition: p}); if err != nil { return ErrInvalidTopic }",
		}},
		{"queue.localProducer.Send", "bypasses Broker.Append", []string{
			"offset, err := p.broker.Append(tp, ", "log, _ := p.broker.Log(tp); offset, err := log.Append(",
		}},
		{"queue.localProducer.Send", "always hashes the key", []string{
			"p.partitioner.Partition(", "new(KeyHash).Partition(",
		}},
		{"queue.localConsumer.Poll", "subscribes after reading", []string{
			"changed := c.broker.Changed()", "",
			"<-changed", "<-c.broker.Changed()",
		}},
		{"queue.localConsumer.Poll", "advances by the limit", []string{"+= int64(len(messages))", "+= int64(limit)"}},
		{"queue.localConsumer.Poll", "starts over after an error", []string{
			"return messages, err", "if err != nil { c.position = 0 }; return messages, err",
		}},
		{"queue.localConsumer.Poll", "waits only once", []string{
			"case <-changed:",
			"case <-changed: if m, err := c.broker.Read(c.tp, c.position, 1); len(m) == 0 { return nil, err }",
		}},
	}
}

func mistakesOfStage2() []mistake {
	return []mistake{
		{"wire.ReadFrame", "reads once", []string{"io.ReadFull(r, payload)", "r.Read(payload)"}},
		{"wire.ReadFrame", "hides read errors", []string{"errors.Is(err, io.EOF)", "err != nil"}},
		{"wire.ReadFrame", "allocates before checking", []string{
			"payload := make([]byte, size)", "",
			"if size < 0", "payload := make([]byte, min(max(0, size), 2*MaxFrameBytes)); if size < 0",
		}},
		{"wire.WriteFrame", "skips an empty payload", []string{
			"frame :=", "if len(payload) == 0 { return nil }; frame :=",
		}},
		{"wire.ParseHeader", "accepts any negative length", []string{"length != -1", "length >= 0"}},
		{"wire.ParseMetadataRequest", "trusts the count", []string{
			"[]kmsg.MetadataRequestTopic{}", "make([]kmsg.MetadataRequestTopic, 0, count)",
		}},
		{"wire.ParseMetadataRequest", "takes only 1 for true", []string{"[0] != 0", "[0] == 1"}},
		{"wire.ParseMetadataRequest", "rejects further bytes", []string{
			"return req, d.err", "if len(d.data) > 0 { return nil, ErrMalformed }; return req, d.err",
		}},
		{"wire.Serve", "serves one connection at a time", []string{
			"wg.Go(func() {", "func(f func()) { f() }(func() {",
		}},
		{"wire.Serve", "cancels no request when Accept fails", []string{
			"ctx, cancel :=", "parent := ctx; ctx, cancel :=",
			"serveConn(ctx,", "serveConn(parent,",
		}},
		{"wire.serveConn", "never cancels requests", []string{"dispatch(ctx,", "dispatch(context.WithoutCancel(ctx),"}},
		{"wire.serveConn", "handles requests concurrently", []string{
			"reply, err := dispatch(ctx, payload)",
			`go func() {
				reply, err := dispatch(ctx, payload)
				if err != nil { conn.Close() } else if reply != nil { reply.WriteTo(conn) }
			}()
			var reply io.WriterTo`,
		}},
		{"wire.serveConn", "closes after a nil reply", []string{"continue", "return nil"}},
		{"wire.Conn.exchange", "honors only a deadline", []string{
			"func() { conn.Close() }", "func() { if ctx.Err() == context.DeadlineExceeded { conn.Close() } }",
		}},
		{"wire.Conn.exchange", "interrupts only a read", []string{"conn.Close()", "conn.(*net.TCPConn).CloseRead()"}},
		{"wire.Conn.RoundTrip", "resends", []string{
			"resp, err := c.exchange(ctx, req)",
			"resp, err := c.exchange(ctx, req); if err != nil { c.disconnect(); resp, err = c.exchange(ctx, req) }",
		}},
		{"api.Handlers.produce", "fails the whole request", []string{
			"entry.BaseOffset = base", "entry.BaseOffset = base; if err != nil { return nil, err }",
		}},
		{"api.Handlers.produce", "drops acks=0", []string{
			"resp := kmsg", "if req.Acks == 0 { return nil, nil }; resp := kmsg",
		}},
		{"api.Handlers.produce", "handles only the first topic", []string{"range req.Topics", "range req.Topics[:1]"}},
		{"api.Handlers.produce", "omits the defaults", []string{
			"kmsg.NewProduceResponseTopicPartition()", "kmsg.ProduceResponseTopicPartition{}",
		}},
		{"api.Handlers.fetch", "restarts the timer", []string{
			"timeout := time.After(", "maxWait := (",
			"<-timeout", "<-time.After(maxWait)",
		}},
		{"api.Handlers.fetch", "subscribes after reading", []string{
			"changed := h.Partitions.Changed()", "",
			"<-changed", "<-h.Partitions.Changed()",
		}},
		{"api.Handlers.fetch", "responds with nil after the wait", []string{
			"case <-timeout:", "case <-timeout: return nil, nil",
		}},
		{"api.Handlers.fetch", "takes zero for no limit", []string{
			"for {", "if req.MaxWaitMillis == 0 { timeout = nil }; for {",
		}},
		{"client.Client.Produce", "resends", []string{
			"if err != nil {",
			`if err != nil { resp, err = c.RoundTrip(ctx, ProduceRequest(tp, batch.Encode(0, messages))) }
			if err != nil {`,
		}},
		{"client.Client.Produce", "checks only the topics", []string{
			"for _, p := range t.Partitions {", "if p := t.Partitions[0]; true {",
		}},
		{"client.producer.Send", "always hashes the key", []string{
			"p.partitioner.Partition(", "new(queue.KeyHash).Partition(",
		}},
		{"client.consumer.Poll", "advances before the limit", []string{
			"messages = messages[:min(limit, len(messages))]", "",
			"return messages, nil", "return messages[:min(limit, len(messages))], nil",
		}},
		{"client.consumer.Poll", "returns one message", []string{"min(limit, len(messages))", "1"}},
	}
}

func mistakesOfStage3() []mistake {
	return []mistake{
		{"disklog.Index.Lookup", "returns the next entry", []string{
			"Offset > offset", "Offset >= offset",
			"if after == 0 {", "if after++; after > len(x) {",
		}},
		{"disklog.Open", "creates no parents", []string{
			"os.MkdirAll(dir, 0o755); err != nil", "os.Mkdir(dir, 0o755); err != nil && !os.IsExist(err)",
		}},
		{"disklog.Open", "accepts overlapping segments", []string{"l.active().end != base", "l.active().end < base"}},
		{"disklog.Open", "reports every error as corruption", []string{
			"return nil, errors.Join(err, l.Close())\n\t\t}",
			"return nil, errors.Join(queue.ErrCorruptMessage, l.Close())\n\t\t}",
		}},
		{"disklog.Open", "truncates before checking", []string{
			"l := &Log{dir: dir, config: config}",
			`l := &Log{dir: dir, config: config}
			if s, err := openSegment(dir, bases[len(bases)-1], config, true); err == nil { s.file.Close() }`,
		}},
		{"disklog.openSegment", "trusts the first batch", []string{
			"h.BaseOffset != s.end", "s.size > 0 && h.BaseOffset != s.end",
		}},
		{"disklog.Log.Offsets", "takes the LEO from the last batch", []string{
			"return l.segments[0].base,",
			"if l.active().size == 0 { return l.segments[0].base, 0 }; return l.segments[0].base,",
		}},
		{"disklog.Log.roll", "indexes the first batch", []string{
			"l.segments = append(", "s.index = Index{{Offset: s.base + 1}}; l.segments = append(",
		}},
		{"disklog.Log.Locate", "takes 0 for the start", []string{"offset < l.segments[0].base", "offset < 0"}},
		{"disklog.Log.Append", "overwrites a reopened log", []string{"WriteAt(data, s.size)", "Write(data)"}},
		{"disklog.Log.Append", "returns the offset after the batch", []string{
			"s.track(h, l.config)", "s.track(h, l.config); base = s.end",
		}},
		{"disklog.Log.Append", "returns the offset in the segment", []string{
			"s.track(h, l.config)", "s.track(h, l.config); base -= s.base",
		}},
		{"disklog.Log.Append", "rolls only when full", []string{"s.size+h.Size > l.config", "s.size >= l.config"}},
		{"disklog.Log.Append", "locks after reading the LEO", []string{
			"l.mu.Lock()", "_, base := l.Offsets(); mutant.Yield(); l.mu.Lock()",
			"base := l.active().end", "",
		}},
		{"disklog.Log.DeleteOldSegments", "skips unexpired segments", []string{
			"break",
			`l.segments = l.segments[1:]
			defer func() { l.segments = append([]*segment{s}, l.segments...) }()
			continue`,
		}},
		{"disklog.Log.DeleteOldSegments", "ignores the size if it has an age", []string{
			"excess := ", "excess := retention.MaxAge == 0 && ",
		}},
		{"disklog.segment.remove", "needs the index file", []string{"os.RemoveAll(", "os.Remove("}},
		{"disklog.Log.Truncate", "keeps the index", []string{
			"l.segments[len(l.segments)-1] = reopened",
			"reopened.index = s.index; l.segments[len(l.segments)-1] = reopened",
		}},
		{"disklog.Log.Truncate", "keeps the largest timestamp", []string{
			"l.segments[len(l.segments)-1] = reopened",
			"reopened.maxTimestamp = s.maxTimestamp; l.segments[len(l.segments)-1] = reopened",
		}},
		{"disklog.Log.Truncate", "keeps the index files", []string{
			"l.active().remove()", "l.active().file.Close(), os.Remove(l.active().file.Name())",
		}},
		{"disklog.Log.Truncate", "deletes an emptied segment", []string{
			"l.active().base > offset", "len(l.segments) > 1 && l.active().base >= offset",
		}},
		{"disklog.Log.Truncate", "deletes the oldest first", []string{
			"for l.active().base > offset {",
			`for i := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].base > offset });
				i < len(l.segments); l.segments = append(l.segments[:i], l.segments[i+1:]...) {
				if err := l.segments[i].remove(); err != nil { return err }
			}
			for l.active().base > offset {`,
		}},
	}
}

func mistakesOfStage4() []mistake {
	return []mistake{
		{"placement.Place", "always uses the same followers", []string{"shift := p / n", "shift := 0"}},
		{"placement.Place", "takes the brokers in map order", []string{
			"n := len(brokers)", "brokers = mutant.InMapOrder(brokers); n := len(brokers)",
		}},
		{"placement.Place", "rotates only a single follower", []string{
			"shift := p / n", "shift := p / n; if replicas > 2 { shift = 0 }",
		}},
		{"placement.Reassign", "places everything again", []string{
			"return target, nil", "return Place(brokers, len(current), len(current[0]))",
		}},
		{"placement.Reassign", "takes the brokers in map order", []string{
			"load := ", "brokers = mutant.InMapOrder(brokers); load := ",
		}},
		{"placement.Reassign", "sorts its argument", []string{"load := ", "slices.Sort(brokers); load := "}},
		{"placement.Reassign", "shares unchanged rows", []string{
			"return target, nil",
			`for p := range target { if slices.Equal(target[p], current[p]) { target[p] = current[p] } }
			return target, nil`,
		}},
		{"placement.Reassign", "counts the first partition's replicas", []string{
			"len(replicas) > len(brokers)", "len(current[0]) > len(brokers)",
		}},
		{"placement.Plan", "removes first", []string{"return steps", "slices.Reverse(steps); return steps"}},
		{"placement.Plan", "adds in map order", []string{
			"range without(target[p], current[p])", "range mutant.InMapOrder(without(target[p], current[p]))",
		}},
		{"placement.Plan", "sorts its argument", []string{
			"for p := range current {", "for p := range current { slices.Sort(current[p])",
		}},
		{"placement.Modulo", "uses a signed hash", []string{
			"Hash(key)%uint64(len(brokers))", "int(Hash(key))%len(brokers)",
		}},
		{"placement.NewRing", "names points by index", []string{
			"for _, id := range", "for i, id := range",
			"Sprint(id,", "Sprint(i,",
		}},
		{"placement.NewRing", "omits the separator", []string{`Sprint(id, "#", v)`, `Sprintf("%d%d", id, v)`}},
		{"placement.NewRing", "sorts its argument", []string{"r := &Ring{}", "r := &Ring{}; slices.Sort(brokers)"}},
		{"placement.NewRing", "ignores virtualNodes", []string{"range virtualNodes", "range 200"}},
		{"placement.Ring.Owner", "does not wrap around", []string{"i%len(r.points)", "min(i, len(r.points)-1)"}},
	}
}

func mistakesOfStage5() []mistake {
	return []mistake{
		{"group.AssignRange", "gives the remainder to the last", []string{
			"int32(i) < partitions%int32(len(members))", "i == len(members)-1",
			"count++", "count = partitions - next",
		}},
		{"group.AssignRange", "sorts its argument", []string{"var next int32", "var next int32; slices.Sort(members)"}},
		{"group.Group.Join", "moves the deadline", []string{
			"g.rebalance(now)", "if g.state == PreparingRebalance { g.enterPhase(now, g.state) }; g.rebalance(now)",
		}},
		{"group.Group.Join", "keeps the old request", []string{
			"m.JoinRequest = req", `if m.MemberID == "" { m.JoinRequest = req }`,
		}},
		{"group.Group.Join", "keeps the old subscription", []string{
			"m.JoinRequest = req",
			`if len(m.Protocols) > 0 && m.Protocols[0].Name == req.Protocols[0].Name { req.Protocols = m.Protocols }
			m.JoinRequest = req`,
		}},
		{"group.Group.Join", "makes the last to join the leader", []string{
			"g.rebalance(now)",
			`if !slices.ContainsFunc(g.members, func(m *member) bool { return m.join == nil }) {
				i := slices.Index(g.members, m); g.members[0], g.members[i] = m, g.members[0]
			}
			g.rebalance(now)`,
		}},
		{"group.Group.Join", "ends a waiting Join before validating", []string{
			"if _, ok :=", "if m != nil { m.failWaiting(now, queue.ErrRebalanceInProgress) }; if _, ok :=",
		}},
		{"group.Group.rebalance", "follows the newest member's preference", []string{
			"g.commonProtocol(leader.JoinRequest)", "g.commonProtocol(g.members[len(g.members)-1].JoinRequest)",
		}},
		{"group.Group.rebalance", "repeats the leader's subscription", []string{
			"m.Protocols[m.protocolIndex(protocol)]", "leader.Protocols[leader.protocolIndex(protocol)]",
		}},
		{"group.Group.Sync", "stores only for waiting members", []string{
			"m.assignment = assignments[m.MemberID]", "if m.sync != nil { m.assignment = assignments[m.MemberID] }",
		}},
		{"group.Group.Sync", "renews only with a response", []string{
			"if err := g.Heartbeat(now,",
			`contact := now; if m := g.member(id); m != nil { contact = m.lastContact }
			if err := g.Heartbeat(contact,`,
		}},
		{"group.Group.Heartbeat", "renews only outside a rebalance", []string{
			"g.member(id).lastContact = now", "if g.state != PreparingRebalance { g.member(id).lastContact = now }",
		}},
		{"group.Group.Heartbeat", "reports a rebalance before the generation", []string{
			"g.checkMember(id, generation); err != nil",
			"g.checkMember(id, generation); err != nil && (g.member(id) == nil || g.state != PreparingRebalance)",
		}},
		{"group.Group.Heartbeat", "renews only in a rebalance", []string{
			"g.member(id).lastContact = now", "if g.state != Stable { g.member(id).lastContact = now }",
		}},
		{"group.Group.remove", "never completes a rebalance", []string{
			"g.rebalance(now)", "if len(remaining) == 0 || g.state != PreparingRebalance { g.rebalance(now) }",
		}},
		{"group.Group.Tick", "expires waiting members", []string{
			"!waiting && (overdue ||", "((overdue && !waiting) ||",
		}},
		{"group.Group.Tick", "expires at the deadline", []string{"now.After(g.deadline)", "!now.Before(g.deadline)"}},
		{"group.Group.Tick", "removes one member at a time", []string{
			"g.remove(now, func(m *member) bool {",
			"for _, one := range g.members { g.remove(now, func(m *member) bool {",
			"!waiting && (overdue", "m == one && !waiting && (overdue && now.After(g.deadline)",
			"\n\t})", "\n\t}) }",
		}},
		{"group.Group.CheckCommit", "rejects in every rebalance", []string{
			"g.state == CompletingRebalance", "g.state != Stable",
		}},
		{"group.Group.CheckCommit", "renews the session", []string{
			"g.checkMember(id, generation); err != nil",
			"g.Heartbeat(time.Now(), id, generation); err != nil && err != queue.ErrRebalanceInProgress",
		}},
		{"group.Group.CheckCommit", "accepts a later generation", []string{
			"g.checkMember(id, generation)", "g.checkMember(id, min(generation, g.generation))",
		}},
		{"group.OffsetStore.Commit", "keeps the caller's map", []string{
			"s.apply(record)", "if s.groups[group] == nil { s.groups[group] = offsets }; s.apply(record)",
		}},
		{"group.OpenOffsetStore", "keeps the incomplete record", []string{
			"return s, s.file.Truncate(s.size)", "s.size = int64(len(data)); return s, nil",
		}},
		{"group.Consumer.Ack", "uses the current membership", []string{"b.Membership", "c.session.Membership"}},
		{"group.Consumer.Ack", "retries", []string{
			"return c.session",
			`if c.session.Commit(ctx, b.Membership, map[int32]int64{b.Partition: next}) == nil { return nil }
			return c.session`,
		}},
		{"group.Consumer.Poll", "returns one message", []string{"min(limit, len(messages))", "1"}},
	}
}

func mistakesOfStage6() []mistake {
	return []mistake{
		{"perf.Batcher.flush", "stops after a failure", []string{
			"b.flushes++", "b.flushes++; if err != nil { b.closed = true }",
		}},
		{"perf.Batcher.Add", "lingers after the last message", []string{
			"len(b.messages) == 1", "n := len(b.messages); n > 0",
			"b.flushes == flushes", "b.flushes == flushes && len(b.messages) == n",
		}},
		{"perf.Compress", "closes too late", []string{"err = errors.Join(err, w.Close())", "defer w.Close()"}},
		{"perf.Compress", "accepts None", []string{"default:", "case batch.None: return data, nil; default:"}},
		{"perf.Compress", "reuses its buffer", []string{"EncodeAll(data, nil)", "EncodeAll(data, mutant.Buffer[:0])"}},
		{"perf.SendRegion", "uses a SectionReader", []string{
			"io.CopyN(w, region.File, region.Size)",
			"io.Copy(w, io.NewSectionReader(region.File, region.Position, region.Size))",
		}},
		{"perf.SendRegion", "reports only a short file", []string{
			"_, err := io.CopyN(w, region.File, region.Size)",
			"_, err := io.CopyN(w, region.File, region.Size); if err != io.EOF { err = nil }",
		}},
		{"perf.ConnPool.RoundTrip", "takes turns", []string{
			"defer func() { p.idle <- conn }()",
			`p.idle <- conn
			busy := mutant.Semaphore(conn)
			select { case busy <- true: defer func() { <-busy }(); case <-ctx.Done(): return nil, ctx.Err() }`,
		}},
		{"perf.ConnPool.RoundTrip", "never cancels a request", []string{
			"conn.RoundTrip(ctx,", "conn.RoundTrip(context.WithoutCancel(ctx),",
		}},
		{"perf.BufferPool.Get", "leaves the buffer in the pool", []string{
			"return buffer", "if buffer.Cap() < 5000 { p.pool.Put(buffer) }; return buffer",
		}},
		{"perf.BufferPool.Put", "tests the length", []string{"buffer.Cap()", "buffer.Len()"}},
	}
}

func mistakesOfStage7() []mistake {
	return []mistake{
		{"ops.LoadConfig", "keeps the first of a repeated key", []string{
			`key, value, _ := strings.Cut(line, "=")`,
			`key, value, _ := strings.Cut(line, "=")
			if strings.Index(properties, key) < strings.Index(properties, line) { continue }`,
		}},
		{"ops.LoadConfig", "validates only the last value", []string{
			"strings.TrimSpace(value)); err != nil",
			"strings.TrimSpace(value)); err != nil && strings.Count(properties, key) == 1",
		}},
		{"ops.LoadConfig", "skips an empty value", []string{
			"line[0] == '#'", "line[0] == '#' || line[len(line)-1] == '='",
		}},
		{"ops.Series", "quotes like Go", []string{
			"escaper.Replace(labels[label])", "escaper.Replace(strings.ReplaceAll(labels[label], \"\\t\", \"\\\\t\"))",
		}},
		{"ops.Series", "writes braces for empty labels", []string{"len(labels) == 0", "labels == nil"}},
		{"ops.Series", "sorts the pairs", []string{`return name + "{"`, `slices.Sort(pairs); return name + "{"`}},
		{"ops.Metrics.Observe", "clones nil labels", []string{"bucket := Labels{}", "bucket := maps.Clone(labels)"}},
		{"ops.Instrument", "labels the client ID", []string{
			`Labels{"api": name}`, `Labels{"api": name, "clientId": h.ClientID}`,
		}},
		{"ops.Instrument", "logs a failure twice", []string{"} else {", "}; {"}},
		{"ops.Instrument", "omits the client of a failure", []string{`"clientId", h.ClientID, "error"`, `"error"`}},
		{"ops.LagTracker.Update", "counts idle time", []string{
			"if p.Lag > 0 {", "{",
			"p.Stuck = ", "p.Stuck = p.Lag > 0 && ",
		}},
		{"ops.LagTracker.Update", "remembers omitted entries", []string{
			"t.waiting = waiting", "if len(samples) > 0 { t.waiting = waiting }",
		}},
		{"ops.LagTracker.Update", "restarts only after progress", []string{
			"current.committed != s.Committed", "current.committed < s.Committed",
		}},
		{"ops.LagTracker.Update", "keeps the timer without lag", []string{
			"all = append(all, p)",
			`if old, known := t.waiting[s.GroupPartition]; known && p.Lag == 0 { waiting[s.GroupPartition] = old }
			all = append(all, p)`,
		}},
		{"ops.LagTracker.Update", "has one timer for a group", []string{
			"t.waiting[s.GroupPartition]", "t.waiting[GroupPartition{Group: s.Group}]",
			"\twaiting[s.GroupPartition]", "\twaiting[GroupPartition{Group: s.Group}]",
		}},
		{"ops.HealthHandler", "runs the probes in turn", []string{"go func() {", "func() {"}},
		{"ops.HealthHandler", "never cancels a probe", []string{"probe(ctx)", "probe(r.Context())"}},
		{"ops.HealthHandler", "has a timeout for each probe", []string{
			"case <-ctx.Done():", "case <-time.After(timeout):",
		}},
		{"ops.HealthHandler", "fails without probes", []string{
			"len(failures) == 0", "len(failures) == 0 && len(probes) > 0",
		}},
		{"ops.WriteStatus", "does not escape", []string{
			"return statusPage.Execute(w, progress)",
			`_, err := fmt.Fprintln(w)
			for _, p := range progress { fmt.Fprintln(w, p.Group, p.Topic, p.Partition, p.Lag) }
			return err`,
		}},
		{"ops.WriteStatus", "never marks a stuck group", []string{
			"return statusPage", "for i := range progress { progress[i].Stuck = false }; return statusPage",
		}},
		{"ops.WriteStatus", "shows only the first entry", []string{"Execute(w, progress)", "Execute(w, progress[:1])"}},
		{"ops.ManageHandler", "reads the query", []string{`r.FormValue("argument")`, `r.URL.Query().Get("argument")`}},
		{"ops.ManageHandler", "drops the request's context", []string{"r.Context()", "context.Background()"}},
		{"ops.ManageHandler", "finds the action first", []string{
			"r.Method != http.MethodPost", `r.Method != http.MethodPost && actions[r.FormValue("action")].Run != nil`,
		}},
		{"ops.ResetOffset", "joins the group", []string{
			"return s.Commit(ctx, group.NoMembership,", "s.Join(ctx); return s.Commit(ctx, s.Membership,",
		}},
		{"ops.ResetOffset", "takes 0 for the start", []string{"offset < start", "offset < 0"}},
	}
}

func mistakesOfStage8() []mistake {
	return []mistake{
		{"cluster.Image.Apply", "shares the brokers", []string{
			"maps.Copy(next.Brokers, im.Brokers)", "if im.Brokers != nil { next.Brokers = im.Brokers }",
		}},
		{"cluster.Image.Apply", "shares the partitions", []string{
			"maps.Copy(next.Partitions, im.Partitions)", "if im.Partitions != nil { next.Partitions = im.Partitions }",
		}},
		{"cluster.Image.Describe", "lists partitions in map order", []string{
			"for tp, p := range im.Partitions {",
			"next := map[string]int{}; for tp, p := range im.Partitions { next[tp.Topic]++",
			"[tp.Partition]", "[next[tp.Topic]-1]",
		}},
		{"cluster.Image.Describe", "omits partitions without a leader", []string{
			"for tp, p := range im.Partitions {",
			"for tp, p := range im.Partitions { if p.Leader == api.NoLeader { continue }",
		}},
		{"cluster.Image.Elections", "compares the size of the ISR", []string{
			"slices.Equal(isr, p.ISR)", "len(isr) == len(p.ISR)",
		}},
		{"cluster.Image.Elections", "updates the image", []string{
			"p.Version++", "p.Version++; if leader == api.NoLeader { im.Partitions[p.TopicPartition] = p }",
		}},
		{"cluster.Image.Coordinator", "hashes over the brokers", []string{
			"return im.Brokers[p.Leader], nil", "return im.Brokers[1+int32(len(group)%len(im.Brokers))], nil",
		}},
		{"cluster.Image.Coordinator", "returns only the ID", []string{"im.Brokers[p.Leader]", "Broker{ID: p.Leader}"}},
		{"cluster.Controller.CreateTopic", "commits each partition separately", []string{
			"return records, err",
			"for i := range records { c.log.Append(ctx, im.Version+i, records[i:i+1]) }; return nil, err",
		}},
		{"cluster.Controller.CreateTopic", "takes the brokers in map order", []string{
			"slices.Sorted(", "slices.Collect(",
		}},
		{"cluster.Controller.CreateTopic", "starts at epoch 1", []string{
			"Leader: ids[0]", "Leader: ids[0], LeaderEpoch: 1",
		}},
		{"cluster.Controller.CreateTopic", "hides that it is not active", []string{
			"return c.Update(", "if !c.log.Active() { return nil }; return c.Update(",
		}},
		{"cluster.Controller.Register", "fences in an Update of its own", []string{
			"err = c.Update(",
			`c.Update(ctx, func(im *Image) ([]Record, error) {
				if !im.Alive(id) { return nil, nil }
				return c.fence(im, id), nil
			})
			err = c.Update(`,
		}},
		{"cluster.Controller.Heartbeat", "renews before checking", []string{
			"if !im.Alive(id)", "c.lastContact[id] = now; if !im.Alive(id)",
		}},
		{"cluster.Controller.Heartbeat", "accepts an unregistered broker", []string{
			"!im.Alive(id)", "im.Brokers[id].Fenced",
		}},
		{"cluster.Controller.fence", "keeps only the ID", []string{"b := im.Brokers[id]", "b := Broker{ID: id}"}},
		{"cluster.Controller.ExpireSessions", "elects after each broker", []string{
			"return c.fence(im, expired...), nil",
			`var records []Record
			for _, id := range expired { records = append(records, c.fence(im.Apply(records...), id)...) }
			return records, nil`,
		}},
		{"cluster.Agent.Sync", "registers after any error", []string{
			"errors.Is(err, queue.ErrStaleBrokerEpoch)", "err != nil",
		}},
		{"cluster.Agent.Sync", "publishes its own field", []string{"a.Publish(image)", "a.Publish(&a.image)"}},
		{"cluster.Agent.Sync", "compares errors with ==", []string{
			"errors.Is(err, queue.ErrStaleBrokerEpoch)", "err == queue.ErrStaleBrokerEpoch",
		}},
		{"cluster.Agent.Sync", "keeps only published records", []string{
			"a.image = *image", "if image.Version >= a.epoch { a.image = *image }",
		}},
		{"cluster.OffsetLog.Load", "stops at the high watermark", []string{
			"if len(messages) == 0 {", "if len(messages) == 0 { break",
		}},
		{"cluster.OffsetLog.Load", "subscribes after reading", []string{
			"changed := l.Partitions.Changed()", "",
			"<-changed", "<-l.Partitions.Changed()",
		}},
		{"cluster.OffsetLog.Load", "drops superseded records", []string{
			"all = append(all, records...)",
			`for _, r := range records {
				if len(all) > 0 && all[0].Group == r.Group && all[0].Partition == r.Partition { all = all[1:] }
				all = append(all, r)
			}`,
		}},
		{"cluster.OffsetLog.Load", "follows the log's end", []string{
			"offset < end; {", "offset < end; _, end = log.Offsets() {",
		}},
	}
}

func mistakesOfStage9() []mistake {
	return []mistake{
		{"replica.Elect", "elects outside the ISR", []string{
			"case len(isr) == 0:",
			"case len(isr) == 0: for _, id := range p.Replicas { if alive(id) { return id, []int32{id} } }",
		}},
		{"replica.Elect", "replaces only a dead leader", []string{
			"case slices.Contains(", "case p.Leader == api.NoLeader || slices.Contains(",
		}},
		{"replica.AlterISR", "omits an unchanged ISR", []string{
			"p.Version++",
			"if slices.Equal(p.ISR, im.Partitions[p.TopicPartition].ISR) { return nil, nil }; p.Version++",
		}},
		{"replica.AlterISR", "accepts a later version", []string{
			"p.Version != proposal.Version", "p.Version > proposal.Version",
		}},
		{"replica.AlterISR", "copies the proposal", []string{"p.ISR = ", "p = proposal; p.ISR = "}},
		{"replica.AlterISR", "sorts the ISR", []string{"p.Version++", "p.Version++; slices.Sort(p.ISR)"}},
		{"replica.AlterISR", "reports an unknown partition as such", []string{
			"if !exists ||", "if !exists { return nil, queue.ErrUnknownTopicOrPartition }; if",
		}},
		{"replica.FindEpochEnd", "returns the requested epoch", []string{
			"Epoch: messages[0].LeaderEpoch", "Epoch: epoch",
		}},
		{"replica.Replica.SetState", "keeps progress across epochs", []string{
			"r.followers = map[int32]*follower{}", "if r.followers == nil { r.followers = map[int32]*follower{} }",
			"(newEpoch || removed)", "(r.followers[id] == nil || removed)",
		}},
		{"replica.Replica.Append", "sets the epoch on a copy", []string{
			"for i := range messages", "for _, m := range messages",
			"messages[i].", "m.",
		}},
		{"replica.Replica.Append", "checks the ISR first", []string{
			"r.state.Leader != r.id", "r.state.Leader != r.id && len(r.state.ISR) >= MinISR",
		}},
		{"replica.Replica.Append", "appends each message", []string{
			"return r.log.Append(messages)",
			"base = r.LogEnd(); for i := range messages { _, err = r.log.Append(messages[i : i+1]) }; return base, err",
		}},
		{"replica.Replica.Committed", "accepts a later epoch", []string{
			"r.state.LeaderEpoch != leaderEpoch", "r.state.LeaderEpoch > leaderEpoch",
		}},
		{"replica.Replica.Read", "rejects an offset above the high watermark", []string{
			"messages, err :=",
			"if offset > r.highWatermark { return nil, queue.ErrOffsetOutOfRange }; messages, err :=",
		}},
		{"replica.Replica.HandleFetch", "accepts a later epoch", []string{
			"req.LeaderEpoch != r.state.LeaderEpoch", "req.LeaderEpoch < r.state.LeaderEpoch",
		}},
		{"replica.Replica.HandleFetch", "notes the time of a diverged fetch", []string{
			"end, err :=", "if req.Offset == r.LogEnd() { f.caughtUp = now }; end, err :=",
		}},
		{"replica.Replica.ApplyFetch", "truncates to the high watermark", []string{
			"min(own.Offset, resp.Diverging.Offset)", "min(own.Offset, r.highWatermark)",
		}},
		{"replica.Replica.ApplyFetch", "merges the batches", []string{
			"range resp.Batches", "range [][]queue.Message{slices.Concat(resp.Batches...)}",
		}},
		{"replica.Replica.ProposeISR", "compares the order", []string{
			"if !changed {", "if !changed && slices.Equal(isr, r.state.ISR) {",
		}},
		{"replica.Replica.ProposeISR", "removes a member that is not alive", []string{
			"(member || mayJoin)", "(member && alive(id) || mayJoin)",
		}},
		{"replica.Replica.ProposeISR", "lets a silent follower join", []string{
			"now.Sub(f.caughtUp) <= MaxLag && (member || mayJoin)",
			"member && now.Sub(f.caughtUp) <= MaxLag || !member && mayJoin",
		}},
		{"replica.Replica.ProposeISR", "never goes below MinISR", []string{
			"if !changed {", "if !changed || len(isr) < MinISR {",
		}},
		{"replica.ExecuteStep", "adds to the ISR", []string{
			"case step.Add:", "case step.Add: p.ISR = append(slices.Clone(p.ISR), step.Broker)",
		}},
		{"replica.ExecuteStep", "counts the removed broker in the ISR", []string{
			"len(isr) < MinISR", "len(p.ISR) <= MinISR",
		}},
	}
}

func mistakesOfStage10() []mistake {
	return []mistake{
		{"coord.Lock.apply", "keeps a lease at its expiry", []string{
			"!c.Now.Before(l.expires)", "c.Now.After(l.expires)",
		}},
		{"coord.Lock.submit", "replays past its claim", []string{"messages[:own+1-l.next]", "messages"}},
		{"coord.Lock.Acquire", "decides before appending", []string{
			"if err := l.submit(ctx, claim{Owner: l.Owner, Now: now, TTL: ttl}); err != nil {",
			`earlier, _ := l.Log.ReadFrom(ctx, 0)
			if err := l.submit(ctx, claim{Owner: l.Owner, Now: now, TTL: ttl}); err != nil {`,
			"l.holder != l.Owner", "len(earlier) > 0 && l.holder != l.Owner",
		}},
		{"coord.FencedStore.Write", "remembers a rejected token", []string{
			"return ErrFenced", "s.highest = token; return ErrFenced",
		}},
		{"coord.FencedStore.Write", "compares before locking", []string{
			"s.mu.Lock()", "s.mu.Lock(); stale := token < s.highest; s.mu.Unlock(); mutant.Yield(); s.mu.Lock()",
			"if token < s.highest {", "if stale {",
		}},
		{"coord.ConfigWatcher.Sync", "stops at an invalid value", []string{"w.Rejected(key, err)", "return err"}},
		{"coord.ConfigWatcher.Sync", "takes an empty value for a tombstone", []string{
			"m.Value == nil", "len(m.Value) == 0",
		}},
		{"coord.ConfigWatcher.Sync", "publishes each change", []string{
			"w.next++", "w.next++; w.current.Store(new(maps.Clone(settings)))",
		}},
		{"coord.ConfigWatcher.Set", "splits at every =", []string{
			"if _, known", `value, _, _ = strings.Cut(value, "="); if _, known`,
		}},
		{"coord.ConfigWatcher.Set", "trims the value", []string{
			"if _, known", "value = strings.TrimSpace(value); if _, known",
		}},
		{"coord.ConfigWatcher.Set", "applies the change at once", []string{
			"_, err := w.Log.Append(ctx, m)", "_, err := w.Log.Append(ctx, m); if err == nil { err = w.Sync(ctx) }",
		}},
		{"coord.Mirror.Copy", "counts the copies", []string{"copies[len(copies)-1].source + 1", "int64(len(copies))"}},
		{"coord.Mirror.Copy", "retries a write", []string{
			"m.Target.Append(ctx, message); err != nil {",
			"m.Target.Append(ctx, message); err != nil { return m.Copy(ctx)",
		}},
		{"coord.Mirror.Translate", "returns the target's end", []string{
			"return resume, err", "if err == nil { _, resume, err = m.Target.Offsets(ctx) }; return resume, err",
		}},
		{"coord.Mirror.Translate", "takes 0 for the start", []string{"for _, c :=", "resume = 0; for _, c :="}},
		{"coord.Mirror.SyncGroup", "commits the source's partition", []string{
			"{m.Target.Partition: translated}", "{m.Source.Partition: translated}",
		}},
		{"coord.AssignSticky", "gives larger shares by ID", []string{
			"- 1 - larger)", "- 1 - slices.Index(members, id))",
		}},
		{"coord.Scaler.Members", "cools down from the last change", []string{
			"s.members = need", "if need == s.members { return need }; s.members = need",
		}},
	}
}
