package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/connect"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/textfile"
)

const (
	profileEnvVar = "MINIKAFKA_PROFILE"
	profileSuffix = ".properties"
	// currentProfileFile holds the name that "profile use" selected.
	currentProfileFile = "current"
)

// profilePath returns the path of a file in the profile directory. A profile is a Java client
// properties file, so Kafka's tools can use it too.
func profilePath(file string) (string, error) {
	dir, err := properties.ProfileDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, file), nil
}

// profileFile validates a profile name and returns the path of its properties file.
func profileFile(name string) (string, error) {
	if valid, _ := regexp.MatchString(`^\w[\w.-]*$`, name); !valid {
		return "", usageError("invalid profile name %q: use letters, digits, '.', '_' and '-'", name)
	}
	return profilePath(name + profileSuffix)
}

// currentProfile returns the profile that the environment or "profile use" selects, or "".
func currentProfile() string { return cmp.Or(os.Getenv(profileEnvVar), savedProfile()) }

// savedProfile returns the profile that "profile use" selected, or "".
func savedProfile() string {
	path, _ := profilePath(currentProfileFile) // Without a directory, no profile is selected.
	name, _ := textfile.ReadFile(path, textfile.MaxConfigBytes)
	return strings.TrimSpace(string(name))
}

// setCurrentProfile selects a profile. An empty name selects none.
func setCurrentProfile(name string) error {
	path, err := profilePath(currentProfileFile)
	if err != nil {
		return err
	}
	return writePrivateFile(path, name+"\n")
}

// writePrivateFile atomically replaces a file with one that only its owner can read.
func writePrivateFile(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".tmp")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func profileNames() (names []string) {
	dir, _ := profilePath("")
	entries, _ := os.ReadDir(dir) // The directory does not exist before the first profile.
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), profileSuffix); ok {
			names = append(names, name)
		}
	}
	return names
}

// readProfile returns the properties of a profile, which are empty for an empty name.
func readProfile(name string) (properties.Properties, error) {
	if name == "" {
		return properties.Properties{}, nil
	}
	path, err := profileFile(name)
	if err != nil {
		return nil, err
	}
	props, err := properties.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, exitErrorf(exitNotFound, "profile %q does not exist; see minikafka profile list", name)
	}
	return props, err
}

// formatProperties encodes properties in Java's format, which is ASCII with \u escapes.
func formatProperties(props properties.Properties) string {
	var b strings.Builder
	write := func(text, special string) {
		for i, unit := range utf16.Encode([]rune(text)) {
			isPrintable := unit >= ' ' && unit <= '~'
			isLeadingSpace := unit == ' ' && i == 0
			if !isPrintable || isLeadingSpace || strings.ContainsRune(special, rune(unit)) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			} else {
				b.WriteRune(rune(unit))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(props)) {
		write(name, `\ =:#!`) // A name from a client file must not turn into properties.TokenCommandProperty.
		b.WriteString("=")
		write(props[name], `\`)
		b.WriteString("\n")
	}
	return b.String()
}

func profileCommand() *cobra.Command {
	return parentCommand("profile", "Save and select named connection settings",
		profileCreateCommand(), profileListCommand(), profileShowCommand(), profileUseCommand(), profileDeleteCommand())
}

// localCommand is like withOutputFlag for a command that does not connect to a cluster.
func localCommand(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	output := addOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutputFormat(*output); err != nil {
			return err
		}
		s := &session{
			Cluster: admin.NewCluster(nil), ctx: cmd.Context(),
			output: *output, out: bufio.NewWriter(cmd.OutOrStdout()), stderr: cmd.ErrOrStderr(),
			guard: newGuard(cmd, "this computer"),
		}
		s.DryRun, _ = cmd.Flags().GetBool("dry-run") // It is false for a command without the flag.
		return cmp.Or(run(s, args), s.out.Flush())
	}
	return cmd
}

func profileCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create PROFILE",
		Short: "Save --bootstrap-server, --command-config, --schema-registry, --connect-url and -X as a profile",
		Example: "minikafka profile create local -b localhost:9092\n" +
			"minikafka profile create prod -b kafka.example.com:9093 -X security.protocol=SSL --read-only",
	}
	o := new(commonFlags)
	o.register(addConnectFlag(addRegistryFlag(cmd)).Flags())
	replace := cmd.Flags().Bool("replace", false, "overwrite an existing profile")
	readOnly := cmd.Flags().Bool("read-only", false, "make every command refuse to write through this profile")
	return localCommand(cmd, func(s *session, args []string) error {
		path, err := profileFile(args[0])
		if err != nil {
			return err
		}
		if !*replace && slices.Contains(profileNames(), args[0]) {
			return fmt.Errorf("profile %s already exists; overwrite it with --replace, or edit %s", args[0], path)
		}
		if o.brokers == "" && o.config == "" && o.profile == "" {
			return usageError("profile create %s: specify --bootstrap-server, --command-config or a --profile to copy",
				args[0])
		}
		props, _, err := o.withServiceFlags(cmd).clientConfig()
		if err != nil {
			return err
		}
		// Saving a new password must not remove the protection. An unreadable profile has none to keep.
		previous, _ := readProfile(args[0])
		staysReadOnly := previous.IsReadOnly() && !cmd.Flags().Changed("read-only")
		if staysReadOnly && !props.IsReadOnly() {
			_, _ = fmt.Fprintf(s.stderr, "note: profile %s stays read-only; to allow writes, add --read-only=false\n",
				args[0])
		}
		if *readOnly || staysReadOnly {
			props[properties.ReadOnlyProperty] = "true"
		} else if cmd.Flags().Changed("read-only") {
			delete(props, properties.ReadOnlyProperty)
		}
		if err := makeLocationsAbsolute(props); err != nil {
			return err
		}
		if err := cmp.Or(props.CheckSupported(), props.CheckLogin()); err != nil {
			return usageError("%w", err)
		}
		if err := writePrivateFile(path, formatProperties(props)); err != nil {
			return err
		}
		return s.printResult(map[string]string{"name": args[0], "path": path}, func() {
			s.printf("Saved profile %s. Select it with --profile %[1]s or: minikafka profile use %[1]s\n", args[0])
		})
	})
}

// makeLocationsAbsolute lets a profile be used from other directories.
func makeLocationsAbsolute(props map[string]string) (err error) {
	for name, value := range props {
		if strings.HasSuffix(name, ".location") && value != "" && !strings.Contains(value, "${") {
			if props[name], err = filepath.Abs(value); err != nil {
				return err
			}
		}
	}
	return nil
}

func profileListCommand() *cobra.Command {
	type listedProfile struct {
		Name             string `json:"name"`
		Current          bool   `json:"current"`
		BootstrapServers string `json:"bootstrapServers"`
	}
	return localCommand(&cobra.Command{
		Use:     "list",
		Short:   "List profiles; * marks the current one",
		Example: "minikafka profile list",
	}, func(s *session, _ []string) error {
		all := []listedProfile{}
		rows := [][]string{{"PROFILE", "CURRENT", "BOOTSTRAP-SERVERS"}}
		for _, name := range profileNames() {
			props, err := readProfile(name)
			if err != nil {
				return err
			}
			p := listedProfile{name, name == currentProfile(), props["bootstrap.servers"]}
			all = append(all, p)
			rows = append(rows, []string{name, map[bool]string{true: "*"}[p.Current], p.BootstrapServers})
		}
		return s.printResult(all, func() { s.printTable(rows...) })
	})
}

func profileShowCommand() *cobra.Command {
	return localCommand(&cobra.Command{
		Use:     "show PROFILE",
		Short:   "Show a profile's properties, without secrets",
		Example: "minikafka profile show local",
	}, func(s *session, args []string) error {
		props, err := readProfile(args[0])
		if err != nil {
			return err
		}
		secret := regexp.MustCompile(`password|jaas|\.key$|user\.info$|token$|secret$|command$`)
		for name, value := range props {
			if _, known := lookupProperty(name); !known || secret.MatchString(name) {
				props[name] = "[hidden]"
			} else if name == schema.URLProperty || name == connect.URLProperty {
				props[name] = properties.RedactURLs(value)
			} else if strings.HasSuffix(name, ".endpoint.url") && strings.ContainsAny(value, "@?") {
				props[name] = "[hidden]"
			}
		}
		return s.printResult(props, func() { s.printf("%s", humanize.Lines(formatProperties(props))) })
	})
}

func profileUseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "use [PROFILE]",
		Short:   "Select the profile for commands that have no connection flags",
		Example: "minikafka profile use local\nminikafka profile use --none",
	}
	none := cmd.Flags().Bool("none", false, "select no profile")
	return localCommand(cmd, func(s *session, args []string) error {
		name := strings.Join(args, "")
		if *none == (name != "") {
			return usageError("profile use: specify either a profile or --none")
		}
		if _, err := readProfile(name); err != nil {
			return err
		}
		if err := setCurrentProfile(name); err != nil {
			return err
		}
		for _, variable := range []string{brokersEnvVar, commandConfigEnvVar, profileEnvVar} {
			if os.Getenv(variable) != "" {
				_, _ = fmt.Fprintf(s.stderr, "warning: %s is set and overrides the current profile\n", variable)
			}
		}
		return s.printChange(map[string]string{"name": name}, "Current profile: "+cmp.Or(name, "none")+".\n")
	})
}

func profileDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete PROFILE…",
		Short:   "Delete profiles",
		Example: "minikafka profile delete prod",
	}
	return localCommand(withGuard(withDryRun(cmd), admin.Deletion), func(s *session, args []string) error {
		var effects admin.Effects
		for _, name := range args {
			if slices.Contains(profileNames(), name) {
				effects = append(effects,
					admin.Effectf(admin.Deletion, "this deletes profile %s and its credentials", name)...)
			}
		}
		if err := s.confirm(effects); err != nil {
			return err
		}
		return s.applyToEach("Deleted profile %s.\n", args, func(name string) error {
			path, err := profileFile(name)
			if err != nil {
				return err
			}
			if !slices.Contains(profileNames(), name) {
				return exitErrorf(exitNotFound, "profile %q does not exist; see minikafka profile list", name)
			}
			s.printDryRun("Would delete profile %s and its credentials in %s.", name, path)
			if s.DryRun {
				return nil
			}
			err = os.Remove(path)
			if err == nil && name == savedProfile() {
				return setCurrentProfile("")
			}
			return err
		})
	})
}
