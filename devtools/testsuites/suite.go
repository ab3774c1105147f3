package main

import (
	"cmp"
	"regexp"
	"strings"
)

// suite is one entry of the table from which CI, `make compat`, `make chaos`, `make release-check` and
// `make endurance` select. Its commands are Bash, and may use compat-tests/suitefuncs.sh.
// The main suite of a directory of compat-tests has the name of that directory.
type suite struct {
	name  string
	group string
	doc   string
	// full is the complete form. "${NAME:-default}" is a parameter that the environment can set,
	// except in CI, a release check and an endurance run.
	full string
	// release is empty if a release check runs the full form. Otherwise it is sameAsShort, enduranceOnly,
	// partOfOtherSuite, or smaller values for parameters of the full form, such as "FAULTS=20 EVERY=8".
	release string
	// short is the form that CI runs. Unless the suite is exclusive, it must not assert rates or
	// latencies. It is sameAsFull, a command, or empty if notInCI is set.
	short   string
	notInCI exemption
	// needs lists prerequisites, separated by spaces. Each has a need_NAME shell function.
	needs string
	load  load
	// assertsRates means that the full form needs an idle machine, so it runs alone.
	assertsRates bool
	variants     []variant
}

// variant repeats a suite in another configuration. It becomes the suite "<base>-<suffix>", which has the
// group, prerequisites and load of its base.
type variant struct {
	configuration
	// full replaces the full form of the base. If it is empty, flags are appended to that form instead.
	full, flags string
	// release, short and notInCI are not inherited. Without a short form, notInCI defaults to variantOfSuite.
	release, short string
	notInCI        exemption
}

// configuration holds what the variants with one suffix have in common.
type configuration struct {
	suffix, doc, needs string
	env                string // NAME=value, for all commands of the variant.
}

func onKafka() configuration {
	return configuration{suffix: "on-kafka", doc: "on Apache Kafka", needs: "kafka"}
}

func fromKafka() configuration {
	return configuration{suffix: "from-kafka", doc: "with Apache Kafka as the source", needs: "kafka"}
}

func onMixedCluster() configuration {
	return configuration{suffix: "mixed", doc: "on a cluster with nodes of both brokers", needs: "kafka"}
}

func onCluster() configuration {
	return configuration{suffix: "cluster", doc: "on three brokers", env: "MINIKAFKA_TEST_NODES=3"}
}

func withTransactionsV1() configuration {
	return configuration{
		suffix: "v1", doc: "with transaction.version 1", env: "MINIKAFKA_FEATURES=transaction.version=1",
	}
}

// The groups of suites.
const (
	tierGroup   = "tier"
	chaosGroup  = "chaos"
	compatGroup = "compat"
)

// sameAsFull is a value of suite.short.
const sameAsFull = "(full)"

// Values of suite.release. `make endurance` runs each full form that a release check reduces or leaves to it.
const (
	sameAsShort   = "(short)"
	enduranceOnly = "(endurance)"
	// partOfOtherSuite means that the full form of another suite, which CI omits, includes this one.
	partOfOtherSuite = "(part)"
)

// exemption is the reason why a suite has no short form. The acceptance suite of a feature has none.
type exemption string

const (
	validatesTests  exemption = "checks the tests, not Mini Kafka"
	variantOfSuite  exemption = "repeats a CI suite for longer or in another configuration"
	measuresRates   exemption = "asserts rates, so it needs an idle machine"
	largeDownloads  exemption = "downloads or builds large third-party software"
	needsHistory    exemption = "builds an earlier commit, which a shallow clone lacks"
	developmentTool exemption = "is a tool or a subset of another suite; a release check omits it too"
)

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
	// exclusive suites run alone. They rewrite source files, measure time in their short form, or fail
	// with a small share of the CPUs.
	exclusive
)

// parameter matches "${NAME:-default}" in a command.
var parameter = regexp.MustCompile(`\$\{([A-Z_]+):-([^}]*)\}`)

// inGroup returns the suites of a table and their variants, with the fields that follow from others set.
func inGroup(group string, table []suite) (suites []suite) {
	for _, base := range table {
		base.group = group
		if group != tierGroup {
			base.needs = "binary " + base.needs
		}
		if base.short == sameAsFull {
			base.short = base.full
		}
		if base.notInCI == measuresRates {
			base.assertsRates = true
		}
		suites = append(suites, base)
		for _, v := range base.variants {
			suites = append(suites, v.of(base))
		}
	}
	return suites
}

// of returns the suite that the variant makes of base.
func (v variant) of(base suite) suite {
	setup := ""
	if v.env != "" {
		setup = "export " + v.env + " && "
	}
	s := base
	s.name += "-" + v.suffix
	s.doc = base.name + " " + v.doc
	s.needs += " " + v.needs
	s.variants = nil
	s.full = setup + cmp.Or(v.full, strings.TrimSpace(base.full+" "+v.flags))
	s.release = v.release
	s.notInCI = v.notInCI
	switch v.short {
	case "":
		s.short = ""
		s.notInCI = cmp.Or(v.notInCI, variantOfSuite)
	case sameAsFull:
		s.short = s.full
	default:
		s.short = setup + v.short
	}
	return s
}

// releaseForm returns the command that a release check runs, or "" if it omits the suite.
func (s suite) releaseForm() string {
	switch {
	case s.notInCI == developmentTool || s.release == enduranceOnly || s.release == partOfOtherSuite:
		return ""
	case s.release == sameAsShort:
		return s.short
	}
	return parameter.ReplaceAllStringFunc(s.full, func(reference string) string {
		name := parameter.FindStringSubmatch(reference)[1]
		for setting := range strings.FieldsSeq(s.release) {
			if value, ok := strings.CutPrefix(setting, name+"="); ok {
				return "${" + name + ":-" + value + "}"
			}
		}
		return reference
	})
}
