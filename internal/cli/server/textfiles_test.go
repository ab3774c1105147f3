package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func writeText(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestServerFileIsReadAsText(t *testing.T) {
	// The invalid value proves that the first line takes effect, and keeps the broker from starting.
	const line = "log.retention.hours=x\r\n"
	const applied = "Invalid value x for configuration log.retention.hours"
	utf16 := strings.Join(strings.Split(line, ""), "\x00") + "\x00"
	for text, want := range map[string]string{
		"\ufeff" + line:      applied,
		"\xff\xfe" + utf16:   applied,
		"# caf\xe9\n" + line: applied,
		utf16:                "file: line 1 is not UTF-8 text",
	} {
		cmd := ConfigCheckCommand()
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs([]string{"--config", writeText(t, text)})
		require.ErrorContains(t, cmd.Execute(), want)
	}
}

func TestSCRAMUsersFileIsReadAsText(t *testing.T) {
	const user = "SCRAM-SHA-512=[name=a,password=b]"
	users, err := (&serverFlags{users: []string{"@" + writeText(t, "\ufeff"+user+"\r\n")}}).initialSCRAMUsers()
	require.NoError(t, err)
	require.Equal(t, []string{user}, users)
}

func TestNextStepsQuoteTheDirectory(t *testing.T) {
	in := &installation{hosts: []string{"h"}}
	require.Contains(t, in.nextSteps("p 6;x"), "scp -r 'p 6;x/h' h:\n")
	require.Contains(t, in.nextSteps("-p"), "scp -r ./-p/h h:\n")
}
