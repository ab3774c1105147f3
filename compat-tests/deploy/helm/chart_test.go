package helm

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

func TestChartPassesLint(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	files, err := filepath.Glob(chartDir + "/ci/*-values.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range append(files, chartDir+"/values.yaml") {
		run(t, "helm", "lint", "--strict", chartDir, "--values", file)
		// The linter ignores a template's own failures.
		require.NotEmpty(t, ofKind(render(t, "shop", "--values", file), "StatefulSet"))
	}
}

func TestChartRejectsInvalidValues(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	const (
		tls        = "tls.enabled=true,tls.existingSecret=s,"
		sasl       = "sasl.enabled=true,sasl.existingSecret=s,"
		three      = "controllers.replicas=3,"
		autoscaler = three + "autoscaler.enabled=true,"
		insecure   = "external.allowInsecure=true,"
		nodePort   = insecure + "external.type=NodePort,"
		balancer   = insecure + "external.type=LoadBalancer,"
		state      = "state.content.version=1,"
	)
	for _, c := range [][2]string{
		{"replicas=3", "replicas"},
		{"tls.enable=true", "enable"},
		{"tls.enabled=yes", "enabled"},
		{"sasl=null", "sasl"},
		{"controllers.replicas=2", "replicas"},
		{"clusterId=production", "clusterId"},
		{"image.repository=registry.example.com:5000/minikafka:0.1.0", "repository"},
		{"controllers.resources.limits.memory=512", "memory"},
		{"brokers.resources.limits.memory=512m", "memory"},
		{"podSecurityContext.runAsUser=0", "runAsUser"},
		{"backup.url=/backups", "url"},
		{"networkPolicy.enabled=true,networkPolicy.clients[0].podselector.x=y", "podselector"},
		{"controllers.dedicated=true", "without brokers"},
		{"autoscaler.enabled=true", "needs 3 or 5"},
		{autoscaler + "brokers.replicas=1", "both set the number of brokers"},
		{autoscaler + "autoscaler.minBrokers=7", "autoscaler.minBrokers must be"},
		{"autoscaler.args={--rate=1MB}", "without autoscaler.enabled"},
		{"tls.enabled=true", "needs tls.existingSecret"},
		{"tls.existingSecret=s", "would not be encrypted"},
		{"sasl.enabled=true", "needs sasl.existingSecret"},
		{"sasl.existingSecret=s", "would not be authenticated"},
		{tls + "tls.format=kubernetes,metrics.monitor=PodMonitor", "tls.format=kubernetes lacks"},
		{sasl + "schemaRegistry.enabled=true", "only over HTTPS"},
		{"external.type=NodePort", "external.allowInsecure"},
		{tls + "external.type=NodePort,external.host=h", "external.allowInsecure"},
		{sasl + "external.type=NodePort", "external.allowInsecure"},
		{"external.host=h", "without external.type"},
		{nodePort + "external.sourceRanges={10.0.0.0/8}", "only with external.type=LoadBalancer"},
		{balancer, "no external host"},
		{tls + nodePort, "no external host"},
		{three + nodePort + "external.brokers.1.host=h", "no external host"},
		{three + balancer + "external.host=h", "needs its own host"},
		{nodePort + "external.host=h,external.trafficPolicy=Local", "cannot follow"},
		{nodePort + "external.brokers.7.host=h", "not a broker's node ID"},
		{"metrics.alerts=true", "needs metrics.monitor"},
		{"metrics.monitor=PodMonitor,networkPolicy.enabled=true", "would block Prometheus"},
		{"networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8", "every pod could connect"},
		{"rack.podLabel=rack", "without rack.enabled"},
		{state + "state.existingConfigMap=c", "both provide the state file"},
		{"state.content.topics.a.partitions=1", "version: 1"},
		{"state.files.a=b", "state.files needs"},
		{"state.prune=true", "state.prune and"},
		{state + "state.content.acls[0].topic=a", "only with sasl.enabled"},
		{state + "state.content.schemas.a.schema=b", "need schemaRegistry.enabled"},
		{state + "state.content.schemas.a.file=schemas/b,state.files.b=c", "lacks schemas/b, the schema file of a"},
		{state + "state.content.schemas.a.versions[0].file=b", "state.files lacks b"},
		{state + "state.content.users.a.password=b", "password of user a would be readable"},
		{`config.delegation\.token\.secret\.key=k`, "readable in the pods' arguments"},
		{tls + `config.listener\.name\.external\.ssl\.key\.password=1234`, "readable in the pods' arguments"},
		{sasl + `config.listener\.name\.client\.plain\.sasl\.jaas\.config=M required user_a="b";`, "readable in"},
		{"backup.url=s3://b,backup.existingClaim=c", "both name the destination"},
		{"backup.existingSecret=s", "needs backup.url"},
		{"backup.intervalSeconds=60", "no backups would be made"},
		{"brokers.replicas=2,brokers.decommissioned={101}", "still runs"},
		{"extraEnv[0].name=KAFKA_LISTENERS", "extraEnv must not set KAFKA_LISTENERS"},
		{"podLabels.app=x", "podLabels must not set app"},
		{"commonLabels.role=x", "commonLabels must not set role"},
		{"commonAnnotations.minikafka/brokers=x", "commonAnnotations must not set minikafka/brokers"},
		{"extraContainers[0].name=kafka", "its own container kafka"},
		{"extraVolumes[0].name=data", "its own volume data"},
		{"extraVolumeMounts[0].name=a", "add it to extraVolumes"},
		{"global.imageRegistry=https://registry.example.com", "imageRegistry"},
		{"persistence.enabled=false,brokers.replicas=2", "set controllers.replicas to 3"},
		{three + "persistence.enabled=false,controllers.dedicated=true,brokers.replicas=1", "set brokers.replicas to"},
		{`config.controller\.quorum\.voters=x`, "config must not set controller.quorum.voters"},
		{sasl + `config.authorizer\.class\.name=`, "config must not set authorizer.class.name"},
		{`config.listener\.name\.client\.ssl\.client\.auth=required`, "without tls.enabled"},
		{`config.sasl\.enabled\.mechanisms=PLAIN`, "without sasl.enabled"},
		{sasl + `config.sasl\.enabled\.mechanisms=PLAIN`, "must include SCRAM-SHA-512"},
		{`config.config\.providers=vault`, "must include dir"},
		{`config.default\.replication\.factor=3`, "exceeds the number of brokers"},
	} {
		values := strings.TrimSuffix(c[0], ",")
		out, err := exec.Command("helm", "template", "shop", chartDir, "--set", values).CombinedOutput()
		if assert.Error(t, err, values) {
			assert.Regexp(t, "invalid values|don't meet the specifications", string(out), values)
			assert.Contains(t, string(out), c[1], values)
		}
	}
}

func TestChartAcceptsReferencesToSecrets(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	render(t, "shop", valuesFlag("combined"), "--set-json", `state.content.users.node={}`, "--set-json", `config={
		"delegation.token.secret.key": "${dir:/etc/kafka/extra/passwords:key}",
		"listener.name.client.plain.sasl.jaas.config": "M required user_a=\"${dir:/etc/kafka/extra/passwords:a}\";",
		"listener.name.client.oauthbearer.sasl.jaas.config": "M required;"}`)
}

func TestChartAddsOwnNameToAllowedHosts(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	const key = "minikafka.http.allowed.hosts"
	for _, c := range [][3]string{
		{"true", "old.example.com", "old.example.com,shop-minikafka.$(NAMESPACE)"},
		{"true", "", "shop-minikafka.$(NAMESPACE)"},
		{"false", "old.example.com", "old.example.com"},
	} {
		set := ofKind(render(t, "shop", "--set", "schemaRegistry.enabled="+c[0],
			"--set-json", `config={"`+key+`":"`+c[1]+`"}`), "StatefulSet")[0]
		template := specOf[struct{ Template json.RawMessage }](t, set).Template
		assert.Contains(t, string(template), `"--override=`+key+"="+c[2]+`"`)
	}
}

func TestChartOmitsTrafficPolicyForClusterIP(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	objects := render(t, "shop", "--set", "external.type=ClusterIP,external.trafficPolicy=Local")
	for _, service := range ofKind(objects, "Service") {
		assert.Empty(t, specOf[struct{ ExternalTrafficPolicy string }](t, service).ExternalTrafficPolicy)
	}
}

func TestChartAcceptsSchemasWithAndWithoutFiles(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	render(t, "shop", "--set", "schemaRegistry.enabled=true", "--set-json", `state={"files": {"a.avsc": "{}"},
		"content": {"version": 1, "schemas": {"<default>": {"compatibility": "FULL"}, "empty": null,
		"a": {"versions": [{"schema": "{}"}, {"file": "a.avsc"}, {"file": "./a.avsc"}]}}}}`)
}

func TestChartRendersAllDigitTagExactly(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	file := filepath.Join(t.TempDir(), "values.yaml")
	require.NoError(t, os.WriteFile(file, []byte("image: {tag: 123456789012}"), 0o600))
	for flag, tag := range map[string]string{
		"--set=image.tag=1234567": "1234567", "--set=image.tag=0123456": "0123456", "--values=" + file: "123456789012",
	} {
		set := ofKind(render(t, "shop", flag), "StatefulSet")[0]
		template := specOf[struct{ Template json.RawMessage }](t, set).Template
		assert.Contains(t, string(template), `"localhost/minikafka:`+tag+`"`, flag)
	}
}

func TestChartNamesAreValidForLongNames(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	seen := map[string]bool{}
	for _, last := range []string{"a", "b"} {
		long := strings.Repeat("x", 70) + last
		for _, o := range slices.Concat(
			renderAllKinds(t, long[len(long)-53:]), // Helm's limit.
			renderAllKinds(t, "shop", "--set", "nameOverride="+long),
			renderAllKinds(t, "shop", "--set", "fullnameOverride="+long),
		) {
			limit := 63
			if o.Kind == "StatefulSet" {
				limit -= len("-0123456789") // The label controller-revision-hash.
			}
			assert.LessOrEqual(t, len(o.Metadata.Name), limit, o.Metadata.Name)
			for _, value := range o.Metadata.Labels {
				assert.LessOrEqual(t, len(value), 63, value)
			}
			assert.False(t, seen[o.Kind+o.Metadata.Name], "two releases have %s %s", o.Kind, o.Metadata.Name)
			seen[o.Kind+o.Metadata.Name] = true
		}
	}
	out, err := exec.Command("helm", "template", "1.0", chartDir).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "set fullnameOverride")
}

func TestChartRestartsPodsOnlyForChangesThatNeedIt(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	template := func(values string) string {
		set := ofKind(render(t, "shop", valuesFlag("combined"), "--set", values), "StatefulSet")[0]
		return string(specOf[struct{ Template json.RawMessage }](t, set).Template)
	}
	original := template("")
	for _, values := range []string{"brokers.replicas=2", "state.content.topics.a.partitions=1"} {
		assert.Equal(t, original, template(values), values)
	}
	for _, values := range []string{`config.num\.partitions=4`, "external.firstNodePort=31000", "external.host=h"} {
		assert.NotEqual(t, original, template(values), values)
	}
}

func TestChartChecksVolumeOfOnlyControllerWithBrokers(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	for values, want := range map[string][]string{
		"controllers.replicas=1":                        nil,
		"controllers.replicas=3,brokers.replicas=1":     nil,
		"brokers.replicas=1":                            {"check-volume"},
		"brokers.replicas=1,controllers.dedicated=true": {"check-volume"},
		"brokers.replicas=1,rack.enabled=true":          {"check-volume", "check-rack", "check-rack"},
	} {
		var names []string
		for _, set := range ofKind(render(t, "shop", "--set", values), "StatefulSet") {
			for _, c := range specOf[workloadSpec](t, set).Template.Spec.InitContainers {
				names = append(names, c.Name)
			}
		}
		assert.ElementsMatch(t, want, names, values)
	}
}

func TestChartStopsBrokersAndControllersInDifferentTurns(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	sets := ofKind(render(t, "shop", "--set", "controllers.dedicated=true,brokers.replicas=3"), "StatefulSet")
	require.Len(t, sets, 2)
	for i, turn := range []string{"--turn=0", "--turn=1"} {
		hook := specOf[workloadSpec](t, sets[i]).Template.Spec.Containers[0].Lifecycle.PreStop
		assert.Contains(t, hook.Exec.Command, turn)
	}
}

func TestChartRendersStateContentAsFile(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	var files []string
	for _, o := range ofKind(render(t, "shop", "--set", "state.content.version=1"), "ConfigMap") {
		files = append(files, o.Data["state.yaml"])
	}
	require.Contains(t, files, "version: 1\n")
}

func TestChartNetworkPolicyOpensOnlyTheExternalPortToEverybody(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	type rule struct {
		From  []any
		Ports []struct{ Port int }
	}
	for values, want := range map[string][]int{"combined": {9094}, "autoscaled": nil, "ephemeral": nil} {
		objects := render(t, "shop", valuesFlag(values), "--set", "networkPolicy.enabled=true")
		policy := ofKind(objects, "NetworkPolicy")[0]
		var open []int
		for _, r := range specOf[struct{ Ingress []rule }](t, policy).Ingress {
			if len(r.From) == 0 {
				require.Len(t, r.Ports, 1)
				open = append(open, r.Ports[0].Port)
			}
		}
		assert.Equal(t, want, open, values)
	}
}

func TestChartReservesNodePortsByDefault(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	type rule struct {
		From  []any
		Ports []struct{ Port, EndPort int }
	}
	rules := specOf[struct{ Ingress []rule }](t, ofKind(render(t, "shop"), "NetworkPolicy")[0]).Ingress
	require.Len(t, rules, 2)
	require.Empty(t, rules[1].From)
	for port, want := range map[int]bool{8080: true, 9091: false, 9092: true, 9093: false, 9094: true, 15090: true} {
		isOpen := false
		for _, p := range rules[1].Ports {
			isOpen = isOpen || p.Port <= port && port <= max(p.Port, p.EndPort)
		}
		assert.Equal(t, want, isOpen, port)
	}
	assert.Empty(t, ofKind(render(t, "shop", "--set", "networkPolicy.enabled=false"), "NetworkPolicy"))
}

// Both StatefulSets delete a pod at once. If the replacement of one fails, the other pod must keep serving.
func TestChartPodOutlastsFailedUpdateOfAnother(t *testing.T) {
	prereq.Need(t, prereq.Helm)
	sets := ofKind(render(t, "shop", "--set", "controllers.replicas=3,brokers.replicas=1"), "StatefulSet")
	require.Len(t, sets, 2)
	for _, set := range sets {
		hook := specOf[workloadSpec](t, set).Template.Spec.Containers[0].Lifecycle.PreStop
		assert.Contains(t, hook.Exec.Command, "--timeout=31536000s")
		assert.Contains(t, string(set.Spec), `"terminationGracePeriodSeconds":31536060`)
	}
}

func TestChartAlertsAreValidAndSelectOwnJob(t *testing.T) {
	prereq.Need(t, prereq.Helm, prereq.Prometheus)
	objects := render(t, "shop", valuesFlag("combined"))
	require.Contains(t, string(ofKind(objects, "PodMonitor")[0].Spec), `"replacement":"kafka/shop-minikafka"`)
	rule := ofKind(objects, "PrometheusRule")[0]
	file := filepath.Join(t.TempDir(), "rules.json")
	require.NoError(t, os.WriteFile(file, rule.Spec, 0o600))
	run(t, "promtool", "check", "rules", file)

	type group struct{ Rules []struct{ Expr string } }
	rules := specOf[struct{ Groups []group }](t, rule).Groups[0].Rules
	source, err := os.ReadFile("../../../docs/alerts.yml")
	require.NoError(t, err)
	require.Len(t, rules, strings.Count(string(source), "- alert:"))
	for _, r := range rules {
		assert.True(t, strings.HasSuffix(r.Expr, ` and on (job) up{job="kafka/shop-minikafka"}`), r.Expr)
		// An aggregation without the job label would never pass that filter.
		for _, aggregation := range []string{"max", "min", "sum", "count", "avg"} {
			words := strings.Fields(strings.NewReplacer("(", " ", ")", " ", ",", " ").Replace(r.Expr))
			if i := slices.Index(words, aggregation); i >= 0 {
				assert.Equal(t, []string{"by", "job"}, words[i+1:i+3], r.Expr)
			}
		}
	}
}
