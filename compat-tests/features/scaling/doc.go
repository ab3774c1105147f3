// Package scaling tests growing and shrinking a cluster of real processes, by hand and with the
// autoscaler. The tests take minutes.
package scaling
