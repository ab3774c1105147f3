package base

import (
	"fmt"
	"slices"
)

const (
	maxIncompatibilities = 20
	// maxSteps bounds a check to less than a second. A step is about one map lookup.
	maxSteps = 5_000_000
	// pairSteps and problemSteps also bound the memory of a check.
	pairSteps     = 25
	problemSteps  = 50
	maxCheckDepth = 4 * MaxDepth
)

// Incompatibility is one reason why a reader cannot read a writer's records.
type Incompatibility struct {
	// Rule names the violated rule, such as READER_FIELD_MISSING_DEFAULT_VALUE.
	Rule string
	// Path locates the field, as in "items[].price". It is empty for the whole record.
	Path string
	// Message states the cause and the fix.
	Message string
}

// String returns the path, the message and the rule on one line.
func (i Incompatibility) String() string {
	if i.Path == "" {
		return fmt.Sprintf("%s (rule %s)", i.Message, i.Rule)
	}
	return fmt.Sprintf("%s: %s (rule %s)", i.Path, i.Message, i.Rule)
}

// Problem is an Incompatibility whose text has not been formatted yet.
type Problem struct {
	rule   string
	path   *Path
	format string
	args   []any
}

// Problems is the result of comparing two types. It is empty if they are compatible.
type Problems []*Problem

// Add appends the problems that ps lacks, up to the limit. It never modifies a shared list.
func (ps *Problems) Add(more Problems) {
	for _, p := range more {
		if len(*ps) < maxIncompatibilities && !slices.Contains(*ps, p) {
			*ps = append(slices.Clip(*ps), p)
		}
	}
}

// Checker compares two graphs of types with nodes of type N. It compares each pair of nodes once,
// so shared and recursive types take polynomial time, and it stops when its budget is spent.
//
// A pair that is being compared is assumed to be compatible. Failures hold regardless of such
// assumptions, but successes may depend on them. So when an assumed pair fails, the successes that
// were recorded during its comparison are discarded.
type Checker[N comparable] struct {
	compare   func(reader, writer N, path *Path) Problems
	results   map[[2]N]*pairResult
	successes [][2]N
	steps     int
	depth     int
}

type pairResult struct {
	problems Problems
	assumed  bool // the result was used; while the comparison runs, that is an assumption
}

// NewChecker returns a Checker. compare applies the rules to one pair, and calls Check for its parts.
func NewChecker[N comparable](compare func(reader, writer N, path *Path) Problems) *Checker[N] {
	return &Checker[N]{compare: compare, results: map[[2]N]*pairResult{}}
}

// tooComplex is the panic with which Abort leaves all loops of all comparisons at once.
type tooComplex struct{}

// Spend deducts steps from the budget. It calls Abort if the budget is spent.
func (c *Checker[N]) Spend(steps int) {
	c.steps += steps
	if c.steps > maxSteps {
		c.Abort()
	}
}

// Abort makes Run report the check as too complex. It does not return.
func (*Checker[N]) Abort() { panic(tooComplex{}) }

// Check compares a pair. A problem in a shared type carries the path at which it was first found.
func (c *Checker[N]) Check(reader, writer N, path *Path) Problems {
	if c.depth > maxCheckDepth {
		c.Abort()
	}
	c.Spend(1)
	pair := [2]N{reader, writer}
	if result := c.results[pair]; result != nil {
		result.assumed = true
		return result.problems
	}
	c.Spend(pairSteps)
	result, mark := &pairResult{}, len(c.successes)
	c.results[pair] = result
	c.depth++
	result.problems = c.compare(reader, writer, path)
	c.depth--
	if len(result.problems) == 0 {
		c.successes = append(c.successes, pair)
	} else if result.assumed {
		for _, dependent := range c.successes[mark:] {
			delete(c.results, dependent)
		}
		c.successes = c.successes[:mark]
	}
	return result.problems
}

// Problemf returns one problem.
func (c *Checker[N]) Problemf(rule string, path *Path, format string, args ...any) Problems {
	c.Spend(problemSteps)
	return Problems{{rule, path, format, args}}
}

// Run performs the whole check and formats its outcome. The other methods may only be called from check.
// A panic in a library also makes the schemas incompatible.
func (c *Checker[N]) Run(check func() Problems) (result []Incompatibility) {
	defer func() {
		if p := recover(); p == (tooComplex{}) {
			result = []Incompatibility{{Rule: "TOO_COMPLEX", Message: "the schemas are too complex to compare; " +
				"use fewer nested alternatives, or set the subject's compatibility level to NONE"}}
		} else if p != nil {
			result = []Incompatibility{{Rule: "INTERNAL_ERROR", Message: "failed to compare the schemas: " +
				Abbreviate(fmt.Sprint(p), 200) + "; report this, or set the subject's compatibility level to NONE"}}
		}
	}()
	for _, p := range check() {
		next := Incompatibility{p.rule, p.path.String(), Abbreviate(fmt.Sprintf(p.format, p.args...), 1000)}
		if !slices.Contains(result, next) {
			result = append(result, next)
		}
	}
	return result
}
