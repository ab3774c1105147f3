package main

import (
	"fmt"
	"strings"
)

// pageGoal is a limit for the ratio of Mini Kafka's median in a row to the median of a reference.
type pageGoal struct {
	row, metric                   string
	referenceRow, referenceTarget string
	limit                         float64 // A maximum for costs and a minimum for rates.
}

// pageGoals returns the goals against Apache Kafka, and then those for many partitions.
func pageGoals() (goals []pageGoal) {
	for _, row := range pageRows() {
		add := func(metric, target string, limit float64) {
			if target == kafkaTarget || row.workload.dependsOnSyncs() {
				goals = append(goals, pageGoal{row.name(), metric, row.name(), target, limit})
			}
		}
		for _, metric := range row.metrics {
			switch metric {
			case throughput, recordRate:
				add(metric, kafkaTarget, 1)
				add(metric, kafkaSyncTarget, 2)
			case cpuPerGB, cpuPerRecord:
				add(metric, kafkaTarget, 1)
			case p50:
				add(metric, kafkaSyncTarget, 0.5)
			}
		}
	}
	versusOnePartition := func(table string, partitions int, metric string, limit float64) pageGoal {
		row, reference := table+"/"+partitionsLabel(partitions), table+"/"+partitionsLabel(1)
		return pageGoal{row, metric, reference, minikafkaTarget, limit}
	}
	return append(goals,
		versusOnePartition(realDiskTable, 100, diskWrites, 2),
		versusOnePartition(slowDiskTable, 100, p50, 2),
		versusOnePartition(slowDiskTable, 1000, p50, 3))
}

// ratio returns the ratio that a goal limits. ok is false if the results lack one of its two values.
func (r *report) ratio(g pageGoal) (ratio float64, ok bool) {
	ours := r.result(g.row).samples(minikafkaTarget, g.metric)
	reference := median(r.result(g.referenceRow).samples(g.referenceTarget, g.metric))
	if len(ours) == 0 || reference == 0 {
		return 0, false
	}
	return median(ours) / reference, true
}

// goalTable lists the measured goals. It also states how many were not measured.
func (r *report) goalTable() string {
	references := map[string]string{
		minikafkaTarget: "1 partition", kafkaTarget: "Kafka, default", kafkaSyncTarget: "Kafka, syncing",
	}
	var rows strings.Builder
	goals := pageGoals()
	met, missed := 0, 0
	for _, g := range goals {
		ratio, ok := r.ratio(g)
		if !ok {
			continue
		}
		result := formatNumber(ratio)
		if meetsLimit(g.metric, ratio, g.limit) {
			met++
		} else {
			missed++
			result += " MISSED"
		}
		sign := "≤"
		if higherIsBetter[g.metric] {
			sign = "≥"
		}
		fmt.Fprintf(&rows, "| %s, %s | %s | %s | %s%g |\n",
			g.row, metricLabel(g.metric), references[g.referenceTarget], result, sign, g.limit)
	}
	text := fmt.Sprintf("Goals met: %d. Missed: %d.", met, missed)
	if unknown := len(goals) - met - missed; unknown > 0 {
		text += fmt.Sprintf(" Not measured: %d.", unknown)
	}
	if rows.Len() == 0 {
		return text + "\n"
	}
	return text + "\n\n| Result | Relative to | Ratio | Goal |\n|---|---|--:|--:|\n" + rows.String()
}
