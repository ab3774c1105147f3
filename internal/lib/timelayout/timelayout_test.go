package timelayout

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDetectKeepsSpelling(t *testing.T) {
	t.Parallel()
	for kind, texts := range map[Kind][]string{
		Date:  {"2026-03-04", "2026/3/4", "04.03.2026", "4 Mar 2026", "March 4, 2026", "2026-03-04Z", "31/01/2026"},
		Clock: {"10:15", "10:15:00.120", "9:30 PM", "09:30am", "10:15:00Z", "10:15:00.5+02:00"},
		Local: {
			"2026-03-04 10:15:00", "2026-03-04T10:15", "2026-03-04 10:15:00,123", "3/4/2026, 9:15:00 AM",
			"20260304T101500", "Wed Mar  4 10:15:00 2026", "Mar 4, 2026 9:15:00 PM",
		},
		Instant: {
			"2026-03-04T10:15:00.000Z", "2026-03-04 10:15:00+00", "2026-03-04T10:15:00.123456-0500",
			"Wed, 04 Mar 2026 10:15:00 GMT", "04/Mar/2026:10:15:00 +0100", "2026-03-04 10:15:00 +0100 CET",
			"20260304T101500Z", "Wed Mar 04 10:15:00 UTC 2026",
		},
	} {
		for _, text := range texts {
			l, parsed, ok := Detect(text)
			require.True(t, ok, text)
			assert.Equal(t, kind, l.Kind, text)
			assert.Equal(t, text, l.Format(parsed))
		}
	}
}

func TestDetectRejectsOtherText(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"", "20260304", "12.50", "1.2.3", "2026-02-30", "25:00", "10.0.0.1", "555-12-1234", "May I", "01/02/26",
		"2026-03-04 ada", "ada 2026-03-04 10:15", "2026-03-04 ada 10:15", "10:15 Ada", "2026-03-04 10:15 IBM",
	} {
		_, _, ok := Detect(text)
		assert.False(t, ok, text)
	}
}

func TestDetectMarksRegionalText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"01/02/2030": true, "31-01-2030 09:30": true, "2030-01-31 09:30 CST": true,
		"2030-01-31 09:30 UTC": false, "2030-01-31 09:30 +0800 CST": false, "1.2.2030": false,
	} {
		l, _, ok := Detect(text)
		require.True(t, ok, text)
		assert.Equal(t, want, l.IsRegional, text)
	}
}

func TestCountsSurviveRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, l := range []Layout{ISO(Date, Day), ISO(Clock, time.Microsecond), ISO(Instant, time.Millisecond)} {
		for range 1000 {
			count := l.Count(time.Unix(random.Int64N(1<<34)-1<<33, random.Int64N(1e9)))
			from, ok := l.FromCount(count)
			require.True(t, ok)
			parsed, ok := l.Parse(l.Format(from))
			require.True(t, ok)
			require.Equal(t, count, l.Count(parsed))
		}
		_, ok := l.FromCount(1 << 62)
		require.False(t, ok)
	}
}
