package streams

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Task processes one partition of each input topic of a subtopology.
type Task struct {
	Subtopology string
	Partition   int32
}

func compareTasks(a, b Task) int {
	return cmp.Or(cmp.Compare(a.Subtopology, b.Subtopology), cmp.Compare(a.Partition, b.Partition))
}

// Tasks is a set of tasks. For a member's active tasks, the value is the member epoch at which the
// task was assigned (KIP-1251). Otherwise it is 0.
type Tasks map[Task]int32

// NewTasks converts the protocol form of a task set.
func NewTasks(ids []kmsg.TaskIDs) Tasks {
	tasks := Tasks{}
	for _, s := range ids {
		for _, p := range s.Partitions {
			tasks[Task{s.SubtopologyID, p}] = 0
		}
	}
	return tasks
}

// Has reports whether the set includes the task.
func (t Tasks) Has(task Task) bool {
	_, ok := t[task]
	return ok
}

// IDs returns the protocol form of the set, sorted and never nil.
func (t Tasks) IDs() []kmsg.TaskIDs {
	ids := []kmsg.TaskIDs{}
	for _, task := range slices.SortedFunc(maps.Keys(t), compareTasks) {
		if len(ids) == 0 || ids[len(ids)-1].SubtopologyID != task.Subtopology {
			ids = append(ids, kmsg.TaskIDs{SubtopologyID: task.Subtopology})
		}
		last := &ids[len(ids)-1]
		last.Partitions = append(last.Partitions, task.Partition)
	}
	return ids
}

// Role is the function of a task on a member.
type Role int

// An active task processes records, and a standby task keeps a copy of its state. Warm-up tasks are
// part of the protocol and the records, but no assignor of Apache Kafka 4.4 creates them.
const (
	Active Role = iota
	Standby
	Warmup
	roleCount
)

// Assignment holds a member's tasks by Role. It is immutable once it has been passed on.
type Assignment [roleCount]Tasks

func (a *Assignment) add(role Role, task Task, epoch int32) {
	if a[role] == nil {
		a[role] = Tasks{}
	}
	a[role][task] = epoch
}

// Has reports whether the assignment includes the task in any role.
func (a Assignment) Has(task Task) bool {
	return a[Active].Has(task) || a[Standby].Has(task) || a[Warmup].Has(task)
}

// Len returns the number of tasks in all roles.
func (a Assignment) Len() int { return len(a[Active]) + len(a[Standby]) + len(a[Warmup]) }

// Contains reports whether a has every task of b in the same role.
func (a Assignment) Contains(b Assignment) bool { return a.countCommon(b) == b.Len() }

// Equal reports whether a and b have the same tasks in the same roles. It ignores epochs.
func (a Assignment) Equal(b Assignment) bool { return a.Len() == b.Len() && a.Contains(b) }

func (a Assignment) countCommon(b Assignment) (n int) {
	for role, tasks := range b {
		for task := range tasks {
			if a[role].Has(task) {
				n++
			}
		}
	}
	return n
}
