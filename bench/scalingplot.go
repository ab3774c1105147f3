package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// series groups the workloads of one scaling curve. For example, "partitions: 100" is the point
// x=100 of the series "partitions".

type series struct {
	name   string
	points []scalingPoint
}

// scalingPoint is one workload's result on a scaling curve. x is NaN for a categorical parameter
// such as a compression codec.
type scalingPoint struct {
	label  string
	x      float64
	result *workloadResult
}

// scalingSeries groups the results by the part of the workload name before the colon, in order of
// first appearance.
func (r *report) scalingSeries() []*series {
	var list []*series
	for _, w := range r.Results {
		name, rest, found := strings.Cut(w.Workload, ": ")
		// The application workloads vary several parameters at once.
		if !found || len(w.Runs) == 0 || name == "application" {
			continue
		}
		i := slices.IndexFunc(list, func(f *series) bool { return f.name == name })
		if i < 0 {
			i = len(list)
			list = append(list, &series{name: name})
		}
		label, _, _ := strings.Cut(rest, ",")
		x := math.NaN()
		if n, err := strconv.ParseFloat(strings.Fields(label)[0], 64); err == nil {
			x = n
		}
		list[i].points = append(list[i].points, scalingPoint{label, x, w})
	}
	return slices.DeleteFunc(list, func(f *series) bool { return len(f.points) < 2 })
}

func (f *series) isNumeric() bool {
	return !slices.ContainsFunc(f.points, func(p scalingPoint) bool { return math.IsNaN(p.x) })
}

// metrics returns the names of the metrics to plot for the series.
func (f *series) metrics() []string {
	var list []string
	for _, m := range orderedMetrics(f.points[0].result.Runs[0].Values) {
		if m != clientCPU {
			list = append(list, m)
		}
	}
	return list
}

// medianPoints returns the x values of the series and a broker's median of metric at each. Points
// without data are omitted.
func (f *series) medianPoints(targetName, metric string) (x, y []float64) {
	for _, p := range f.points {
		if list := p.result.samples(targetName, metric); len(list) > 0 && median(list) > 0 {
			x, y = append(x, p.x), append(y, median(list))
		}
	}
	return x, y
}

// scalingExponent fits y = a·x^b by least squares on the logarithms and returns b: 0 is constant
// and 1 is linear. It returns NaN for fewer than two points.
func scalingExponent(x, y []float64) float64 {
	n := float64(len(x))
	if n < 2 {
		return math.NaN()
	}
	var sx, sy, sxx, sxy float64
	for i := range x {
		lx, ly := math.Log(x[i]), math.Log(y[i])
		sx = sx + lx
		sy = sy + ly
		sxx = sxx + lx*lx
		sxy = sxy + lx*ly
	}
	return (n*sxy - sx*sy) / (n*sxx - sx*sx)
}

// scalingTable returns a Markdown table of scaling exponents, or "" if there is no numeric series.
func (r *report) scalingTable() string {
	var b strings.Builder
	for _, f := range r.scalingSeries() {
		if !f.isNumeric() {
			continue
		}
		if b.Len() == 0 {
			fmt.Fprintf(&b, "\n## Scaling\n\nExponent b of y = a·x^b fitted to the medians: 0 is constant, 1 is linear.\n\n| parameter | metric | points | %s |\n|---|---|---|%s\n",
				strings.Join(r.Targets, " | "), strings.Repeat("---|", len(r.Targets)))
		}
		for _, m := range f.metrics() {
			var labels, cells []string
			for _, p := range f.points {
				labels = append(labels, p.label)
			}
			for _, c := range r.Targets {
				text := "–"
				if e := scalingExponent(f.medianPoints(c, m)); !math.IsNaN(e) {
					text = fmt.Sprintf("%.2f", e)
				}
				cells = append(cells, text)
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", f.name, m, strings.Join(labels, ", "),
				strings.Join(cells, " | "))
		}
	}
	return b.String()
}

const (
	panelWidth, panelHeight  = 300, 200
	panelLeft, panelRight    = 60, 20
	panelTop, panelBottom    = 34, 34
	panelsPerRow             = 4
	legendHeight, lineHeight = 30, 14
)

var lineColors = []string{"#2a7f4f", "#b03a2e", "#2c5aa0", "#7d6608"}

// scalingPlot returns an SVG with one log-log panel per series and metric, or "" if there is no
// series.
func (r *report) scalingPlot() string {
	var panels []string
	for _, f := range r.scalingSeries() {
		for _, m := range f.metrics() {
			panels = append(panels, r.renderPanel(f, m))
		}
	}
	if len(panels) == 0 {
		return ""
	}
	var b strings.Builder
	rows := (len(panels) + panelsPerRow - 1) / panelsPerRow
	fmt.Fprintf(&b,
		`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="11">`+"\n",
		panelsPerRow*panelWidth, legendHeight+rows*panelHeight)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	for i, c := range r.Targets {
		fmt.Fprintf(&b, `<text x="%d" y="20" font-weight="bold" fill="%s">%s</text>`+"\n",
			panelLeft+120*i, lineColors[i%len(lineColors)], escapeXML(c))
	}
	for i, p := range panels {
		fmt.Fprintf(&b, `<g transform="translate(%d,%d)">%s</g>`+"\n",
			i%panelsPerRow*panelWidth, legendHeight+i/panelsPerRow*panelHeight, p)
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// renderPanel plots one metric of a series as a line through the medians, with min-max whiskers.
// Categorical points are evenly spaced.
func (r *report) renderPanel(f *series, metric string) string {
	xs := make([]float64, len(f.points))
	for i, p := range f.points {
		xs[i] = float64(i)
		if f.isNumeric() {
			xs[i] = math.Log10(p.x)
		}
	}
	low, high := math.Inf(1), math.Inf(-1)
	for _, p := range f.points {
		for _, c := range r.Targets {
			for _, y := range p.result.samples(c, metric) {
				if y > 0 {
					low = min(low, math.Log10(y))
					high = max(high, math.Log10(y))
				}
			}
		}
	}
	low = math.Floor(low*2) / 2
	high = math.Ceil(high*2) / 2
	if high <= low {
		high = low + 0.5
	}
	atX := func(x float64) float64 {
		first, last := xs[0], xs[len(xs)-1]
		return panelLeft + (x-first)/max(last-first, 1e-9)*(panelWidth-panelLeft-panelRight)
	}
	atY := func(y float64) float64 {
		return panelHeight - panelBottom - (math.Log10(y)-low)/(high-low)*(panelHeight-panelTop-panelBottom)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<text x="%d" y="%d" font-weight="bold">%s: %s</text>`,
		panelLeft, panelTop-12, escapeXML(f.name), escapeXML(metric))
	fmt.Fprintf(&b, `<path d="M%d %dV%dH%d" fill="none" stroke="#999"/>`,
		panelLeft, panelTop, panelHeight-panelBottom, panelWidth-panelRight)
	for _, y := range []float64{low, high} {
		fmt.Fprintf(&b, `<text x="%d" y="%.1f" text-anchor="end">%s</text>`,
			panelLeft-6, atY(math.Pow(10, y))+4, formatNumber(math.Pow(10, y)))
	}
	for i, p := range f.points {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`,
			atX(xs[i]), panelHeight-panelBottom+lineHeight, escapeXML(p.label))
	}
	for i, c := range r.Targets {
		color := lineColors[i%len(lineColors)]
		path := "M"
		for j, p := range f.points {
			list := p.result.samples(c, metric)
			if median(list) <= 0 {
				continue
			}
			if path != "M" {
				path += "L"
			}
			path += fmt.Sprintf("%.1f %.1f", atX(xs[j]), atY(median(list)))
			fmt.Fprintf(&b, `<circle cx="%.1f" cy="%.1f" r="2.5" fill="%s"/>`, atX(xs[j]), atY(median(list)), color)
			if slices.Min(list) > 0 {
				fmt.Fprintf(&b, `<path d="M%.1f %.1fV%.1f" stroke="%s"/>`,
					atX(xs[j]), atY(slices.Min(list)), atY(slices.Max(list)), color)
			}
		}
		if path != "M" {
			fmt.Fprintf(&b, `<path d="%s" fill="none" stroke="%s"/>`, path, color)
		}
	}
	return b.String()
}
