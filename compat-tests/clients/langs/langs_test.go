package langs

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/clients/sample"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

var (
	kafkaPython = pythonProgram("kafka-python", "python/kafka_python.py")
	confluent   = pythonProgram("confluent-kafka-python", "python/confluent.py")
	kafkajs     = clientProgram{
		"kafkajs",
		[]string{"node", "node/kafkajs.js"},
		[]string{"NODE_PATH=" + filepath.Join(cacheDir(), "node/node_modules")},
	}
	java      = javaProgram("java", "Worker")
	javaShare = javaProgram("java", "ShareWorker")
	streams   = javaProgram("streams", "Streams")
)

func TestProduceConsumeRoundTrip(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	for _, c := range []clientProgram{kafkaPython, confluent, kafkajs, java} {
		t.Run(c.name, func(t *testing.T) {
			s := startClusterParallel(t)
			name := createUniqueTopic(t, newFranzClient(t, s.addr), 3)
			p := c.startWorker(t, c.name, "roundtrip", "bootstrap="+s.addr, "topic="+name)
			p.awaitExit()
			t.Log(p.events("compared"))
		})
	}
}

// Authentication with a wrong password fails, and each client reports the failure to the
// application. TestReauthenticationUnderLoad covers valid credentials.
func TestClientsReportAuthenticationFailure(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	b := brokerproc.StartSecured(t)
	cl := newFranzClient(t, b.Addr)
	name := createUniqueTopic(t, cl, 1)
	for _, c := range []clientProgram{kafkaPython, kafkajs, confluent} {
		for _, method := range b.AuthMethods() {
			if method.Protocol != "SASL_SSL" || method.Mechanism == "OAUTHBEARER" {
				continue
			}
			p := c.startWorker(
				t,
				c.name+" "+method.Mechanism,
				"authenticate",
				append(c.authArgs(b, "wrong", method), "topic="+name)...,
			)
			p.awaitExit()
			require.Len(t, p.events("rejected"), 1, "%s, %s", c.name, method.Mechanism)
		}
	}
	require.Zero(t, sumEndOffsets(t, cl, name))
}

func TestConsumerGroupsSurviveFailures(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	cases := []struct {
		clientProgram
		args []string
	}{
		{kafkaPython, []string{"assignor=range"}},
		{confluent, []string{"assignor=range"}},
		{confluent, []string{"assignor=cooperative-sticky"}},
		{kafkajs, []string{"assignor=roundrobin"}},
		{java, []string{"assignor=Range"}},
		{java, []string{"assignor=CooperativeSticky"}},
		{java, []string{"protocol=consumer"}},
		{confluent, []string{"protocol=consumer"}},
	}
	for _, s := range cases {
		t.Run(s.name+"-"+s.args[0], func(t *testing.T) {
			runGroupScenario(t, s.clientProgram, s.name == kafkajs.name, s.args...)
		})
	}
}

func TestTransactionalCopyIsExactlyOnce(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	cases := []struct {
		clientProgram
		copiers int
		// kafkajs sends no generation with transactional offsets, so only one copier may run at a
		// time.
	}{{kafkaPython, 2}, {confluent, 2}, {java, 2}, {kafkajs, 1}}
	for _, s := range cases {
		t.Run(s.name, func(t *testing.T) { runTransactionalCopyScenario(t, s.clientProgram, s.copiers) })
	}
}

func TestAdminClientOperations(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	for _, c := range []clientProgram{
		pythonProgram(kafkaPython.name, "python/kafka_python_admin.py"),
		pythonProgram(confluent.name, "python/confluent_admin.py"),
		kafkajs,
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startClusterParallel(t)
			p := c.startWorker(t, c.name, "admin", "bootstrap="+s.addr, "topic="+sample.Topic(t))
			p.awaitExit()
			require.NotEmpty(t, p.events("compared"))
		})
	}
}
