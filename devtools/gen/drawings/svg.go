package main

import (
	"cmp"
	"fmt"
	"html"
	"strings"
)

// A cell of the text, and the margin around all, in SVG's units.
const (
	cellWidth  = 9
	cellHeight = 19
	margin     = 18
	radius     = 4
)

// style is for light and dark pages. The picture brings its own ground: a page may be dark where the reader's system is light.
const style = `
  .ground { fill: #fdfdfc; stroke: #d9d9d4 } .line { fill: none; stroke: #6b7280; stroke-width: 1.4; stroke-linecap: round }
  .dashed { stroke-dasharray: 4 4 } .head { fill: #6b7280 } .box { fill: #f3f3ef }
  .blue { fill: #d6e6fb } .green { fill: #d5efdc } .red { fill: #fadcd9 } .grey { fill: #e2e2dd }
  text { fill: #1f2328; font: 14px system-ui, -apple-system, "Segoe UI", "PingFang SC", "Microsoft YaHei", "Noto Sans CJK SC", sans-serif }
  @media (prefers-color-scheme: dark) {
    .ground { fill: #15181d; stroke: #30363d } .line { stroke: #9aa4b0 } .head { fill: #9aa4b0 } .box { fill: #22272e }
    .blue { fill: #1d3d63 } .green { fill: #1f4a30 } .red { fill: #5c2926 } .grey { fill: #3a4048 } text { fill: #e6e9ed }
  }`

func (d *drawing) columns() int {
	columns := 0
	for _, row := range d.rows {
		columns = max(columns, len(row))
	}
	return columns
}

func x(col int) int { return margin + col*cellWidth + cellWidth/2 }
func y(row int) int { return margin + row*cellHeight + cellHeight/2 }

// svg draws everything, with words in place of the labels that are in them.
func (d *drawing) svg(words map[string]string) string {
	w, h := 2*margin+d.columns()*cellWidth, 2*margin+len(d.rows)*cellHeight
	var out strings.Builder
	fmt.Fprintf(&out, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n", w, h)
	fmt.Fprintf(&out, "<style>%s\n</style>\n", style)
	fmt.Fprintf(&out, `<rect class="ground" x="0.5" y="0.5" width="%d" height="%d" rx="8"/>`+"\n", w-1, h-1)
	d.drawBoxes(&out)
	for row := range d.rows {
		d.drawLines(&out, row)
	}
	for _, l := range d.labels {
		d.drawLabel(&out, l, cmp.Or(words[l.text], l.text))
	}
	out.WriteString("</svg>\n")
	return out.String()
}

func (d *drawing) drawBoxes(out *strings.Builder) {
	for _, b := range d.boxes {
		colour := "box"
		for _, l := range d.labels {
			if in, ok := d.around(l); ok && in == b {
				colour = cmp.Or(d.colour[l.text], colour)
			}
		}
		fmt.Fprintf(out, `<rect class="%s" x="%d" y="%d" width="%d" height="%d" rx="%d"/>`+"\n",
			colour, x(b.left), y(b.top), x(b.right)-x(b.left), y(b.bottom)-y(b.top), radius)
	}
}

// drawLines draws what begins in a row: horizontal lines whole, vertical ones from the cell where they begin.
func (d *drawing) drawLines(out *strings.Builder, row int) {
	for col, r := range d.rows[row] {
		if strings.ContainsRune(arrows, r) {
			drawHead(out, r, x(col), y(row))
			continue
		}
		a := armsOf(r)
		class := "line"
		if a&dashed != 0 {
			class = "line dashed"
		}
		if a&east != 0 && (d.arms(row, col-1)&east == 0 || a&west == 0) {
			d.drawAcross(out, class, row, col)
		}
		if a&south != 0 && (d.arms(row-1, col)&south == 0 || a&north == 0) {
			d.drawDown(out, class, row, col)
		}
		d.drawCorner(out, row, col)
	}
}

// drawAcross draws a line from where it begins to the right. With nothing there to begin or end at, it goes to the edge of the cell.
func (d *drawing) drawAcross(out *strings.Builder, class string, row, col int) {
	end := col + 1
	for d.arms(row, end)&(east|west) == east|west {
		end++
	}
	from, to := x(col)+d.bend(row, col), x(end)-d.bend(row, end)
	if d.arms(row, col)&west != 0 {
		from -= cellWidth / 2
	}
	if d.arms(row, end)&west == 0 && !strings.ContainsRune(arrows, d.at(row, end)) {
		to -= cellWidth / 2
	}
	drawLine(out, class, from, y(row), to, y(row))
}

// drawDown is drawAcross for a line that goes down.
func (d *drawing) drawDown(out *strings.Builder, class string, row, col int) {
	end := row + 1
	for d.arms(end, col)&(north|south) == north|south {
		end++
	}
	from, to := y(row)+d.bend(row, col), y(end)-d.bend(end, col)
	if d.arms(row, col)&north != 0 {
		from -= cellHeight/2 - d.gap(row-1, col)
	}
	if d.arms(end, col)&north == 0 && !strings.ContainsRune(arrows, d.at(end, col)) {
		to -= cellHeight/2 + d.gap(end, col)
	}
	drawLine(out, class, x(col), from, x(col), to)
}

// gap keeps a vertical line from the text that it leads to.
func (d *drawing) gap(row, col int) int {
	for _, l := range d.labels {
		if l.row == row && l.col <= col && col < l.col+l.width {
			return 3
		}
	}
	return 0
}

func drawLine(out *strings.Builder, class string, x1, y1, x2, y2 int) {
	fmt.Fprintf(out, `<path class="%s" d="M%d %dL%d %d"/>`+"\n", class, x1, y1, x2, y2)
}

// bend is how much of a line a round corner takes.
func (d *drawing) bend(row, col int) int {
	if strings.ContainsRune("┌┐└┘", d.at(row, col)) {
		return radius
	}
	return 0
}

func (d *drawing) drawCorner(out *strings.Builder, row, col int) {
	if d.bend(row, col) == 0 {
		return
	}
	dx, dy, a := radius, radius, d.arms(row, col)
	if a&west != 0 {
		dx = -radius
	}
	if a&north != 0 {
		dy = -radius
	}
	fmt.Fprintf(out, `<path class="line" d="M%d %dQ%d %d %d %d"/>`+"\n", x(col)+dx, y(row), x(col), y(row), x(col), y(row)+dy)
}

func drawHead(out *strings.Builder, r rune, x, y int) {
	shape := map[rune]string{'▶': "l-9 -4.5v9z", '◀': "l9 -4.5v9z", '▲': "l-4.5 9h9z", '▼': "l-4.5 -9h9z"}[r]
	switch r {
	case '▶':
		x += cellWidth / 2
	case '◀':
		x -= cellWidth / 2
	case '▲':
		y -= 2
	case '▼':
		y += 2
	}
	fmt.Fprintf(out, `<path class="head" d="M%d %d%s"/>`+"\n", x, y, shape)
}

func (d *drawing) drawLabel(out *strings.Builder, l label, text string) {
	at, anchor, _ := d.place(l)
	fmt.Fprintf(out, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n", at, y(l.row)+5, anchor, html.EscapeString(text))
}

// place keeps a word where it was meant to be, however long it is in another language: in the middle between two lines, at
// the line that it belongs to, or above or below a thing. The room is in cells.
func (d *drawing) place(l label) (at int, anchor string, room int) {
	end := l.col + l.width
	left, right := 0, 0 // spaces up to the next thing
	for l.col-left > 0 && d.at(l.row, l.col-left-1) == ' ' {
		left++
	}
	for end+right < d.columns() && d.at(l.row, end+right) == ' ' {
		right++
	}
	before, after := d.at(l.row, l.col-left-1), d.at(l.row, end+right)
	middle, over := d.over(l)
	switch {
	case isLine(before) && isLine(after) && left-right <= 1 && right-left <= 1:
		return (x(l.col-left-1) + x(end+right)) / 2, "middle", left + l.width + right
	case over:
		return middle, "middle", l.width + 2*min(left, right)
	case right <= 2 && (strings.ContainsRune("─┄◀", after) || isLine(after) && left > right):
		return x(end+right-1) - cellWidth/2, "end", left + l.width
	}
	return x(l.col) - cellWidth/2, "start", l.width + right
}

// over finds the middle of what a label is centred above or below: a box, or the end of a line.
func (d *drawing) over(l label) (middle int, found bool) {
	centred := func(left, right int) bool {
		off := left + right - (l.col + l.col + l.width - 1) // twice the distance of the middles
		return -1 <= off && off <= 1
	}
	vertical := func(row, col int) bool {
		return d.arms(row, col)&(north|south) != 0 || strings.ContainsRune("▲▼", d.at(row, col))
	}
	for col := l.col; col < l.col+l.width; col++ {
		if (vertical(l.row-1, col) || vertical(l.row+1, col)) && centred(col, col) {
			return x(col), true
		}
	}
	for _, b := range d.boxes {
		if (b.bottom == l.row-1 || b.top == l.row+1) && centred(b.left, b.right) {
			return (x(b.left) + x(b.right)) / 2, true
		}
	}
	return 0, false
}

// fits estimates the width of a text: a Chinese character is as wide as the type is high, others are narrower than a cell.
func (d *drawing) fits(l label, text string) bool {
	width := 0
	for _, r := range text {
		if r >= '⺀' {
			width += 14
		} else {
			width += cellWidth - 1
		}
	}
	_, _, room := d.place(l)
	return width <= room*cellWidth
}
