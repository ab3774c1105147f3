//go:build !race

package testtier

// RaceEnabled reports whether the binary was built with the race detector.
const RaceEnabled = false
