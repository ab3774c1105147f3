//go:build !race

package network

const poisonRecycled = false
