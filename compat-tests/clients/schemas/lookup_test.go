package schemas

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/prereq"
)

// subjectSchema is version 1 of a subject.
type subjectSchema struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	schemaInfo
}

// securedRegistry is a registry whose url has the password of a super user. brokerproc.User has only the ACL
// that the documentation names for a producer: Write on the topics of the fixtures.
type securedRegistry struct {
	*registry
	cluster     *brokerproc.Cluster
	producerURL string
	listener    string // The property that enables the registry.
}

// startSecuredRegistry starts a broker. Its registry runs only if isEnabled is true.
func startSecuredRegistry(t *testing.T, isEnabled bool, topics []string) *securedRegistry {
	addr := brokerproc.MustFreeAddr(t)
	r := &securedRegistry{
		producerURL: fmt.Sprintf("http://%s:%s@%s", brokerproc.User, brokerproc.Password, addr),
		listener:    "minikafka.schema.registry.listeners=" + addr,
	}
	properties := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:admin",
		fmt.Sprintf(`listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required `+
			`user_admin="admin" user_%s=%q;`, brokerproc.User, brokerproc.Password),
	}
	if isEnabled {
		properties = append(properties, r.listener)
	}
	r.registry = &registry{brokerproc.StartSecured(t, properties...).Broker, "http://admin:admin@" + addr}
	r.cluster = brokerproc.ClusterOf(t, r.Broker)
	r.allowProducer(t, kadm.OpWrite, topics...)
	return r
}

func (r *securedRegistry) allowProducer(t *testing.T, op kadm.ACLOperation, topics ...string) {
	created, err := kadm.NewClient(r.cluster.Client()).CreateACLs(t.Context(), kadm.NewACLs().Topics(topics...).
		ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:"+brokerproc.User).AllowHosts("*").Operations(op))
	require.NoError(t, err)
	for _, result := range created {
		require.NoError(t, result.Err)
	}
}

// restart restarts the broker with its registry enabled.
func (r *securedRegistry) restart(t *testing.T) {
	require.NoError(t, r.Stop())
	require.NoError(t, r.Configure(r.listener))
	require.NoError(t, r.Run())
	r.versions(t)
}

// versions returns all versions, once the registry responds.
func (r *registry) versions(t *testing.T) (all []subjectSchema) {
	brokerproc.Await(t, callTimeout, "the schema registry", func(ctx context.Context) error {
		return r.send(ctx, http.MethodGet, "/schemas", nil, &all)
	})
	return all
}

func (r *securedRegistry) runCLI(t *testing.T, args ...string) {
	output, status := r.cluster.RunCLI(args...)
	require.Zero(t, status, output)
}

func writeFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// lookupMatrix holds the fixtures, each of which has a topic with its name.
type lookupMatrix struct {
	requests map[string]serdeRequest
	// referenced and topLevel hold the schemas as their authors wrote them.
	referenced, topLevel []subjectSchema
	libraries            []library
}

func newLookupMatrix(t *testing.T, libraries []library) *lookupMatrix {
	requests, referenced := fixtures(t)
	m := &lookupMatrix{requests: requests, libraries: libraries}
	for subject, schema := range referenced {
		m.referenced = append(m.referenced, subjectSchema{subject, 1, schema})
	}
	for topic, request := range requests {
		schema := schemaInfo{Type: request.Type, Schema: request.Schema, References: request.References}
		m.topLevel = append(m.topLevel, subjectSchema{topic + "-value", 1, schema})
	}
	return m
}

func (m *lookupMatrix) schemas() []subjectSchema { return slices.Concat(m.referenced, m.topLevel) }

// TestSchemaIsFoundHoweverItWasRegistered fills a registry in each way, and then has each library find each schema
// as a producer with minimal ACLs. The libraries share one process each, because a JVM is slow to start.
func TestSchemaIsFoundHoweverItWasRegistered(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	python := library{"python", startPython(t), false}
	java := library{"java", startJava(t, "flink", "Worker"), false}
	m := newLookupMatrix(t, []library{
		python, java,
		{"franz-go", startWorker(t, installed("golang/worker"), "franz"), false},
		{"go", startWorker(t, installed("golang/worker"), "confluent"), true},
		{"javascript", startWorker(t, "node", "node/worker.js"), true},
	})
	for name, fill := range map[string]func(*testing.T, *securedRegistry){
		"python":             m.registerWith(python),
		"java":               m.registerWith(java),
		"CLI":                m.registerWithCLI(),
		"CLI with normalize": m.registerWithCLI("--normalize"),
		"apply":              m.apply,
		"import":             m.importFromRegistry,
		"takeover Confluent": m.takeOver(printLikeConfluent, false),
		"takeover Karapace":  m.takeOver(printSorted, false),
		"takeover Redpanda":  m.takeOver(printSorted, true),
	} {
		t.Run(name, func(t *testing.T) {
			r := startSecuredRegistry(t, !strings.HasPrefix(name, "takeover"), slices.Collect(maps.Keys(m.requests)))
			fill(t, r)
			before := r.versions(t)
			require.Len(t, before, len(m.schemas()))
			r.restart(t) // The registry then has only the stored texts.
			for _, v := range before {
				if topic, ok := strings.CutSuffix(v.Subject, "-value"); ok {
					m.checkLookups(t, r, topic, v.ID)
				}
			}
			require.Equal(t, before, r.versions(t), "no version is added")
		})
	}
	t.Run("API of the Java client", func(t *testing.T) {
		_, err := java.serde(t, serdeRequest{URL: startRegistry(t).url, Mode: "api"})
		require.NoError(t, err)
	})
}

func (m *lookupMatrix) checkLookups(t *testing.T, r *securedRegistry, topic string, id int) {
	request := m.requests[topic]
	request.URL, request.Topic = r.producerURL, topic
	for _, l := range m.libraries {
		if l.derivesSchema && request.Type != schemaformat.Protobuf {
			continue // The library would send another schema.
		}
		modes := []string{"lookup", "default"}
		if l.name == "java" { // Only Java's Protobuf serializer also asks for the latest version of each import.
			modes = append(modes, "latest")
		}
		for _, request.Mode = range modes {
			name := fmt.Sprintf("%s by %s in mode %s", topic, l.name, request.Mode)
			response, err := l.serde(t, request)
			if !assert.NoError(t, err, name) {
				continue
			}
			assert.Equal(t, id, schemaID(response.Data), name)
			if request.Type == schemaformat.Avro {
				decoded, err := r.schemaByID(t, id).Decode(response.Data[5:], 1<<20)
				require.NoError(t, err, name)
				assert.JSONEq(t, string(request.Value), string(decoded), name)
			}
		}
	}
}

func (m *lookupMatrix) registerWith(l library) func(*testing.T, *securedRegistry) {
	return func(t *testing.T, r *securedRegistry) {
		for _, s := range m.referenced {
			r.register(t, s.Subject, s.schemaInfo)
		}
		for topic, request := range m.requests {
			request.URL, request.Topic, request.Mode = r.url, topic, "default"
			_, err := l.serde(t, request)
			require.NoError(t, err, topic)
		}
		// Java inlines the reference, which leaves nothing that makes it readable for the producer.
		if l.name == "java" {
			r.allowProducer(t, kadm.OpDescribe, "shop.Customer")
		}
	}
}

func (m *lookupMatrix) registerWithCLI(flags ...string) func(*testing.T, *securedRegistry) {
	return func(t *testing.T, r *securedRegistry) {
		for _, s := range m.schemas() {
			file := writeFile(t, "schema", s.Schema)
			args := []string{"schema", "register", s.Subject, file, "--type", string(s.Type)}
			for _, ref := range s.References {
				args = append(args, "--reference", ref.Name+"="+ref.Subject)
			}
			r.runCLI(t, append(args, flags...)...)
		}
	}
}

func (m *lookupMatrix) apply(t *testing.T, r *securedRegistry) {
	subjects := map[string]any{}
	for _, s := range m.schemas() {
		references := []map[string]string{}
		for _, ref := range s.References {
			references = append(references, map[string]string{"name": ref.Name, "subject": ref.Subject})
		}
		subjects[s.Subject] = map[string]any{
			"type": strings.ToLower(string(s.Type)), "schema": s.Schema, "references": references,
		}
	}
	state, err := json.Marshal(map[string]any{"version": 1, "schemas": subjects})
	require.NoError(t, err)
	r.runCLI(t, "apply", "-f", writeFile(t, "state.yaml", string(state)))
}

func (m *lookupMatrix) importFromRegistry(t *testing.T, r *securedRegistry) {
	source := startRegistry(t)
	require.NoError(t, source.send(t.Context(), http.MethodPut, "/mode", map[string]string{"mode": "IMPORT"}, new(any)))
	for i, s := range m.schemas() {
		s.ID = 100_001 + i // An import keeps the text with its comments and spaces.
		source.register(t, s.Subject, s.schemaInfo)
	}
	r.runCLI(t, "schema", "import", "--from", source.url)
}

// takeOver writes the topic of another registry. None of them is run: storedForm imitates how one stores a
// schema, and hasSeq adds the members of Redpanda's keys.
func (m *lookupMatrix) takeOver(
	storedForm func(*testing.T, schemaInfo) string, hasSeq bool,
) func(*testing.T, *securedRegistry) {
	return func(t *testing.T, r *securedRegistry) {
		client := r.cluster.Client()
		configs := map[string]*string{"cleanup.policy": kmsg.StringPtr("compact")}
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, configs, "_schemas")
		require.NoError(t, err)
		for offset, s := range m.schemas() {
			key := fmt.Sprintf(`{"keytype":"SCHEMA","subject":%q,"version":1,"magic":1`, s.Subject)
			if hasSeq {
				key += fmt.Sprintf(`,"seq":%d,"node":0`, offset)
			}
			s.ID, s.Schema = 10+offset, storedForm(t, s.schemaInfo)
			value, err := json.Marshal(s)
			require.NoError(t, err)
			record := &kgo.Record{Topic: "_schemas", Key: []byte(key + "}"), Value: value}
			require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
		}
		r.restart(t)
	}
}

// printLikeConfluent keeps the order of members, and removes the formatting of JSON.
func printLikeConfluent(t *testing.T, s schemaInfo) string {
	if s.Type == schemaformat.Protobuf {
		return s.Schema
	}
	compact, err := json.Marshal(json.RawMessage(s.Schema))
	require.NoError(t, err)
	return string(compact)
}

// printSorted sorts the members of JSON objects, as Karapace does. Redpanda also reorders them.
func printSorted(t *testing.T, s schemaInfo) string {
	if s.Type == schemaformat.Protobuf {
		return s.Schema
	}
	var value any
	require.NoError(t, json.Unmarshal([]byte(s.Schema), &value))
	sorted, err := json.Marshal(value)
	require.NoError(t, err)
	return string(sorted)
}
