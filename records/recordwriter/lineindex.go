package recordwriter

import "slices"

// LineIndex maps the numbers of records to the lines of their input. The zero value is empty.
type LineIndex struct {
	// HasEmbedded is true if a record is part of a larger value of the input, such as an array.
	HasEmbedded bool
	// IsUTF16 is true if a tool that deletes lines would corrupt the input.
	IsUTF16 bool

	count, lastLine int
	// irregular holds the records that are not simply on the line after their predecessor.
	irregular []recordLines
	// isUnusable is true if a record has no lines, or if they cannot be deleted from the input.
	isUnusable bool
}

type recordLines struct{ number, first, last int }

// add appends the next record.
func (x *LineIndex) add(p Position) {
	const maxIrregular = 1 << 20
	x.count++
	x.HasEmbedded = x.HasEmbedded || p.IsEmbedded && p.LastLine > 0
	x.isUnusable = x.isUnusable || p.Line == 0 || p.IsEmbedded || len(x.irregular) == maxIrregular
	if isRegular := p.Line == x.lastLine+1 && p.LastLine == p.Line; !isRegular && !x.isUnusable {
		x.irregular = append(x.irregular, recordLines{x.count, p.Line, p.LastLine})
	}
	x.lastLine = p.LastLine
}

// Find returns the lines of records, or nil if deleting lines cannot remove them from the input.
func (x *LineIndex) Find(records Ranges) (lines Ranges) {
	if x.isUnusable {
		return nil
	}
	for _, r := range records {
		lines = append(lines, [2]int{x.find(r[0]).first, x.find(r[1]).last})
	}
	return lines
}

func (x *LineIndex) find(number int) recordLines {
	i, isIrregular := slices.BinarySearchFunc(x.irregular, number,
		func(r recordLines, n int) int { return r.number - n })
	switch {
	case isIrregular:
		return x.irregular[i]
	case i == 0:
		return recordLines{number, number, number}
	}
	line := x.irregular[i-1].last + number - x.irregular[i-1].number
	return recordLines{number, line, line}
}
