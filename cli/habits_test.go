package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// splitWords splits a command line at the spaces outside single quotes.
func splitWords(line string) []string {
	words := regexp.MustCompile(`'[^']*'|\S+`).FindAllString(line, -1)
	for i := range words {
		words[i] = strings.Trim(words[i], "'")
	}
	return words
}

func TestHabitsNameEquivalentCommand(t *testing.T) {
	s := newTestCLI(t, "127.0.0.1:1")
	for typed, want := range map[string]string{
		"topics list":    "topic list",
		"user describe":  "user list",
		"cluster status": "health",
		"start":          "dev",

		"topic list -X user=a -X pass=b": "topic list -X security.protocol=SASL_PLAINTEXT " +
			"-X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=a -X sasl.password=HIDDEN",

		"topic --bootstrap-server h --list":                "topic list --bootstrap-server h",
		"topics --create --topic a --partitions 3":         "topic create a --partitions 3",
		"group --describe --group g":                       "group describe g",
		"consume --topic a --max-messages 1":               "consume a --count 1",
		"-b h -t a -P -K :":                                "produce a -b h -K :",
		"-b h -t a":                                        "consume a -b h --follow",
		"-C -b h -t a -o beginning -e -q":                  "consume a -b h --offset beginning",
		"-b h -C -t a -o -5 -c 1 -f '%k -t'":               "consume a -b h --offset -5 --count 1 -f '%k -t' --follow",
		"-C -t a -K: -e":                                   `consume a --format '%k:%s\n'`,
		"-b h -G g a b":                                    "consume -b h a b --group g --follow",
		"-L -b h":                                          "cluster info -b h",
		"-b h -L -t a":                                     "topic show a -b h",
		"-L -X sasl.password=secret":                       "cluster info -X sasl.password=HIDDEN",
		"-Q -b h -t a:0:-1":                                "topic show a -b h",
		"topic describe a -p -a":                           "topic show a",
		"topic produce a -k 1":                             "produce a -k 1",
		"topic consume a -o start --num 2":                 "consume a --offset start --count 2 --follow",
		"topic add-partitions a --num 3 -b h":              "topic alter a -b h --partitions NEW-TOTAL",
		"topic add-partitions a":                           "topic alter a --partitions NEW-TOTAL",
		"topic alter-config a --set x=1 -s y=2 -d z":       "topic alter a --config x=1 --config y=2 --unset z",
		"topic trim-prefix a --offset 5":                   "topic trim a --before 5",
		"group seek g --to start --topics a":               "group reset g --to start --topic a",
		"group offset-delete g --topic a":                  "group delete-offsets g --topic a",
		"cluster metadata":                                 "cluster info",
		"brokers list":                                     "cluster info",
		"cluster config get log.retention.ms":              "config get log.retention.ms",
		"config list":                                      "config show",
		"security user list":                               "user list",
		"acl create --allow-principal a":                   "acl allow USER OPERATION --topic TOPIC",
		"registry subject list":                            "schema list",
		"registry schema create s --schema s.avsc":         "schema create s s.avsc",
		"registry compatibility-level set s --level FULL":  "schema config s --compatibility FULL",
		"registry schema check-compatibility s --schema f": "schema check s f",
	} {
		output := s.run("", splitWords(typed)...)
		require.Contains(t, output, "\nThe equivalent command is: minikafka "+want+"\nstatus 2\n")
		if want == "health" || want == "dev" { // Package server defines them.
			continue
		}
		cmd, args, err := s.newRootCommand().Find(splitWords(strings.ReplaceAll(want, "NEW-TOTAL", "3")))
		require.NoError(t, err, want)
		require.NoError(t, cmd.ParseFlags(args), want)
		require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), want)
	}
}

func TestHabitsLeaveValidCommandLinesAlone(t *testing.T) {
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		for line := range strings.Lines(c.Example) {
			if args, ok := strings.CutPrefix(line, "minikafka "); ok {
				require.Empty(t, translateHabits(splitWords(args)), line)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newTestCLI(t, "").newRootCommand())
	require.Empty(t, translateHabits(splitWords("-b h lock run nightly -- make -C dir")))
}

func TestHabitsWithoutEquivalentGiveOtherAdvice(t *testing.T) {
	s := newTestCLI(t, "127.0.0.1:1")
	for typed, want := range map[string]string{
		"acl user create bob -p pw":                "see minikafka user create --help",
		"-C -t a -Z":                               "see minikafka consume --help",
		"topic list -X user=a -X tls.enabled=true": "see minikafka topic list --help",
	} {
		output := s.run("", splitWords(typed)...)
		require.Contains(t, output, want+"\nstatus 2\n")
		require.NotContains(t, output, "equivalent")
	}
}
