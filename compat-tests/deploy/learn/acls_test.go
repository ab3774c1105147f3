package learn

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

func TestKcatWorksWithExactlyTheACLsOfTheDevelopmentGuide(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.Kcat)
	commands := func(page, heading string) string {
		block := regexp.MustCompile("(?s)\n## " + heading + "\n.*?```sh\n(.*?)```")
		match := block.FindStringSubmatch(readFile(t, "../../../docs/"+page))
		require.NotNil(t, match, "%s has no commands under %q", page, heading)
		return match[1]
	}
	s := openShell(t)
	s.run(t, `PATH=$PWD/bin:$PATH; export MINIKAFKA_BROKERS=localhost:9092
minikafka --user alice:secret --user app:app-secret --topic salaries --http none --control-port 0 >broker.log 2>&1 &
until grep -q Ctrl-C broker.log || ! kill -0 $!; do sleep 0.1; done
kcat_as() {
  user=$1; shift
  kcat -b localhost:9092 -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
    -X sasl.username=$user -X sasl.password=$user-secret "$@"
}`)
	require.Contains(t, s.run(t, commands("guides/development.md", "Test with ACLs")), "User:billing")

	const consume = "-X auto.offset.reset=earliest -q -c 1"
	require.Empty(t, s.run(t, "echo tea | kcat_as billing -P -t orders -X enable.idempotence=true"))
	require.Equal(t, "tea\n", s.run(t, "kcat_as billing "+consume+" -G billing orders"))
	require.Empty(t, s.run(t, "echo coffee | kcat_as app -P -t orders"))
	require.Equal(t, "coffee\n", s.run(t, "kcat_as billing "+consume+" -G billing orders"), "the offset is committed")
	require.Contains(t, s.run(t, "kcat_as billing "+consume+" -G other orders"), "Group authorization failed")
	require.Contains(t, s.run(t, "kcat_as billing -C -e -t salaries"), "Topic authorization failed")

	s.run(t, commands("reference/development.md", "Permissions"))
	require.Contains(t, s.run(t, "kcat_as app -C -e -t salaries"), "Topic authorization failed")
}
