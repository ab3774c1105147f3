package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
)

// importProgressInterval is the minimum time between the progress lines of an import.
const importProgressInterval = 2 * time.Second

const importLockedAdvice = "The destination remains in the mode IMPORT and rejects new schemas, " +
	"which would take IDs of the source. To abandon the import, use minikafka schema mode --set READWRITE"

// schemaImportCmd holds the flags of schema import.
type schemaImportCmd struct {
	notify                                      func(string)
	from, fromConfig, fromFile, toContext, mode string
	recoverIDs                                  bool
}

func schemaImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import --from URL",
		Short: "Copy another schema registry, keeping its IDs and versions",
		Long: `Copy another schema registry, keeping its IDs, versions, references, soft-deleted versions,
configs and contexts.

Nothing is written if the destination uses one of these IDs or versions for another schema; the command then
exits with status 5. During the import, the destination's clients cannot register schemas. Run the command
again to continue after an interruption, or to copy the schemas that the source has gained since. Unless the
source reports its highest ID, new IDs start a million higher, because it may have permanently deleted schemas.

--recover-ids repairs a registry that has lost schemas, for example in a failover. It copies only the IDs that the
destination lacks. If a subject's versions differ, they go to the subject SUBJECT.recovered.`,
		Example: "minikafka schema import --from http://old-registry:8081 --dry-run\n" +
			"minikafka schema import --from https://old-registry --from-config old.properties",
	}
	var c schemaImportCmd
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "", "URL of the source registry")
	f.StringVar(&c.fromConfig, "from-config", "",
		"client properties file with the source's credentials and TLS settings")
	f.StringVar(&c.toContext, "to-context", "",
		"copy the source's default context into this context, which has its own IDs")
	f.StringVar(&c.mode, "mode", "",
		"the destination's mode after a complete import (default: its previous mode, or READWRITE if that was IMPORT)")
	f.BoolVar(&c.recoverIDs, "recover-ids", false,
		"copy only the schemas whose IDs the destination lacks, even if its subjects have other versions")
	f.StringVar(&c.fromFile, "from-file", "",
		"with --recover-ids, records of _schemas as JSON lines, as mirror failback --save and consume write them")
	cmd = registryCommand(withDryRun(cmd), func(s *session, registry *schema.Client, _ []string) error {
		return c.run(s, registry)
	})
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	return cmd
}

// source returns the source's client. It shares no credentials with the destination.
func (c *schemaImportCmd) source() (*schema.Client, error) {
	props, err := properties.Read(c.fromConfig)
	if err == nil {
		err = props.ResolveReferences()
	}
	if err != nil {
		return nil, usageError("failed to read --from-config: %w", err)
	}
	if c.from != "" {
		mergeProperties(props, properties.Properties{schema.URLProperty: c.from})
	}
	if props[schema.URLProperty] == "" {
		return nil, usageError("schema import: missing --from URL")
	}
	source, err := schema.New(props)
	if err != nil {
		return nil, usageError("invalid source: %w", err)
	}
	return source.WithNotices(c.notify), nil
}

func (c *schemaImportCmd) plan(
	ctx context.Context, to *schema.Client, progress schema.Progress,
) (*schema.Import, error) {
	acceptsFile := c.recoverIDs && c.from+c.fromConfig == ""
	switch {
	case c.recoverIDs && c.toContext != "":
		return nil, usageError("--recover-ids cannot be combined with --to-context")
	case c.fromFile != "" && !acceptsFile:
		return nil, usageError("--from-file requires --recover-ids, and replaces --from and --from-config")
	case c.fromFile != "":
		file, err := os.Open(c.fromFile)
		if err != nil {
			return nil, usageError("failed to read --from-file: %w", err)
		}
		defer func() { _ = file.Close() }()
		return schema.PlanRecoveryFromRecords(ctx, textfile.NewReader(c.fromFile, file), to, progress)
	}
	source, err := c.source()
	switch {
	case err != nil:
		return nil, err
	case c.recoverIDs:
		return schema.PlanRecovery(ctx, source, to, progress)
	}
	return schema.PlanImport(ctx, source, to, c.toContext, progress)
}

func (c *schemaImportCmd) run(s *session, destination *schema.Client) (err error) {
	if c.mode != "" {
		c.mode, err = schema.Mode().Parse(c.mode)
		if err != nil {
			return err
		}
	}
	// Stopping on a signal lets Run restore a read-only mode.
	ctx, stop := untilSignal(s.ctx, signalRepeatWindow, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	lastReport := time.Now()
	progress := func(phase string, done, total int) {
		if time.Since(lastReport) >= importProgressInterval {
			lastReport = time.Now()
			_, _ = fmt.Fprintf(s.stderr, "%s: %d of %d\n", phase, done, total)
		}
	}
	c.notify = s.printRegistryNotice
	plan, err := c.plan(ctx, destination, progress)
	if errors.Is(err, schema.ErrConflict) && !c.recoverIDs {
		return fmt.Errorf("%w\nNothing was changed. Import into an empty registry, or into a new context with "+
			"--to-context. To add only the IDs that the destination has lost, use --recover-ids", err)
	} else if err != nil {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	if !s.DryRun {
		if err := plan.Run(ctx, c.mode, progress); err != nil {
			if ctx.Err() != nil {
				err = fmt.Errorf("interrupted: %w", err)
			}
			if plan.IsLocked {
				err = fmt.Errorf("%w\n%s", err, importLockedAdvice)
			}
			return fmt.Errorf("%w\nThe import is incomplete; run the command again to continue", err)
		}
	}
	return s.printResult(plan, func() { c.printSummary(s, plan) })
}

func (c *schemaImportCmd) printSummary(s *session, plan *schema.Import) {
	format := "Copied %d of the source's %s, soft-deleted %d and set %s.\n"
	if s.DryRun {
		format = "Would copy %d of the source's %s, soft-delete %d and set %s. There are no conflicts.\n"
	}
	s.printf(format, plan.Created, humanize.Count(plan.Versions, "version"), plan.Deleted,
		humanize.Count(plan.Configs, "config"))
	for _, subject := range plan.Renamed {
		s.printf("Subject %s has other versions, so its schemas go to %s; with ACLs, consumers need Describe on that.\n",
			humanize.Name(strings.TrimSuffix(subject, schema.RecoveredSuffix)), humanize.Name(subject))
	}
	if plan.Mode != "" {
		s.printf("The registry's mode is %s.\n", plan.Mode)
	}
}
