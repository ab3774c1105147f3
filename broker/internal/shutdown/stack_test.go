package shutdown

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStackStopsInReverseOrderDespiteErrors(t *testing.T) {
	var stack Stack
	var order []string
	stop := func(name string) func() { return func() { order = append(order, name) } }
	failure := errors.New("failure")
	stack.Push(stop("store"))
	stack.PushContext(func(context.Context) error { return failure })
	stack.Push(stop("coordinator"), stop("sender"))

	require.ErrorIs(t, stack.Stop(t.Context()), failure)
	require.NoError(t, stack.Stop(t.Context()))
	require.Equal(t, []string{"coordinator", "sender", "store"}, order)

	stack.Push(stop("late"))
	require.Contains(t, order, "late", "a component that starts after Stop must not leak")
}
