package helm

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const (
	chartDir  = "../../../packaging/helm/minikafka"
	namespace = "kafka"
)

// object is a Kubernetes object. The types in this file have only the fields that the tests read.
type object struct {
	Kind     string
	Metadata metadata
	Spec     json.RawMessage
	Data     map[string]string
}

type metadata struct {
	Name, Namespace, UID string
	Labels, Annotations  map[string]string
}

// workloadSpec is the spec of a StatefulSet or a Deployment.
type workloadSpec struct {
	Selector json.RawMessage
	Template struct {
		Metadata metadata
		Spec     podSpec
	}
	VolumeClaimTemplates json.RawMessage
}

type podSpec struct {
	InitContainers, Containers []container
	ImagePullSecrets, Volumes  []struct{ Name string }
}

type container struct {
	Name, Image string
	Ports       []struct {
		Name          string
		ContainerPort int
	}
	Lifecycle struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
}

func specOf[T any](t *testing.T, o object) (spec T) {
	t.Helper()
	require.NoError(t, json.Unmarshal(o.Spec, &spec))
	return spec
}

func ofKind(objects []object, kind string) (found []object) {
	for _, o := range objects {
		if o.Kind == kind {
			found = append(found, o)
		}
	}
	return found
}

// run runs a program and returns its standard output.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	return output(t, exec.Command(name, args...))
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%v: %s%s", cmd.Args, out, &stderr)
	return string(out)
}

// render returns the chart's objects for the release name and further arguments of helm template.
func render(t *testing.T, release string, args ...string) []object {
	t.Helper()
	args = append([]string{"template", release, chartDir, "--namespace", namespace}, args...)
	return parseManifest(t, run(t, "helm", args...))
}

func parseManifest(t *testing.T, text string) (objects []object) {
	t.Helper()
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document map[string]any
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return objects
		}
		require.NoError(t, err)
		data, err := json.Marshal(document)
		require.NoError(t, err)
		var o object
		require.NoError(t, json.Unmarshal(data, &o))
		objects = append(objects, o)
	}
}

// valuesFlag returns the argument of helm that selects a values file in the chart's ci directory.
func valuesFlag(name string) string { return "--values=" + chartDir + "/ci/" + name + "-values.yaml" }
