package main

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestLogYieldsCountsAndFailures(t *testing.T) {
	const output = `a script
{"Action":"output","Package":"a","Test":"TestA","Output":"good in a\n"}
{"Action":"output","Package":"b","Test":"TestA","Output":"bad in b\n"}
{"Action":"output","Package":"b","Test":"TestA/sub","Output":"good subtest\n"}
{"Action":"output","Package":"b","Test":"TestHangs","Output":"waiting\n"}
{"Action":"pass","Package":"a","Test":"TestA"}
{"Action":"skip","Package":"a","Test":"TestB"}
{"Action":"pass","Package":"b","Test":"TestA/sub"}
{"Action":"fail","Package":"b","Test":"TestA"}
{"a script": "that prints JSON"}
`
	var text strings.Builder
	log := &testLog{text: &text}
	_, err := io.Copy(log, iotest.OneByteReader(strings.NewReader(output)))
	require.NoError(t, err)
	const lastLine = `{"a script": "that prints JSON"}` + "\n"
	require.Equal(t, "a script\ngood in a\nbad in b\ngood subtest\nwaiting\n"+lastLine, text.String())
	require.Equal(t, "a script\nbad in b\nwaiting\n"+lastLine, log.failures())
	require.Equal(t, testCounts{Passed: 1, Failed: 1, Skipped: 1}, log.counts)
}
