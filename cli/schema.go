package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
)

func schemaCommand() *cobra.Command {
	return parentCommand("schema", "Register and show the schemas of a schema registry",
		schemaListCommand(), schemaShowCommand(), schemaDiffCommand(), schemaRegisterCommand(), schemaCheckCommand(),
		schemaDeleteCommand(), schemaConfigCommand(), schemaModeCommand(), schemaImportCommand())
}

func schemaListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [TEXT]",
		Short:   "List the subjects, or those whose name contains TEXT, with their latest versions",
		Example: "minikafka schema list\nminikafka schema list orders --deleted",
	}
	deleted := cmd.Flags().Bool("deleted", false, "also list soft-deleted subjects")
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		summaries, err := registry.List(s.ctx, strings.Join(args, ""), *deleted)
		if err != nil {
			return err
		}
		rows := [][]string{{"SUBJECT", "TYPE", "VERSION", "ID"}}
		for _, v := range summaries {
			version := formatVersionState(schema.VersionState{Version: v.Version, Deleted: v.Deleted})
			rows = append(rows, []string{humanize.Name(v.Subject), string(v.Type), version, strconv.Itoa(v.ID)})
		}
		return s.printResult(summaries, func() { s.printTable(rows...) })
	})
}

func formatVersionState(v schema.VersionState) string {
	if v.Deleted {
		return fmt.Sprintf("%d (deleted)", v.Version)
	}
	return strconv.Itoa(v.Version)
}

func schemaShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [SUBJECT]",
		Short: "Show a subject's versions, its compatibility level and the schema of one version",
		Example: "minikafka schema show orders-value\nminikafka schema show orders-value --version 1 --raw > order.avsc\n" +
			"minikafka schema show --id 1",
	}
	f := cmd.Flags()
	versionText := f.String("version", "latest", "the version to show")
	id := f.Int("id", 0, "show the schema with this ID instead of a subject")
	contextName := f.String("schema-context", "", "with --id, the context of the ID")
	raw := f.Bool("raw", false, "print only the schema's text, as the registry stores it")
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		version, err := schema.ParseVersion(*versionText)
		if err != nil {
			return err
		}
		isByID := f.Changed("id")
		switch {
		case isByID == (len(args) == 1), isByID && f.Changed("version"), !isByID && *contextName != "":
			return usageError("schema show: specify either a subject, with --version, or --id, with --schema-context")
		case *raw && f.Changed("output"):
			return usageError("--raw cannot be combined with --output")
		case isByID:
			return s.showSchemaByID(registry, *id, schema.ContextPrefix(*contextName), *raw)
		}
		if _, err := s.subjectVersions(registry, args[0]); err != nil {
			return err
		}
		d, err := registry.Describe(s.ctx, args[0], version)
		if err != nil {
			return err
		}
		if *raw {
			return s.printRawSchema(d.Schema)
		}
		return s.printResult(d, func() { s.printSubject(d) })
	})
}

func (s *session) showSchemaByID(registry *schema.Client, id int, prefix string, raw bool) error {
	v, err := registry.ByID(s.ctx, id, prefix)
	if err != nil {
		return err
	}
	if raw {
		return s.printRawSchema(v)
	}
	uses, err := registry.UsesOfID(s.ctx, id, prefix)
	if err != nil {
		return err
	}
	result := struct {
		ID int `json:"id"`
		schema.Definition
		UsedBy []schema.SubjectVersion `json:"usedBy"`
	}{id, v.Definition, uses}
	return s.printResult(result, func() {
		s.printf("Schema %d (%s)\n", id, v.Type)
		for _, use := range uses {
			s.printf("Used by %s\n", use)
		}
		s.printDefinition(&v.Definition)
	})
}

func (s *session) printRawSchema(v *schema.Version) error {
	_, err := s.out.WriteString(strings.TrimSuffix(v.Text, "\n") + "\n")
	return err
}

func (s *session) printSubject(d *schema.Description) {
	var versions []string
	for _, v := range d.Versions {
		versions = append(versions, formatVersionState(v))
	}
	s.printf("Subject %s has the compatibility level %s%s.\nVersions: %s\n\n",
		humanize.Name(d.Schema.Subject), d.Compatibility, formatInherited(d.Inherited), strings.Join(versions, ", "))
	s.printf("Version %s: schema %d (%s)\n",
		formatVersionState(schema.VersionState{Version: d.Schema.Version, Deleted: d.Schema.Deleted}),
		d.Schema.ID, d.Schema.Type)
	s.printDefinition(&d.Schema.Definition)
}

func (s *session) printDefinition(def *schema.Definition) {
	for _, r := range def.References {
		s.printf("Reference %s: %s version %d\n", humanize.Name(r.Name), humanize.Name(r.Subject), r.Version)
	}
	s.printf("%s\n", humanize.Lines(def.Pretty()))
}

func formatInherited(inherited bool) string {
	if inherited {
		return " (inherited)"
	}
	return ""
}

func schemaDiffCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "diff SUBJECT",
		Short:   "Show the changes between two versions of a subject",
		Example: "minikafka schema diff orders-value\nminikafka schema diff orders-value --from 1 --to 2",
	}
	fromText := cmd.Flags().String("from", "", "the old version (default: the version before --to)")
	toText := cmd.Flags().String("to", "latest", "the new version")
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		fromVersion, fromErr := schema.ParseVersion(*fromText)
		toVersion, toErr := schema.ParseVersion(*toText)
		if err := cmp.Or(fromErr, toErr); err != nil {
			return err
		}
		versions, err := s.subjectVersions(registry, args[0])
		if err != nil {
			return err
		}
		to, err := registry.Version(s.ctx, args[0], toVersion)
		if err != nil {
			return err
		}
		if *fromText == "" {
			i := slices.IndexFunc(versions, func(v schema.VersionState) bool { return v.Version == to.Version })
			if i < 1 {
				return exitErrorf(exitNotFound, "%s has no version before %d", humanize.Name(args[0]), to.Version)
			}
			fromVersion = versions[i-1].Version
		}
		from, err := registry.Version(s.ctx, args[0], fromVersion)
		if err != nil {
			return err
		}
		lines := schema.Diff(&from.Definition, &to.Definition)
		return s.printResult(map[string]any{"from": from.Version, "to": to.Version, "lines": lines}, func() {
			s.printf("--- %s\n+++ %s\n", from.Name(), to.Name())
			for _, line := range lines {
				s.printf("%s%s\n", line.Change, humanize.Lines(line.Text))
			}
		})
	})
}

// schemaFileFlags holds the flags that describe a schema file.
type schemaFileFlags struct {
	typeName   string
	references []string
	normalize  bool
}

func (d *schemaFileFlags) register(f *pflag.FlagSet) {
	f.StringVar(&d.typeName, "type", "", "avro, protobuf or json (default: inferred from the file's name and content)")
	f.StringArrayVar(&d.references, "reference", nil,
		"NAME=SUBJECT[@VERSION]: the subject of an Avro type, a Protobuf import or a JSON Schema $ref (repeatable)")
	f.BoolVar(&d.normalize, "normalize", false, "store the schema in normalized form, with its members sorted")
}

// read returns the schema of subject in file, which is "-" for standard input.
func (d *schemaFileFlags) read(s *session, registry *schema.Client, subject, file string) (*schema.Definition, error) {
	var text []byte
	var err error
	if file == "-" {
		text, err = textfile.Read("standard input", s.in, schema.MaxTextBytes)
	} else {
		text, err = textfile.ReadFile(file, schema.MaxTextBytes)
	}
	if err != nil {
		return nil, usageError("failed to read the schema: %w", err)
	}
	def := &schema.Definition{Text: string(text)}
	def.Type, err = schema.ParseType(d.typeName, file, def.Text)
	if err != nil {
		return nil, err
	}
	if err := s.rejectFileAsSubject(registry, subject, def); err != nil {
		return nil, err
	}
	if def.References, err = registry.ParseReferences(s.ctx, subject, d.references); err != nil {
		return nil, err
	}
	for _, r := range registry.AddMissingReferences(s.ctx, subject, def) {
		s.printNotice("note: %s refers to %s version %d; to choose another, use --reference",
			humanize.Name(r.Name), humanize.Name(r.Subject), r.Version)
	}
	return def, nil
}

func schemaRegisterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Add a schema to a subject; exit with status 5 if it is incompatible",
		Long: "Add a schema to a subject, unless the subject already has it. FILE is - for standard input.\n" +
			"Serializers look for the schemas of a topic under the subjects TOPIC-key and TOPIC-value.",
		Example: "minikafka schema register orders-value order.avsc\n" +
			"minikafka schema register payments-value order.proto --reference customer.proto=customer.proto@1",
	}
	var flags schemaFileFlags
	flags.register(cmd.Flags())
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		def, err := flags.read(s, registry, args[0], args[1])
		if err != nil {
			return err
		}
		v, err := registry.Lookup(s.ctx, args[0], def, flags.normalize)
		isNew := v == nil
		if err == nil && isNew {
			v, err = registry.Register(s.ctx, args[0], def, flags.normalize)
		}
		if errors.Is(err, schema.ErrIncompatible) {
			// The reasons are easier to read as a list. The registration's error remains if there is none.
			if reasons, _ := registry.Check(s.ctx, args[0], def, flags.normalize); len(reasons) > 0 {
				return exitErrorf(exitMismatch, "%s", s.explainIncompatibility(registry, args[0], reasons))
			}
		}
		if err != nil {
			return err
		}
		result := map[string]any{"subject": args[0], "version": v.Version, "id": v.ID, "created": isNew}
		return s.printResult(result, func() {
			if isNew {
				s.printf("Registered %s version %d with ID %d.\n", humanize.Name(args[0]), v.Version, v.ID)
			} else {
				s.printf("The schema is already registered as %s version %d with ID %d.\n",
					humanize.Name(args[0]), v.Version, v.ID)
			}
		})
	})
}

func (s *session) explainIncompatibility(registry *schema.Client, subject string, reasons []string) string {
	level, _, _ := registry.Effective(s.ctx, schema.Compatibility(), subject) // The reasons suffice without it.
	var list strings.Builder
	for _, reason := range reasons {
		list.WriteString("\n- " + humanize.Line(reason))
	}
	return fmt.Sprintf("the schema is incompatible with %s (level %s):%s",
		humanize.Name(subject), cmp.Or(level, "unknown"), &list)
}

func schemaCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "check SUBJECT FILE",
		Short:   "Check a schema against a subject without registering it; exit with status 5 if it is incompatible",
		Example: "minikafka schema check orders-value order.avsc",
	}
	var flags schemaFileFlags
	flags.register(cmd.Flags())
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		def, err := flags.read(s, registry, args[0], args[1])
		if err != nil {
			return err
		}
		verdict, err := registry.Preview(s.ctx, args[0], def, flags.normalize)
		if err == nil && verdict.IsFirst {
			err = s.rejectMisspelledSubject(registry, args[0])
		}
		if err != nil {
			return err
		}
		err = s.printResult(verdict, func() {
			switch {
			case verdict.ExistingVersion > 0:
				s.printf("The schema is already registered as %s version %d.\n",
					humanize.Name(args[0]), verdict.ExistingVersion)
			case verdict.IsFirst:
				s.printf("The schema is valid. Subject %s has no version to compare it with.\n", humanize.Name(args[0]))
			case verdict.Compatible:
				s.printf("The schema is compatible with %s (level %s).\n",
					humanize.Name(args[0]), verdict.Compatibility)
			}
		})
		if err == nil && !verdict.Compatible {
			return exitErrorf(exitMismatch, "%s", s.explainIncompatibility(registry, args[0], verdict.Reasons))
		}
		return err
	})
}

// schemaDeleteCmd holds the flags of schema delete.
type schemaDeleteCmd struct {
	version   string
	permanent bool
}

func schemaDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete SUBJECT",
		Short: "Delete a subject or one of its versions",
		Long: `Delete a subject or one of its versions.

A deletion is soft by default: the schema keeps its ID, so existing records can still be decoded.
After a permanent deletion they cannot, unless another subject has the same schema.`,
		Example: "minikafka schema delete orders-value --version 2\n" +
			"minikafka schema delete orders-value --permanent --dry-run",
	}
	var c schemaDeleteCmd
	f := cmd.Flags()
	f.StringVar(&c.version, "version", "", "delete only this version, or latest")
	f.BoolVar(&c.permanent, "permanent", false, "delete permanently; requires --allow-data-loss")
	withGuard(cmd, admin.Deletion, admin.DataLoss)
	return registryCommand(withDryRun(cmd), func(s *session, registry *schema.Client, args []string) error {
		if f.Changed("version") && c.version == "" { // An unset shell variable must not select all versions.
			return usageError("--version must not be empty")
		}
		return c.run(s, registry, args[0])
	})
}

func (c *schemaDeleteCmd) run(s *session, registry *schema.Client, subject string) error {
	version, selected, err := c.selectVersions(s, registry, subject)
	if err != nil {
		return err
	}
	numbers, hasLive := []int{}, false
	var names []string
	for _, v := range selected {
		numbers, names = append(numbers, v.Version), append(names, strconv.Itoa(v.Version))
		if v.Deleted {
			continue
		}
		hasLive = true
		name := schema.SubjectVersion{Subject: subject, Version: v.Version}
		referrers, err := registry.ReferencedBy(s.ctx, name)
		if err != nil {
			return err
		}
		for _, referrer := range referrers {
			if version != schema.AllVersions || referrer.Subject != subject {
				return fmt.Errorf("cannot delete %s: %s refers to it", name, referrer)
			}
		}
	}
	what := humanize.Count(len(names), "version") + " of " + humanize.Name(subject)
	effects := admin.Effectf(admin.Deletion, "soft-deleting %s stops the producers that look them up", what)
	if c.permanent {
		effects = admin.Effectf(admin.DataLoss, "permanently deleting %s makes their records undecodable", what)
	}
	if !s.DryRun {
		if err := s.confirm(effects); err != nil {
			return err
		}
	}
	if hasLive && !s.DryRun { // The API requires a soft deletion before a permanent one.
		err = registry.Delete(s.ctx, subject, version, false)
	}
	if err == nil && c.permanent && !s.DryRun {
		err = registry.Delete(s.ctx, subject, version, true)
	}
	if err != nil {
		return err
	}
	result := map[string]any{"subject": subject, "versions": numbers, "permanent": c.permanent, "dryRun": s.DryRun}
	verb := s.outcome("Soft-deleted", "Would soft-delete")
	if c.permanent {
		verb = s.outcome("Permanently deleted", "Would permanently delete")
	}
	return s.printResult(result, func() {
		s.printf("%s %s of %s: %s.\n",
			verb, humanize.Count(len(names), "version"), humanize.Name(subject), strings.Join(names, ", "))
	})
}

// selectVersions returns the argument for schema.Client.Delete and the versions that it deletes.
func (c *schemaDeleteCmd) selectVersions(
	s *session, registry *schema.Client, subject string,
) (version int, selected []schema.VersionState, err error) {
	selected, err = s.subjectVersions(registry, subject)
	if err != nil {
		return 0, nil, err
	}
	name := subject
	if c.version != "" {
		version, err = schema.ParseVersion(c.version)
		if err != nil {
			return 0, nil, err
		}
		v, err := registry.Version(s.ctx, subject, version)
		if err != nil {
			return 0, nil, err
		}
		version, name = v.Version, v.Name().String()
	}
	selected = slices.DeleteFunc(selected, func(v schema.VersionState) bool {
		isOtherVersion := version != schema.AllVersions && v.Version != version
		isAlreadyDeleted := v.Deleted && !c.permanent
		return isOtherVersion || isAlreadyDeleted
	})
	if len(selected) == 0 {
		return 0, nil, exitErrorf(exitNotFound, "%s is already soft-deleted; remove it with --permanent", name)
	}
	return version, selected, nil
}

func schemaConfigCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config [SUBJECT]",
		Short: "Show or set the compatibility level and the other configs of a subject, or the registry's defaults",
		Long:  "Show or set the configs of a subject or the registry. An empty value (--normalize=) removes an option.",
		Example: "minikafka schema config\nminikafka schema config orders-value --compatibility FULL_TRANSITIVE\n" +
			"minikafka schema config orders-value --validate-new-schemas false\n" +
			"minikafka schema config orders-value --unset",
	}
	c := settingCmd{flags: []settingFlag{
		{"compatibility", "the new compatibility level", schema.Compatibility()},
		{"normalize", "whether to store new schemas in normalized form", schema.Option("normalize")},
		{
			"validate-new-schemas", "whether to reject new schemas with defects such as invalid Avro names",
			schema.Option("validateNewSchemas"),
		},
		{
			"compatibility-group", "check a schema only against the versions with its value of this metadata property",
			schema.Option("compatibilityGroup"),
		},
		{"alias", "the subject for which SUBJECT stands", schema.Option("alias")},
	}}
	return c.register(cmd)
}

func schemaModeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "mode [SUBJECT]",
		Short:   "Show or set whether a subject, or the whole registry, accepts changes",
		Example: "minikafka schema mode\nminikafka schema mode --set READONLY",
	}
	c := &settingCmd{flags: []settingFlag{{"set", "the new mode", schema.Mode()}}}
	cmd.Flags().BoolVar(&c.force, "force", false, "allow the mode IMPORT although there are schemas")
	return c.register(cmd)
}

// settingFlag is a flag that sets a config or the mode.
type settingFlag struct {
	name, usage string
	setting     schema.Setting
}

// settingCmd holds the flags of schema config or schema mode. The first setting is always shown.
type settingCmd struct {
	flags []settingFlag
	unset bool // Whether to remove the first setting.
	force bool
}

// settingChange is a new value of a setting, or its removal if value is empty.
type settingChange struct {
	setting schema.Setting
	value   string
}

func (c *settingCmd) register(cmd *cobra.Command) *cobra.Command {
	f := cmd.Flags()
	for _, flag := range c.flags {
		f.String(flag.name, "", strings.TrimSuffix(flag.usage+": "+strings.Join(flag.setting.Values, ", "), ": "))
		complete := cobra.FixedCompletions(flag.setting.Values, cobra.ShellCompDirectiveNoFileComp)
		_ = cmd.RegisterFlagCompletionFunc(flag.name, complete) // The flag exists.
	}
	f.BoolVar(&c.unset, "unset", false, "remove the "+c.flags[0].setting.Name+" of SUBJECT, so that it is inherited")
	return registryCommand(cmd, func(s *session, registry *schema.Client, args []string) error {
		scope := strings.Join(args, "")
		if len(args) == 1 && scope == "" { // An unset shell variable must not select the whole registry.
			return usageError("the subject must not be empty")
		}
		changes, err := c.parseChanges(f, scope)
		if err == nil && scope != schema.Global {
			err = c.checkSubject(s, registry, scope, changes)
		}
		if err != nil {
			return err
		}
		for _, change := range changes {
			if err := registry.Set(s.ctx, change.setting, scope, change.value, c.force); err != nil {
				return err
			}
		}
		return c.show(s, registry, scope)
	})
}

// checkSubject returns an error if subject is probably a value without its flag, or a misspelled name.
func (c *settingCmd) checkSubject(s *session, registry *schema.Client, subject string, changes []settingChange) error {
	first := c.flags[0]
	isValue := slices.Contains(first.setting.Values, strings.ToUpper(subject))
	if isValue && len(changes) == 0 && s.isNewSubject(registry, subject) {
		return usageError("%s is not a subject; to set the registry's %s, use --%s %[1]s",
			subject, first.setting.Name, first.name)
	}
	// An alias and an import need a subject without versions.
	needsVersions := slices.ContainsFunc(changes, func(change settingChange) bool {
		return change.setting.Name == first.setting.Name && change.value != "" && change.value != schema.Importing
	})
	if !needsVersions {
		return nil
	}
	return s.rejectMisspelledSubject(registry, subject)
}

// parseChanges validates all flags, so that a mistake in one changes nothing.
func (c *settingCmd) parseChanges(f *pflag.FlagSet, scope string) (changes []settingChange, _ error) {
	switch first := c.flags[0]; {
	case c.unset && f.Changed(first.name):
		return nil, usageError("--unset cannot be combined with --%s", first.name)
	case c.unset && scope == schema.Global:
		return nil, usageError("--unset needs a subject")
	case c.unset:
		changes = append(changes, settingChange{setting: first.setting})
	}
	for _, flag := range c.flags {
		if !f.Changed(flag.name) {
			continue
		}
		value, err := flag.setting.Parse(f.Lookup(flag.name).Value.String())
		if err != nil {
			return nil, err
		}
		changes = append(changes, settingChange{flag.setting, value})
	}
	return changes, nil
}

func (c *settingCmd) show(s *session, registry *schema.Client, scope string) error {
	setting, owner := c.flags[0].setting, cmp.Or(scope, "the registry")
	value, inherited, err := registry.Effective(s.ctx, setting, scope)
	var options map[string]any
	if err == nil && len(c.flags) > 1 { // Only the config has options.
		options, err = registry.Options(s.ctx, scope)
	}
	if err != nil {
		return err
	}
	result := map[string]any{}
	maps.Copy(result, options)
	maps.Copy(result, map[string]any{"subject": scope, setting.Field: value, "inherited": inherited})
	return s.printResult(result, func() {
		s.printf("The %s of %s is %s%s.\n", setting.Name, owner, cmp.Or(value, "unknown"), formatInherited(inherited))
		for _, name := range slices.Sorted(maps.Keys(options)) {
			s.printf("The config %s of %s is %v.\n", name, owner, options[name])
		}
	})
}
