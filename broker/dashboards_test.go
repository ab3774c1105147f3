//go:build prometheus

package broker_test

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

	"minikafka/brokertest"
)

var dashboards = flag.String("dashboards", "", "files of Grafana dashboards, with spaces between")

// dashboard is what a file of Grafana's says of queries.
type dashboard struct {
	Title      string
	Templating struct{ List []variable }
	Panels     []panel
}

type variable struct {
	Name, Type, Regex string
	Query             any // a datasource's is no text
	AllValue          string
	IncludeAll        bool
}

type panel struct {
	Title   string
	Targets []struct{ Expr string }
	Panels  []panel // a row's, while it is folded
}

// TestDashboardsFill asks a real Prometheus, which scrapes three loaded brokers as docs/operations/monitoring.md says, for what each panel wants, and prints
// which find nothing. No panel that wants a metric of Kafka may be among them. `make dashboards FILES=…`.
func TestDashboardsFill(t *testing.T) {
	require.NotEmpty(t, *dashboards, "make dashboards FILES=… names them")
	nodes := brokertest.Quorum(t, 3, "minikafka.http.listeners=127.0.0.1:0")
	p := runPrometheus(t, "scrape_configs:\n"+kubernetesJob(t, nodes))
	c := client(t, nodes.Node(1).Addr)
	topicOn(t, c, "orders", "1", 1, 2, 3)
	stop := make(chan struct{})
	written := writeWithoutEnd(t, c, "orders", stop)
	defer func() {
		close(stop)
		<-written
	}()
	reader, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(1).Addr), kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"),
		kgo.AutoCommitInterval(100*time.Millisecond))
	require.NoError(t, err)
	defer reader.Close()
	require.Eventually(t, func() bool { // what is slowest to come, twice: for rates
		reader.PollFetches(t.Context())
		return len(p.query(`count_over_time(kafka_consumergroup_lag{topic="orders"}[5m]) > 1`)) > 0
	}, time.Minute, 10*time.Millisecond)

	for _, file := range strings.Fields(*dashboards) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		var d dashboard
		require.NoError(t, json.Unmarshal(text, &d))
		fmt.Printf("\n%s (%s)\n", d.Title, filepath.Base(file))
		known := p.variables(d.Templating.List)
		for _, of := range d.Panels {
			for _, one := range append([]panel{of}, of.Panels...) {
				p.fill(one, known)
			}
		}
	}
}

// kubernetesJob is the one in the documentation, with brokers in the place of pods.
func kubernetesJob(t *testing.T, nodes *brokertest.Cluster) string {
	t.Helper()
	text, err := os.ReadFile("../docs/operations/monitoring.md")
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

// query is the label sets of what an expression finds.
func (p *prometheus) query(expression string) (found []map[string]string) {
	var answer struct {
		Status, Error string
		Data          struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if p.get("/api/v1/query?query="+url.QueryEscape(expression), &answer) {
		require.Equal(p.t, "success", answer.Status, "%s: %s", expression, answer.Error)
	}
	for _, series := range answer.Data.Result {
		found = append(found, series.Metric)
	}
	return found
}

// variables chooses what Grafana would at first: all where that can be had, else the first value.
func (p *prometheus) variables(list []variable) *strings.Replacer {
	var known []string
	for _, v := range list {
		text, ok := v.Query.(string)
		if v.Type != "query" || !ok {
			continue
		}
		value := v.AllValue
		if !v.IncludeAll {
			value = p.first(strings.NewReplacer(known...).Replace(text), strings.NewReplacer(known...).Replace(strings.Trim(v.Regex, "/")))
			require.NotEmpty(p.t, value, "the variable %s finds nothing", v.Name)
		} else if value == "" {
			value = ".*"
		}
		known = append(known, "${"+v.Name+"}", value, "$"+v.Name, value)
	}
	return strings.NewReplacer(known...)
}

// first is a variable's first value: what the expression finds, as Grafana writes it, and of that the group in the pattern.
func (p *prometheus) first(text, pattern string) string {
	query := regexp.MustCompile(`^query_result\((.*)\)$`).FindStringSubmatch(text)
	require.NotNil(p.t, query, "%s: only query_result is known here", text)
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

// fill prints whether a panel's queries find something.
func (p *prometheus) fill(of panel, known *strings.Replacer) {
	for _, target := range of.Targets {
		if target.Expr == "" { // a row's
			continue
		}
		result := "fills"
		if len(p.query(known.Replace(target.Expr))) == 0 {
			result = "EMPTY " + strings.Join(regexp.MustCompile(`\b[a-z]+(_[a-z]+)+\b`).FindAllString(target.Expr, 1), "")
			require.NotContains(p.t, result, " kafka_", "%s: %s", of.Title, known.Replace(target.Expr))
		}
		fmt.Printf("  %-40s %s\n", of.Title, result)
	}
}
