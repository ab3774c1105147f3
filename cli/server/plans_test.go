package server

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"text/template"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the files of generate/ anew")

// plan is what a generated file describes.
type plan struct {
	Nodes     []plannedNode
	TLS, SASL bool
}

// plannedNode is a node of it. Port is the host's.
type plannedNode struct {
	ID, Port int
	Name     string
}

// One says whether it is a single node.
func (p plan) One() bool { return len(p.Nodes) == 1 }

// First is the name of the first node.
func (p plan) First() string { return p.Nodes[0].Name }

// Secured says whether not everybody may read what goes over the network, or take part.
func (p plan) Secured() bool { return p.TLS || p.SASL }

// Protocol is that of all listeners.
func (p plan) Protocol() string {
	switch {
	case p.TLS && p.SASL:
		return "SASL_SSL"
	case p.TLS:
		return "SSL"
	case p.SASL:
		return "SASL_PLAINTEXT"
	}
	return "PLAINTEXT"
}

func newPlan(nodes int, tls, sasl bool) plan {
	p := plan{TLS: tls, SASL: sasl}
	for i := range nodes {
		name := "minikafka"
		if nodes > 1 {
			name += fmt.Sprint("-", i+1)
		}
		p.Nodes = append(p.Nodes, plannedNode{i + 1, 9092 + i, name})
	}
	return p
}

// The program has the files themselves: with text/template in it, it would have every method of every type.
func TestPlansAreCurrent(t *testing.T) {
	templates, err := filepath.Glob("testdata/generate/*")
	require.NoError(t, err)
	require.NotEmpty(t, templates)
	for _, path := range templates {
		made, err := template.ParseFiles(path)
		require.NoError(t, err)
		name := filepath.Base(path)
		for _, nodes := range []int{1, 3, 5} {
			requirePlan(t, made, name, newPlan(nodes, false, false))
			if name == "compose" {
				requirePlan(t, made, name, newPlan(nodes, true, false))
				requirePlan(t, made, name, newPlan(nodes, false, true))
				requirePlan(t, made, name, newPlan(nodes, true, true))
			}
		}
	}
}

func requirePlan(t *testing.T, made *template.Template, name string, p plan) {
	t.Helper()
	var want bytes.Buffer
	require.NoError(t, made.Execute(&want, p))
	file := "generate/" + planFile(name, len(p.Nodes), p.TLS, p.SASL)
	if *update {
		require.NoError(t, os.WriteFile(file, want.Bytes(), 0o600))
		return
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, want.String(), string(text), "run: make gen")
}
