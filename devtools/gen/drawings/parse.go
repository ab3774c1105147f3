package main

import (
	"fmt"
	"slices"
	"strings"
)

// arms are the directions in which a character's lines leave the middle of its cell.
type arms uint8

const (
	north arms = 1 << iota
	east
	south
	west
	dashed
)

func armsOf(r rune) arms {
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

// arrows point along the line that ends in them.
const arrows = "▶◀▲▼"

func isLine(r rune) bool { return armsOf(r) != 0 || strings.ContainsRune(arrows, r) }

// box is the smallest rectangle of lines around something: rows and columns of its edges.
type box struct{ top, left, bottom, right int }

// label is a piece of text: two spaces or a line end it.
type label struct {
	text     string
	row, col int // of its first character
	width    int // in cells
}

type drawing struct {
	rows   [][]rune
	boxes  []box
	labels []label
	words  map[string]string // the Chinese for a label
	colour map[string]string // the colour of the boxes that a label is in
}

func isColour(word string) bool {
	return slices.Contains([]string{"blue", "green", "red", "grey"}, word)
}

func parse(text string) (*drawing, error) {
	art, notes, _ := strings.Cut(text, "---\n")
	d := &drawing{words: map[string]string{}, colour: map[string]string{}}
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
		if colour, names, ok := strings.Cut(line, ": "); ok && isColour(colour) {
			for name := range strings.SplitSeq(names, ", ") {
				if !known[name] {
					return nil, fmt.Errorf("%s: no label %q", colour, name)
				}
				d.colour[name] = colour
			}
			continue
		}
		from, to, ok := strings.Cut(line, " = ")
		if !ok || !known[from] {
			return nil, fmt.Errorf("%q is neither a colour nor the word for a label that is there", line)
		}
		d.words[from] = to
		for _, l := range d.labels {
			if l.text == from && !d.fits(l, to) {
				return nil, fmt.Errorf("%q has no room where %q stands", to, from)
			}
		}
	}
	return d, nil
}

func (d *drawing) at(row, col int) rune {
	if row < 0 || row >= len(d.rows) || col < 0 || col >= len(d.rows[row]) {
		return ' '
	}
	return d.rows[row][col]
}

func (d *drawing) arms(row, col int) arms { return armsOf(d.at(row, col)) }

func (d *drawing) findBoxes() {
	for row := range d.rows {
		for col := range d.rows[row] {
			if b, ok := d.boxFrom(row, col); ok {
				d.boxes = append(d.boxes, b)
			}
		}
	}
	area := func(b box) int { return (b.bottom - b.top) * (b.right - b.left) }
	slices.SortStableFunc(d.boxes, func(a, b box) int { return area(b) - area(a) }) // what is inside is painted later
}

// boxFrom follows the lines from an upper left corner.
func (d *drawing) boxFrom(row, col int) (box, bool) {
	if d.arms(row, col)&(east|south) != east|south {
		return box{}, false
	}
	right, bottom := col+1, row+1
	for d.arms(row, right)&(west|south) == west {
		right++
	}
	for d.arms(bottom, col)&(north|east) == north {
		bottom++
	}
	b := box{row, col, bottom, right}
	closed := d.arms(row, right)&(west|south) == west|south && d.arms(bottom, col)&(north|east) == north|east &&
		d.arms(bottom, right)&(north|west) == north|west
	for c := col + 1; closed && c < right; c++ {
		closed = d.arms(bottom, c)&(east|west) == east|west
	}
	for r := row + 1; closed && r < bottom; r++ {
		closed = d.arms(r, right)&(north|south) == north|south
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
		for end < len(line) && !isLine(line[end]) && (line[end] != ' ' || d.at(row, end+1) != ' ') {
			end++
		}
		text := strings.TrimRight(string(line[col:end]), " ")
		d.labels = append(d.labels, label{text, row, col, len([]rune(text))})
		col = end - 1
	}
}

// around is the smallest box that holds the label.
func (d *drawing) around(l label) (box, bool) {
	for _, b := range slices.Backward(d.boxes) {
		if b.top < l.row && l.row < b.bottom && b.left < l.col && l.col < b.right {
			return b, true
		}
	}
	return box{}, false
}
