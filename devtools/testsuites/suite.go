package main

import (
	"fmt"
	"strings"

	"minikafka/internal/testutil/testtier"
)

// suite is a unit of scheduling and resumption. It has either packages or a command.
type suite struct {
	name  string
	group string
	// packages lists packages of compat-tests, separated by spaces. Their tests state their own
	// levels, sizes and prerequisites.
	packages string
	// parallel is the value of go test's -parallel for the packages. Zero means the number of CPUs.
	parallel int
	// command is Bash, and may use compat-tests/suitefuncs.sh.
	command string
	// lowest is the lowest level of a command. Zero means ci.
	lowest testtier.Level
	// needs lists arguments of compat-tests/prerequisites, "binary" or "linter". They are installed
	// before the first suite starts, because downloads can time out on a busy machine. A suite of
	// packages lists those of its ci tests; its other tests install theirs when they run.
	needs string
	load  load
}

// load determines which suites may run concurrently.
type load int

const (
	// mostlyWaiting suites run concurrently with any suite that does not run alone.
	mostlyWaiting load = iota
	// cpuBound suites use all CPUs, so only one of them runs at a time.
	cpuBound
	// background suites are CPU-bound but have no timeouts. They run at idle priority and use the
	// CPU time that the other suites leave.
	background
	// assertsRates suites are mostlyWaiting at the ci level. Above it they need an idle machine, so
	// they run alone.
	assertsRates
	// exclusive suites always run alone. They rewrite source files, or fail with a small share of the CPUs.
	exclusive
)

// script returns the Bash command that runs the suite.
func (s suite) script() string {
	if s.packages == "" {
		return s.command
	}
	if s.parallel > 0 {
		return fmt.Sprintf("compat_test -parallel %d %s", s.parallel, s.packages)
	}
	return "compat_test " + s.packages
}

// inGroup assigns suites to a group, and adds the binary to the prerequisites of those that test it.
func inGroup(group string, suites []suite) []suite {
	for i := range suites {
		suites[i].group = group
		if group != sourceGroup {
			suites[i].needs = strings.TrimSpace("binary " + suites[i].needs)
		}
	}
	return suites
}
