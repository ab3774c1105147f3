package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/admin/schema"
)

// copySide is the source or the destination of copy.
type copySide struct {
	flag              string // "from" or "to".
	noun              string
	cluster, registry string
	session           *session
}

func (s *copySide) register(f *pflag.FlagSet, noun string) {
	s.noun = noun
	f.StringVar(&s.cluster, s.flag, "", "the "+noun+": a profile, or an address as host:port")
	f.StringVar(&s.registry, s.flag+"-registry", "",
		"URL of the "+noun+"'s schema registry (default: that of its profile, else its built-in one)")
}

// open connects to the cluster. A side that has its own flag takes nothing from the other flags or the environment,
// so that one cluster's credentials and registry never apply to the other.
func (s *copySide) open(cmd *cobra.Command, flags commonFlags) (err error) {
	isAddress := strings.ContainsAny(s.cluster, ".:") || s.cluster == "localhost"
	switch {
	case s.cluster == "":
	case isAddress && !slices.Contains(profileNames(), s.cluster):
		flags = commonFlags{brokers: s.cluster, ignoresEnvironment: true}
	default:
		flags = commonFlags{profile: s.cluster}
	}
	flags.registry, flags.onlyReads = s.registry, s.flag == "from"
	if s.session, err = flags.openSession(cmd); err != nil {
		return s.label(err)
	}
	return nil
}

func (s *copySide) close() {
	if s.session != nil {
		s.session.close()
	}
}

// explain adds the side, the exit code and the remedy to an error of its cluster.
func (s *copySide) explain(err error) error {
	if schema.MayBeDecodable(err) {
		return s.label(annotateRegistryError(err))
	}
	err = withExitCode(admin.WithoutShardDetails(err), admin.ErrInvalidArgument, admin.ErrRejected)
	return s.label(s.session.annotateError(err))
}

func (s *copySide) label(err error) error {
	message := strings.ReplaceAll(err.Error(), "--"+registryFlag+" URL", "--"+s.flag+"-registry URL")
	if s.cluster != "" {
		message = strings.NewReplacer(" or "+brokersEnvVar, "", "--bootstrap-server", "--"+s.flag,
			"with -X or --command-config", "in a profile").Replace(message)
	}
	return admin.Errorf(err, "%s: %s", s.noun, message)
}
