package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
)

func configCommand() *cobra.Command {
	return family("config", "Show and change the brokers' settings; those of a topic: minikafka topic", showConfig(), setConfig(), unsetConfig())
}

func showConfig() *cobra.Command {
	var broker int32
	var all bool
	cmd := &cobra.Command{
		Use: "show [PART OF THE NAME]", Short: "Show a broker's settings, and where each comes from", Args: named("part of the name", 0, 1),
		Example: "minikafka config show\nminikafka config show retention",
	}
	cmd.Flags().Int32Var(&broker, "broker", -1, "of this broker; -1: any")
	cmd.Flags().BoolVar(&all, "all", false, "also settings that nobody has changed")
	return asks(cmd, func(s *session, args []string) error {
		if broker < 0 {
			m, err := s.BrokerMetadata(s.ctx)
			if err != nil {
				return err
			}
			broker = slices.Min(m.Brokers.NodeIDs())
		}
		b, err := s.Broker(s.ctx, broker)
		if err != nil {
			return err
		}
		b.Configs = slices.DeleteFunc(b.Configs, func(c admin.Config) bool {
			return len(args) == 0 && !all && c.Source == "DEFAULT_CONFIG" || !strings.Contains(c.Name, strings.Join(args, ""))
		})
		return s.show(b.Configs, func() {
			rows := [][]string{{"NAME", "VALUE", "FROM"}}
			for _, c := range b.Configs {
				value := "none"
				if c.Secret {
					value = "(secret)"
				} else if c.Value != nil {
					value = *c.Value
				}
				rows = append(rows, []string{c.Name, value, strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(c.Source, "_CONFIG"), "_", " "))})
			}
			s.rows(rows...)
		})
	})
}

func setConfig() *cobra.Command {
	var brokers []int32
	cmd := &cobra.Command{
		Use: "set NAME=VALUE…", Short: "Change settings of all brokers, or of some, while they run", Args: named("setting", 1, -1),
		Example: "minikafka config set log.retention.ms=7d",
	}
	whose(cmd.Flags(), &brokers)
	return asks(cmd, func(s *session, args []string) error {
		settings, err := parseSettings(args)
		if err != nil {
			return err
		}
		return s.configure(changes(settings, nil), brokers)
	})
}

func unsetConfig() *cobra.Command {
	var brokers []int32
	cmd := &cobra.Command{
		Use: "unset NAME…", Short: "Take back what config set has changed", Args: named("setting", 1, -1), Example: "minikafka config unset log.retention.ms",
	}
	whose(cmd.Flags(), &brokers)
	return asks(cmd, func(s *session, args []string) error { return s.configure(changes(nil, args), brokers) })
}

func whose(f *pflag.FlagSet, brokers *[]int32) {
	f.Int32SliceVar(brokers, "broker", nil, "only of these brokers")
}

// configure changes some brokers; none are all.
func (s *session) configure(changes []kadm.AlterConfig, brokers []int32) error {
	if err := altered(s.AlterBrokerConfigs(s.ctx, changes, brokers...)); err != nil {
		return fmt.Errorf("the brokers' settings are not changed: %w", err)
	}
	names := make([]string, len(changes))
	for i, c := range changes {
		names[i] = c.Name
	}
	slices.Sort(names)
	return s.show(names, func() { s.printf("Changed %s.\n", strings.Join(names, ", ")) })
}

// changes set some settings, and give others their default back.
func changes(settings map[string]*string, unset []string) (list []kadm.AlterConfig) {
	for name, value := range settings {
		list = append(list, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
	}
	for _, name := range unset {
		list = append(list, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	return list
}

// altered is the first thing that was not changed.
func altered(answers kadm.AlterConfigsResponses, err error) error {
	for _, a := range answers {
		err = cmp.Or(err, told(a.Err, a.ErrMessage))
	}
	return err
}
