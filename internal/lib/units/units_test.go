package units

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/humanize"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "010": 10, "999 B": 999, "16kB": 16_000, "16KB": 16_000, "500mb": 500e6, "1G": 1e9, "1.5GB": 1.5e9,
		"1Gi": 1 << 30, "1.5 MiB": 3 << 19, "4.1 MB": 4_100_000, "9223372036854775807": math.MaxInt64,
		humanize.Bytes(2.5e12): 2.5e12,
	} {
		n, err := ParseSize(text)
		require.NoError(t, err, text)
		require.Equal(t, want, n, text)
	}
	for _, text := range []string{
		"", "GB", "-1", "1.5", "1,5GB", "1,000", "1 000", "1e3", "1.2.3MB", "1iB", "1GB2", "7d", "9999PB",
	} {
		_, err := ParseSize(text)
		require.ErrorIs(t, err, errSize, text)
	}
	n, err := ParseRate("1.5 MB/s")
	require.NoError(t, err)
	require.EqualValues(t, 1.5e6, n)
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "1d": day, "7 days": 7 * day, "1w": 7 * day, "1.5 h": 90 * time.Minute, "5 min": 5 * time.Minute,
		"1d 12H": 36 * time.Hour, "-5s": -5 * time.Second, "1.5µs": 1500,
		time.Duration(math.MaxInt64).String(): math.MaxInt64,
	} {
		d, err := ParseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, d, text)
	}
	for _, text := range []string{"", "-", "5", "1h30", "d", "1M", "1y", "1,5h", "NaNd", "999999d", "99999d99999d"} {
		_, err := ParseDuration(text)
		require.ErrorIs(t, err, errUnit, text)
	}
}

func TestParseTime(t *testing.T) {
	want := time.Date(2027, 1, 5, 0, 0, 0, 0, time.FixedZone("", -3600))
	now := want.Add(2 * time.Hour)
	for _, text := range []string{
		"2027-01-05", "2027-01-05T00:00", "2027-01-05 00:00:00", "2027-01-05T01:00:00.000Z", "2027-01-05 01:00 UTC",
		"2027-01-05T03:00:00+02:00", "2027-01-05 03:00:00 +0200", "00:00:00.000", "01:00:00 UTC", "00:00-01:00",
		"1799110800", "1799110800000", "2h", "-2h", "2 h ago",
	} {
		got, err := ParseTime(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want.UTC(), got.UTC(), text)
	}
	for text, want := range map[string]error{
		"2027": errNumber, "20270105": errNumber, "2027010512": errNumber, "202701051200": errNumber,
		"1799110800000000": errNumber, "-5": errNumber, "23:50": errLaterToday,
		"": errTime, "01/05/2027": errTime, "05-01-2027": errTime, "2027-01-05-01": errTime,
		"2027-01-05 00:00 EST": errTime, "9999-12-31T23:00-05:00": errTime,
	} {
		_, err := ParseTime(text, now)
		require.ErrorIs(t, err, want, text)
	}
}
