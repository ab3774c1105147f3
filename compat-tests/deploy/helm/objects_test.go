//go:build helm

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
	Name                string
	Labels, Annotations map[string]string
}

type serviceSpec struct {
	Type, ClusterIP          string
	PublishNotReadyAddresses bool
	Selector                 map[string]string
	Ports                    []struct{ Port, NodePort int }
}

type statefulSetSpec struct {
	Replicas    int
	Ordinals    struct{ Start int }
	ServiceName string
	Template    struct {
		Metadata metadata
		Spec     podSpec
	}
	VolumeClaimTemplates []struct{ Metadata metadata }
}

type podSpec struct {
	SecurityContext struct{ RunAsUser, FSGroup int }
	InitContainers  []container
	Containers      []container
	Volumes         []volume
}

type container struct {
	Name          string
	Command, Args []string
	Env           []envVar
	Ports         []struct {
		Name          string
		ContainerPort int
	}
	SecurityContext struct {
		AllowPrivilegeEscalation, ReadOnlyRootFilesystem bool
		Capabilities                                     struct{ Drop []string }
	}
	Resources struct{ Limits struct{ Memory string } }
	Lifecycle struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
	LivenessProbe, ReadinessProbe probe
	VolumeMounts                  []volumeMount
}

type envVar struct {
	Name, Value string
	ValueFrom   struct {
		FieldRef     struct{ FieldPath string }
		SecretKeyRef secretKey
	}
}

type secretKey struct{ Name, Key string }

type probe struct{ HTTPGet struct{ Path, Port string } }

type volumeMount struct {
	Name, MountPath string
	ReadOnly        bool
}

type volume struct {
	Name   string
	Secret *struct {
		SecretName  string
		DefaultMode uint32
	}
	Projected *struct {
		DefaultMode uint32
		Sources     []struct {
			Secret struct {
				Name  string
				Items []struct{ Key, Path string }
			}
		}
	}
	ConfigMap             *struct{ Name string }
	PersistentVolumeClaim *struct{ ClaimName string }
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
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s %v: %s%s", name, args, out, &stderr)
	return string(out)
}

// render returns the chart's objects for the release name and further arguments of helm template.
func render(t *testing.T, release string, args ...string) (objects []object) {
	t.Helper()
	text := run(t, "helm", append([]string{"template", release, chartDir, "--namespace", namespace}, args...)...)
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
