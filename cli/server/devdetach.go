package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/cli/project"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/logguard"
)

// This file is the command's side of --detach. devproject.go is the broker's side.

const (
	detachFlag = "detach"
	// launchedFlag marks the process that --detach starts, which reads its other flags from standard input.
	launchedFlag = "launched-by-detach"

	launchNoticeDelay = 3 * time.Second
	launchTimeout     = 2 * time.Minute
)

// prepareDetach checks --detach, and gives the process that it has started its flags.
func (s *devFlags) prepareDetach(stdin io.Reader) error {
	if s.detach && s.fixture {
		return errors.New("--detach cannot be combined with --fixture, which ends with its parent; remove one of them")
	}
	if !s.isDetached {
		return nil
	}
	args, err := project.ReceiveArgs(stdin)
	if err != nil {
		return err
	}
	return s.flags.Parse(args)
}

// launch starts the broker of the working directory in the background, unless it is running.
func (s *devFlags) launch(cmd *cobra.Command) error {
	dir, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("failed to find the working directory: %w", err)
	}
	if err := os.MkdirAll(project.DataDir, 0o750); err != nil {
		return err
	}
	file, err := project.Create(dir)
	if err != nil {
		return fmt.Errorf("%w\nRun minikafka dev --detach in a directory of your own", err)
	}
	defer file.Close()
	ignoreInGit(project.DataDir)

	ctx, cancel := context.WithTimeout(cmd.Context(), launchTimeout)
	defer cancel()
	log := project.LogFile(".")
	notice := time.AfterFunc(launchNoticeDelay, func() { cmd.PrintErrln("waiting for the broker; its log is", log) })
	flags := s.givenFlags()
	args := slices.Concat(slices.Collect(maps.Values(flags))...)
	launch, err := file.Launch(ctx, []string{"minikafka", "dev", "--" + launchedFlag}, args)
	notice.Stop()
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%sthe broker is not ready after %v; see %s, or end it with minikafka stop",
			launch.Log, launchTimeout, log)
	case err != nil && launch.Log != "":
		return fmt.Errorf("failed to start the broker: %w. The end of %s is:\n%s", err, log,
			strings.TrimSpace(launch.Log))
	case err != nil:
		return fmt.Errorf("failed to start the broker: %w", err)
	case !launch.IsNew:
		return reportRunning(cmd, launch.Broker, digestFlags(flags))
	}
	cmd.PrintErr(logguard.Escape(launch.Log, "\n\t"))
	printLaunch(cmd.OutOrStdout(), launch.Broker)
	noteOuterBroker(cmd, dir)
	return nil
}

// noteOuterBroker says that the new broker of dir hides a running one above it. A nested checkout wants that, but a
// user who has only repeated the command in a subdirectory would miss their records.
func noteOuterBroker(cmd *cobra.Command, dir string) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || dir == filepath.Dir(dir) {
		return
	}
	if outer, err := project.Find(filepath.Dir(dir)); err == nil && outer != nil && outer.State == project.Ready {
		cmd.PrintErrf("note: this is a second broker, and commands here no longer use that of %s. "+
			"To use that one again, run minikafka stop, and delete %s with its records.\n",
			humanize.Line(outer.Dir), humanize.Line(filepath.Join(dir, project.DataDir)))
	}
}

// givenFlags returns the arguments that set each flag of the command line, by the flag's name. It omits the
// flags that only say where the broker runs.
func (s *devFlags) givenFlags() map[string][]string {
	flags := map[string][]string{}
	s.flags.Visit(func(f *pflag.Flag) {
		if f.Name == detachFlag || f.Name == launchedFlag {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			flags[f.Name] = append(flags[f.Name], "--"+f.Name+"="+value)
		}
	})
	return flags
}

// digestFlags returns project.Info.Flags for the result of givenFlags, whose values may be secrets.
func digestFlags(flags map[string][]string) map[string]string {
	digests := map[string]string{}
	for name, args := range flags {
		digests[name] = fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(args, "\x00"))))
	}
	return digests
}

// reportRunning describes a broker that was already running. It fails if that broker lacks one of the wanted
// flags, because the caller would rely on it.
func reportRunning(cmd *cobra.Command, b *project.Broker, wanted map[string]string) error {
	var unmet, additional []string
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if b.Flags[name] != wanted[name] {
			unmet = append(unmet, "--"+name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.Flags)) {
		if wanted[name] == "" {
			additional = append(additional, "--"+name)
		}
	}
	const fix = "To apply your flags, run minikafka stop, and then this command again"
	if len(unmet) > 0 {
		return fmt.Errorf("the broker of this directory is already running on %s, but its flags differ: %s; "+
			"nothing was changed\n%s", b.BootstrapServers, strings.Join(unmet, ", "), fix)
	}
	if len(additional) > 0 {
		cmd.PrintErrf("note: the flags differ: the running broker was also started with %s. %s.\n",
			strings.Join(additional, ", "), fix)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), "Mini Kafka is already listening on "+describeAddresses(b))
	return err
}

func describeAddresses(b *project.Broker) string {
	text := b.BootstrapServers
	if b.SchemaRegistryURL != "" {
		text += ", schema registry on " + b.SchemaRegistryURL
	}
	if b.ConsoleURL != "" {
		text += ", console on " + b.ConsoleURL
	}
	return text
}

func printLaunch(out io.Writer, b *project.Broker) {
	lines := slices.Concat([]string{"Mini Kafka is listening on " + describeAddresses(b)}, b.Notes)
	_, _ = fmt.Fprintf(out, `%s

Commands in this directory and below use this broker. Its log is %s.
  minikafka env    prints its addresses for your application
  minikafka stop   stops it
`, strings.Join(lines, "\n"), project.LogFile("."))
}
