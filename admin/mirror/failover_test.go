package mirror

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFailoverWarnsAboutSchemasThatWereNotMirrored(t *testing.T) {
	for _, omits := range []bool{false, true} {
		state := &syncState{status: syncStatus{OmitsSchemas: omits}}
		warnings := strings.Join(failoverWarnings(nil, leaderReports{}, state, nil), "\n")
		require.Equal(t, omits, strings.Contains(warnings, "schemas were not mirrored"), warnings)
	}
}
