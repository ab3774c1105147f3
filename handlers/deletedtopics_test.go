package handlers

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecentlyDeletedTopicsAreBoundedAndRemovedOnce(t *testing.T) {
	var d recentlyDeletedTopics
	require.False(t, d.remove("x"))
	for i := range 3 * maxRecentlyDeletedTopics {
		d.add(strconv.Itoa(i))
		d.add(strconv.Itoa(i))
	}
	require.Equal(t, maxRecentlyDeletedTopics, len(d.names)) //nolint:testifylint // Len would print the whole map
	last := strconv.Itoa(3*maxRecentlyDeletedTopics - 1)
	require.True(t, d.remove(last))
	require.False(t, d.remove(last))
}
