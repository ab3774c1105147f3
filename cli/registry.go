package cli

import (
	"cmp"
	"errors"
	"maps"
	"os"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/connect"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
)

const (
	registryFlag = "schema-registry"

	registryURLEnvVar      = "MINIKAFKA_SCHEMA_REGISTRY_URL"
	registryUserInfoEnvVar = "MINIKAFKA_SCHEMA_REGISTRY_USER_INFO"
	registryTokenEnvVar    = "MINIKAFKA_SCHEMA_REGISTRY_TOKEN" //nolint:gosec // This is the name of a variable.

	// onlyRegistryAnnotation marks a command that needs no broker if the registry is external.
	onlyRegistryAnnotation = "onlyRegistry"
)

// addRegistryFlag adds --schema-registry, which openSession reads.
func addRegistryFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String(registryFlag, "",
		"URL of an external schema registry; env "+registryURLEnvVar+" (default: the cluster's built-in registry)")
	return cmd
}

// registryEnvironment returns the registry properties that the environment sets.
func (o *commonFlags) registryEnvironment() properties.Properties {
	props := properties.Properties{}
	if o.profile == "" && !o.ignoresEnvironment { // A profile that the command line names overrides the environment.
		props[schema.URLProperty] = os.Getenv(registryURLEnvVar)
		props[schema.UserInfoProperty] = os.Getenv(registryUserInfoEnvVar)
		props[schema.TokenProperty] = os.Getenv(registryTokenEnvVar)
		maps.DeleteFunc(props, func(_, value string) bool { return value == "" })
	}
	return props
}

// mergeProperties copies layer, which has the higher precedence, into props. The credentials of one registry or
// Connect cluster must not be sent to another, so a layer that changes its URL drops its earlier properties.
func mergeProperties(props, layer properties.Properties) {
	for url, isProperty := range map[string]func(string) bool{
		schema.URLProperty: schema.IsProperty, connect.URLProperty: connect.IsProperty,
	} {
		if from, to := props[url], layer[url]; from != "" && to != "" && !properties.IsSameURL(from, to) {
			maps.DeleteFunc(props, func(name, _ string) bool { return isProperty(name) })
		}
	}
	if layer[schema.UserInfoProperty]+layer[schema.TokenProperty] != "" { // An earlier source would override them.
		delete(props, schema.BearerSourceProperty)
		delete(props, schema.PropertyPrefix+schema.BearerSourceProperty)
	}
	props.Override(layer)
}

// registry returns the client of the registry that the session's properties select.
func (s *session) registry() (*schema.Client, error) {
	if s.props[schema.URLProperty] == "" {
		return schema.BuiltIn(s.client), nil
	}
	if s.registryErr != nil {
		return nil, s.registryErr
	}
	registry, err := schema.New(s.props)
	if err != nil {
		return nil, usageError("%w", err)
	}
	return registry.WithNotices(s.printRegistryNotice), nil
}

func (s *session) printRegistryNotice(notice string) { s.printAsyncNotice("%s", notice) }

// optionalRegistry is like registry for a command that may not need it. A client properties file that was written
// for an application can hold any registry settings, so their errors are returned only by requests.
func (s *session) optionalRegistry() *schema.Client {
	registry, err := s.registry()
	if err != nil {
		return schema.Misconfigured(err)
	}
	return registry
}

// resolveProperties resolves the config provider references in s.props. If only those in the registry's properties
// fail, it sets s.registryErr instead of returning an error.
func (s *session) resolveProperties() error {
	err := s.props.ResolveReferences()
	if err == nil {
		return nil
	}
	s.registryErr = usageError("invalid client properties: %v", err)
	others := maps.Clone(s.props)
	maps.DeleteFunc(others, func(name, _ string) bool { return schema.IsProperty(name) })
	if err := others.ResolveReferences(); err != nil {
		return usageError("invalid client properties: %v", err)
	}
	maps.Copy(s.props, others)
	return nil
}

// annotateRegistryError adds an exit code to an error of package schema.
func annotateRegistryError(err error) error {
	switch {
	case err == nil, errors.As(err, new(*exitError)):
		return err
	case errors.Is(err, schema.ErrNoRegistry):
		return exitErrorf(exitUnavailable, "%w\nStart a development broker with: minikafka --schema-registry\n"+
			"Or select an external registry with --%s URL", err, registryFlag)
	case errors.Is(err, admin.ErrUnavailable):
		return &exitError{exitUnavailable, err}
	case errors.Is(err, admin.ErrNotFound):
		return &exitError{exitNotFound, err}
	case errors.Is(err, admin.ErrInvalidArgument):
		return &exitError{exitUsage, err}
	case errors.Is(err, schema.ErrIncompatible), errors.Is(err, schema.ErrConflict):
		return &exitError{exitMismatch, err}
	}
	return &exitError{exitFailure, err}
}

// registryCommand is like withOutputFlag for a command that uses only the schema registry. Its first argument,
// if any, is completed with subjects.
func registryCommand(cmd *cobra.Command, run func(*session, *schema.Client, []string) error) *cobra.Command {
	cmd.Annotations = map[string]string{onlyRegistryAnnotation: "true"}
	withOutputFlag(addRegistryFlag(cmd), func(s *session, args []string) error {
		registry, err := s.registry()
		if err != nil {
			return err
		}
		return annotateRegistryError(run(s, registry, args))
	})
	completeSubjects := withCompletion(cmd, (*session).subjectNames).ValidArgsFunction
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // A file.
		}
		return completeSubjects(cmd, args, word)
	}
	return cmd
}

func (s *session) subjectNames() []string {
	registry, err := s.registry()
	if err != nil {
		return nil
	}
	subjects, _ := registry.Subjects(s.ctx, false) // On error, no names are suggested.
	return subjects
}

// subjectVersions returns a subject's versions, or an error that suggests similar subjects.
func (s *session) subjectVersions(registry *schema.Client, subject string) ([]schema.VersionState, error) {
	versions, err := registry.Versions(s.ctx, subject)
	return versions, s.suggestIfNotFound(err, "schema", subject, s.subjectNames)
}

// withServiceFlags returns o with the values of --schema-registry and --connect-url, if cmd has those flags.
func (o *commonFlags) withServiceFlags(cmd *cobra.Command) *commonFlags {
	url, _ := cmd.Flags().GetString(registryFlag)
	o.registry = cmp.Or(url, o.registry)
	if url, _ := cmd.Flags().GetString(connectFlag); url != "" {
		o.properties = append(o.properties, connect.URLProperty+"="+url)
	}
	return o
}
