package main

import (
	"fmt"
	"time"
)

// suite is a unit of scheduling and resumption. It has either packages or a command.
type suite struct {
	name string
	// budget is the CPU time that the suite may use, on the host that docs/internals/testing.md names.
	// The runner only reports it, because hosts differ. It is zero at the endurance level.
	budget time.Duration
	// packages lists packages of compat-tests, separated by spaces. Their tests state their own
	// levels, sizes and prerequisites.
	packages string
	// tests is the value of go test's -run for the packages. Empty means all tests.
	tests string
	// parallel is the value of go test's -parallel for the packages. Zero means the number of CPUs.
	parallel int
	// command is Bash, and may use compat-tests/suitefuncs.sh.
	command string
	// needs lists arguments of compat-tests/prerequisites, or "linter". They are installed before the
	// first suite starts, because downloads can time out on a busy machine.
	needs string
	load  load
}

// load determines which suites may run concurrently.
type load int

const (
	// mostlyWaiting suites run concurrently with any suite that is not exclusive.
	mostlyWaiting load = iota
	// cpuBound suites use all CPUs, so only one of them runs at a time.
	cpuBound
	// background suites are CPU-bound but have no timeouts. They run at idle priority and use the
	// CPU time that the other suites leave.
	background
	// exclusive suites always run alone. They rewrite source files, or fail with a small share of the CPUs.
	exclusive
)

// script returns the Bash command that runs the suite.
func (s suite) script() string {
	if s.packages == "" {
		return s.command
	}
	script := "compat_test " + s.packages
	if s.parallel > 0 {
		script += fmt.Sprint(" -parallel ", s.parallel)
	}
	if s.tests != "" {
		script += fmt.Sprintf(" -run '%s'", s.tests)
	}
	return script
}

func totalBudget(suites []suite) (total time.Duration) {
	for _, s := range suites {
		total += s.budget
	}
	return total
}

func formatBudget(budget time.Duration) string {
	if budget == 0 {
		return "none"
	}
	return budget.String()
}
