package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

// withGuard declares the kinds of effects that cmd can have, and adds the flags that accept them.
func withGuard(cmd *cobra.Command, kinds ...admin.EffectKind) *cobra.Command {
	for _, kind := range kinds {
		switch kind {
		case admin.Deletion:
			cmd.Flags().BoolP(kind.Flag(), "y", false, "do not ask on a terminal")
		case admin.Disruption:
			cmd.Flags().BoolP(kind.Flag(), "y", false,
				"accept side effects that lose nothing, such as repeated records")
		case admin.DataLoss:
			cmd.Flags().Bool(kind.Flag(), false, "allow a change that can lose records")
		case admin.WiderAccess:
			cmd.Flags().Bool(kind.Flag(), false, "allow a change that grants access as a side effect")
		}
	}
	return cmd
}

// guard decides whether a command may have its effects.
type guard struct {
	target  string // What the command changes, such as "cluster kafka-1:9092".
	consent admin.Consent
	yes     bool
	dryRun  bool
	in      io.Reader
	stderr  io.Writer
}

// newGuard returns the guard for the parsed flags of cmd.
func newGuard(cmd *cobra.Command, target string) guard {
	isSet := func(name string) bool {
		value, _ := cmd.Flags().GetBool(name) // It is false for a command without the flag.
		return value
	}
	return guard{
		target: target,
		consent: admin.Consent{
			DataLoss: isSet(admin.DataLoss.Flag()), WiderAccess: isSet(admin.WiderAccess.Flag()),
			Disruption: isSet(admin.Disruption.Flag()),
		},
		yes:    isSet(admin.Deletion.Flag()),
		dryRun: isSet("dry-run"),
		in:     cmd.InOrStdin(),
		stderr: cmd.ErrOrStderr(),
	}
}

// canAsk reports whether a user can answer a question.
func (g guard) canAsk() bool { return isTerminal(g.in) }

// isAccepted reports whether a flag has answered the question about an effect.
func (g guard) isAccepted(effect admin.Effect) bool {
	if effect.Kind == admin.Deletion {
		return g.yes || g.consent != admin.Consent{}
	}
	return g.consent.Accepts(effect.Kind)
}

func (g guard) asksAboutDeletion() bool {
	return g.canAsk() && !g.dryRun && !g.isAccepted(admin.Effect{Kind: admin.Deletion})
}

var errDeclined = errors.New("canceled; nothing was changed")

// confirm returns nil if the command may go on. On a terminal, it asks about the effects that no flag accepts.
// Elsewhere, it refuses such side effects and permits deletions. A dry run only prints the side effects.
func (g guard) confirm(ctx context.Context, effects admin.Effects) error {
	open := slices.DeleteFunc(slices.Clone(effects), g.isAccepted)
	refusal := effects.Check(g.consent)
	switch {
	case g.dryRun:
		if err := effects.Check(admin.Consent{}); err != nil {
			_, _ = fmt.Fprintln(g.stderr, humanize.Sprintf("%s", humanize.Lines(err.Error())))
		}
		return nil
	case len(open) > 0 && g.canAsk():
		return g.ask(ctx, open)
	case refusal != nil:
		// With an exit code, annotateError does not blame the unreachable broker that made an effect unknown.
		return exitErrorf(exitFailure, "%w\nNothing was changed", refusal)
	}
	return nil
}

func (g guard) ask(ctx context.Context, effects admin.Effects) error {
	question := "On " + humanize.Line(g.target) + ":\n"
	for _, effect := range effects {
		question += "  " + humanize.Line(effect.Message) + "\n"
	}
	if !askYesNo(ctx, g.in, g.stderr, question) {
		return &exitError{exitFailure, errDeclined}
	}
	return nil
}

// askYesNo prints text and a question, and reports whether the answer is yes. Without input, or after a
// signal, the answer is no.
func askYesNo(ctx context.Context, in io.Reader, stderr io.Writer, text string) bool {
	// A command that handles signals itself would otherwise ignore Ctrl-C until the next line.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	out := printQuestion(in, stderr, text+"Continue? [y/N] ")
	answers := make(chan string, 1)
	go func() { answers <- readLine(in) }()
	answer := ""
	select {
	case answer = <-answers:
	case <-ctx.Done():
	}
	isEchoed := isTerminal(in) && strings.HasSuffix(answer, "\n")
	if !isEchoed {
		_, _ = fmt.Fprintln(out)
	}
	return slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer)))
}

// printQuestion writes text where the user sees it, and returns that stream. If stderr is redirected, that is the
// terminal of in, which shells open for writing too.
func printQuestion(in io.Reader, stderr io.Writer, text string) io.Writer {
	if terminal, ok := in.(io.Writer); ok && isTerminal(in) && !isTerminal(stderr) {
		if _, err := io.WriteString(terminal, text); err == nil {
			return terminal
		}
	}
	_, _ = io.WriteString(stderr, text)
	return stderr
}

// readLine returns the next line with its terminator. It reads no further, because the command may need the rest.
func readLine(in io.Reader) string {
	var line []byte
	for next := []byte{0}; next[0] != '\n'; line = append(line, next[0]) {
		if _, err := io.ReadFull(in, next); err != nil {
			break
		}
	}
	return string(line)
}

// confirm is guard.confirm for the session's cluster. It restarts the running timeouts, which replaces s.ctx.
func (s *session) confirm(effects admin.Effects) (err error) {
	if len(effects) == 0 {
		return nil
	}
	_ = s.out.Flush() // Write errors are reported by the final flush.
	s.withoutTimeouts(func() { err = s.guard.confirm(s.ctx, effects) })
	return err
}

// confirmDeletion is confirm for effects of the kind Deletion. It reads them only if it would ask about them.
func (s *session) confirmDeletion(effects func() admin.Effects) error {
	if !s.guard.asksAboutDeletion() {
		return nil
	}
	return s.confirm(effects())
}

// confirmValid is like confirm, but first returns the error of a dry run of change. A user thus does not accept the
// effects of a change that the cluster then rejects.
func (s *session) confirmValid(effects admin.Effects, change func(*admin.Cluster) error) error {
	if len(effects) == 0 {
		return nil
	}
	if err := change(s.WithDryRun()); err != nil {
		return err
	}
	return s.confirm(effects)
}

// consent returns the side effects that the command's flags accept.
func (s *session) consent() admin.Consent { return s.guard.consent }

// describeTarget names the session's cluster in a question.
func (s *session) describeTarget() string {
	if s.profile == "" {
		return "cluster " + s.servers
	}
	return fmt.Sprintf("cluster %s (profile %s)", s.servers, s.profile)
}
