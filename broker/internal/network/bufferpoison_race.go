//go:build race

package network

// poisonRecycled makes race builds overwrite recycled buffers, so that tests detect use after free.
const poisonRecycled = true
