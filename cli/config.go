package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/internal/kclient"
)

const nothingChanged = "Nothing was changed.\n"

func configCommand() *cobra.Command {
	return parentCommand("config", "Show, check and set broker configs",
		configShowCommand(), configSetCommand(), configUnsetCommand())
}

func configShowCommand() *cobra.Command {
	var broker int32
	var all bool
	cmd := &cobra.Command{
		Use: "show [FILTER]", Short: "Show a broker's configs and their sources",
		Example: "minikafka config show\nminikafka config show retention",
	}
	cmd.Flags().Int32Var(&broker, "broker", -1, "broker ID; -1 selects the lowest ID")
	cmd.Flags().BoolVar(&all, "all", false, "include configs that have their default value")
	return adminCommand(cmd, func(s *session, args []string) error {
		if broker < 0 {
			m, err := s.BrokerMetadata(s.ctx)
			if err != nil {
				return err
			}
			broker = slices.Min(m.Brokers.NodeIDs())
		}
		b, err := s.BrokerWithConfigs(s.ctx, broker)
		if err != nil {
			return err
		}
		b.Configs = slices.DeleteFunc(b.Configs, func(c admin.Config) bool {
			isHiddenDefault := len(args) == 0 && !all && c.Source == "DEFAULT_CONFIG"
			return isHiddenDefault || !strings.Contains(c.Name, strings.Join(args, ""))
		})
		return s.printResult(b.Configs, func() {
			rows := [][]string{{"NAME", "VALUE", "SOURCE"}}
			for _, c := range b.Configs {
				value := "none"
				if c.Sensitive {
					value = "(sensitive)"
				} else if c.Value != nil {
					value = *c.Value
				}
				rows = append(rows, []string{
					c.Name,
					value,
					strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(c.Source, "_CONFIG"), "_", " ")),
				})
			}
			s.printTable(rows...)
		})
	})
}

func configSetCommand() *cobra.Command {
	var brokers []int32
	cmd := &cobra.Command{
		Use:     "set NAME=VALUE…",
		Short:   "Set dynamic broker configs, cluster-wide or per broker",
		Example: "minikafka config set log.retention.ms=7d",
	}
	force := addBrokerConfigFlags(withGuard(cmd, admin.DataLoss).Flags(), &brokers)
	return adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		configValues, err := parseConfigs(args)
		if err != nil {
			return err
		}
		if err := s.alterBrokerConfigs(
			admin.ConfigChange{Set: configValues, AllowUnknown: *force}, brokers,
		); err != nil {
			return err
		}
		s.warnIfMinISRExceedsReplicas(configValues)
		return nil
	})
}

// warnIfMinISRExceedsReplicas prints a warning if configValues sets min.insync.replicas above the
// replication factor of one of the topics. Without topics, it checks all topics and the broker count.
func (s *session) warnIfMinISRExceedsReplicas(configValues map[string]*string, topics ...string) {
	value := configValues["min.insync.replicas"]
	if value == nil {
		return
	}
	minISR, _ := strconv.Atoi(*value) // The broker has validated the value.
	m, err := s.Metadata(s.ctx, topics...)
	if err != nil {
		return // The change has succeeded, and the warning is only advice.
	}
	limit := ""
	if len(topics) == 0 && minISR > len(m.Brokers) {
		limit = fmt.Sprintf("the number of running brokers (%d)", len(m.Brokers))
	}
	for _, t := range m.Topics.Sorted() {
		if replicas := t.Partitions.NumReplicas(); limit == "" && replicas > 0 && replicas < minISR {
			limit = fmt.Sprintf("the replication factor of topic %s (%d)", t.Topic, replicas)
		}
	}
	if limit != "" {
		_, _ = fmt.Fprintf(s.stderr,
			"warning: min.insync.replicas=%d exceeds %s. It is capped at each topic's replication factor, "+
				"so acks=all then needs every replica.\n", minISR, limit)
	}
}

func configUnsetCommand() *cobra.Command {
	var brokers []int32
	cmd := &cobra.Command{
		Use:     "unset NAME…",
		Short:   "Remove dynamic broker configs",
		Example: "minikafka config unset log.retention.ms",
	}
	force := addBrokerConfigFlags(withGuard(cmd, admin.DataLoss).Flags(), &brokers)
	return adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		return s.alterBrokerConfigs(admin.ConfigChange{Unset: args, AllowUnknown: *force}, brokers)
	})
}

func addBrokerConfigFlags(f *pflag.FlagSet, brokers *[]int32) (force *bool) {
	f.Int32SliceVar(brokers, "broker", nil, "broker IDs to alter (default: cluster-wide)")
	return f.Bool("force", false, "accept config names that the broker does not define")
}

// alterBrokerConfigs applies a change to the given brokers, or to the cluster-wide default if
// brokers is empty.
func (s *session) alterBrokerConfigs(change admin.ConfigChange, brokers []int32) error {
	var resources []kclient.Resource
	scope := "on the selected brokers"
	for _, id := range brokers {
		resources = append(resources, kclient.BrokerResource(id))
	}
	if len(brokers) == 0 {
		resources, scope = []kclient.Resource{kclient.DefaultBrokerResource()}, "cluster-wide"
	}
	// The whole change is sent, because the description can be outdated.
	effective, absent := s.EffectiveChange(s.ctx, change, resources...)
	alter := func(c *admin.Cluster) error {
		if err := c.ChangeBrokerConfigs(s.ctx, change, brokers...); errors.Is(err, admin.ErrInvalidArgument) {
			return usageError("%w\nNothing was changed. For the config of a broker plugin, add --force", err)
		} else if err != nil {
			return fmt.Errorf("failed to alter broker configs: %w%s", err, brokerConfigRemedy(err))
		}
		return nil
	}
	if err := s.confirmValid(s.BrokerConfigEffects(s.ctx, change, brokers...), alter); err != nil {
		return err
	}
	if err := alter(s.Cluster); err != nil {
		return err
	}
	if reason := admin.DefaultRejectsRecords(change); reason != "" {
		_, _ = fmt.Fprintf(s.stderr, "warning: %s of the internal topics, and so stop groups and locks.\n", reason)
	}
	for _, name := range absent {
		s.printNotice("warning: %s is not set dynamically %s; see minikafka config show %[1]s", name, scope)
	}
	names := effective.Names()
	if len(names) == 0 {
		return s.printResult([]string{}, func() { s.printf(nothingChanged) })
	}
	planned, done := "Would change", "Changed"
	if len(change.Set) == 0 {
		planned, done = "Would unset", "Unset"
	}
	s.printDryRun("%s %s.", planned, strings.Join(names, ", "))
	return s.printChange(names, done+" "+strings.Join(names, ", ")+".\n")
}

// coarseDurationPattern matches a read-only config in hours or minutes that has a dynamic synonym in milliseconds.
var coarseDurationPattern = regexp.MustCompile(`\b(log\.[a-z.]+)\.(?:hours|minutes)\b`)

// brokerConfigRemedy returns a newline and the next step for a rejected change of broker configs, or "".
// The error codes are too general, so it recognizes Apache Kafka's messages.
func brokerConfigRemedy(err error) string {
	switch text := err.Error(); {
	case strings.Contains(text, "while ELR is enabled"):
		return "\nSet a cluster-wide value instead: minikafka config set min.insync.replicas=N"
	case strings.Contains(text, "Cannot update these configs dynamically"):
		if match := coarseDurationPattern.FindStringSubmatch(text); match != nil {
			return "\nSet " + match[1] + ".ms instead, which accepts values such as 1h"
		}
		return "\nSet it in the broker's properties file or with --override, and restart the broker"
	}
	return ""
}
