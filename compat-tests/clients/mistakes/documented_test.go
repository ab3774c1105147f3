package mistakes

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

const (
	billedThree = `orders: 3 records from .*\n  billing +no reader +no members; nothing waits; fetched 3 records`
	shareGuide  = "docs/guides/share-groups.md"
)

// documentedPrograms holds the programs of README.md, docs and examples. Connect is among the frameworks.
var documentedPrograms = []correctApplication{
	{
		name: "readme-python", isInRelease: true,
		finally: `greeter +no reader +no members; nothing waits; fetched 1 record`,
		start: func(a *application) {
			a.runProgram(pythonCommand("-c", a.readCodeBlock("README.md", "from confluent_kafka"))...)
		},
	},
	{
		name: "readme-kcat", isInRelease: true, needs: prereq.Kcat, finally: `greetings: 1 record from rdkafka`,
		start: func(a *application) {
			a.runProgram("sh", "-ec", a.readCodeBlock("README.md", "echo hello | kcat"))
		},
	},
	{
		name: "firstapp-python", isInRelease: true, finally: billedThree,
		start: func(a *application) { a.runProgram(pythonCommand(examplePath("firstapp/app.py"))...) },
	},
	{
		name: "firstapp-node", isInRelease: true, finally: billedThree,
		start: func(a *application) {
			path := a.writeFile("app.mjs", a.readFile("examples/firstapp/app.mjs"))
			modules := filepath.Join(filepath.Dir(path), "node_modules") // An import ignores NODE_PATH.
			require.NoError(a, os.Symlink(langsPath("node/node_modules"), modules))
			a.runProgram("node", path)
		},
	},
	{
		name: "firstapp-go", finally: billedThree,
		start: func(a *application) { a.runProgram(a.buildExample("firstapp")) },
	},
	{
		name: "firstapp-java", finally: billedThree,
		start: func(a *application) {
			a.runProgram(javaCommand(langsPath("java/jars/*"), examplePath("firstapp/src/main/java/App.java"))...)
		},
	},
	{
		name: "sarama", finally: `greetings: 3 records from sarama`,
		start: func(a *application) { a.runProgram(a.buildExample("sarama"), "-broker", a.Addr) },
	},
	{
		name:  "admin",
		start: func(a *application) { a.runProgram(a.buildExample("admin"), "-broker", a.Addr) },
	},
	{
		name: "group", topics: []string{"jobs:4"}, inputs: []string{"jobs"}, readers: []string{"jobs workers"},
		start: func(a *application) {
			path := a.buildExample("group")
			a.startProgram(path, "-broker", a.Addr)
			a.startProgram(path, "-broker", a.Addr)
		},
	},
	billing("transactions", func(a *application) {
		a.startProgram(a.buildExample("transactions"), "-broker", a.Addr, "-abort-first")
	}),
	billing("billing-python", func(a *application) {
		a.startService("python", `from billing import BillingService
service = BillingService(config)
service.stopping = stopping
service.run()`)
	}),
	billing("billing-checked", func(a *application) {
		a.startService("failures", "import billing_checked\nbilling_checked.run(config, stopping)")
	}),
	billing("billing-transactional", func(a *application) {
		a.startService("failures", "import billing_transactional\nbilling_transactional.run(config, stopping)")
	}),
	{
		name: "spring-boot", needs: prereq.Product("spring"),
		topics: []string{"orders:4", "bills"}, inputs: []string{"orders"}, readers: []string{"orders billing"},
		start: func(a *application) {
			main := examplePath("spring-boot/src/main")
			classPath := a.compileJava(productPath("spring/jars/*"), main+"/java/example/BillingApplication.java")
			a.startProgram(javaCommand(classPath+":"+main+"/resources", "example.BillingApplication",
				"--spring.kafka.bootstrap-servers="+a.Addr)...)
		},
	},
	{
		name: "share-go", topics: []string{"tasks"}, inputs: []string{"tasks"}, readers: []string{"tasks workers"},
		finally: `nothing waits; fetched \d+ records, 1 of them more than once`,
		start: func(a *application) {
			a.startProgram(a.buildExample("workqueue"), "-broker", a.Addr)
			a.run("produce tasks flaky bad")
			a.hasOtherWriters = true
		},
	},
	{
		name: "share-python", isInRelease: true,
		topics: []string{"tasks"}, inputs: []string{"tasks"}, readers: []string{"tasks workers"},
		start: func(a *application) {
			a.startProgram(pythonCommand("-c", a.readCodeBlock(shareGuide, "from confluent_kafka"))...)
			a.skipsRecords = true
		},
	},
	{
		name: "share-java", topics: []string{"tasks"}, inputs: []string{"tasks"}, readers: []string{"tasks workers"},
		start: func(a *application) {
			source := `import java.time.*; import java.util.*;
import org.apache.kafka.clients.consumer.*; import org.apache.kafka.common.serialization.*;
class Worker { public static void main(String[] args) {` + a.readCodeBlock(shareGuide, "Map<String") + "}}"
			a.startProgram(javaCommand(langsPath("java/jars/*"), a.writeFile("Worker.java", source))...)
			a.skipsRecords = true
		},
	},
	{
		name:  "lock-go",
		start: func(a *application) { a.runProgram(a.buildExample("lock"), "-broker", a.Addr) },
	},
	{
		name: "lock-python",
		start: func(a *application) {
			runLockCommand(a)
			a.runProgram(pythonCommand(examplePath("lock/job.py"), a.Addr)...)
		},
	},
	{
		name: "lock-java",
		start: func(a *application) {
			runLockCommand(a)
			a.runProgram(javaCommand(langsPath("java/jars/*"), examplePath("lock/Job.java"), a.Addr)...)
		},
	},
}

func examplePath(name string) string { return repositoryPath("examples/" + name) }

// billing returns an application that writes a bill for each order.
func billing(name string, start func(a *application)) correctApplication {
	return correctApplication{
		name: name, topics: []string{"orders:4", "bills"}, inputs: []string{"orders"},
		readers: []string{"orders billing"}, start: start,
	}
}

// startService runs Python code in a directory of examples, with the variables config and stopping.
func (a *application) startService(dir, code string) {
	const prelude = `import os, signal, sys, threading
sys.path.append(sys.argv[1])
config = {"bootstrap.servers": os.environ["BOOTSTRAP_SERVERS"]}
stopping = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stopping.set())
`
	a.startProgram(pythonCommand("-c", prelude+code, examplePath(dir))...)
}

// runLockCommand takes a lock once, which creates the topic of the locks.
func runLockCommand(a *application) {
	binary, err := brokerproc.Binary()
	require.NoError(a, err)
	a.runProgram(binary, "lock", "run", "nightly", "--", "true")
}
