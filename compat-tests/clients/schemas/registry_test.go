package schemas

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/lib/schemaformat"
)

// registry is a broker process with its schema registry.
type registry struct {
	*brokerproc.Broker
	url string
}

type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// schemaInfo is a schema in the REST API.
type schemaInfo struct {
	ID         int               `json:"id,omitempty"`
	Type       schemaformat.Type `json:"schemaType,omitempty"`
	Schema     string            `json:"schema"`
	References []reference       `json:"references,omitempty"`
}

func startRegistry(t *testing.T) *registry {
	t.Helper()
	addr := brokerproc.MustFreeAddr(t)
	r := &registry{brokerproc.Start(t, "minikafka.schema.registry.listeners="+addr), "http://" + addr}
	brokerproc.Await(t, callTimeout, "the schema registry", func(ctx context.Context) error {
		return r.send(ctx, http.MethodGet, "/subjects", nil, new([]string))
	})
	return r
}

func (r *registry) send(ctx context.Context, method, path string, body, result any) error {
	var content bytes.Buffer
	if body != nil {
		_ = json.NewEncoder(&content).Encode(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, r.url+path, &content)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s %s: %s", method, path, text)
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

func versionsPath(subject string) string { return "/subjects/" + url.PathEscape(subject) + "/versions" }

func (r *registry) register(t *testing.T, subject string, schema schemaInfo) int {
	t.Helper()
	var result schemaInfo
	require.NoError(t, r.send(t.Context(), http.MethodPost, versionsPath(subject), schema, &result))
	return result.ID
}

// source reads the schema at a path, with its references.
func (r *registry) source(t *testing.T, path string) *schemaformat.Source {
	t.Helper()
	var info schemaInfo
	require.NoError(t, r.send(t.Context(), http.MethodGet, path, nil, &info))
	src := &schemaformat.Source{Type: info.Type, Text: info.Schema}
	for _, ref := range info.References {
		referenced := r.source(t, fmt.Sprint(versionsPath(ref.Subject), "/", ref.Version))
		src.References = append(src.References, schemaformat.Reference{Name: ref.Name, Source: referenced})
	}
	return src
}

func (r *registry) schemaByID(t *testing.T, id int) *schemaformat.Schema {
	t.Helper()
	schema, err := schemaformat.ParseStored(r.source(t, fmt.Sprint("/schemas/ids/", id)))
	require.NoError(t, err)
	return schema
}

// encode returns a record that package format has encoded, with Confluent's framing.
func (r *registry) encode(t *testing.T, id int, value []byte, message string) []byte {
	t.Helper()
	payload, err := r.schemaByID(t, id).Encode(value, message)
	require.NoError(t, err)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), payload...)
}

func schemaID(record []byte) int { return int(binary.BigEndian.Uint32(record[1:])) }

func readTestdata(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	return string(text)
}

// compileProto returns the FileDescriptorSet of a file in testdata, in which that file is last.
func compileProto(t *testing.T, name string) []byte {
	t.Helper()
	const builtIn = "../../../internal/lib/schemaformat/internal/protobuf/include"
	output := filepath.Join(t.TempDir(), "descriptors")
	log, err := exec.Command("/usr/bin/protoc", "-Itestdata", "-I"+builtIn, "-I/usr/include", "--include_imports",
		"--descriptor_set_out="+output, name).CombinedOutput()
	require.NoError(t, err, "%s", log)
	set, err := os.ReadFile(output)
	require.NoError(t, err)
	return set
}
