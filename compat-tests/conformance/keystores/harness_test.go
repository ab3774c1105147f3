package keystores

import (
	"bufio"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/config"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/certs"
	"minikafka/internal/server/security"
	"minikafka/internal/testutil/prereq"
)

const password = "changeit"

// workshop makes and loads files in the working directory.
type workshop struct {
	*testing.T
	requests  io.Writer
	responses *bufio.Reader
}

func newWorkshop(t *testing.T) *workshop {
	prereq.Need(t, prereq.Kafka, prereq.OpenSSL)
	source, err := filepath.Abs("Stores.java")
	require.NoError(t, err)
	t.Setenv("KAFKA_LOG_LEVEL", "off")
	cmd := brokerproc.KafkaJava("broker-"+brokerproc.KafkaVersion, "256m",
		"--add-exports=java.base/sun.security.tools.keytool=ALL-UNNAMED", source)
	t.Chdir(t.TempDir())
	requests, err := cmd.StdinPipe()
	require.NoError(t, err)
	responses, err := cmd.StdoutPipe()
	require.NoError(t, err)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	require.NoError(t, brokerproc.StartChild(cmd))
	t.Cleanup(func() {
		require.NoError(t, requests.Close())
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Errorf("the JVM exited with %v:\n%s", err, &stderr)
		}
	})
	return &workshop{t, requests, bufio.NewReader(responses)}
}

func (w *workshop) ask(words ...string) string {
	_, err := fmt.Fprintln(w.requests, strings.Join(words, "\t"))
	require.NoError(w, err)
	line, err := w.responses.ReadString('\n')
	require.NoError(w, err)
	return strings.TrimSpace(line)
}

// run runs lines that start with keytool or openssl. It supplies the passwords that they lack.
func (w *workshop) run(lines ...string) {
	w.Helper()
	for _, line := range lines {
		words := strings.Fields(strings.ReplaceAll(line, `"`, ""))
		supply := func(value string, flags ...string) {
			for _, flag := range flags {
				if !slices.Contains(words, flag) {
					words = append(words, flag, value)
				}
			}
		}
		switch words[1] {
		case "-importkeystore":
			supply(password, "-srcstorepass", "-deststorepass")
		case "-importcert", "-genseckey", "-delete":
			supply(password, "-storepass")
		case "pkcs8", "pkcs12", "ec":
			supply("pass:"+password, "-passin", "-passout")
		}
		if words[0] == "keytool" {
			require.Equal(w, "status 0", w.ask(append(words, "-noprompt")...), line)
			continue
		}
		out, err := exec.CommandContext(w.Context(), words[0], words[1:]...).CombinedOutput()
		require.NoError(w, err, "%s\n%s", line, out)
	}
}

func (w *workshop) read(names ...string) (text string) {
	for _, name := range names {
		data, err := os.ReadFile(name)
		require.NoError(w, err)
		text += string(data)
	}
	return text
}

func (w *workshop) write(name, text string) string {
	require.NoError(w, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// load returns what each implementation finds with a client's properties, in the format of Stores.java.
func (w *workshop) load(text string) (kafka, ours string) {
	file := w.write("client.properties", text)
	kafka = w.ask("load", file)
	props, err := properties.Read(file)
	require.NoError(w, err)
	found, err := describe(config.New(props.Canonical()))
	if err != nil {
		return kafka, "rejected: " + err.Error()
	}
	slices.Sort(found)
	return kafka, strings.Join(slices.Compact(found), "; ")
}

func describe(v *config.Values) (found []string, _ error) {
	subject := func(der []byte) string {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return strings.Join(security.SkippedCertificates(v, certs.ReadFile), "")
		}
		return c.Subject.String()
	}
	c, err := security.ClientTLS(v, "", certs.ReadFile)
	if err != nil {
		return nil, err
	}
	for _, pair := range c.Certificates {
		chain := "key"
		for _, der := range pair.Certificate {
			chain += " " + subject(der)
		}
		found = append(found, chain)
	}
	if found != nil {
		return found, nil
	}
	trusted, _, _, err := security.ExportPEM(v, certs.ReadFile)
	for block, rest := pem.Decode([]byte(trusted)); block != nil; block, rest = pem.Decode(rest) {
		found = append(found, "trusts "+subject(block.Bytes))
	}
	return found, err
}
