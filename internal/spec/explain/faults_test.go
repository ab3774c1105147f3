package explain

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestFindingsNameFaultThatCanExplainThem(t *testing.T) {
	const (
		waits      = "log u-0 0..0; 1 c joins t; 1 c assigned t-0; 1 c waiting t-0 0;"
		noCommit   = received + "now 30;"
		outOfOrder = "3 p rejected t api=Produce error=OUT_OF_ORDER_SEQUENCE_NUMBER;"
		tooLarge   = "3 p rejected t api=Produce error=MESSAGE_TOO_LARGE;"
	)
	timeouts := "log t-0 0..0;" + repeat(3, pollTimeout)
	for script, isAttributed := range map[string]bool{
		waits + "2 p injected t api=Produce":                           true,
		waits + "2 p injected u api=Produce":                           false,
		noCommit + "3 c injected t api=OffsetCommit":                   true,
		noCommit + "3 c injected t api=Produce":                        false,
		noCommit + "3 c injected api=OffsetCommit group=h":             false,
		noCommit + "3 other injected api=OffsetCommit":                 false,
		timeouts + "1 d joins t; 2 d left; 2 d injected api=JoinGroup": true,
		outOfOrder + "2 p injected t api=Produce":                      true,
		tooLarge + "2 p injected t api=Produce":                        false,
		timeouts + "9 c injected api=Fetch":                            false,
		timeouts + "9 c injected api=JoinGroup":                        true,
	} {
		findings := Analyze(parseScript(t, script+" reason=met_rule_1")).Findings(Selector{})
		require.NotEmpty(t, findings, script)
		cause := findings[0].Cause
		assert.Equal(t, isAttributed, strings.Contains(cause, "The test may have caused this: "), script)
		assert.Equal(t, isAttributed, strings.HasSuffix(cause, " met rule 1."), script)
	}
}

func TestFaultOfEarlierTestExplainsNothing(t *testing.T) {
	a := Analyze(parseScript(t, "0 p injected t api=Produce; 1 c joins t; 1 c assigned t-0; 1 c waiting t-0 0"))
	assert.NotContains(t, a.Findings(Selector{Since: scriptTime(1)})[0].Cause, "The test")
}

func TestEffectOfFaultIsNoWarning(t *testing.T) {
	assert.Empty(t, Warnings(parseScript(t, repeat(3, pollTimeout)+"9 c injected api=JoinGroup")))
}

func TestTimelineShowsFaultAndDeduplicatedRetry(t *testing.T) {
	a := Analyze(parseScript(t, written+
		"1 p injected t api=Produce reason=met_rule_1 count=2; 2 p deduplicated t-0 0..5"))
	assert.Equal(t, `
0 p produced t-0 0-4
1 p met rule 1 (2 times)
2 p resent t-0 0-4 (the broker did not store the duplicate)`, formatTimeline(a, Selector{}))
}
