package main

import "fmt"

// stage is one step of the course. A stage only adds files, and uses earlier stages only through
// their exported API, so adding it never requires a change to the learner's files.
type stage struct {
	number int
	text   string   // file in docs/learn/course/en and zh
	needs  []int    // all prerequisites, including indirect ones
	paths  []string // files and directories in course/, apart from checks()
}

// checks returns the directory of the stage's tests. Its presence marks the stage as installed.
func (s stage) checks() string { return fmt.Sprintf("checks/stage%02d", s.number) }

// stages returns the table. Stage N is at index N-1.
func stages() []stage {
	return []stage{
		{1, "01-memory.md", nil, []string{".gitignore", "go.mod", "go.sum", "queue", "cmd/orders", "checks/check"}},
		{
			2,
			"02-network.md",
			[]int{1},
			[]string{
				"batch", "wire", "api", "client",
				"cmd/broker/main.go", "cmd/producer/main.go", "cmd/consumer/main.go", "checks/nettest",
			},
		},
		{3, "03-storage.md", []int{1, 2}, []string{"disklog", "cmd/broker/stage03.go"}},
		{4, "04-placement.md", []int{1}, []string{"placement"}},
		{
			5,
			"05-groups.md",
			[]int{1, 2},
			[]string{"group", "cmd/broker/stage05.go", "cmd/consumer/stage05.go", "checks/grouptest"},
		},
		{6, "06-performance.md", []int{1, 2, 3}, []string{"perf", "cmd/broker/stage06.go", "cmd/producer/stage06.go"}},
		{7, "07-operations.md", []int{1, 2, 5}, []string{"ops", "cmd/broker/stage07.go"}},
		{8, "08-cluster.md", []int{1, 2, 3, 4, 5}, []string{"cluster", "cmd/broker/stage08.go", "checks/clustertest"}},
		{9, "09-replication.md", []int{1, 2, 3, 4, 5, 8}, []string{"replica", "cmd/broker/stage09.go"}},
		{
			10,
			"10-coordination.md",
			[]int{1, 2, 5},
			[]string{
				"coord", "cmd/broker/stage10.go", "cmd/producer/stage10.go", "cmd/consumer/stage10.go", "checks/demo",
			},
		},
	}
}
