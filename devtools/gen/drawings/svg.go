package main

import (
	"cmp"
	"fmt"
	"html"
	"strings"
)

// Character cell size, outer margin and corner radius, in SVG user units.
const (
	cellWidth  = 9
	cellHeight = 19
	margin     = 18
	radius     = 4
)

// style supports light and dark color schemes. The SVG has an opaque background because the page's
// theme may differ from the system's.
//
//nolint:lll // multi-line string literal
const style = `
  .background { fill: #fdfdfc; stroke: #d9d9d4 } .line { fill: none; stroke: #6b7280; stroke-width: 1.4; stroke-linecap: round }
  .dashed { stroke-dasharray: 4 4 } .head { fill: #6b7280 } .box { fill: #f3f3ef }
  .blue { fill: #d6e6fb } .green { fill: #d5efdc } .red { fill: #fadcd9 } .gray { fill: #e2e2dd }
  text { fill: #1f2328; font: 14px system-ui, -apple-system, "Segoe UI", "PingFang SC", "Microsoft YaHei", "Noto Sans CJK SC", sans-serif }
  @media (prefers-color-scheme: dark) {
    .background { fill: #15181d; stroke: #30363d } .line { stroke: #9aa4b0 } .head { fill: #9aa4b0 } .box { fill: #22272e }
    .blue { fill: #1d3d63 } .green { fill: #1f4a30 } .red { fill: #5c2926 } .gray { fill: #3a4048 } text { fill: #e6e9ed }
  }`

func (d *drawing) columns() int {
	columns := 0
	for _, row := range d.rows {
		columns = max(columns, len(row))
	}
	return columns
}

func cellCenterX(col int) int { return margin + col*cellWidth + cellWidth/2 }
func cellCenterY(row int) int { return margin + row*cellHeight + cellHeight/2 }

// renderSVG returns the drawing as SVG. Labels without a translation keep their source text.
func (d *drawing) renderSVG(translations map[string]string) string {
	w := 2*margin + d.columns()*cellWidth
	h := 2*margin + len(d.rows)*cellHeight
	var out strings.Builder
	fmt.Fprintf(&out, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n",
		w, h)
	fmt.Fprintf(&out, "<style>%s\n</style>\n", style)
	fmt.Fprintf(&out, `<rect class="background" x="0.5" y="0.5" width="%d" height="%d" rx="8"/>`+"\n", w-1, h-1)
	d.drawBoxes(&out)
	for row := range d.rows {
		d.drawLines(&out, row)
	}
	for _, l := range d.labels {
		d.drawLabel(&out, l, cmp.Or(translations[l.text], l.text))
	}
	out.WriteString("</svg>\n")
	return out.String()
}

func (d *drawing) drawBoxes(out *strings.Builder) {
	for _, b := range d.boxes {
		color := "box"
		for _, l := range d.labels {
			if in, ok := d.enclosingBox(l); ok && in == b {
				color = cmp.Or(d.colors[l.text], color)
			}
		}
		fmt.Fprintf(out, `<rect class="%s" x="%d" y="%d" width="%d" height="%d" rx="%d"/>`+"\n",
			color, cellCenterX(b.left), cellCenterY(b.top), cellCenterX(b.right)-cellCenterX(b.left),
			cellCenterY(b.bottom)-cellCenterY(b.top), radius)
	}
}

// drawLines draws the lines, corners and arrowheads that start in row.
func (d *drawing) drawLines(out *strings.Builder, row int) {
	for col, r := range d.rows[row] {
		if strings.ContainsRune(arrows, r) {
			drawArrowhead(out, r, cellCenterX(col), cellCenterY(row))
			continue
		}
		a := runeStrokes(r)
		class := "line"
		if a&dashed != 0 {
			class = "line dashed"
		}
		if a&east != 0 && (d.strokesAt(row, col-1)&east == 0 || a&west == 0) {
			d.drawHorizontal(out, class, row, col)
		}
		if a&south != 0 && (d.strokesAt(row-1, col)&south == 0 || a&north == 0) {
			d.drawVertical(out, class, row, col)
		}
		d.drawCorner(out, row, col)
	}
}

// drawHorizontal draws the line that extends right from (row, col). An unconnected end extends to
// the edge of its cell.
func (d *drawing) drawHorizontal(out *strings.Builder, class string, row, col int) {
	end := col + 1
	for d.strokesAt(row, end)&(east|west) == east|west {
		end++
	}
	from := cellCenterX(col) + d.cornerRadius(row, col)
	to := cellCenterX(end) - d.cornerRadius(row, end)
	if d.strokesAt(row, col)&west != 0 {
		from -= cellWidth / 2
	}
	if d.strokesAt(row, end)&west == 0 && !strings.ContainsRune(arrows, d.runeAt(row, end)) {
		to -= cellWidth / 2
	}
	drawLine(out, class, from, cellCenterY(row), to, cellCenterY(row))
}

// drawVertical draws the line that extends down from (row, col).
func (d *drawing) drawVertical(out *strings.Builder, class string, row, col int) {
	end := row + 1
	for d.strokesAt(end, col)&(north|south) == north|south {
		end++
	}
	from := cellCenterY(row) + d.cornerRadius(row, col)
	to := cellCenterY(end) - d.cornerRadius(end, col)
	if d.strokesAt(row, col)&north != 0 {
		from -= cellHeight/2 - d.labelPadding(row-1, col)
	}
	if d.strokesAt(end, col)&north == 0 && !strings.ContainsRune(arrows, d.runeAt(end, col)) {
		to -= cellHeight/2 + d.labelPadding(end, col)
	}
	drawLine(out, class, cellCenterX(col), from, cellCenterX(col), to)
}

// labelPadding returns the gap between a vertical line and the label at (row, col), or 0 if there
// is no label.
func (d *drawing) labelPadding(row, col int) int {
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

// cornerRadius returns the radius of the corner at (row, col), or 0 if the cell is not a corner.
func (d *drawing) cornerRadius(row, col int) int {
	if strings.ContainsRune("┌┐└┘", d.runeAt(row, col)) {
		return radius
	}
	return 0
}

func (d *drawing) drawCorner(out *strings.Builder, row, col int) {
	if d.cornerRadius(row, col) == 0 {
		return
	}
	dx := radius
	dy := radius
	a := d.strokesAt(row, col)
	if a&west != 0 {
		dx = -radius
	}
	if a&north != 0 {
		dy = -radius
	}
	fmt.Fprintf(out, `<path class="line" d="M%d %dQ%d %d %d %d"/>`+"\n",
		cellCenterX(col)+dx, cellCenterY(row), cellCenterX(col), cellCenterY(row), cellCenterX(col),
		cellCenterY(row)+dy)
}

func drawArrowhead(out *strings.Builder, r rune, x, y int) {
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
	anchorX, anchor, _ := d.layoutLabel(l)
	fmt.Fprintf(out, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n",
		anchorX, cellCenterY(l.row)+5, anchor, html.EscapeString(text))
}

// layoutLabel returns a label's x coordinate, SVG text-anchor and available width in cells. It
// infers the alignment from adjacent lines and boxes, so that translations of any length stay
// aligned.
func (d *drawing) layoutLabel(l label) (anchorX int, anchor string, maxWidth int) {
	end := l.col + l.width
	left, right := 0, 0 // Blank cells on each side of the label.
	for l.col-left > 0 && d.runeAt(l.row, l.col-left-1) == ' ' {
		left++
	}
	for end+right < d.columns() && d.runeAt(l.row, end+right) == ' ' {
		right++
	}
	before := d.runeAt(l.row, l.col-left-1)
	after := d.runeAt(l.row, end+right)
	middle, aligned := d.alignedCenter(l)
	switch {
	case isLine(before) && isLine(after) && left-right <= 1 && right-left <= 1:
		return (cellCenterX(l.col-left-1) + cellCenterX(end+right)) / 2, "middle", left + l.width + right
	case aligned:
		return middle, "middle", l.width + 2*min(left, right)
	case right <= 2 && (strings.ContainsRune("─┄◀", after) || isLine(after) && left > right):
		return cellCenterX(end+right-1) - cellWidth/2, "end", left + l.width
	}
	return cellCenterX(l.col) - cellWidth/2, "start", l.width + right
}

// alignedCenter returns the x coordinate of the box or vertical line that the label is centered
// above or below.
func (d *drawing) alignedCenter(l label) (middle int, found bool) {
	centered := func(left, right int) bool {
		// Twice the distance between the centers.
		off := left + right - (l.col + l.col + l.width - 1)
		return -1 <= off && off <= 1
	}
	vertical := func(row, col int) bool {
		return d.strokesAt(row, col)&(north|south) != 0 || strings.ContainsRune("▲▼", d.runeAt(row, col))
	}
	for col := l.col; col < l.col+l.width; col++ {
		if (vertical(l.row-1, col) || vertical(l.row+1, col)) && centered(col, col) {
			return cellCenterX(col), true
		}
	}
	for _, b := range d.boxes {
		if (b.bottom == l.row-1 || b.top == l.row+1) && centered(b.left, b.right) {
			return (cellCenterX(b.left) + cellCenterX(b.right)) / 2, true
		}
	}
	return 0, false
}

// labelFits reports whether text fits in the label's space. It estimates one em per CJK character
// and slightly less than a cell for other characters.
func (d *drawing) labelFits(l label, text string) bool {
	width := 0
	for _, r := range text {
		if r >= '⺀' {
			width += 14
		} else {
			width += cellWidth - 1
		}
	}
	_, _, maxWidth := d.layoutLabel(l)
	return width <= maxWidth*cellWidth
}
