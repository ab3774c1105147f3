//go:build race

package network

// poisonRecycled: make test runs with the race detector.
const poisonRecycled = true
