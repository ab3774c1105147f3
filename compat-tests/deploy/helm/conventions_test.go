package helm

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// renderAllKinds returns the objects of values that use every template.
func renderAllKinds(t *testing.T, release string, args ...string) []object {
	all := []string{valuesFlag("combined"), "--set", "autoscaler.enabled=true"}
	return render(t, release, append(all, args...)...)
}

func workloads(t *testing.T, objects []object) (specs []workloadSpec) {
	for _, o := range slices.Concat(ofKind(objects, "StatefulSet"), ofKind(objects, "Deployment")) {
		specs = append(specs, specOf[workloadSpec](t, o))
	}
	require.NotEmpty(t, specs)
	return specs
}

func TestChartNamesNamespaceOfEveryObject(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	for values, want := range map[string]string{"namespaceOverride=": namespace, "namespaceOverride=123": "123"} {
		for _, o := range renderAllKinds(t, "shop", "--set-string", values) {
			assert.Equal(t, want, o.Metadata.Namespace, "%s %s", o.Kind, o.Metadata.Name)
		}
	}
}

func TestChartOverridesLeaveNoDefaultName(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	for values, want := range map[string]string{"nameOverride=events": "shop-events", "fullnameOverride=bus": "bus"} {
		objects := renderAllKinds(t, "shop", "--set", values+",namespaceOverride=other")
		assert.Equal(t, want, ofKind(objects, "StatefulSet")[0].Metadata.Name)
		text, err := json.Marshal(objects)
		require.NoError(t, err)
		assert.Contains(t, string(text), `"serverName":"`+want+`.other.svc"`)
		assert.NotRegexp(t, `shop-minikafka|\.kafka\.svc|"kafka/|"namespace":"kafka"`, string(text))
	}
}

func TestChartKeepsCommonMetadataOutOfImmutableFields(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	objects := renderAllKinds(t, "shop", "--set", "commonLabels.team=a,commonAnnotations.owner=b")
	for _, o := range objects {
		assert.Equal(t, "a", o.Metadata.Labels["team"], "%s %s", o.Kind, o.Metadata.Name)
		assert.Equal(t, "b", o.Metadata.Annotations["owner"], "%s %s", o.Kind, o.Metadata.Name)
	}
	plain := workloads(t, renderAllKinds(t, "shop"))
	for i, spec := range workloads(t, objects) {
		assert.Equal(t, "a", spec.Template.Metadata.Labels["team"])
		assert.NotContains(t, spec.Template.Metadata.Labels, "helm.sh/chart", "each version would restart the pods")
		assert.Equal(t, plain[i].Selector, spec.Selector)
		assert.Equal(t, plain[i].VolumeClaimTemplates, spec.VolumeClaimTemplates)
		assert.NotContains(t, string(spec.VolumeClaimTemplates), "labels")
	}
}

func TestChartUsesGlobalValuesOfParentChart(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	parent := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(parent, "charts/minikafka"), os.DirFS(chartDir)))
	for name, text := range map[string]string{
		"Chart.yaml": `{apiVersion: v2, name: parent, version: 1.0.0,
  dependencies: [{name: minikafka, version: "*", alias: kafka, condition: kafka.enabled}]}`,
		"values.yaml": `
global: {imageRegistry: "mirror.example.com:5000/hub/", imagePullSecrets: [a, {name: b}], other: {key: 1}}
kafka:
  enabled: true
  image: {tag: v1, pullSecrets: [b, c]}
  controllers: {replicas: 3}
  autoscaler: {enabled: true}
  rack: {enabled: true}`,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(parent, name), []byte(text), 0o600))
	}
	for repository, want := range map[string]string{
		"localhost/mk": "mk", "example.com:443/team/mk": "team/mk", "team/mk": "team/mk",
	} {
		manifest := run(t, "helm", "template", "shop", parent, "--set", "kafka.image.repository="+repository)
		for _, spec := range workloads(t, parseManifest(t, manifest)) {
			pod := spec.Template.Spec
			for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
				assert.Equal(t, "mirror.example.com:5000/hub/"+want+":v1", c.Image)
			}
			assert.Equal(t, []struct{ Name string }{{"a"}, {"b"}, {"c"}}, pod.ImagePullSecrets)
		}
	}
}

func TestChartWithoutPersistenceHasExtraContainersAndNoClaims(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	specs := workloads(t, render(t, "shop", valuesFlag("ephemeral"), "--set", "brokers.replicas=1"))
	require.Len(t, specs, 2)
	for _, spec := range specs {
		pod := spec.Template.Spec
		assert.Empty(t, spec.VolumeClaimTemplates)
		assert.Equal(t, []struct{ Name string }{{"data"}, {"external"}, {"shared"}}, pod.Volumes)
		var names []string
		for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
			names = append(names, c.Name)
		}
		assert.Equal(t, []string{"prepare", "kafka", "sidecar"}, names)
	}
}
