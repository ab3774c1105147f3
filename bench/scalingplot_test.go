package main

import (
	"math"
	"strings"
	"testing"
)

func TestScalingExponentFitsPowerLaw(t *testing.T) {
	for b, y := range map[float64][]float64{
		0:   {5, 5, 5},
		1:   {2, 20, 200},
		0.5: {3, 3 * math.Sqrt(10), 30},
		-1:  {1, 0.1, 0.01},
	} {
		if got := scalingExponent([]float64{1, 10, 100}, y); math.Abs(got-b) > 1e-9 {
			t.Errorf("scalingExponent(%v) = %v, want %v", y, got, b)
		}
	}
	if !math.IsNaN(scalingExponent([]float64{1}, []float64{1})) {
		t.Error("scalingExponent of a single point is not NaN")
	}
}

// Every scaling workload must belong to a plotted series of at least two points.
func TestEveryScalingWorkloadIsPlotted(t *testing.T) {
	r := &report{Targets: []string{"minikafka", "kafka"}}
	for i, c := range scalingWorkloads() {
		w := &workloadResult{Workload: c.name}
		r.setResult(w)
		for _, name := range r.Targets {
			w.addRun(name, metricValues{cpuPerRequest: float64(i + 1), clientCPU: 1}, resourceUsage{})
		}
	}
	w := &workloadResult{Workload: "exec to first Metadata"}
	r.setResult(w)
	w.addRun("minikafka", metricValues{startupMs: 1}, resourceUsage{})
	points := 0
	for _, f := range r.scalingSeries() {
		points += len(f.points)
		if len(f.metrics()) != 1 {
			t.Errorf("series %s has metrics %v, want exactly one", f.name, f.metrics())
		}
		if !strings.Contains(r.scalingPlot(), ">"+f.name+": us/request<") {
			t.Errorf("series %s is missing from the plot", f.name)
		}
		if f.isNumeric() == (f.name == "compression") {
			t.Errorf("series %s: unexpected isNumeric() = %v", f.name, f.isNumeric())
		}
	}
	if points != len(scalingWorkloads()) {
		t.Errorf("only %d of %d scaling workloads belong to a series", points, len(scalingWorkloads()))
	}
	if !strings.Contains(r.scalingTable(), "| partitions | us/request | 1, 100, 1000, 10000 |") {
		t.Error(r.scalingTable())
	}
}
