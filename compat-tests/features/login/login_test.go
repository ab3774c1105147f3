package login

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtoken"
)

// tokenLifetime leaves a busy host the time to use a token.
const tokenLifetime = 10 * time.Second

func TestOAuthOutlastsTokensOnApacheKafka(t *testing.T) {
	t.Parallel()
	prereq.Need(t, prereq.Kafka)
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	addr := brokerproc.MustFreeAddr(t)
	brokerproc.StartCluster(t, brokerproc.ClusterSpec{InitialNodes: []brokerproc.NodeSpec{{
		Implementation: brokerproc.ApacheKafka,
		Listeners:      []brokerproc.Listener{{Name: "SASL_PLAINTEXT", Protocol: "SASL_PLAINTEXT", Addr: addr}},
		Properties:     append(testtoken.BrokerConfigs(), "offsets.topic.num.partitions=1"),
	}}})
	destination := brokerproc.Start(t).Addr

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	issuer, file := testtoken.Start(t, tokenLifetime), filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(file, []byte("bootstrap.servers="+addr+"\n"+issuer.Properties()), 0o600))
	command := func(line string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, binary, append(strings.Fields(line), args...)...)
		cmd.Stderr = t.Output()
		return cmd
	}
	require.NoError(t, command("topic create orders --command-config", file).Run())
	require.NoError(t, command("mirror create dr -b "+destination+" --from "+addr+" --source-config", file).Run())

	// One producer, one consumer and one mirror run for the whole test.
	const rounds = 3
	producer := command("produce orders --command-config", file)
	input, err := producer.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, producer.Start())
	consume := fmt.Sprint("consume orders --follow --from-beginning -o value -n ", rounds)
	consumers := []*exec.Cmd{command(consume+" --command-config", file), command(consume + " -b " + destination)}
	var outputs []*bufio.Reader
	for _, consumer := range consumers {
		output, err := consumer.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, consumer.Start())
		outputs = append(outputs, bufio.NewReader(output))
	}
	var expired string
	for round := range rounds {
		if round > 0 { // Every token that has been issued expires.
			grants := issuer.Grants()
			time.Sleep(time.Until(grants[len(grants)-1].Expiry) + time.Second)
			expired = grants[0].Token
		}
		_, err := fmt.Fprintln(input, round)
		require.NoError(t, err)
		for _, output := range outputs {
			line, err := output.ReadString('\n')
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintln(round), line)
		}
	}
	require.NoError(t, input.Close())
	for _, cmd := range append(consumers, producer) {
		require.NoError(t, cmd.Wait())
	}

	// The broker does check the expiry.
	list := command("topic list --command-config", file, "-X", "minikafka.token.command=echo "+expired)
	list.Stderr = nil
	out, err := list.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "The broker rejected the token")
	require.NotContains(t, string(out), expired)
}
