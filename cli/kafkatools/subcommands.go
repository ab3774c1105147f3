package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// group is a tool whose first word is a command. Apache Kafka reads the lines of such tools with argparse4j: an error is the
// usage, then what is wrong.
func group(name, about string, commands ...*cobra.Command) *cobra.Command {
	parent := &cobra.Command{Use: name, Short: about, Args: cobra.ArbitraryArgs}
	names := make([]string, len(commands))
	for i, c := range commands {
		names[i] = c.Name()
	}
	choice := "{" + strings.Join(names, ",") + "}"
	parent.RunE = func(_ *cobra.Command, args []string) error {
		wrong := "too few arguments"
		if len(args) > 0 {
			wrong = fmt.Sprintf("invalid choice: '%s' (choose from '%s')", args[0], strings.Join(names, "', '"))
		}
		if isTerse(parent) {
			return misused(parent, wrong)
		}
		return fmt.Errorf("usage: kafka-%s [-h] %s ...\nkafka-%s: error: %s", name, choice, name, wrong)
	}
	parent.FParseErrWhitelist.UnknownFlags = true // those of its commands
	parent.SetFlagErrorFunc(wrongFlag)
	parent.CompletionOptions.DisableDefaultCmd = true
	parent.AddCommand(commands...)
	return parent
}

// wrongFlag says what argparse4j says of such an option.
func wrongFlag(cmd *cobra.Command, err error) error {
	unknown, missing, invalid := new(pflag.NotExistError), new(pflag.ValueRequiredError), new(pflag.InvalidValueError)
	switch {
	case errors.As(err, &unknown):
		return misused(cmd, fmt.Sprintf("unrecognized arguments: '--%s'", unknown.GetSpecifiedName()))
	case errors.As(err, &missing):
		return misused(cmd, fmt.Sprintf("argument --%s: expected one argument", missing.GetSpecifiedName()))
	case errors.As(err, &invalid):
		kind := map[string]string{"int": "Integer", "int32": "Integer", "int64": "Long", "int16": "Short", "float64": "Double"}[invalid.GetFlag().Value.Type()]
		return misused(cmd, fmt.Sprintf("argument --%s: could not convert '%s' to %s (For input string: \"%[2]s\")", invalid.GetFlag().Name, invalid.GetValue(), kind))
	}
	return misused(cmd, err.Error())
}

// isTerse says that a command is kafka-features', which does not print how it is used when it is misused.
func isTerse(cmd *cobra.Command) bool {
	return cmd.Annotations["terse"] != "" || cmd.HasParent() && isTerse(cmd.Parent())
}

// misused is the error of a wrong line of a command.
func misused(cmd *cobra.Command, wrong string) error {
	if isTerse(cmd) {
		return fmt.Errorf("Command line error: %s. Type --help for help.", wrong)
	}
	words := strings.Fields(cmd.CommandPath())
	tool := strings.TrimSuffix(words[0], ".sh")
	return fmt.Errorf("usage: %s %s\n%s: error: %s", tool, strings.Join(words[1:], " "), tool, wrong)
}

// subcommand is one command of a group. required are options that must be there.
func subcommand(name, about string, define func(*pflag.FlagSet), run func(*line, *admin) error, required ...string) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: about, Args: cobra.ArbitraryArgs}
	f := cmd.Flags()
	f.StringP("bootstrap-server", "b", "", "the brokers to connect to first, host:port[,host:port…]")
	f.StringP("bootstrap-controller", "C", "", "the controllers to connect to instead")
	f.StringP("command-config", "c", "", "a file with properties of the client")
	f.String("config", "", "the old name of --command-config")
	if define != nil {
		define(f)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		l := newLine(cmd, args)
		switch {
		case len(args) > 0:
			return misused(cmd, fmt.Sprintf("unrecognized arguments: '%s'", args[0]))
		case l.count("bootstrap-server", "bootstrap-controller") == 0 && isTerse(cmd):
			return misused(cmd, "You must specify either --bootstrap-controller or --bootstrap-server.")
		case l.count("bootstrap-server", "bootstrap-controller") == 0 && !slices.Contains(required, "bootstrap-server"):
			return misused(cmd, "one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required")
		case l.count("bootstrap-server", "bootstrap-controller") == 2:
			return misused(cmd, "argument --bootstrap-controller/-C: not allowed with argument --bootstrap-server/-b")
		}
		for _, option := range required {
			if !l.has(option) {
				return misused(cmd, fmt.Sprintf("argument --%s is required", option))
			}
		}
		if l.has("config") {
			l.printf("Option --config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		}
		a, err := l.adminOf(l.value("command-config") + l.value("config"))
		if err != nil {
			return err
		}
		defer a.close()
		return errors.Join(thrown(run(l, a)), l.out.Flush())
	}
	return cmd
}

// adminOf is a client of the brokers, or of the active controller.
func (l *line) adminOf(file string) (*admin, error) {
	servers := l.value("bootstrap-server")
	if !l.has("bootstrap-controller") {
		return l.connect(file, servers)
	}
	first, err := l.connect(file, l.value("bootstrap-controller"))
	if err != nil {
		return nil, err
	}
	defer first.close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = controllers
	var resp kmsg.Response
	for _, seed := range first.SeedBrokers() {
		if resp, err = seed.Request(first.ctx, req); err == nil {
			break
		}
	}
	if err != nil {
		return nil, unreachable(err, req)
	}
	cluster := resp.(*kmsg.DescribeClusterResponse)
	if err := refusal(cluster.ErrorCode, cluster.ErrorMessage); err != nil {
		return nil, err
	}
	for _, node := range cluster.Brokers {
		if node.NodeID == cluster.ControllerID {
			a, err := l.connect(file, fmt.Sprintf("%s:%d", node.Host, node.Port))
			if err == nil {
				a.direct = a.SeedBrokers()[0]
			}
			return a, err
		}
	}
	return nil, errors.New("no controller is active: start more than half of them")
}

// controllers is the endpoint type of DescribeCluster for controllers; brokers are 1.
const controllers = 2

// asker is what answers requests: a client, or one of its brokers.
type asker interface {
	Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
}
