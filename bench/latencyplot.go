package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// The geometry of a panel of the latency plot, in pixels.
const (
	latencyWidth, latencyHeight = 440, 380
	latencyLeft, latencyRight   = 60, 410
	latencyTop, latencyBottom   = 90, 335
	latencyInset                = 15 // Distance of the outer rates from the edges.
)

// latencyAxes maps rates and latencies to pixels. Both axes are logarithmic.
type latencyAxes struct{ lowMs, highMs float64 }

func (latencyAxes) x(rate int) float64 {
	first, last := float64(latencyRates[0]), float64(latencyRates[len(latencyRates)-1])
	share := math.Log(float64(rate)/first) / math.Log(last/first)
	return latencyLeft + latencyInset + share*(latencyRight-latencyLeft-2*latencyInset)
}

func (a latencyAxes) y(ms float64) float64 {
	return latencyBottom - math.Log(ms/a.lowMs)/math.Log(a.highMs/a.lowMs)*(latencyBottom-latencyTop)
}

// latencyPoint holds the values of all runs at one rate.
type latencyPoint struct {
	rate int
	ms   []float64
}

// latencySeries returns a target's points below saturation, and the first saturated rate or 0.
func (r *report) latencySeries(target, metric string, durable bool) (points []latencyPoint, saturatedRate int) {
	for _, rate := range latencyRates {
		w := r.completeResult(latencyRow(rate, durable).name())
		if w.saturated(target) {
			return points, rate
		}
		if ms := w.samples(target, metric); len(ms) > 0 {
			points = append(points, latencyPoint{rate, ms})
		}
	}
	return points, 0
}

// latencyTicks returns the multiples of 1, 2 and 5 ms that enclose all plotted values.
func (r *report) latencyTicks() []float64 {
	low, high := 5.0, 10.0
	for _, target := range []string{minikafkaTarget, kafkaTarget} {
		for _, durable := range []bool{false, true} {
			for _, metric := range []string{p50, p99} {
				points, _ := r.latencySeries(target, metric, durable)
				for _, p := range points {
					low = min(low, slices.Min(p.ms))
					high = max(high, slices.Max(p.ms))
				}
			}
		}
	}
	var ticks []float64
	for exponent := -2; ; exponent++ {
		for _, factor := range []float64{1, 2, 5} {
			tick := factor * math.Pow10(exponent)
			if tick <= low {
				ticks = nil
			}
			ticks = append(ticks, tick)
			if tick >= high {
				return ticks
			}
		}
	}
}

// latencyPlot returns an SVG of latency against throughput, with one panel without and one with durability.
func (r *report) latencyPlot() string {
	var b strings.Builder
	fmt.Fprintf(&b,
		`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">`+"\n",
		2*latencyWidth, latencyHeight)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	fmt.Fprintf(&b, `<text x="%d" y="20"><tspan font-weight="bold" fill="%s">Mini Kafka</tspan> and `+
		`<tspan font-weight="bold" fill="%s">Apache Kafka</tspan>. Solid lines: p50. Dashed lines: p99. `+
		"Bars: range of the runs. ×: first saturated rate.</text>\n", latencyLeft, latencyColors[0], latencyColors[1])
	r.writeLatencyPanel(&b, 0, "Without fsync (default)", false)
	r.writeLatencyPanel(&b, latencyWidth, "Durable (flush.messages=1)", true)
	b.WriteString("</svg>\n")
	return b.String()
}

// latencyColors holds the colors of Mini Kafka and Apache Kafka. They differ for color-blind readers too.
var latencyColors = []string{"#0072b2", "#d55e00"}

func (r *report) writeLatencyPanel(b *strings.Builder, left int, title string, durable bool) {
	const center = (latencyLeft + latencyRight) / 2
	ticks := r.latencyTicks()
	axes := latencyAxes{ticks[0], ticks[len(ticks)-1]}
	text := func(x, y float64, attributes, content string) {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" %s>%s</text>`+"\n", x, y, attributes, content)
	}
	const centered = `text-anchor="middle"`
	fmt.Fprintf(b, `<g transform="translate(%d)">`+"\n", left)
	text(center, 48, centered+` font-weight="bold"`, title)
	text(center, latencyBottom+36, centered, "Throughput, records/s")
	text(-(latencyTop+latencyBottom)/2, 20, centered+` transform="rotate(-90)"`, "End-to-end latency, ms")
	for _, ms := range ticks {
		fmt.Fprintf(b, `<path d="M%d %.1fH%d" stroke="#ddd"/>`, latencyLeft, axes.y(ms), latencyRight)
		text(latencyLeft-6, axes.y(ms)+4, `text-anchor="end"`, fmt.Sprint(ms))
	}
	for _, rate := range latencyRates {
		text(axes.x(rate), latencyBottom+18, centered, fmt.Sprintf("%dk", rate/1000))
	}
	for i, target := range []string{minikafkaTarget, kafkaTarget} {
		// The offsets keep the bars of the two brokers apart.
		fmt.Fprintf(b, `<g transform="translate(%d)" fill="%s" stroke="%[2]s">`+"\n", 6*i-3, latencyColors[i])
		medians, saturatedRate := r.latencySeries(target, p50, durable)
		tails, _ := r.latencySeries(target, p99, durable)
		axes.writeLine(b, medians, "none")
		axes.writeLine(b, tails, "5 4")
		labelY := float64(latencyTop - 20 + 14*i)
		if saturatedRate > 0 {
			text(axes.x(saturatedRate), labelY, centered+` font-size="16"`, "×")
		} else if len(medians) == 0 {
			text(center, labelY, centered+` stroke="none"`, notMeasured)
		}
		b.WriteString("</g>\n")
	}
	b.WriteString("</g>\n")
}

// writeLine draws a line through the medians of the points, and a bar for the range of each.
func (a latencyAxes) writeLine(b *strings.Builder, points []latencyPoint, dashes string) {
	var line []string
	for _, p := range points {
		x, y := a.x(p.rate), a.y(median(p.ms))
		line = append(line, fmt.Sprintf("%.1f,%.1f", x, y))
		fmt.Fprintf(b, `<circle cx="%.1f" cy="%.1f" r="2.5"/><path d="M%.1f %.1fV%.1f"/>`+"\n",
			x, y, x, a.y(slices.Min(p.ms)), a.y(slices.Max(p.ms)))
	}
	fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke-width="1.5" stroke-dasharray="%s"/>`+"\n",
		strings.Join(line, " "), dashes)
}
