package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
)

// importProgressInterval is the minimum time between the progress lines of an import.
const importProgressInterval = 2 * time.Second

const importLockedAdvice = "The destination remains in the mode IMPORT and rejects new schemas, " +
	"which would take IDs of the source. To abandon the import, use minikafka schema mode --set READWRITE"

// schemaImportCmd holds the flags of schema import.
type schemaImportCmd struct {
	from, fromConfig, toContext, mode string
	dryRun                            bool
}

func schemaImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import --from URL",
		Short: "Copy another schema registry, keeping its IDs and versions",
		Long: `Copy another schema registry, keeping its IDs, versions, references, soft-deleted versions,
configs and contexts.

Nothing is written if the destination uses one of these IDs or versions for another schema; the command then
exits with status 5. During the import, the destination's clients cannot register schemas. Run the command
again to continue after an interruption, or to copy the schemas that the source has gained since.`,
		Args: requireArgs("", 0, 0),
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
	f.BoolVar(&c.dryRun, "dry-run", false, "check for conflicts and count the changes, but change nothing")
	cmd = registryCommand(cmd, func(s *session, registry *schema.Client, _ []string) error {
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
	return source, nil
}

func (c *schemaImportCmd) run(s *session, destination *schema.Client) error {
	source, err := c.source()
	if err == nil && c.mode != "" {
		c.mode, err = schema.Mode().Parse(c.mode)
	}
	if err != nil {
		return err
	}
	// Stopping on a signal lets Run restore a read-only mode.
	ctx, stop := signal.NotifyContext(s.ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal kills the process.
	lastReport := time.Now()
	progress := func(phase string, done, total int) {
		if time.Since(lastReport) >= importProgressInterval {
			lastReport = time.Now()
			_, _ = fmt.Fprintf(s.stderr, "%s: %d of %d\n", phase, done, total)
		}
	}
	plan, err := schema.PlanImport(ctx, source, destination, c.toContext, progress)
	if errors.Is(err, schema.ErrConflict) {
		return fmt.Errorf("%w\nNothing was changed. Import into an empty registry, or into a new context with --to-context", err)
	} else if err != nil {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	if !c.dryRun {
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
	if plan.MayReuseIDs && plan.Created > 0 {
		_, _ = fmt.Fprintln(s.stderr, "warning: the source does not report its highest ID; "+
			"if it has permanently deleted its newest schemas, their IDs can be issued again")
	}
	return s.printResult(plan, func() {
		format := "Copied %d of the source's %s, soft-deleted %d and set %s.\n"
		if c.dryRun {
			format = "Would copy %d of the source's %s, soft-delete %d and set %s. There are no conflicts.\n"
		}
		s.printf(format, plan.Created, pluralize(plan.Versions, "version"), plan.Deleted,
			pluralize(plan.Configs, "config"))
		if plan.Mode != "" {
			s.printf("The registry's mode is %s.\n", plan.Mode)
		}
	})
}
