package testapi

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/groupcoord"
)

func TestVerdictReportsLossOnlyWithoutOtherExplanation(t *testing.T) {
	t.Parallel()
	const changelog, streams = "billing-sums-changelog", groupcoord.StreamsProtocol
	usual := counts{"bills": 1, "audit": 1, changelog: 1}
	for _, c := range []struct {
		name, protocol string
		mayShareCommit bool
		written        counts // For two inputs.
		want           string
	}{
		{"missing", "range", false, counts{"bills": 1, "audit": 2, changelog: 2}, resultProblem},
		{"moved to a usual output", "range", false, counts{"bills": 1, "audit": 3, changelog: 2}, resultUnknown},
		{"longer changelog", streams, false, counts{"bills": 1, "audit": 2, changelog: 3}, resultProblem},
		{"merged by a cache", streams, true, counts{"bills": 1, "audit": 1, changelog: 1}, resultUnknown},
		{"skipped without a cache", "range", true, counts{"bills": 1, "audit": 2, changelog: 2}, resultProblem},
	} {
		test := &groupTest{group: &groupcoord.Membership{Group: "billing", Protocol: c.protocol}, usual: usual}
		tr := &trial{
			inputs: []input{{output: usual}, {output: usual}}, committed: 2,
			written: c.written, mayShareCommit: c.mayShareCommit,
		}
		require.Equal(t, c.want, test.evaluate(tr, "event", "remedy").Result, c.name)
	}
}

func TestCopyNumberIsLargeInt32(t *testing.T) {
	t.Parallel()
	test := &groupTest{req: GroupTestRequest{Value: new("{n}")}}
	n, err := strconv.ParseInt(string(test.nextCopy().value.bytes()), 10, 32)
	require.NoError(t, err)
	require.Greater(t, n, int64(1e9))
}
