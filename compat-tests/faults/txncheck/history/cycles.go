package history

// checkCycles finds cycles in the transaction dependency graph. A write-read edge leads from a
// writer to a transaction that read its value. A write-write edge leads to the transaction with the
// next visible record in a partition.
func (c *checker) checkCycles() {
	number := map[*Txn]int{}
	var txns []*Txn
	for _, t := range c.Txns {
		if !t.NonTransactional {
			number[t] = len(txns)
			txns = append(txns, t)
		}
	}
	reads := make([][]int, len(txns))
	writes := make([][]int, len(txns))
	for to, t := range txns {
		for _, v := range t.Reads {
			if from := c.sent[v]; from != nil && from != t && !from.NonTransactional && c.isVisible(t) {
				reads[number[from]] = append(reads[number[from]], to)
			}
		}
	}
	for _, log := range c.Logs {
		before := -1
		for _, e := range log {
			t := c.sent[e.Value]
			if !e.Visible || t == nil || t.NonTransactional {
				continue
			}
			if n := number[t]; n != before {
				if before >= 0 {
					writes[before] = append(writes[before], n)
				}
				before = n
			}
		}
	}
	for _, cycle := range findCycles(reads) {
		c.addAnomaly(
			WriteReadCycle, "write-read cycle of %d transactions, including one of %s", len(cycle), txns[cycle[0]].ID,
		)
	}
	c.WriteCycles = len(findCycles(writes))
	for from := range reads {
		writes[from] = append(writes[from], reads[from]...)
	}
	c.MixedCycles = len(findCycles(writes))
}

// isVisible reports whether any of t's records is visible at read_committed.
func (c *checker) isVisible(t *Txn) bool {
	for _, w := range t.Writes {
		if _, ok := c.visible[w.Value]; ok {
			return true
		}
	}
	return false
}

// findCycles returns the strongly connected components with more than one node, using an iterative
// form of Tarjan's algorithm.
func findCycles(edges [][]int) [][]int {
	type frame struct{ node, next int }
	var (
		found   [][]int
		counter int
		// index holds each node's visit order, or 0 if it is unvisited.
		index   = make([]int, len(edges))
		low     = make([]int, len(edges))
		onStack = make([]bool, len(edges))
		stack   []int
		frames  []frame
	)
	visit := func(n int) {
		counter++
		index[n] = counter
		low[n] = counter
		onStack[n] = true
		stack = append(stack, n)
		frames = append(frames, frame{node: n})
	}
	for root := range edges {
		if index[root] != 0 {
			continue
		}
		visit(root)
		for len(frames) > 0 {
			f := &frames[len(frames)-1]
			if f.next < len(edges[f.node]) {
				to := edges[f.node][f.next]
				f.next++
				if index[to] == 0 {
					visit(to)
				} else if onStack[to] {
					low[f.node] = min(low[f.node], index[to])
				}
				continue
			}
			node := f.node
			frames = frames[:len(frames)-1]
			if len(frames) > 0 {
				parent := frames[len(frames)-1].node
				low[parent] = min(low[parent], low[node])
			}
			if low[node] != index[node] {
				continue
			}
			pos := len(stack) - 1
			for stack[pos] != node {
				pos--
			}
			component := append([]int(nil), stack[pos:]...)
			stack = stack[:pos]
			for _, n := range component {
				onStack[n] = false
			}
			if len(component) > 1 {
				found = append(found, component)
			}
		}
	}
	return found
}
