// Package invariant provides runtime assertions. A violation indicates a bug, never bad input, and
// panics so that the process does not continue with corrupt state.
package invariant

import "fmt"

// Prefix starts the panic message of an invariant violation.
const Prefix = "invariant: "

// Check panics with the formatted message when cond is false. Keep the arguments cheap.
func Check(cond bool, format string, args ...any) {
	if !cond {
		panic(Prefix + fmt.Sprintf(format, args...))
	}
}
