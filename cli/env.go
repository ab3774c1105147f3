package cli

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"minikafka/cli/project"
	"minikafka/internal/lib/humanize"
)

func envCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "env",
		Short: "Print the addresses of this directory's broker",
		Long: `Print the settings with which an application reaches the development broker of this directory, or of the
nearest one above it. They include the password of the first --user.

The variables are BOOTSTRAP_SERVERS and SECURITY_PROTOCOL and, if they apply, SSL_CA_LOCATION, SASL_MECHANISM,
SASL_USERNAME, SASL_PASSWORD, SCHEMA_REGISTRY_URL, MINIKAFKA_CONSOLE_URL and MINIKAFKA_CONTROL_URL.
For a shell, apply them with: eval "$(minikafka env)"`,
		Example: "minikafka env\nminikafka env -o dotenv > .env\nminikafka env -o json",
	}
	format := cmd.Flags().StringP("output", "o", "shell", "output format: shell, dotenv or json")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !slices.Contains([]string{"shell", "dotenv", "json"}, *format) {
			return usageError("invalid --output %s: must be shell, dotenv or json", *format)
		}
		b, err := awaitProject(cmd.Context())
		switch {
		case err != nil:
			return err
		case b == nil:
			return exitErrorf(exitUnavailable, "this directory has no broker; start one with: minikafka dev --detach")
		case b.State != project.Ready:
			return exitErrorf(exitUnavailable, "the broker of %s is not running\n%s", b.Dir, startProjectRemedy)
		}
		text, err := formatAddresses(b.Addresses, *format, cmd.ErrOrStderr())
		if err == nil {
			_, err = io.WriteString(cmd.OutOrStdout(), text)
		}
		return err
	}
	return cmd
}

// envVariables returns names and values. A value is empty if its variable does not apply.
//
// No name starts with KAFKA_, which a broker would read as a config. MINIKAFKA_BROKERS is absent, because it
// would make the commands in other directories use this broker.
func envVariables(a project.Addresses) [][2]string {
	return [][2]string{
		{"BOOTSTRAP_SERVERS", a.BootstrapServers},
		{"SECURITY_PROTOCOL", a.Security.Protocol},
		{"SSL_CA_LOCATION", filepath.ToSlash(a.Security.CAFile)}, // A backslash is an escape in many formats.
		{"SASL_MECHANISM", a.Security.SASLMechanism},
		{"SASL_USERNAME", a.Security.Username},
		{"SASL_PASSWORD", a.Security.Password},
		{"SCHEMA_REGISTRY_URL", a.SchemaRegistryURL},
		{"MINIKAFKA_CONSOLE_URL", a.ConsoleURL},
		{"MINIKAFKA_CONTROL_URL", a.ControlURL},
	}
}

// formatAddresses returns the output of env, and writes notes about it to stderr.
func formatAddresses(a project.Addresses, format string, stderr io.Writer) (string, error) {
	if format == "json" {
		text, err := json.Marshal(a, jsontext.WithIndent("  "))
		return string(text) + "\n", err
	}
	var text strings.Builder
	var unused []string
	for _, variable := range envVariables(a) {
		switch name, value := variable[0], variable[1]; {
		case value == "":
			unused = append(unused, name)
		case format == "shell":
			fmt.Fprintf(&text, "export %s=%s\n", name, humanize.ShellQuote(value))
		case strings.ContainsFunc(value, unicode.IsControl):
			// A reader that knows no quotes, such as docker run, would take the next line for a variable.
			return "", fmt.Errorf("%s has a line break or another control character, which a .env file cannot hold; "+
				"use --output shell or --output json", name)
		default:
			quoted, isPortable := quoteDotenv(value)
			fmt.Fprintf(&text, "%s=%s\n", name, quoted)
			if !isPortable {
				_, _ = fmt.Fprintf(stderr, "note: %s has escapes that a shell reads, but not every .env library; "+
					"if your application gets another value, use --output json\n", name)
			}
		}
	}
	if format == "shell" && len(unused) > 0 { // They may be left from another project's broker.
		fmt.Fprintf(&text, "unset %s\n", strings.Join(unused, " "))
	}
	return text.String(), nil
}

// quoteDotenv returns value in a form that a shell reads literally. isPortable is false if that needs an escape,
// on which the readers of .env files disagree.
func quoteDotenv(value string) (quoted string, isPortable bool) {
	// Even in single quotes, python-dotenv expands ${NAME}, and it and Docker Compose read some escapes.
	isLiteral := !strings.Contains(value, "${") && !strings.Contains(value, `\\`) && !strings.HasSuffix(value, `\`)
	if isLiteral && !strings.Contains(value, "'") {
		return humanize.ShellQuote(value), true
	}
	escaped := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(value)
	return `"` + escaped + `"`, escaped == value
}
