package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

// fakeTerminal is a stream that isTerminal accepts.
type fakeTerminal struct {
	io.Reader
	io.Writer
}

func (fakeTerminal) actAsTerminal() {}

// runOnTerminal is like run, with a terminal as standard input and standard error.
func (t testCLI) runOnTerminal(input string, args ...string) string {
	t.Helper()
	return t.runWithAnswers(strings.NewReader(input), args...)
}

func (t testCLI) runWithAnswers(answers io.Reader, args ...string) string {
	t.Helper()
	var out, stderr bytes.Buffer
	root := t.newRootCommand()
	root.SetIn(fakeTerminal{Reader: answers})
	root.SetOut(&out)
	root.SetErr(fakeTerminal{Writer: &stderr})
	root.SetContext(t.Context())
	err := Execute(root, args)
	text := out.String() + slowResponseNotice.ReplaceAllString(stderr.String(), "")
	if err != nil {
		text += fmt.Sprintf("%v\nstatus %d\n", err, ExitCode(err))
	}
	return text
}

func TestGuardDecides(t *testing.T) {
	const (
		asks     = "On cluster a:9092:\n  x\nContinue? [y/N] "
		declined = "canceled; nothing was changed"
		refused  = "x; this requires --allow-data-loss\nNothing was changed"
	)
	for name, c := range map[string]struct {
		guard         guard
		kind          admin.EffectKind
		answer        string // Empty without a terminal.
		stderr, error string
	}{
		"deletion in a script":    {kind: admin.Deletion},
		"deletion confirmed":      {kind: admin.Deletion, answer: " Yes\n", stderr: asks},
		"deletion declined":       {kind: admin.Deletion, answer: "\n", stderr: asks, error: declined},
		"end of input":            {kind: admin.Deletion, answer: " ", stderr: asks + "\n", error: declined},
		"deletion with --yes":     {guard: guard{yes: true}, kind: admin.Deletion, answer: "n\n"},
		"deletion in a dry run":   {guard: guard{dryRun: true}, kind: admin.Deletion, answer: "n\n"},
		"side effect in a script": {kind: admin.DataLoss, error: refused},
		"side effect with --yes":  {guard: guard{yes: true}, kind: admin.DataLoss, error: refused},
		"side effect confirmed":   {kind: admin.WiderAccess, answer: "y\n", stderr: asks},
		"side effect flagged": {
			guard: guard{consent: admin.Consent{DataLoss: true}}, kind: admin.DataLoss, answer: "n\n",
		},
		"other flag": {
			guard: guard{consent: admin.Consent{WiderAccess: true}}, kind: admin.DataLoss, error: refused,
		},
		"side effect in a dry run": {
			guard: guard{dryRun: true}, kind: admin.DataLoss, stderr: "x; this requires --allow-data-loss\n",
		},
	} {
		var stderr bytes.Buffer
		g := c.guard
		g.target, g.in, g.stderr = "cluster a:9092", strings.NewReader("y\n"), &stderr
		if c.answer != "" {
			g.in, g.stderr = fakeTerminal{Reader: strings.NewReader(c.answer)}, fakeTerminal{Writer: &stderr}
		}
		require.NoError(t, g.confirm(t.Context(), nil), name)
		if err := g.confirm(t.Context(), admin.Effectf(c.kind, "x")); c.error == "" {
			require.NoError(t, err, name)
		} else {
			require.EqualError(t, err, c.error, name)
		}
		require.Equal(t, c.stderr, stderr.String(), name)
	}
}

func TestGuardAsksOnTerminalIfStderrIsRedirected(t *testing.T) {
	for answer, want := range map[string]error{"y\n": nil, "n\n": errDeclined} {
		var screen, stderr bytes.Buffer
		g := guard{target: "cluster a:9092", in: fakeTerminal{strings.NewReader(answer), &screen}, stderr: &stderr}
		require.ErrorIs(t, g.confirm(t.Context(), admin.Effectf(admin.Deletion, "x")), want)
		require.Equal(t, "On cluster a:9092:\n  x\nContinue? [y/N] ", screen.String())
		require.Empty(t, stderr.String())
	}
}

func TestNullDeviceIsNoTerminal(t *testing.T) {
	null, err := os.Open(os.DevNull)
	require.NoError(t, err)
	defer func() { _ = null.Close() }()
	require.False(t, isTerminal(null))
}

func TestTimeoutsRestartAfterQuestion(t *testing.T) {
	s := &session{ctx: t.Context(), stderr: io.Discard}
	require.NoError(t, s.withTimeout(time.Hour, func() error {
		return s.withTimeout(time.Minute, func() error {
			before := s.ctx
			s.withoutTimeouts(func() { require.Equal(t, t.Context(), s.ctx) })
			require.ErrorIs(t, before.Err(), context.Canceled)
			_, hasDeadline := s.ctx.Deadline()
			require.True(t, hasDeadline)
			return s.ctx.Err()
		})
	}))
	require.Equal(t, t.Context(), s.ctx)
}
