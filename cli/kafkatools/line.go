// Package kafkatools has Apache Kafka's command-line tools: the same options, output and exit status. Each is a Kafka client and knows
// nothing of the broker that it is linked with. docs/reference/kafka-tools.md says what is missing.
//
// Next: [minikafka/cli], the same for people.
package kafkatools

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// KafkaVersion is the release whose tools these are like.
const KafkaVersion = "4.4.0"

// line is a tool's command line while it runs.
type line struct {
	ctx   context.Context
	flags *pflag.FlagSet
	words []string // as they were given
	in    io.Reader
	out   *bufio.Writer
	err   io.Writer
}

func newLine(cmd *cobra.Command, args []string) *line {
	l := &line{cmd.Context(), cmd.Flags(), args, cmd.InOrStdin(), bufio.NewWriter(cmd.OutOrStdout()), cmd.ErrOrStderr()}
	if l.ctx == nil {
		l.ctx = context.Background()
	}
	return l
}

// errSaid ends a tool with status 1 when it has said why on its output.
var errSaid = errors.New("")

// command is a tool whose options are read as Apache Kafka's read theirs, with joptsimple: -topic is --topic, and an option whose
// argument may be left out takes the next word unless that is an option. run checks the options, too.
func command(name, about string, define func(*pflag.FlagSet), run func(*line) error) *cobra.Command {
	cmd := &cobra.Command{Use: name + " --bootstrap-server HOST:PORT", Short: about, DisableFlagParsing: true}
	define(cmd.Flags())
	cmd.Flags().SortFlags = true
	cmd.Flags().Bool("help", false, "print this")
	cmd.Flags().Bool("version", false, "print the version of Apache Kafka whose tool this is like")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		l := newLine(cmd, args)
		err := l.run(args, about, run)
		return errors.Join(err, l.out.Flush())
	}
	return cmd
}

func (l *line) run(args []string, about string, run func(*line) error) error {
	if err := l.flags.Parse(words(l.flags, args)); err != nil {
		return l.usage("%s", complaint(err))
	}
	switch {
	case len(args) == 0, l.has("help"):
		return l.usage("%s", about)
	case l.has("version"):
		l.printf("%s\n", KafkaVersion)
		return nil
	}
	return run(l)
}

// words makes of the words of a command line what pflag reads in the same way.
func words(flags *pflag.FlagSet, args []string) []string {
	var list []string
	for i := 0; i < len(args); i++ {
		word := args[i]
		name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
		flag := flags.Lookup(name)
		if flag == nil || !strings.HasPrefix(word, "-") {
			list = append(list, word)
			continue
		}
		word = "--" + strings.TrimLeft(word, "-")
		next := i+1 < len(args)
		switch {
		case hasValue || flag.Value.Type() == "bool" || !next:
		case flag.NoOptDefVal == "":
			i++
			word += "=" + args[i]
		case !strings.HasPrefix(args[i+1], "-"):
			i++
			word += "=" + args[i]
		}
		list = append(list, word)
	}
	return list
}

// complaint is what joptsimple says of such a command line.
func complaint(err error) string {
	if unknown := new(pflag.NotExistError); errors.As(err, &unknown) {
		return unknown.GetSpecifiedName() + " is not a recognized option"
	}
	if missing := new(pflag.ValueRequiredError); errors.As(err, &missing) {
		return fmt.Sprintf("Option %s requires an argument", missing.GetSpecifiedName())
	}
	if invalid := new(pflag.InvalidValueError); errors.As(err, &invalid) {
		return fmt.Sprintf("Cannot parse argument '%s' of option %s", invalid.GetValue(), invalid.GetFlag().Name)
	}
	return err.Error()
}

// absent is the value of an option that is there without its argument.
const absent = " "

// optional defines an option whose argument may be left out.
func optional(flags *pflag.FlagSet, name, about string) {
	flags.String(name, "", about)
	flags.Lookup(name).NoOptDefVal = absent
}

func (l *line) has(name string) bool { return l.flags.Changed(name) }

// value is an option's argument, or its default.
func (l *line) value(name string) string {
	return strings.TrimPrefix(l.flags.Lookup(name).Value.String(), absent)
}

// values are the arguments of an option that may be there several times.
func (l *line) values(name string) []string {
	list, _ := l.flags.GetStringArray(name)
	return list
}

func (l *line) number(name string) int {
	n, _ := l.flags.GetInt(name)
	return n
}

func (l *line) printf(format string, args ...any) { _, _ = fmt.Fprintf(l.out, format, args...) }

// complain prints on the error output.
func (l *line) complain(format string, args ...any) {
	_ = l.out.Flush()
	_, _ = fmt.Fprintf(l.err, format, args...)
}

// misuse is the error of a wrong command line.
type misuse struct{ text string }

func (m *misuse) Error() string { return m.text }

// usage is Kafka's message about a wrong command line, then the options.
func (l *line) usage(format string, args ...any) error {
	return &misuse{fmt.Sprintf(format, args...) + "\n" + strings.TrimRight(l.flags.FlagUsagesWrapped(120), "\n")}
}

// need fails when one of the options is not there.
func (l *line) need(names ...string) error {
	for _, name := range names {
		if !l.has(name) {
			return l.usage("Missing required argument \"[%s]\"", name)
		}
	}
	return nil
}

// forbid fails when one of others is there beside an option.
func (l *line) forbid(name string, others ...string) error {
	for _, other := range others {
		if l.has(name) && l.has(other) {
			return l.usage("Option \"[%s]\" can't be used with option \"[%s]\"", name, other)
		}
	}
	return nil
}

// count is how many of the options are there.
func (l *line) count(names ...string) int {
	return len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !l.has(name) }))
}
