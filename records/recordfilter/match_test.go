package recordfilter

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

func TestMatchDistinguishesUnknownFromMismatch(t *testing.T) {
	outage := errors.New("outage")
	decoded, failed := admin.Decoded{JSON: []byte(`{"total":5,"item":"Tea"}`)}, admin.Decoded{Err: outage}
	for name, c := range map[string]struct {
		conditions Conditions
		value      admin.Decoded
		matches    bool
		unknown    error
	}{
		"decoded field":         {Conditions{Fields: []string{"total>=5"}}, decoded, true, nil},
		"decoded field differs": {Conditions{Fields: []string{"total>5"}}, decoded, false, nil},
		"decoded text":          {Conditions{Text: `"item":"tea`}, decoded, true, nil},
		"decoded key":           {Conditions{Key: "42"}, failed, true, nil},
		"undecoded field":       {Conditions{Fields: []string{"total!=5"}}, failed, false, outage},
		"undecoded text":        {Conditions{Text: "total"}, failed, false, outage},
		"text in the bytes":     {Conditions{Text: "raw"}, failed, true, nil},
		"other key":             {Conditions{Key: "7", Fields: []string{"total"}}, failed, false, nil},
		"missing header":        {Conditions{Headers: []string{"h"}, Fields: []string{"total"}}, failed, false, nil},
	} {
		f, err := New(c.conditions)
		require.NoError(t, err)
		r := &admin.Record{Key: []byte{0, 0, 0, 42}, Value: []byte("\x00raw"), Headers: func(func(_, _ []byte) bool) {}}
		matches, unknown := f.Match(r, func() { r.DecodedKey.JSON = []byte("42") }, func() { r.DecodedValue = c.value })
		require.Equal(t, c.matches, matches, name)
		require.Equal(t, c.unknown, unknown, name)
	}
}

func TestMatchDecodesValueOnlyIfKeyMatches(t *testing.T) {
	f, err := New(Conditions{Key: "42", Fields: []string{"total"}})
	require.NoError(t, err)
	for key, wantsValue := range map[string]bool{"42": true, "43": false} {
		r := recordWithValue("")
		decodeKey := func() { r.DecodedKey.JSON = []byte(key) }
		matches, _ := f.Match(r, decodeKey, func() { r.DecodedValue.JSON = []byte(`{"total":1}`) })
		require.Equal(t, wantsValue, matches)
		require.Equal(t, wantsValue, r.DecodedValue.JSON != nil)
	}
}

func TestLowerASCIIChangesOnlyLetters(t *testing.T) {
	for c := range uint64(256) {
		want := c
		if 'A' <= c && c <= 'Z' {
			want += 'a' - 'A'
		}
		require.Equal(t, want*eachByte, lowerWord(c*eachByte), c)
	}
}

func TestTextMatchesBytesOfKeyWithoutSchema(t *testing.T) {
	f, err := New(Conditions{Text: "user"})
	require.NoError(t, err)
	r := &admin.Record{Key: []byte("user\x00123"), Headers: func(func(_, _ []byte) bool) {}}
	r.DecodedKey = admin.Decoded{Format: "INT64", JSON: []byte("8463219665868435000")}
	matches, _ := f.Match(r, nil, nil)
	require.True(t, matches)
}

func TestFieldConditionsCompareTimesAsInstants(t *testing.T) {
	value := []byte(`{"at":"2030-01-31T10:00:00.5Z","local":"2030-01-31T10:00:00","day":"2030-01-31",` +
		`"time":"10:00:00.25","span":"10.500s","text":"later"}`)
	for field, want := range map[string]bool{
		"at=2030-01-31T10:00:00.500Z": true, "at!=2030-01-31T10:00:00.500Z": false, "at>2030-01-31T10:00:00Z": true,
		"at>2030-01-31T11:00:00+02:00": true, "at<2030-01-31T09:30-01:00": true, "at<2030-01-31 10:01": true,
		"at>2030-01-31": true, "at<2030-02": true, "local=2030-01-31T10:00:00.000": true, "day=2030-01-31": true,
		"day>2030-01-31": false, "time=10:00:00.250": true, "time>9:30": true, "span>9s": true, "span=10.5s": true,
		"text>2030-01-31": true, "text=2030-01-31": false,
	} {
		f, err := New(Conditions{Fields: []string{field}})
		require.NoError(t, err)
		matches, _ := f.Match(&admin.Record{Value: value}, nil, nil)
		require.Equal(t, want, matches, field)
	}
}

func TestOnlyStringsHaveOrderRelativeToText(t *testing.T) {
	const value = `{"at":null,"paid":true,"items":[],"ms":1769860800000,"any":[1,"b"]}`
	for field, want := range map[string]bool{
		"at>2030-01-31": false, "at<z": false, "paid>a": false, "items>=A": false, "any[*]>a": true,
		"at=null": true, "at!=2030-01-31": true, "paid=true": true, "ms!=x": true,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Fields: []string{field}}, value), field)
	}
	for _, field := range []string{"ms<2020-01-01", "ms>1,5", "ms>=$5"} {
		f, err := New(Conditions{Fields: []string{field}})
		require.NoError(t, err)
		matches, unknown := f.Match(recordWithValue(value), nil, nil)
		require.False(t, matches, field)
		require.ErrorIs(t, unknown, ErrUnordered, field)
	}
}

func TestTextMatchesWithinNestedJSONStrings(t *testing.T) {
	value := `{"name":"M\u00fcller \ud83d\ude00","link":"a\/b","path":"C:\\new"}`
	for level := range MaxEscapeLevels {
		for text, want := range map[string]bool{
			"MÜLLER 😀": true, `"link":"a/b"`: true, `C:\new`: true, "Muller": false,
		} {
			require.Equal(t, want, matchesValue(t, Conditions{Text: text}, value), "%s at level %d", text, level)
		}
		value = `{"payload":` + strconv.Quote(value) + `}`
	}
}

func TestTextMatchesWhatFoldedComparisonDoes(t *testing.T) {
	letters := []rune("гГрРkK\u212aσςΣ東 ")
	rng := rand.New(rand.NewPCG(1, 2))
	randomText := func(length int) string {
		text := make([]rune, length)
		for i := range text {
			text[i] = letters[rng.IntN(len(letters))]
		}
		return string(text)
	}
	fold := func(text string) string { return strings.ToLower(strings.ToUpper(text)) }
	for range 100 {
		text := randomText(1 + rng.IntN(5))
		match := textCondition(text)
		for range 100 {
			value := randomText(rng.IntN(40))
			for _, form := range []string{value, strconv.QuoteToASCII(value)} {
				matches, _ := match(recordWithValue(form))
				require.Equal(t, strings.Contains(fold(value), fold(text)), matches, "%s in %s", text, form)
			}
		}
	}
}
