package main

import (
	"fmt"
	"slices"
	"strings"
)

// strokes is a bit set of the directions in which a box-drawing character's lines extend from the
// center of its cell.
type strokes uint8

const (
	north strokes = 1 << iota
	east
	south
	west
	dashed
)

func runeStrokes(r rune) strokes {
	switch r {
	case '─':
		return east | west
	case '┄':
		return east | west | dashed
	case '│':
		return north | south
	case '┆':
		return north | south | dashed
	case '┌':
		return east | south
	case '┐':
		return west | south
	case '└':
		return north | east
	case '┘':
		return north | west
	case '├':
		return north | east | south
	case '┤':
		return north | south | west
	case '┬':
		return east | south | west
	case '┴':
		return north | east | west
	case '┼':
		return north | east | south | west
	}
	return 0
}

// arrows lists the arrowhead characters.
const arrows = "▶◀▲▼"

func isLine(r rune) bool { return runeStrokes(r) != 0 || strings.ContainsRune(arrows, r) }

// box is a closed rectangle, given by the rows and columns of its edges.
type box struct{ top, left, bottom, right int }

// label is a run of text delimited by two spaces or a box-drawing character.
type label struct {
	text     string
	row, col int // Position of the first character.
	width    int // Width in cells.
}

type drawing struct {
	rows         [][]rune
	boxes        []box
	labels       []label
	translations map[string]string // Chinese text by label.
	colors       map[string]string // Fill color of the enclosing box, by label.
}

func isColor(word string) bool {
	return slices.Contains([]string{"blue", "green", "red", "gray"}, word)
}

func parse(text string) (*drawing, error) {
	art, notes, _ := strings.Cut(text, "---\n")
	d := &drawing{translations: map[string]string{}, colors: map[string]string{}}
	for line := range strings.Lines(strings.TrimRight(art, "\n")) {
		d.rows = append(d.rows, []rune(strings.TrimRight(line, "\n ")))
	}
	d.findBoxes()
	known := map[string]bool{}
	for row := range d.rows {
		d.findLabels(row)
	}
	for _, l := range d.labels {
		known[l.text] = true
	}
	for line := range strings.Lines(notes) {
		line = strings.TrimSpace(line)
		if color, names, ok := strings.Cut(line, ": "); ok && isColor(color) {
			for name := range strings.SplitSeq(names, ", ") {
				if !known[name] {
					return nil, fmt.Errorf("%s: no label %q", color, name)
				}
				d.colors[name] = color
			}
			continue
		}
		from, to, ok := strings.Cut(line, " = ")
		if !ok || !known[from] {
			return nil, fmt.Errorf("%q is neither a color nor a translation of an existing label", line)
		}
		d.translations[from] = to
		for _, l := range d.labels {
			if l.text == from && !d.labelFits(l, to) {
				return nil, fmt.Errorf("translation %q is too wide for label %q", to, from)
			}
		}
	}
	return d, nil
}

func (d *drawing) runeAt(row, col int) rune {
	if row < 0 || row >= len(d.rows) || col < 0 || col >= len(d.rows[row]) {
		return ' '
	}
	return d.rows[row][col]
}

func (d *drawing) strokesAt(row, col int) strokes { return runeStrokes(d.runeAt(row, col)) }

func (d *drawing) findBoxes() {
	for row := range d.rows {
		for col := range d.rows[row] {
			if b, ok := d.traceBox(row, col); ok {
				d.boxes = append(d.boxes, b)
			}
		}
	}
	area := func(b box) int { return (b.bottom - b.top) * (b.right - b.left) }
	// Largest first, so that nested boxes are painted on top.
	slices.SortStableFunc(d.boxes, func(a, b box) int { return area(b) - area(a) })
}

// traceBox returns the box whose top left corner is at (row, col), if there is one.
func (d *drawing) traceBox(row, col int) (box, bool) {
	if d.strokesAt(row, col)&(east|south) != east|south {
		return box{}, false
	}
	right, bottom := col+1, row+1
	for d.strokesAt(row, right)&(west|south) == west {
		right++
	}
	for d.strokesAt(bottom, col)&(north|east) == north {
		bottom++
	}
	b := box{row, col, bottom, right}
	closed := d.strokesAt(row, right)&(west|south) == west|south &&
		d.strokesAt(bottom, col)&(north|east) == north|east &&
		d.strokesAt(bottom, right)&(north|west) == north|west
	for c := col + 1; closed && c < right; c++ {
		closed = d.strokesAt(bottom, c)&(east|west) == east|west
	}
	for r := row + 1; closed && r < bottom; r++ {
		closed = d.strokesAt(r, right)&(north|south) == north|south
	}
	return b, closed
}

func (d *drawing) findLabels(row int) {
	line := d.rows[row]
	for col := 0; col < len(line); col++ {
		if line[col] == ' ' || isLine(line[col]) {
			continue
		}
		end := col
		for end < len(line) && !isLine(line[end]) && (line[end] != ' ' || d.runeAt(row, end+1) != ' ') {
			end++
		}
		text := strings.TrimRight(string(line[col:end]), " ")
		d.labels = append(d.labels, label{text, row, col, len([]rune(text))})
		col = end - 1
	}
}

// enclosingBox returns the smallest box that contains the label.
func (d *drawing) enclosingBox(l label) (box, bool) {
	for _, b := range slices.Backward(d.boxes) {
		if b.top < l.row && l.row < b.bottom && b.left < l.col && l.col < b.right {
			return b, true
		}
	}
	return box{}, false
}
