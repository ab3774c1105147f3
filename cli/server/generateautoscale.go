package server

import (
	"fmt"
	"regexp"
	"strings"
)

// firstAutoscaledID is the ordinal, and therefore the node ID, of the first broker-only pod.
const firstAutoscaledID = 100

// maxAutoscaledBrokers limits the host names in the generated certificate.
const maxAutoscaledBrokers = 100

// addAutoscaler returns a Kubernetes manifest extended by a StatefulSet of brokers that are not
// voters and by an autoscaler for it. limits has the form MIN:MAX.
func addAutoscaler(manifest, limits string, nodes int, secured bool) (string, error) {
	var low, high int
	_, _ = fmt.Sscanf(limits, "%d:%d", &low, &high) // The comparison below detects any syntax error.
	if limits != fmt.Sprintf("%d:%d", low, high) || low < nodes || high <= nodes || high < low ||
		high > maxAutoscaledBrokers {
		return "", fmt.Errorf(
			"invalid --autoscale %s: must be MIN:MAX brokers including the %d voters, such as %[2]d:%d, with MAX at most %d",
			limits, nodes, 2*nodes, maxAutoscaledBrokers)
	}
	const lastVoter = ",minikafka-4.minikafka-nodes"
	hosts := lastVoter
	for i := range high - nodes {
		hosts += fmt.Sprintf(",minikafka-brokers-%d.minikafka-nodes", firstAutoscaledID+i)
	}
	manifest = strings.Replace(manifest, lastVoter, hosts, 1)
	manifest = strings.Replace(
		manifest, "It covers up to five nodes;", "It covers up to five voters and the added brokers;", 1,
	)
	secrets := ""
	if secured {
		secrets = autoscalerSecrets
	}
	return manifest + "---\n" + brokerStatefulSet(manifest, nodes) +
		fmt.Sprintf(autoscalerManifest, low, high, firstAutoscaledID, secrets), nil
}

// brokerStatefulSet derives the StatefulSet of the broker-only pods from that of the voters, so that
// both have the same configuration.
//
//nolint:lll // multi-line string literal
func brokerStatefulSet(manifest string, nodes int) string {
	set := manifest[strings.Index(manifest, "apiVersion: apps/v1\nkind: StatefulSet\n"):]
	set = regexp.MustCompile(`(?m)^.*(KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE|--add-scram).*\n| # all voters.*`).
		ReplaceAllString(set, "")
	return strings.NewReplacer(
		"  name: minikafka\n", "  name: minikafka-brokers\n",
		fmt.Sprintf("  replicas: %d\n", nodes), fmt.Sprintf(`  # Do not set replicas or add a HorizontalPodAutoscaler: either can delete a broker that has data.
  ordinals: {start: %d}
`, firstAutoscaledID),
		"{app: minikafka}", "{app: minikafka, role: broker}",
		",CONTROLLER://:9093\"}\n", "\"}\n            - {name: KAFKA_PROCESS_ROLES, value: \"broker\"}\n",
	).Replace(set)
}

// autoscalerManifest takes the two limits, the first broker ID, and autoscalerSecrets or "".
const autoscalerManifest = `---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: minikafka-autoscaler
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: minikafka-autoscaler
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [minikafka-brokers], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: minikafka-autoscaler
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: minikafka-autoscaler}
subjects:
  - {kind: ServiceAccount, name: minikafka-autoscaler}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: minikafka-autoscaler
spec:
  selector:
    matchLabels: {app: minikafka-autoscaler}
  template:
    metadata:
      labels: {app: minikafka-autoscaler}
    spec:
      serviceAccountName: minikafka-autoscaler
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: autoscaler
          image: localhost/minikafka
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          ports: [{containerPort: 8080}]
          resources:
            limits: {memory: 512Mi}
          command: [minikafka, cluster, autoscale]
          args: # see docs/operations/autoscaling.md
            - --bootstrap-server=minikafka:9092
            - --min=%d
            - --max=%d
            - --statefulset=$(NAMESPACE)/minikafka-brokers
            - --first-id=%d
            - --http=:8080
%s`

const autoscalerSecrets = `            - --command-config=/etc/kafka/secrets/client.properties
          volumeMounts:
            - {name: secrets, mountPath: /etc/kafka/secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: minikafka, defaultMode: 288, items: [{key: client.properties, path: client.properties}]}
`
