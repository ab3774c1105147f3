package api

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

var dashboards = flag.String("dashboards", "", "space-separated Grafana dashboard files")

// dashboard holds the query-related parts of a Grafana dashboard file.
type dashboard struct {
	Title      string
	Templating struct{ List []dashboardVariable }
	Panels     []panel
}

type dashboardVariable struct {
	Name, Type, Regex string
	Query             any // Not a string for data source variables.
	AllValue          string
	IncludeAll        bool
}

type panel struct {
	Title   string
	Targets []struct{ Expr string }
	Panels  []panel // The panels of a collapsed row.
}

// TestDashboardPanelsHaveData runs every panel's queries against a real Prometheus that scrapes
// three brokers under load, configured as in docs/operations/monitoring.md. It prints the empty
// panels and fails if one of them queries a Kafka metric.
func TestDashboardPanelsHaveData(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Prometheus)
	require.NotEmpty(t, *dashboards, "no dashboards given; pass their absolute paths with -dashboards")
	nodes := starter().StartStaticQuorum(t, 3, "minikafka.http.listeners=127.0.0.1:0")
	p := runPrometheus(t, "scrape_configs:\n"+kubernetesJob(t, nodes))
	c := testclient.New(t, nodes.Node(1).Addr)
	createTopicWithMinISR(t, c, "orders", "1", 1, 2, 3)
	stop := make(chan struct{})
	written := produceUntilStopped(t, c, "orders", stop)
	defer func() {
		close(stop)
		<-written
	}()
	reader, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(1).Addr), kgo.ConsumerGroup("readers"),
		kgo.ConsumeTopics("orders"),
		kgo.AutoCommitInterval(100*time.Millisecond))
	require.NoError(t, err)
	defer reader.Close()
	// Wait for two samples of the last metric to appear, since rates need two.
	require.Eventually(t, func() bool {
		reader.PollFetches(t.Context())
		return len(p.query(`count_over_time(kafka_consumergroup_lag{topic="orders"}[5m]) > 1`)) > 0
	}, time.Minute, 10*time.Millisecond)

	for _, file := range strings.Fields(*dashboards) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		var d dashboard
		require.NoError(t, json.Unmarshal(text, &d))
		fmt.Printf("\n%s (%s)\n", d.Title, filepath.Base(file))
		vars := p.resolveVariables(d.Templating.List)
		for _, parent := range d.Panels {
			for _, child := range append([]panel{parent}, parent.Panels...) {
				p.checkPanel(child, vars)
			}
		}
	}
}

// kubernetesJob returns the documented scrape job, with the test brokers as static targets instead
// of pods.
func kubernetesJob(t *testing.T, nodes *testcluster.Cluster) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/operations/monitoring.md")
	require.NoError(t, err)
	job := regexp.MustCompile(`(?s)  - job_name: kubernetes\n.*?\n` + "```").FindString(string(text))
	require.NotEmpty(t, job)
	job = strings.NewReplacer("```", "", "$1:8080", "$1").Replace(job)
	pods := "    static_configs:\n"
	for id := 1; id <= 3; id++ {
		pods += fmt.Sprintf("      - targets: [pod]\n        labels: {__meta_kubernetes_pod_label_app: minikafka, __meta_kubernetes_namespace: default, "+
			"__meta_kubernetes_pod_container_name: kafka, __meta_kubernetes_pod_name: minikafka-%d, __meta_kubernetes_pod_ip: %q}\n",
			id-1, nodes.Node(id).HTTPAddress())
	}
	found := regexp.MustCompile(`(?m)^ +kubernetes_sd_configs: .*\n`)
	require.Regexp(t, found, job)
	return found.ReplaceAllLiteralString(job, pods)
}

// query evaluates a PromQL expression and returns the label sets of the results.
func (p *prometheus) query(expression string) (found []map[string]string) {
	var response struct {
		Status, Error string
		Data          struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if p.getJSON("/api/v1/query?query="+url.QueryEscape(expression), &response) {
		require.Equal(p.t, "success", response.Status, "%s: %s", expression, response.Error)
	}
	for _, series := range response.Data.Result {
		found = append(found, series.Metric)
	}
	return found
}

// resolveVariables picks Grafana's default for each dashboard variable: "All" if available,
// otherwise the first value.
func (p *prometheus) resolveVariables(list []dashboardVariable) *strings.Replacer {
	var vars []string
	for _, v := range list {
		text, ok := v.Query.(string)
		if v.Type != "query" || !ok {
			continue
		}
		value := v.AllValue
		if !v.IncludeAll {
			value = p.firstVariableValue(
				strings.NewReplacer(vars...).Replace(text),
				strings.NewReplacer(vars...).Replace(strings.Trim(v.Regex, "/")),
			)
			require.NotEmpty(p.t, value, "dashboard variable %s has no values", v.Name)
		} else if value == "" {
			value = ".*"
		}
		vars = append(vars, "${"+v.Name+"}", value, "$"+v.Name, value)
	}
	return strings.NewReplacer(vars...)
}

// firstVariableValue runs a variable's query, formats the results like Grafana and returns the
// first capture group that pattern matches.
func (p *prometheus) firstVariableValue(text, pattern string) string {
	query := regexp.MustCompile(`^query_result\((.*)\)$`).FindStringSubmatch(text)
	require.NotNil(p.t, query, "%s: only query_result is supported", text)
	for _, labels := range p.query(query[1]) {
		var all []string
		for name, value := range labels {
			all = append(all, fmt.Sprintf("%s=%q", name, value))
		}
		slices.Sort(all)
		if value := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(all, ",")); value != nil {
			return value[1]
		}
	}
	return ""
}

// checkPanel prints whether each of a panel's queries returns data.
func (p *prometheus) checkPanel(pnl panel, vars *strings.Replacer) {
	for _, target := range pnl.Targets {
		if target.Expr == "" { // Rows have no query.
			continue
		}
		result := "fills"
		if len(p.query(vars.Replace(target.Expr))) == 0 {
			result = "EMPTY " +
				strings.Join(regexp.MustCompile(`\b[a-z]+(_[a-z]+)+\b`).FindAllString(target.Expr, 1), "")
			require.NotContains(p.t, result, " kafka_", "%s: %s", pnl.Title, vars.Replace(target.Expr))
		}
		fmt.Printf("  %-40s %s\n", pnl.Title, result)
	}
}
