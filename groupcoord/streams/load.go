package streams

import "cmp"

// loadHeap is a min-heap of elements whose load only grows.
type loadHeap[T interface {
	compareLoad(T) int
	HeapIndex() *int
}] []T

// push adds an element that is not less than any other.
func (h *loadHeap[T]) push(e T) {
	*e.HeapIndex() = len(*h)
	*h = append(*h, e)
}

// fix restores the order after the load of e has grown.
func (h *loadHeap[T]) fix(e T) {
	list := *h
	for {
		i := *e.HeapIndex()
		child := 2*i + 1
		if child+1 < len(list) && list[child+1].compareLoad(list[child]) < 0 {
			child++
		}
		if child >= len(list) || e.compareLoad(list[child]) <= 0 {
			return
		}
		list[i] = list[child]
		list[child] = e
		*list[i].HeapIndex() = i
		*e.HeapIndex() = child
	}
}

// HeapIndex returns the member's position in its process's heap.
func (m *assignee) HeapIndex() *int { return &m.index }

// HeapIndex returns the process's position in the assigner's heap.
func (p *process) HeapIndex() *int { return &p.index }

// compareLoad orders the members of one process.
func (m *assignee) compareLoad(other *assignee) int {
	return cmp.Or(cmp.Compare(m.next.Len(), other.next.Len()), cmp.Compare(m.order, other.order))
}

// compareLoad orders processes by their least loaded member, and then by tasks per member.
func (p *process) compareLoad(other *process) int {
	return cmp.Or(
		cmp.Compare(p.members[0].next.Len(), other.members[0].next.Len()),
		cmp.Compare(len(p.tasks)*len(other.members), len(other.tasks)*len(p.members)),
		cmp.Compare(p.members[0].order, other.members[0].order),
	)
}

// leastLoadedWithout returns the least loaded process below heap index i that does not have the
// task, or nil. It descends only past the few processes that have the task.
func (a *assigner) leastLoadedWithout(task Task, i int) *process {
	if i >= len(a.processes) {
		return nil
	}
	if !a.processes[i].tasks.Has(task) {
		return a.processes[i]
	}
	left := a.leastLoadedWithout(task, 2*i+1)
	right := a.leastLoadedWithout(task, 2*i+2)
	if left == nil {
		return right
	}
	if right != nil && right.compareLoad(left) < 0 {
		return right
	}
	return left
}
