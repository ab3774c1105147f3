package prereq

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMissingPrerequisiteNamesItsCommand(t *testing.T) {
	err := installAll([]Name{"nothing"})
	require.ErrorContains(t, err, "run `compat-tests/prerequisites nothing`")
}

func TestChildTrustsChecksOfParent(t *testing.T) {
	t.Setenv(installedVariable, "checked")
	require.NoError(t, installAll([]Name{"checked"}))
}
